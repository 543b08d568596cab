//! Schema transforms that add the limits and CEL rules of recurring field types.
//!
//! The API server ignores a failed rule if its field is unchanged, which keeps stored objects
//! editable. So a rule belongs on the smallest field that it needs. Exceeding the CEL cost limit is
//! never ignored, so rules check sizes before they scan.

use schemars::Schema;
use serde_json::{Value, json};

use crate::labels::{MANAGED_BY, RESERVED_DOMAINS};
use crate::limits::{MAX_KEY, MAX_LABEL_VALUE, MAX_PLACEMENT_TERMS, MAX_WORKERS};

const KEY_SYNTAX: &str = "at most 63 letters, digits, '-', '_' or '.' after an optional DNS prefix, such as example.com/team";
const VALUE_SYNTAX: &str = "at most 63 letters, digits, '-', '_' or '.', and start and end with a letter or digit, such as team-a";
pub(crate) const QUANTITY: &str = "[0-9]{1,15}([.][0-9]{1,6})?([KMGT]i|[mkMGT]|e[0-9])?";

fn push(schema: &mut Schema, rule: Value) {
    let rules = schema.ensure_object().entry("x-kubernetes-validations");
    if let Value::Array(rules) = rules.or_insert(json!([])) {
        rules.push(rule);
    }
}

fn rule(schema: &mut Schema, expression: &str, message: &str) {
    push(schema, json!({ "rule": expression, "message": message }));
}

fn set(schema: &mut Schema, keyword: &str, value: impl Into<Value>) {
    schema.insert(keyword.to_owned(), value.into());
}

/// Adds a rule for every map key or list item `x`, unless there are too many anyway.
fn each(schema: &mut Schema, expression: &str, message: &str) {
    let limit = schema.get("maxProperties").or(schema.get("maxItems"));
    let guard = limit.map_or_default(|limit| format!("size(self) > {limit} || "));
    rule(
        schema,
        &format!("{guard}self.all(x, {expression})"),
        message,
    );
}

fn string_map(schema: &mut Schema, entries: usize, value_length: usize) {
    set(schema, "maxProperties", entries);
    set(
        schema,
        "additionalProperties",
        json!({ "type": "string", "maxLength": value_length }),
    );
}

fn is_key(text: &str) -> String {
    format!("size({text}) <= {MAX_KEY} && !format.qualifiedName().validate({text}).hasValue()")
}

fn is_value(text: &str) -> String {
    format!("size({text}) <= {MAX_LABEL_VALUE} && !format.labelValue().validate({text}).hasValue()")
}

/// The name of a Kubernetes object.
pub(crate) fn object_name(schema: &mut Schema) {
    rule(
        schema,
        "!format.dns1123Subdomain().validate(self).hasValue()",
        "must be an object name of lowercase letters, digits, '-' or '.'",
    );
}

/// A name with the syntax of a label key.
pub(crate) fn qualified_name(schema: &mut Schema) {
    rule(schema, &is_key("self"), &format!("must have {KEY_SYNTAX}"));
}

/// A host or domain name.
pub(crate) fn dns_name(schema: &mut Schema) {
    rule(
        schema,
        "!self.matches('[^.]{64}')",
        "each part of a DNS name must have at most 63 characters",
    );
}

/// The IPv4 address of a host.
pub(crate) fn unicast_ipv4(schema: &mut Schema) {
    rule(
        schema,
        "isIP(self) && ip(self).family() == 4 && ip(self).isGlobalUnicast()",
        "must be an IPv4 address that is not loopback, link-local or multicast, such as 192.0.2.1",
    );
}

/// A timestamp. The format `date-time` alone admits some that the operator cannot parse.
pub(crate) fn time(schema: &mut Schema) {
    set(schema, "maxLength", 35);
    set(
        schema,
        "pattern",
        "^[0-8][-0-9]{9}[Tt][0-9:]{8}([.][0-9]{1,9})?([Zz]|[-+][01][0-9]:[0-5][0-9])$",
    );
}

/// Windows whose cron fields are in range, and name a day that exists.
pub(crate) fn windows(schema: &mut Schema) {
    let fields = [
        "[0-5]?[0-9]",
        "[01]?[0-9]|2[0-3]",
        "(0?[1-9]|[12][0-9]|3[01]|L)W?",
        "0?[1-9]|1[0-2]|JAN|FEB|MAR|APR|MAY|JUN|JUL|AUG|SEP|OCT|NOV|DEC",
        "(0?[0-7]|SUN|MON|TUE|WED|THU|FRI|SAT)L?",
    ]
    .map(|values| {
        let item = format!("([*?]|{values})(/0?[1-9][0-9]*)?");
        format!("{item}([-,]{item})*")
    });
    each(
        schema,
        &format!("x.schedule.matches('(?i)^(@.*|{})$')", fields.join(" +")),
        "a schedule needs a minute (0-59), hour (0-23), day (1-31), month (1-12 or JAN-DEC) and weekday (0-7 or SUN-SAT)",
    );
    let short = "(0?[2469]|11|FEB|APR|JUN|SEP|NOV)";
    each(
        schema,
        &format!(
            "!x.schedule.matches('(?i) (30([-,]31)? +(0?2|FEB)|31 +{short}(,{short})*) +[*?]$')"
        ),
        "a window never opens: choose a day that its month has",
    );
}

/// Labels, or a node selector.
pub(crate) fn labels(schema: &mut Schema) {
    string_map(schema, MAX_PLACEMENT_TERMS, MAX_LABEL_VALUE);
    each(
        schema,
        &is_key("x"),
        &format!("label keys must have {KEY_SYNTAX}"),
    );
    each(
        schema,
        &is_value("self[x]"),
        &format!("label values must have {VALUE_SYNTAX}"),
    );
}

/// Annotations. The largest map stays under Kubernetes' total of 256 KiB.
pub(crate) fn annotations(schema: &mut Schema) {
    string_map(schema, 48, 4096);
    each(
        schema,
        &is_key("x"),
        &format!("annotation keys must have {KEY_SYNTAX}"),
    );
}

/// Labels or annotations that are copied to a VM.
pub(crate) fn unreserved_keys(schema: &mut Schema) {
    let domains = RESERVED_DOMAINS.join("|").replace('.', "[.]");
    each(
        schema,
        &format!("x != '{MANAGED_BY}' && !x.matches('^([^/]*[.])?({domains})(/|$)')"),
        &format!(
            "remove the reserved keys: {MANAGED_BY} and those under {}",
            RESERVED_DOMAINS.join(", ")
        ),
    );
}

/// Taints, as a Node accepts them.
pub(crate) fn taints(schema: &mut Schema) {
    each(
        schema,
        &is_key("x.key"),
        &format!("taint keys must have {KEY_SYNTAX}"),
    );
    let value = format!("!has(x.value) || {}", is_value("x.value"));
    each(
        schema,
        &value,
        &format!("taint values must have {VALUE_SYNTAX}"),
    );
    each(
        schema,
        "self.exists_one(y, y.key == x.key && y.effect == x.effect)",
        "taints must differ in key or effect: remove the duplicate",
    );
}

/// Tolerations, as a Pod accepts them.
pub(crate) fn tolerations(schema: &mut Schema) {
    set(schema, "maxItems", MAX_PLACEMENT_TERMS);
    let key = format!("!has(x.key) || x.key == '' || {}", is_key("x.key"));
    each(
        schema,
        &key,
        &format!("toleration keys must have {KEY_SYNTAX}"),
    );
    let value = format!("!has(x.value) || {}", is_value("x.value"));
    each(
        schema,
        &value,
        &format!("toleration values must have {VALUE_SYNTAX}"),
    );
    each(
        schema,
        "!has(x.operator) || x.operator in ['', 'Equal', 'Exists']",
        "operator must be Equal or Exists",
    );
    each(
        schema,
        "has(x.operator) && x.operator == 'Exists' ? !has(x.value) || x.value == '' : has(x.key) && x.key != ''",
        "a toleration needs operator Exists and no value, or operator Equal and a key",
    );
    each(
        schema,
        "!has(x.effect) || x.effect in ['', 'NoSchedule', 'PreferNoSchedule', 'NoExecute']",
        "effect must be NoSchedule, PreferNoSchedule or NoExecute, or be omitted",
    );
}

/// Command-line flags by name.
pub(crate) fn extra_args(schema: &mut Schema) {
    set(schema, "maxProperties", 64);
    let line =
        json!({ "type": "string", "maxLength": 4096, "pattern": r"^[^\x00-\x1f\x7f-\x9f]*$" });
    set(schema, "additionalProperties", line);
    each(
        schema,
        "size(x) <= 128 && x.matches('^[a-z0-9][-a-z0-9.]*$')",
        "extraArgs keys must not have leading dashes, and must have at most 128 lowercase letters, \
         digits, '-' or '.': use v instead of --v",
    );
}

pub(crate) fn amounts(schema: &mut Schema, keys: &[&str], pattern: &str, example: &str) {
    string_map(schema, keys.len(), 20);
    let known = format!("x in ['{}']", keys.join("', '"));
    each(
        schema,
        &known,
        &format!("keys must be one of {}", keys.join(", ")),
    );
    let valid = format!("self[x].matches('^({pattern})$')");
    each(
        schema,
        &valid,
        &format!("values must be quantities such as {example}"),
    );
}

/// Limits the number of machines in a GuestCluster spec.
pub(crate) fn machine_counts(schema: &mut Schema) {
    let size = "(has(w.autoscaling) ? w.autoscaling.maxReplicas : w.replicas)";
    let workers = format!("self.workers.map(w, {size}).sum()");
    no_excess(
        schema,
        &format!("{workers} - {MAX_WORKERS}"),
        &format!(
            "a guest can have at most {MAX_WORKERS} workers: lower replicas or autoscaling.maxReplicas"
        ),
    );

    let control_plane = "(has(self.controlPlane.replicas) ? self.controlPlane.replicas : self.profile == 'Lab' ? 1 : 3)";
    // Kubernetes 1.33 ignores the maxLength of an int-or-string, so any string function costs too much.
    let percentages: Vec<_> = (0..=100).map(|n| format!("'{n}%':{n}")).collect();
    let percent = format!("{{{}}}[w.rollout.maxSurge]", percentages.join(","));
    let surge = format!(
        "1 + self.workers.map(w, type(w.rollout.maxSurge) == int \
        ? (int(w.rollout.maxSurge) < {size} ? int(w.rollout.maxSurge) : {size}) \
        : ({percent} * {size} + 99) / 100).sum()"
    );
    let subnets =
        "[2048, 1024, 512, 256, 128, 64, 32, 16][cidr(self.network.podCIDR).prefixLength() - 13]";
    // Another CNI may have its own IPAM, and the flags change the size of a Node's subnet.
    let applies = "self.addons.cni == 'Flannel' && isCIDR(self.network.podCIDR) \
        && self.network.podCIDR.matches('/(1[3-9]|20)$') \
        && !(has(self.controlPlane.controllerManager.extraArgs) \
        && ['node-cidr-mask-size', 'node-cidr-mask-size-ipv4'].exists(k, k in self.controlPlane.controllerManager.extraArgs))";
    no_excess(
        schema,
        &format!("{applies} ? {control_plane} + {workers} + {surge} - {subnets} : 0"),
        "network.podCIDR is too small: each machine needs a /24, including each pool's maxSurge and one \
         extra control-plane machine. Lower replicas, maxReplicas or maxSurge, or create the cluster with a larger \
         podCIDR (/20 holds 16 machines, /16 holds 256, /14 holds 1024)",
    );
}

/// Returns an expression for the length of the text in the `node` of `parent`.
fn node_text(parent: &str) -> String {
    let sizes = [
        (
            "files",
            "size(x.path) + (has(x.content) ? size(x.content) : 0)",
        ),
        ("preKubeadmCommands", "size(x)"),
        ("postKubeadmCommands", "size(x)"),
        ("trustedCAs", "size(x)"),
        ("sshAuthorizedKeys", "size(x)"),
    ]
    .map(|(list, size)| {
        format!("(has({parent}.node.{list}) ? {parent}.node.{list}.map(x, {size}).sum() : 0)")
    });
    format!("(has({parent}.node) ? {} : 0)", sizes.join(" + "))
}

/// Limits the only fields that can fill an object, which etcd limits to 1.5 MiB with its status.
pub(crate) fn node_sizes(schema: &mut Schema) {
    let [common, control_plane, pool] = ["self", "self.controlPlane", "w"].map(node_text);
    let excess =
        format!("{common} + {control_plane} + self.workers.map(w, {pool}).sum() - 1048576");
    let message = "the files, commands, CAs and keys of all machines must not exceed 1 MiB, so that status fits: \
                   move large files to a ConfigMap and use configMapKeyRef";
    // A stored guest with more must be able to return, from a backup or after an orphaning.
    on_create(
        schema,
        &format!("has(self.restore) || self.paused || ({excess}) <= 0"),
        &format!("{message}. To take back a guest that has more, create it with paused: true"),
    );
    no_more_excess(schema, &excess, message);
    // Every reconcile hashes the common text once for each pool.
    rule(
        schema,
        &format!("{common} * size(self.workers) <= 4194304"),
        "the files, commands, CAs and keys in spec.node, times the number of pools, must not exceed 4 MiB: \
         move large files to a ConfigMap and use configMapKeyRef",
    );
}

/// Rejects a positive `excess`, but lets a stored object keep or reduce the one it has. This takes two
/// rules, because the API server cannot estimate the cost of iterating over an optional `oldSelf`.
fn no_excess(schema: &mut Schema, excess: &str, message: &str) {
    on_create(schema, &format!("({excess}) <= 0"), message);
    no_more_excess(schema, excess, message);
}

fn on_create(schema: &mut Schema, expression: &str, message: &str) {
    let rule = format!("oldSelf.hasValue() || {expression}");
    push(
        schema,
        json!({ "rule": rule, "message": message, "optionalOldSelf": true }),
    );
}

fn no_more_excess(schema: &mut Schema, excess: &str, message: &str) {
    let before = excess.replace("self.", "oldSelf.");
    rule(
        schema,
        &format!("({excess}) <= [0, {before}].max()"),
        message,
    );
}

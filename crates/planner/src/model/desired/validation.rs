//! Spec validation that the CRD cannot do, or did not do when the object was stored.

use std::collections::BTreeSet;
use std::net::IpAddr;

use crate::model::resolved::ResolvedGuest;
use guestcluster_api::backup::KEY_MESSAGE;
use guestcluster_api::labels;
use guestcluster_api::limits::MAX_WORKERS;
use guestcluster_api::reserved_args::{API_SERVER, CONTROLLER_MANAGER, ETCD, KUBELET, SCHEDULER};
use guestcluster_api::spec::{
    ControlPlane, Endpoint, GuestClusterSpec, Kubelet, Machine, NodeConfig, Profile,
};
use guestcluster_bootstrap::{is_domain, node_label, validate_arg};
use guestcluster_capacity::Quantity;
use guestcluster_pki::Certificate;

/// Kubernetes' limit on Nodes. Admission allows fewer, but stored specs keep working up to here.
const MAX_STORED_WORKERS: i64 = 5000;

pub(super) fn check_cluster(cluster: &ResolvedGuest, errors: &mut Vec<String>) {
    if cluster.is_accepted {
        check(&cluster.running, errors);
        // Only a step has this key. Admission refuses it, and so does this check of a class.
        if cluster.status.iter().any(|own| own.revision.is_some()) {
            errors.retain(|error| !error.contains(labels::ACCEPTS_ONLY));
        }
    } else {
        errors.push(
            "spec.classRef: the guest has no effective spec until the operator has accepted it"
                .to_owned(),
        );
    }
}

fn check(spec: &GuestClusterSpec, errors: &mut Vec<String>) {
    let control_plane = &spec.control_plane;
    check_sans(&control_plane.endpoint, errors);
    check_topology(spec, errors);
    // A class and its guest can each set one of the two.
    if spec
        .backups()
        .is_some_and(|own| own.is_built_in() != own.key_secret.is_empty())
    {
        errors.push(format!("spec.backup: {KEY_MESSAGE}"));
    }
    check_arguments(control_plane, errors);
    check_api_server(spec, errors);
    check_audit_webhook(control_plane, errors);
    check_node("spec", &spec.node, errors);
    check_node("spec.controlPlane", &control_plane.node, errors);
    check_metadata("spec.controlPlane", &control_plane.machine, errors);
    for pool in &spec.workers {
        let path = format!("spec.workers[{}]", pool.name);
        check_node(&path, &pool.node, errors);
        check_metadata(&path, &pool.machine, errors);
    }
}

fn check_api_server(spec: &GuestClusterSpec, errors: &mut Vec<String>) {
    let (control_plane, security) = (&spec.control_plane, &spec.security);
    let oidc = control_plane.oidc.as_ref();
    for (is_set, field, flag) in [
        (
            control_plane.encrypts(),
            "controlPlane.encryptionAtRest",
            "encryption-provider-config",
        ),
        (
            control_plane.audit.is_some(),
            "controlPlane.audit",
            "audit-policy-file",
        ),
        (oidc.is_some(), "controlPlane.oidc", "authentication-config"),
        (
            security.hardened,
            "security.hardened",
            "encryption-provider-config",
        ),
        (
            security.service_account_issuer.is_some(),
            "security.serviceAccountIssuer",
            "service-account-issuer",
        ),
    ] {
        if is_set && control_plane.api_server.extra_args.contains_key(flag) {
            errors.push(format!(
                "spec.controlPlane.apiServer.extraArgs: {flag} conflicts with spec.{field}: \
                 remove the flag"
            ));
        }
    }
    if let Some(Err(error)) = oidc
        .and_then(|oidc| oidc.ca.as_deref())
        .map(Certificate::from_pem_bundle)
    {
        errors.push(format!("spec.controlPlane.oidc.ca: {error}"));
    }
}

/// The API server does not start with a bad CA, or without its token.
fn check_audit_webhook(control_plane: &ControlPlane, errors: &mut Vec<String>) {
    let Some(webhook) = &control_plane.audit_webhook else {
        return;
    };
    if let Some(Err(error)) = webhook.ca.as_deref().map(Certificate::from_pem_bundle) {
        errors.push(format!("spec.controlPlane.auditWebhook.ca: {error}"));
    }
    let Some(path) = &webhook.token_file else {
        return;
    };
    // `spec.node.files` would put the token on the workers too.
    if !control_plane
        .node
        .files
        .iter()
        .any(|file| file.path == *path)
    {
        errors.push(format!(
            "spec.controlPlane.auditWebhook.tokenFile: add {path} to spec.controlPlane.node.files"
        ));
    }
    // Files are written only at the first boot.
    let volatile = [
        "/run/",
        "/var/run/",
        "/var/lock/",
        "/tmp/",
        "/var/tmp/",
        "/dev/",
    ];
    if let Some(dir) = volatile.iter().find(|dir| path.starts_with(**dir)) {
        errors.push(format!(
            "spec.controlPlane.auditWebhook.tokenFile: files in {dir} may not survive a restart: \
             use a path such as /etc/audit-token"
        ));
    }
}

fn check_metadata(path: &str, machine: &Machine, errors: &mut Vec<String>) {
    let labels = machine
        .labels
        .iter()
        .map(|(key, value)| ("labels", key, &**value));
    let annotations = machine
        .annotations
        .keys()
        .map(|key| ("annotations", key, ""));
    for (field, key, value) in labels.chain(annotations) {
        let domain = format!(".{}", key.split('/').next().unwrap_or_default());
        let is_within = |reserved: &&str| domain.ends_with(&format!(".{reserved}"));
        if let Err(error) = node_label(key, value) {
            errors.push(format!("{path}.machine.{field}: {error}"));
        } else if key == labels::MANAGED_BY || labels::RESERVED_DOMAINS.iter().any(is_within) {
            errors.push(format!(
                "{path}.machine.{field}: the key {key} is reserved: remove it"
            ));
        }
    }
}

fn check_node(path: &str, node: &NodeConfig, errors: &mut Vec<String>) {
    for (index, pem) in node.trusted_cas.iter().enumerate() {
        if let Err(error) = Certificate::from_pem_bundle(pem) {
            errors.push(format!("{path}.node.trustedCAs[{index}]: {error}"));
        }
    }
    let files = node.files.iter().map(|file| ("files", &file.path));
    let mirrors = node
        .registry_mirrors
        .iter()
        .map(|mirror| ("registryMirrors", &mirror.registry));
    let mut listed = BTreeSet::new();
    for (field, key) in files.chain(mirrors).filter(|entry| !listed.insert(*entry)) {
        errors.push(format!("{path}.node.{field}: {key} is listed twice"));
    }
    check_kubelet(&format!("{path}.node.kubelet"), &node.kubelet, errors);
}

fn check_kubelet(path: &str, kubelet: &Kubelet, errors: &mut Vec<String>) {
    for (name, value) in &kubelet.extra_args {
        if let Err(error) = validate_arg(&KUBELET, name, value) {
            errors.push(format!("{path}.extraArgs: {error}"));
        }
    }
    for (field, amounts, keys) in [
        (
            "kubeReserved",
            &kubelet.kube_reserved,
            &Kubelet::RESERVABLE[..],
        ),
        (
            "systemReserved",
            &kubelet.system_reserved,
            &Kubelet::RESERVABLE,
        ),
        (
            "evictionHard",
            &kubelet.eviction_hard,
            &Kubelet::EVICTION_SIGNALS,
        ),
    ] {
        for (key, value) in amounts {
            let is_valid = match value.strip_suffix('%').filter(|_| field == "evictionHard") {
                Some(percent) => percent
                    .parse()
                    .is_ok_and(|p: f32| (0.0..=100.0).contains(&p)),
                None => value
                    .parse()
                    .is_ok_and(|amount: Quantity| amount.milli() >= 0),
            };
            if !keys.contains(&key.as_str()) {
                errors.push(format!(
                    "{path}.{field}: unknown key {key:?}: use one of {}",
                    keys.join(", ")
                ));
            } else if !is_valid {
                errors.push(format!(
                    "{path}.{field}.{key}: {value:?} is not a quantity such as 500Mi"
                ));
            }
        }
    }
}

/// kubeadm drops invalid SANs, which would cause an endless rollout.
fn check_sans(endpoint: &Endpoint, errors: &mut Vec<String>) {
    let names = endpoint.cert_sans.iter().map(|name| ("certSANs", name));
    let host = endpoint.host.iter().map(|name| ("host", name));
    for (field, name) in host.chain(names) {
        let rest = name.strip_prefix("*.").unwrap_or(name);
        let is_name = is_domain(rest) && rest.contains(|c: char| c.is_ascii_lowercase());
        if !is_name && name.parse::<IpAddr>().is_err() {
            errors.push(format!(
                "spec.controlPlane.endpoint.{field}: {name:?} is neither an IP address nor a DNS name"
            ));
        }
    }
}

/// One invalid argument would block the creation of every machine.
fn check_arguments(spec: &ControlPlane, errors: &mut Vec<String>) {
    for (field, component, reserved) in [
        ("apiServer", &spec.api_server, API_SERVER),
        (
            "controllerManager",
            &spec.controller_manager,
            CONTROLLER_MANAGER,
        ),
        ("scheduler", &spec.scheduler, SCHEDULER),
        ("etcd", &spec.etcd, ETCD),
    ] {
        for (name, value) in &component.extra_args {
            if let Err(error) = validate_arg(&reserved, name, value) {
                errors.push(format!("spec.controlPlane.{field}.extraArgs: {error}"));
            }
        }
    }
}

/// Checks replicas, pools and devices.
fn check_topology(spec: &GuestClusterSpec, errors: &mut Vec<String>) {
    let mut reject = |is_invalid: bool, message: &str| {
        if is_invalid {
            errors.push(message.to_owned());
        }
    };
    let workers: i64 = spec
        .workers
        .iter()
        .map(|pool| i64::from(pool.replicas))
        .sum();
    reject(
        workers > MAX_STORED_WORKERS,
        &format!(
            "spec.workers: {workers} workers are too many: lower replicas to {MAX_WORKERS} in total"
        ),
    );
    let replicas = spec.control_plane.replicas;
    reject(
        ![1, 3, 5].contains(&replicas),
        "spec.controlPlane.replicas: must be 1, 3 or 5",
    );
    reject(
        spec.profile == Profile::Lab && replicas != 1,
        "spec.controlPlane.replicas: must be 1 for profile Lab",
    );
    for pool in &spec.workers {
        let names = pool.devices.iter().map(|device| &device.device_name);
        let names: BTreeSet<_> = names.collect();
        let counts_valid = pool
            .devices
            .iter()
            .all(|device| (1..=16).contains(&device.count));
        reject(
            names.len() < pool.devices.len() || !counts_valid,
            &format!(
                "spec.workers[{}].devices: list each device once, with a count from 1 to 16",
                pool.name
            ),
        );
    }
}

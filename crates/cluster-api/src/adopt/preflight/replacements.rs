//! Checks that the operator can create replacement machines. These problems would otherwise stay
//! hidden until a machine fails.

use std::collections::BTreeSet;

use guestcluster_api::labels::{NODE_FILES, SHARED_IMAGES};
use guestcluster_api::spec::Component;
use serde_json::Value;

use super::compatibility::USE_PROVIDER;
use super::verdict::{Input, Reason, Verdict};
use crate::adopt::convert::{shared_image_namespace, templates};
use crate::adopt::observed::{Kind, Observed, kind_and_name, probe_error};
use crate::import::value::{list, text};

/// The VM in a KubevirtMachineTemplate.
const VM: &str = "/spec/template/spec/virtualMachineTemplate/spec";
/// kubeadm's certificate directory, which also exists on new machines.
const PKI: &str = "/etc/kubernetes/pki/";

pub(super) fn check(input: &Input<'_>, verdict: &mut Verdict) {
    let Some(kubeadm) = input.observed.control_plane() else {
        return;
    };
    bootstrap_format(kubeadm, "/spec/kubeadmConfigSpec/format", verdict);
    files(input, kubeadm, verdict);
    file_secrets(input, verdict);
    let templates = templates(input.observed);
    for template in &templates {
        if template["kind"] == Kind::KubevirtMachineTemplate.as_str() {
            size(template, verdict);
        } else {
            bootstrap_format(template, "/spec/template/spec/format", verdict);
        }
    }
    // All machines of a GuestCluster use the control plane's image.
    if let Some(template) = templates.first() {
        image(template, input.observed, verdict);
    }
}

fn bootstrap_format(object: &Value, path: &str, verdict: &mut Verdict) {
    let format = text(object, path).unwrap_or_default();
    if !["", "cloud-config"].contains(&&*format) {
        verdict.add(
            Reason::BootFormat,
            kind_and_name(object),
            format!("bootstrap format is {format}, but new machines would use cloud-config"),
            USE_PROVIDER,
        );
    }
}

/// `extraVolumes` are not taken over, so a flag can only name a file that kubeadm mounts anyway.
fn files(input: &Input<'_>, kubeadm: &Value, verdict: &mut Verdict) {
    let Some(converted) = &input.converted.cluster else {
        return;
    };
    let written = list(kubeadm, "/spec/kubeadmConfigSpec/files");
    let control_plane = &converted.spec.control_plane;
    let imported = converted.spec.node.merged(&control_plane.node).files;
    let is_missing = |component: &str, path: &str| {
        let is_mounted = match component {
            "scheduler" => false,
            "etcd" => path.starts_with(&format!("{PKI}etcd/")),
            _ => true,
        };
        let is_lost = written.iter().any(|file| file["path"] == *path)
            && !(is_mounted && imported.iter().any(|file| file.path == path));
        path.starts_with('/') && (!path.starts_with(PKI) || is_lost)
    };
    let components: [(&str, &Component); 4] = [
        ("apiServer", &control_plane.api_server),
        ("controllerManager", &control_plane.controller_manager),
        ("scheduler", &control_plane.scheduler),
        ("etcd", &control_plane.etcd),
    ];
    for (component, settings) in components {
        let arguments = settings.extra_args.iter();
        for (argument, path) in arguments.filter(|(_, value)| is_missing(component, value)) {
            verdict.add(
                Reason::FileMissing,
                kind_and_name(kubeadm),
                format!(
                    "extraArgs of {component} set {argument} to {path}, which new machines would not have"
                ),
                format!("remove the flag or write the file under {PKI}, let Cluster API roll the \
                     machines, then retry"),
            );
        }
    }
}

/// The operator reads file content only from Secrets that are labelled for it.
fn file_secrets(input: &Input<'_>, verdict: &mut Verdict) {
    let pools = input
        .converted
        .desired
        .iter()
        .flat_map(|desired| &desired.pools);
    let files: Vec<_> = pools.flat_map(|pool| pool.node.merged().files).collect();
    let names: BTreeSet<_> = files
        .iter()
        .filter_map(|file| Some(&file.secret_key_ref.as_ref()?.name))
        .collect();
    for name in names {
        let label = input
            .observed
            .secret(name)
            .and_then(|secret| secret.metadata.labels.as_ref()?.get(NODE_FILES));
        if label.is_none_or(|value| value != "true") {
            verdict.add(
                Reason::FileMissing,
                format!("Secret {name}"),
                "missing or unlabelled, but new machines need a file from it",
                format!(
                    "run: kubectl -n {} label secret {name} {NODE_FILES}=true",
                    input.observed.namespace
                ),
            );
        }
    }
}

fn size(template: &Value, verdict: &mut Verdict) {
    let is_set = |path: &str| template.pointer(&format!("{VM}{path}")).is_some();
    let domain = "/template/spec/domain";
    let has_memory = is_set(&format!("{domain}/memory/guest"))
        || is_set(&format!("{domain}/resources/requests/memory"));
    if is_set("/instancetype") || !has_memory || !is_set(&format!("{domain}/cpu")) {
        verdict.add(
            Reason::SizeUnknown,
            kind_and_name(template),
            "does not specify CPU and memory directly",
            "use a template with domain.cpu and domain.memory and no instancetype, let Cluster \
             API roll the machines, then retry",
        );
    }
}

fn image(template: &Value, observed: &Observed, verdict: &mut Verdict) {
    let Some(namespace) = shared_image_namespace(observed) else {
        return;
    };
    let labels = &observed.image_namespace_labels;
    if labels
        .known()
        .and_then(|all| all.get(SHARED_IMAGES))
        .is_some_and(|value| value == "true")
    {
        return;
    }
    let (state, remedy) = match probe_error(labels) {
        Some(reason) => (
            format!("could not be read ({reason})"),
            "retry with permission to get it".to_owned(),
        ),
        None => (
            "does not share images".to_owned(),
            format!("run: kubectl label namespace {namespace} {SHARED_IMAGES}=true"),
        ),
    };
    let problem = format!("its image is in namespace {namespace}, which {state}");
    verdict.add(
        Reason::ImageElsewhere,
        kind_and_name(template),
        problem,
        remedy,
    );
}

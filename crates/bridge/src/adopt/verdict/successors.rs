//! Whether the operator could replace a machine. What runs now would run on all the same, and nobody would see
//! it before its first machine fails.

use std::collections::BTreeSet;

use guestcluster_api::labels::{NODE_FILES, SHARED_IMAGES};
use guestcluster_api::spec::Component;
use serde_json::Value;

use super::shape::SERVE;
use super::{Case, Reason, Verdict};
use crate::adopt::guest::{shared_image_namespace, templates};
use crate::adopt::seen::{Kind, Seen, title, unknown};
use crate::import::value::{list, text};

/// The VM in a KubevirtMachineTemplate.
const VM: &str = "/spec/template/spec/virtualMachineTemplate/spec";
/// Where kubeadm puts keys and certificates, on machines of ours too.
const PKI: &str = "/etc/kubernetes/pki/";

pub(super) fn check(case: &Case<'_>, verdict: &mut Verdict) {
    let Some(kubeadm) = case.seen.control_plane() else {
        return;
    };
    boots(kubeadm, "/spec/kubeadmConfigSpec/format", verdict);
    files(case, kubeadm, verdict);
    file_secrets(case, verdict);
    let templates = templates(case.seen);
    for template in &templates {
        if template["kind"] == Kind::KubevirtMachineTemplate.as_str() {
            size(template, verdict);
        } else {
            boots(template, "/spec/template/spec/format", verdict);
        }
    }
    // All machines of a GuestCluster have the image of its control plane.
    if let Some(template) = templates.first() {
        image(template, case.seen, verdict);
    }
}

fn boots(object: &Value, path: &str, verdict: &mut Verdict) {
    let format = text(object, path).unwrap_or_default();
    if !["", "cloud-config"].contains(&&*format) {
        verdict.say(
            Reason::BootFormat,
            title(object),
            format!("its machines boot from {format}, and later ones would boot from cloud-config"),
            SERVE,
        );
    }
}

/// `extraVolumes` are not taken over, so a flag can only name a file that kubeadm mounts anyway.
fn files(case: &Case<'_>, kubeadm: &Value, verdict: &mut Verdict) {
    let Some(made) = &case.made.cluster else {
        return;
    };
    let written = list(kubeadm, "/spec/kubeadmConfigSpec/files");
    let of = &made.spec.control_plane;
    let carried = made.spec.node.merged(&of.node).files;
    let is_missing = |component: &str, path: &str| {
        let is_mounted = match component {
            "scheduler" => false,
            "etcd" => path.starts_with(&format!("{PKI}etcd/")),
            _ => true,
        };
        let is_lost = written.iter().any(|file| file["path"] == *path)
            && !(is_mounted && carried.iter().any(|file| file.path == path));
        path.starts_with('/') && (!path.starts_with(PKI) || is_lost)
    };
    let components: [(&str, &Component); 4] = [
        ("apiServer", &of.api_server),
        ("controllerManager", &of.controller_manager),
        ("scheduler", &of.scheduler),
        ("etcd", &of.etcd),
    ];
    for (component, settings) in components {
        let arguments = settings.extra_args.iter();
        for (argument, path) in arguments.filter(|(_, value)| is_missing(component, value)) {
            verdict.say(
                Reason::FileMissing,
                title(kubeadm),
                format!(
                    "extraArgs of {component} set {argument} to {path}, which new machines would not have"
                ),
                format!("remove the flag or write the file under {PKI}, let Cluster API replace the machines, and ask again"),
            );
        }
    }
}

/// The operator reads file content only from Secrets that are labelled for it.
fn file_secrets(case: &Case<'_>, verdict: &mut Verdict) {
    let pools = case.made.wanted.iter().flat_map(|wanted| &wanted.pools);
    let files = pools.flat_map(|pool| &pool.node.files);
    let names: BTreeSet<_> = files
        .filter_map(|file| Some(&file.secret_key_ref.as_ref()?.name))
        .collect();
    for name in names {
        let label = case
            .seen
            .secret(name)
            .and_then(|secret| secret.metadata.labels.as_ref()?.get(NODE_FILES));
        if label.is_none_or(|value| value != "true") {
            verdict.say(
                Reason::FileMissing,
                format!("Secret {name}"),
                "new machines need a file from it, and it is missing or not labelled for that",
                format!(
                    "run: kubectl -n {} label secret {name} {NODE_FILES}=true",
                    case.seen.namespace
                ),
            );
        }
    }
}

fn size(template: &Value, verdict: &mut Verdict) {
    let said = |path: &str| template.pointer(&format!("{VM}{path}")).is_some();
    let domain = "/template/spec/domain";
    let has_memory = said(&format!("{domain}/memory/guest"))
        || said(&format!("{domain}/resources/requests/memory"));
    if said("/instancetype") || !has_memory || !said(&format!("{domain}/cpu")) {
        verdict.say(
            Reason::SizeUnknown,
            title(template),
            "it does not say itself how many CPUs and how much memory its machines have",
            "name a template that says domain.cpu and domain.memory and no instancetype, let Cluster API \
             replace the machines, and ask again",
        );
    }
}

fn image(template: &Value, seen: &Seen, verdict: &mut Verdict) {
    let Some(namespace) = shared_image_namespace(seen) else {
        return;
    };
    let labels = &seen.image_namespace_labels;
    if labels
        .known()
        .and_then(|all| all.get(SHARED_IMAGES))
        .is_some_and(|value| value == "true")
    {
        return;
    }
    let (state, cure) = match unknown(labels) {
        Some(why) => (
            format!("was not read ({why})"),
            "retry with permission to get it".to_owned(),
        ),
        None => (
            "does not share images".to_owned(),
            format!("run: kubectl label namespace {namespace} {SHARED_IMAGES}=true"),
        ),
    };
    let what = format!("its image is in namespace {namespace}, which {state}");
    verdict.say(Reason::ImageElsewhere, title(template), what, cure);
}

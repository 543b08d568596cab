//! Steps that enter shadow mode: Cluster API is paused, the operator only observes, and machines
//! are only labelled.

use std::collections::BTreeMap;

use guestcluster_api::{labels, names};
use guestcluster_planner::manifests;
use serde_json::json;

use super::step::{Context, Goal, Step};
use crate::adopt::change::Change;
use crate::adopt::convert;
use crate::adopt::inventory::{Member, deletion_order, ssh_keys_secret};
use crate::adopt::observed::{Backup, Kind, Object, Observed, Secret, label, name};
use crate::capi;

/// Label on a launcher Pod that holds the UID of its VMI.
const CREATED_BY_LABEL: &str = "kubevirt.io/created-by";

/// Kinds that are paused individually. The others follow the Cluster's pause.
pub(super) const PAUSED_KINDS: [Kind; 6] = [
    Kind::Cluster,
    Kind::KubevirtCluster,
    Kind::KubeadmControlPlane,
    Kind::MachineDeployment,
    Kind::Machine,
    Kind::KubevirtMachine,
];

/// Pauses owners before dependents, starting with the Cluster.
pub(in crate::adopt) fn pause_cluster_api(observed: &Observed, members: &[Member]) -> Step {
    let objects = deletion_order(observed, members).into_iter().rev();
    let objects = objects.filter_map(Object::from_manifest);
    let objects = objects.filter(|object| PAUSED_KINDS.contains(&object.kind));
    Step {
        goal: Goal::Shadow,
        title: "Pause Cluster API and CAPK".to_owned(),
        why: format!(
            "two controllers must never act on one machine; CAPK ignores the Cluster's pause and \
             only honours the annotation {} on the object that triggers it, which may be a \
             Machine",
            capi::PAUSED
        ),
        undo: Some("the pause is removed and Cluster API resumes".to_owned()),
        changes: objects.map(|object| Change::Pause { object }).collect(),
    }
}

pub(in crate::adopt) fn create_backup(
    observed: &Observed,
    members: &[Member],
) -> Result<Step, String> {
    Ok(Step {
        goal: Goal::Shadow,
        title: "Back up every object that will be changed or deleted".to_owned(),
        why: "preflight runs again under the pause; all later steps and --undo work from this \
             backup, so they can run from anywhere"
            .to_owned(),
        undo: Some("the backup is deleted once it has been restored".to_owned()),
        changes: vec![Change::Create {
            object: Backup::secret(&observed.name),
            body: Backup::capture(observed, members).pack()?,
        }],
    })
}

/// Builds the steps that follow the backup.
pub(in crate::adopt) fn shadow(context: &Context<'_>) -> Vec<Step> {
    vec![
        create_guest_cluster(context),
        keep_secrets(context),
        label_machines(context),
        label_service_and_namespace(context),
    ]
}

fn create_guest_cluster(context: &Context<'_>) -> Step {
    let body = convert::convert(context.before).cluster;
    let mut body = serde_json::to_value(body).unwrap_or_default();
    body["apiVersion"] = json!(format!("{}/v1alpha1", labels::GROUP));
    body["kind"] = json!(Kind::GuestCluster.as_str());
    Step {
        goal: Goal::Shadow,
        title: "Create the GuestCluster, paused".to_owned(),
        why: "the operator only reports its status".to_owned(),
        undo: Some("only the GuestCluster is deleted".to_owned()),
        changes: vec![Change::Create {
            object: Object::new(Kind::GuestCluster, &context.before.name),
            body,
        }],
    }
}

/// The operator uses the same Secret names as Cluster API.
fn keep_secrets(context: &Context<'_>) -> Step {
    let observed = context.before;
    let keys = observed
        .infrastructure()
        .map(|object| (ssh_keys_secret(object), None));
    let kept = convert::required_secrets(&observed.name)
        .into_iter()
        .map(|(name, _)| {
            let purpose = if name == names::secrets::kubeconfig(&observed.name) {
                labels::secret_purpose::KUBECONFIG
            } else {
                labels::secret_purpose::AUTHORITY
            };
            (name, Some(purpose))
        });
    let mut changes = Vec::new();
    for (name, purpose) in kept.chain(keys) {
        let Some(secret) = observed.secret(&name) else {
            continue;
        };
        let object = Object::new(Kind::Secret, name);
        let owners = owners(secret);
        if !owners.is_empty() {
            let object = object.clone();
            changes.push(Change::Disown { object, owners });
        }
        let mut labels = manifests::cluster_labels(context.desired);
        labels.extend(purpose.map(|purpose| (labels::SECRET.to_owned(), purpose.to_owned())));
        changes.push(set_labels(object, labels));
    }
    Step {
        goal: Goal::Shadow,
        title: "Keep the guest's CAs, kubeconfig and SSH keys".to_owned(),
        why: "they would be garbage-collected with the KubeadmControlPlane and the \
             KubevirtCluster, which would break the guest; names and data do not change"
            .to_owned(),
        undo: Some("owners and labels are restored from the backup".to_owned()),
        changes,
    }
}

fn owners(secret: &Secret) -> Vec<String> {
    let owners = secret.metadata.owner_references.iter().flatten();
    owners
        .map(|owner| format!("{} {}", owner.kind, owner.name))
        .collect()
}

pub(super) fn set_labels(object: Object, labels: BTreeMap<String, String>) -> Change {
    let labels = labels.into_iter().map(|(key, value)| (key, Some(value)));
    Change::Label {
        object,
        labels: labels.collect(),
    }
}

pub(in crate::adopt) fn label_machines(context: &Context<'_>) -> Step {
    let machines = context.members.iter();
    Step {
        goal: Goal::Shadow,
        title: "Label the machines for the GuestCluster".to_owned(),
        why: "the operator finds its machines by label; VMs, VMIs and Pods are labelled, but not \
             VM templates, which would require a restart; CAPK's labels stay"
            .to_owned(),
        undo: Some("the labels are removed".to_owned()),
        changes: machines
            .flat_map(|member| label_machine(context, member))
            .collect(),
    }
}

fn label_machine(context: &Context<'_>, member: &Member) -> Vec<Change> {
    let (desired, name) = (context.desired, &member.infrastructure);
    let Some(pool) = desired.pool(&pool(member, &desired.identity.name)) else {
        return Vec::new();
    };
    let mut common = manifests::machine_labels(desired, pool, name);
    common.insert(labels::ADOPTED.to_owned(), "true".to_owned());
    let vm_labels = common.clone().into_iter().chain([(
        labels::TEMPLATE_HASH.to_owned(),
        // Set only once, so that later spec changes roll the machine.
        template_hash(context, name).unwrap_or_else(|| manifests::template_hash(desired, pool)),
    )]);
    let mut pod_labels = common.clone();
    if member.is_control_plane() {
        let serving = labels::ENDPOINT_SERVING.to_owned();
        pod_labels.insert(labels::ENDPOINT.to_owned(), serving);
    }
    let mut changes = vec![
        set_labels(Object::new(Kind::VirtualMachine, name), vm_labels.collect()),
        set_labels(
            Object::new(Kind::VirtualMachineInstance, name),
            common.clone(),
        ),
    ];
    changes.extend(launcher(context.now, name).map(|pod| set_labels(pod, pod_labels)));
    let secret = member.user_data.as_ref();
    changes.extend(secret.map(|secret| set_labels(Object::new(Kind::Secret, secret), common)));
    changes
}

/// Returns the hash recorded when this GuestCluster first labelled the VM.
fn template_hash(context: &Context<'_>, machine: &str) -> Option<String> {
    let vm = context.now.named(Kind::VirtualMachine, machine)?;
    let is_ours = label(vm, labels::CLUSTER_UID) == Some(&*context.desired.identity.uid);
    let hash = label(vm, labels::TEMPLATE_HASH).filter(|_| is_ours)?;
    Some(hash.to_owned())
}

/// Finds the machine's launcher Pod.
pub(super) fn launcher(observed: &Observed, machine: &str) -> Option<Object> {
    let vmi = observed.named(Kind::VirtualMachineInstance, machine)?;
    let uid = vmi["metadata"]["uid"].as_str()?;
    let pod = observed.all(Kind::Pod).iter().find(|pod| {
        let phase = pod["status"]["phase"].as_str().unwrap_or_default();
        label(pod, CREATED_BY_LABEL) == Some(uid) && !["Succeeded", "Failed"].contains(&phase)
    })?;
    Some(Object::new(Kind::Pod, name(pod)))
}

/// Returns the pool's name in the GuestCluster.
fn pool(member: &Member, cluster: &str) -> String {
    if member.is_control_plane() {
        return names::CONTROL_PLANE_POOL.to_owned();
    }
    let deployment = member.pool.as_deref().unwrap_or_default();
    let short = deployment.strip_prefix(&format!("{cluster}-"));
    short.unwrap_or(deployment).to_owned()
}

fn label_service_and_namespace(context: &Context<'_>) -> Step {
    let observed = context.before;
    let service = observed.endpoint_service().and_then(Object::from_manifest);
    let labels = manifests::cluster_labels(context.desired);
    let mut changes: Vec<_> = service
        .map(|service| set_labels(service, labels))
        .into_iter()
        .collect();
    let enabled = |key: &str| (key.to_owned(), "true".to_owned());
    let mut namespace_labels = BTreeMap::from([enabled(labels::GUESTS_NAMESPACE)]);
    if !observed.is_labelled(labels::GUESTS_NAMESPACE) {
        // Record that an adoption set the label: the next guest's backup cannot show that.
        namespace_labels.extend([enabled(labels::ADOPTED)]);
    }
    changes.push(set_labels(
        Object::new(Kind::Namespace, &observed.namespace),
        namespace_labels,
    ));
    Step {
        goal: Goal::Shadow,
        title: "Label the endpoint Service and the namespace".to_owned(),
        why: "the Service keeps its address, which certificates and kubelets use; the operator \
             only acts in labelled namespaces, where other VMs can no longer be created"
            .to_owned(),
        undo: Some("the labels are removed".to_owned()),
        changes,
    }
}

//! The GuestCluster that a Cluster would become.

use guestcluster_api::names::secrets;
use guestcluster_api::spec::{Endpoint, EndpointType, GuestNetwork};
use guestcluster_api::{GuestCluster, GuestClusterSpec, labels};
use guestcluster_planner::Wanted;
use guestcluster_planner::wanted::Settings;
use serde_json::Value;

use super::seen::{Kind, Seen};
use crate::capi;
use crate::import::value::{number, text};
use crate::import::{Unread, import, read};
use crate::leaves::is_translated;

/// What came of reading the Cluster as a GuestCluster.
pub(super) struct Made {
    /// The GuestCluster, if the Cluster's objects say enough.
    pub(super) cluster: Option<GuestCluster>,
    /// What it means, or why it means nothing.
    pub(super) wanted: Result<Wanted, String>,
    /// What it cannot say.
    pub(super) unread: Vec<Unread>,
}

/// Reads the Cluster as a GuestCluster.
///
/// It is paused: as long as it is, the operator writes nothing, and Cluster API can have all back. Its
/// endpoint is one of its owner's, since it leads to CAPK's Service, which stays; and its ranges are
/// those with which kubeadm made the guest.
pub(super) fn make(seen: &Seen) -> Made {
    let mut objects = manifests(seen);
    if let Some(cluster) = objects.first_mut() {
        forget_translated(cluster);
    }
    let read = import(&objects);
    let (mut cluster, mut unread) = match read {
        Ok(read) => (read.cluster, read.unread),
        Err(error) => {
            return Made {
                cluster: None,
                wanted: Err(error.to_string()),
                unread: Vec::new(),
            };
        }
    };
    cluster.metadata.namespace = Some(seen.namespace.clone());
    // By this label the operator tells of it all the same.
    let adopted = (labels::ADOPTED.to_owned(), "true".to_owned());
    cluster.metadata.labels = Some([adopted].into());
    let spec = &mut cluster.spec;
    spec.paused = true;
    if keep_endpoint(seen, spec) {
        unread.retain(|one| !one.path.starts_with("/spec/controlPlaneEndpoint/"));
    }
    if let Some(guest) = seen.guest.known() {
        keep_ranges(&guest.configuration, &mut spec.network);
    }
    Made {
        wanted: Wanted::parse(&cluster, &Settings::default()).map_err(|error| error.to_string()),
        cluster: Some(cluster),
        unread,
    }
}

/// Makes an import read node and API server settings from the objects alone. An export's annotation could
/// restore `encryptionAtRest`, whose new key cannot read this etcd, or name ConfigMaps of another namespace.
fn forget_translated(cluster: &mut Value) {
    let annotation = &mut cluster["metadata"]["annotations"][capi::KEPT];
    if let Some(Ok(Value::Object(mut kept))) = annotation.as_str().map(serde_json::from_str) {
        kept.retain(|path, _| !is_translated(path));
        *annotation = Value::Object(kept).to_string().into();
    }
}

/// The namespace that must share its images for new machines to clone theirs, if any must.
pub fn shared_image_namespace(seen: &Seen) -> Option<String> {
    let image = read(&manifests(seen)).ok()?.cluster.spec.image;
    let namespace = image.namespace().unwrap_or(&seen.namespace);
    (image.data_source.is_some() || namespace != seen.namespace).then(|| namespace.to_owned())
}

/// Manifests as a user writes them; what controllers made from them is left out.
pub(super) fn manifests(seen: &Seen) -> Vec<Value> {
    let single = [seen.cluster(), seen.control_plane(), seen.infrastructure()];
    let mut objects: Vec<&Value> = single.into_iter().flatten().collect();
    objects.extend(templates(seen));
    objects.extend(seen.own(Kind::MachineDeployment));
    objects.extend(seen.own(Kind::MachineHealthCheck));
    objects.into_iter().cloned().collect()
}

/// Templates that control plane and pools refer to, each once.
pub(super) fn templates(seen: &Seen) -> Vec<&Value> {
    let control_plane = seen.control_plane().into_iter().flat_map(|object| {
        let spec = &object["spec"]["machineTemplate"]["spec"];
        [(&spec["infrastructureRef"], Kind::KubevirtMachineTemplate)]
    });
    let pools = seen.own(Kind::MachineDeployment).flat_map(|object| {
        let spec = &object["spec"]["template"]["spec"];
        [
            (&spec["infrastructureRef"], Kind::KubevirtMachineTemplate),
            (&spec["bootstrap"]["configRef"], Kind::KubeadmConfigTemplate),
        ]
    });
    let mut found: Vec<&Value> = Vec::new();
    for (reference, kind) in control_plane.chain(pools) {
        let name = reference["name"].as_str().unwrap_or_default();
        if let Some(template) = seen.named(kind, name)
            && !found.iter().any(|one| std::ptr::eq(*one, template))
        {
            found.push(template);
        }
    }
    found
}

/// Templates that go with the Cluster: those that it refers to and those of former generations, but for
/// what another Cluster uses as well.
pub(super) fn own_templates(seen: &Seen) -> Vec<&Value> {
    let referred = templates(seen);
    let kinds = [Kind::KubevirtMachineTemplate, Kind::KubeadmConfigTemplate];
    let all = kinds.into_iter().flat_map(|kind| seen.all(kind));
    let is_own = |template: &&Value| {
        let owners = template["metadata"]["ownerReferences"].as_array();
        let owners = owners.into_iter().flatten();
        let mut clusters = owners.filter(|one| one["kind"] == Kind::Cluster.as_str());
        let is_referred = || referred.iter().any(|one| std::ptr::eq(*one, *template));
        match clusters.next() {
            Some(owner) => owner["name"] == *seen.name && clusters.next().is_none(),
            None => is_referred(),
        }
    };
    all.filter(is_own).collect()
}

/// Host and port of a Cluster's endpoint, once it has both.
pub(super) fn endpoint(cluster: &Value) -> Option<(String, i32)> {
    let host = text(cluster, "/spec/controlPlaneEndpoint/host").filter(|host| !host.is_empty())?;
    let port = number(cluster, "/spec/controlPlaneEndpoint/port").filter(|port| *port > 0)?;
    Some((host, port))
}

/// Secrets that a guest cannot do without, with the keys that they need.
pub(super) fn secrets(cluster: &str) -> [(String, &'static [&'static str]); 5] {
    let pair: &[&str] = &["tls.crt", "tls.key"];
    [
        (secrets::ca(cluster), pair),
        (secrets::etcd(cluster), pair),
        (secrets::proxy(cluster), pair),
        (secrets::service_account(cluster), pair),
        (secrets::kubeconfig(cluster), &[capi::KUBECONFIG_KEY]),
    ]
}

/// Whether there is one to be kept.
fn keep_endpoint(seen: &Seen, spec: &mut GuestClusterSpec) -> bool {
    let Some((host, port)) = seen.cluster().and_then(endpoint) else {
        return false;
    };
    let endpoint = &mut spec.control_plane.endpoint;
    *endpoint = Endpoint {
        type_: EndpointType::External,
        host: Some(host),
        port,
        cert_sans: std::mem::take(&mut endpoint.cert_sans),
        ..Endpoint::default()
    };
    true
}

fn keep_ranges(configuration: &Value, network: &mut GuestNetwork) {
    let at = |field: &str, own: &mut String| {
        if let Some(said) = text(configuration, &format!("/networking/{field}")) {
            *own = said;
        }
    };
    at("podSubnet", &mut network.pod_cidr);
    at("serviceSubnet", &mut network.service_cidr);
    at("dnsDomain", &mut network.dns_domain);
}

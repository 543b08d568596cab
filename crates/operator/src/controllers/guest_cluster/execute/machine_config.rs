//! Maps the spec to the inputs of kubeadm's configuration.

use std::collections::BTreeMap;

use guestcluster_api::labels::{self, Role};
use guestcluster_api::names;
use guestcluster_api::spec::{self, Topology};
use guestcluster_bootstrap::{
    Binding, ClusterConfig, Components, Endpoint, MachineConfig, Role as BootRole, Taint,
    cluster_configuration,
};
use guestcluster_planner::manifests;
use guestcluster_planner::model::action::{FirstBoot, UserData};
use guestcluster_planner::model::address::requested;
use guestcluster_planner::model::desired::{Desired, Pool};
use k8s_openapi::jiff::SignedDuration;

use crate::controllers::guest_cluster::scope::Reconcile;
use crate::error::Error;

/// kubeadm's default, which is omitted from the configuration.
const DEFAULT_CERTIFICATE_VALIDITY: SignedDuration = SignedDuration::from_hours(8760);

pub(super) fn render_error(machine: &str, error: &guestcluster_bootstrap::Error) -> Error {
    Error::FirstBoot {
        machine: machine.to_owned(),
        reason: error.to_string(),
    }
}

/// Builds the inputs for a machine's initial user-data.
pub(super) fn machine_config(
    desired: &Desired,
    request: &UserData,
) -> Result<MachineConfig, Error> {
    let reason = |reason: String| Error::FirstBoot {
        machine: request.machine.clone(),
        reason,
    };
    let pool = desired
        .pool(&request.pool)
        .ok_or_else(|| reason(format!("pool {} does not exist", request.pool)))?;
    let address = |text: &String| {
        text.parse()
            .map_err(|_| reason(format!("{text} is not an IPv4 address")))
    };
    Ok(MachineConfig {
        cluster: cluster_config(desired, &request.endpoint)
            .map_err(|error| render_error(&request.machine, &error))?,
        name: request.machine.clone(),
        service_address: request.address.as_ref().map(address).transpose()?,
        labels: node_labels(pool),
        taints: taints(desired, pool).map_err(|error| render_error(&request.machine, &error))?,
        converged: is_converged(desired, pool).then(|| pool.size()),
        role: boot_role(desired, pool, request),
    })
}

/// Builds the inputs for scrubbed user-data. A reboot needs only the role and address.
pub(super) fn restart_config(
    run: &Reconcile<'_>,
    machine: &str,
    role: Role,
) -> Result<MachineConfig, Error> {
    let desired = run.scope.desired;
    let reason = |reason: String| Error::FirstBoot {
        machine: machine.to_owned(),
        reason,
    };
    let endpoint = requested(desired, run.observed)
        .ok_or_else(|| Error::Gone("the guest no longer has an endpoint".to_owned()))?;
    let service_address = || {
        let service = run.observed.services.get(machine);
        let address = service.and_then(|service| service.cluster_ip.as_ref());
        address
            .and_then(|address| address.parse().ok())
            .ok_or_else(|| reason("its Service has no IPv4 address".to_owned()))
    };
    let has_address = desired.has_service_address(role);
    Ok(MachineConfig {
        cluster: cluster_config(desired, &endpoint)
            .map_err(|error| render_error(machine, &error))?,
        name: machine.to_owned(),
        service_address: has_address.then(service_address).transpose()?,
        labels: BTreeMap::new(),
        taints: Vec::new(),
        converged: None,
        role: match role {
            Role::Worker => BootRole::JoinWorker,
            Role::ControlPlane => BootRole::JoinControlPlane { etcd_disk: false },
        },
    })
}

fn cluster_config(
    desired: &Desired,
    endpoint: &(String, u16),
) -> Result<ClusterConfig, guestcluster_bootstrap::Error> {
    Ok(ClusterConfig {
        name: desired.identity.name.clone(),
        version: desired.version.parse()?,
        endpoint: Endpoint {
            host: endpoint.0.clone(),
            port: endpoint.1,
        },
        pod_cidr: desired.network.pod_cidr.clone(),
        service_cidr: desired.network.service_cidr.clone(),
        dns_domain: desired.network.dns_domain.clone(),
        binding: match desired.network.machine.binding {
            spec::Binding::Bridge => Binding::Bridge,
            spec::Binding::Masquerade => Binding::Masquerade,
        },
    })
}

/// Renders the ClusterConfiguration that control-plane joins read.
pub(super) fn configuration(
    desired: &Desired,
    endpoint: &(String, u16),
    names: &[String],
) -> Result<String, Error> {
    let render_error = |error| render_error("a control-plane machine", &error);
    let cluster = cluster_config(desired, endpoint).map_err(render_error)?;
    let components = components(desired, names);
    let pool = desired.pool(names::CONTROL_PLANE_POOL);
    let options = pool.map(|pool| manifests::bootstrap_options(desired, pool, None));
    let json = cluster_configuration(&cluster, &components, &options.unwrap_or_default());
    to_yaml(&json.map_err(render_error)?).map_err(Error::Malformed)
}

/// kubeadm also reads JSON, but Calico searches the text for `podSubnet: `.
fn to_yaml(json: &str) -> Result<String, String> {
    let value: serde_json::Value = serde_json::from_str(json).map_err(|error| error.to_string())?;
    guestcluster_yaml::to_string(&value).map_err(|error| error.to_string())
}

/// Returns the labels that a kubelet may set. Reserved labels are added once the Node exists.
fn node_labels(pool: &Pool) -> BTreeMap<String, String> {
    let reserved = |key: &str| {
        let domain = key.split_once('/').map_or("", |(domain, _)| domain);
        domain.ends_with("kubernetes.io") || domain.ends_with("k8s.io")
    };
    let own = [(labels::NODE_POOL.to_owned(), pool.name.clone())];
    pool.node_labels
        .iter()
        .filter(|(key, _)| !reserved(key))
        .map(|(key, value)| (key.clone(), value.clone()))
        .chain(own)
        .collect()
}

fn is_converged(desired: &Desired, pool: &Pool) -> bool {
    pool.role == Role::ControlPlane && desired.topology == Topology::Converged
}

fn taints(desired: &Desired, pool: &Pool) -> Result<Vec<Taint>, guestcluster_bootstrap::Error> {
    let is_dedicated = pool.role == Role::ControlPlane && !is_converged(desired, pool);
    let control_plane = is_dedicated.then(|| Ok(Taint::control_plane()));
    let own = pool.node_taints.iter().map(|taint| {
        Ok(Taint {
            key: taint.key.clone(),
            value: taint.value.clone(),
            effect: taint.effect.parse()?,
        })
    });
    control_plane.into_iter().chain(own).collect()
}

fn boot_role(desired: &Desired, pool: &Pool, request: &UserData) -> BootRole {
    let etcd_disk = pool.machine.etcd_disk.is_some();
    match request.boot {
        FirstBoot::Init => BootRole::Init {
            etcd_disk,
            components: components(desired, &request.cert_sans),
        },
        FirstBoot::JoinControlPlane => BootRole::JoinControlPlane { etcd_disk },
        FirstBoot::JoinWorker => BootRole::JoinWorker,
    }
}

fn components(desired: &Desired, cert_sans: &[String]) -> Components {
    let control_plane = &desired.control_plane;
    Components {
        certificate_validity_period: (desired.certificate_validity != DEFAULT_CERTIFICATE_VALIDITY)
            .then(|| control_plane.certificate_validity_period.clone()),
        cert_sans: cert_sans.to_vec(),
        api_server: control_plane.api_server.extra_args.clone(),
        controller_manager: control_plane.controller_manager.extra_args.clone(),
        scheduler: control_plane.scheduler.extra_args.clone(),
        etcd: control_plane.etcd.extra_args.clone(),
    }
}

#[cfg(test)]
mod tests {
    use guestcluster_bootstrap::Size;
    use guestcluster_planner::model::desired::Settings;
    use serde_json::{Value, json};

    use super::*;

    fn config_for(topology: &str) -> MachineConfig {
        config_with(&json!({ "topology": topology }))
    }

    fn config_with(fields: &Value) -> MachineConfig {
        let mut spec = json!({
            "version": "v1.36.3",
            "image": { "pvc": { "name": "image" } },
        });
        let fields = fields.as_object().unwrap().clone();
        spec.as_object_mut().unwrap().extend(fields);
        let cluster = serde_json::from_value(json!({
            "apiVersion": "guestcluster.dev/v1alpha1", "kind": "GuestCluster",
            "metadata": { "namespace": "n", "name": "a", "uid": "ours" },
            "spec": spec,
        }))
        .unwrap();
        let desired = Desired::parse(&cluster, &Settings::default()).unwrap();
        let request = UserData {
            machine: "a-cp-1".to_owned(),
            pool: "cp".to_owned(),
            boot: FirstBoot::Init,
            endpoint: ("10.79.0.5".to_owned(), 6443),
            cert_sans: vec!["next.example.com".to_owned()],
            address: Some("10.98.0.11".to_owned()),
            metadata: Value::Null,
        };
        machine_config(&desired, &request).unwrap()
    }

    #[test]
    fn kubeadm_config_is_yaml_that_keeps_strings() {
        let mut cluster = guestcluster_simulator::build::cluster("prod").build();
        let values = ["on", "y", "true", "0123", "1_000", "1e3", "0x1F", "null"];
        let flags = (0..)
            .zip(values)
            .map(|(n, value)| (format!("flag{n}"), value.to_owned()));
        cluster
            .spec
            .control_plane
            .scheduler
            .extra_args
            .extend(flags);
        let desired = Desired::parse(
            &cluster,
            &guestcluster_planner::model::desired::Settings::default(),
        )
        .unwrap();
        let text = configuration(&desired, &("192.0.2.1".to_owned(), 6443), &[]).unwrap();
        assert!(text.contains("podSubnet: 10.200.0.0/16\n"), "{text}");
        for value in values {
            assert!(
                text.replace('"', "'")
                    .contains(&format!("value: '{value}'")),
                "{value}: {text}"
            );
        }
    }

    #[test]
    fn converged_machine_is_sized_and_untainted() {
        let converged = config_for("Converged");
        assert_eq!(converged.taints, []);
        let (cpus, memory) = (4, 8 << 30);
        assert_eq!(converged.converged, Some(Size { cpus, memory }));
    }

    #[test]
    fn init_gets_the_planned_sans() {
        let BootRole::Init { components, .. } = config_for("Dedicated").role else {
            panic!("not an init");
        };
        assert_eq!(components.cert_sans, ["next.example.com"]);
    }

    #[test]
    fn passes_network_binding() {
        let masquerade = json!({ "network": { "machine": { "binding": "Masquerade" } } });
        let binding = |fields| config_with(&fields).cluster.binding;
        assert_eq!(binding(masquerade), Binding::Masquerade);
        assert_eq!(binding(json!({})), Binding::Bridge);
    }

    #[test]
    fn taints_dedicated_control_plane() {
        let dedicated = config_for("Dedicated");
        assert_eq!(dedicated.taints, [Taint::control_plane()]);
        assert_eq!(dedicated.converged, None);
    }
}

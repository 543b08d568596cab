//! Services on a dual-stack cluster whose first family is IPv6.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use guestcluster_planner::model::action::{Action, Kind};
use guestcluster_planner::model::load_balancers::guest_service::GuestService;
use guestcluster_planner::model::load_balancers::limits::Limits;
use guestcluster_simulator::build::cluster;
use guestcluster_simulator::world::{ReconcileFault, World};
use serde_json::{Value, from_value, json};

use crate::admission::cluster::Cluster;

/// Returns the first manifest of each Service of a new guest with a load balancer.
fn created_services() -> BTreeMap<String, Value> {
    let guest = cluster("g").with(|spec| spec.load_balancers.enabled = Some(true));
    let mut world = World::new(1, guest.control_plane(1).build());
    let service = json!({
        "metadata": { "namespace": "shop", "name": "web" },
        "spec": { "type": "LoadBalancer", "ports": [{ "port": 80, "nodePort": 30080 }] },
    });
    let service = GuestService::new(from_value(service).unwrap(), &Limits::default());
    let mut services = BTreeMap::new();
    for _ in 0..100 {
        if world.is_ready() && world.services_mut().is_empty() {
            world.services_mut().extend(service.clone());
        }
        for action in world.reconcile(ReconcileFault::None).actions {
            if let Action::Create(object) | Action::Apply(object) = action
                && object.kind == Kind::Service
            {
                services.entry(object.name).or_insert(object.body);
            }
        }
        world.advance(1);
    }
    services
}

#[tokio::test]
#[ignore = "needs tools"]
async fn new_services_get_ipv4_and_keep_it() {
    let ranges = "--service-cluster-ip-range=fd00:98::/108,10.98.0.0/16";
    let cluster = Cluster::start(&[ranges.to_owned()]).await;
    let services = created_services();
    assert_eq!(services.len(), 3, "{:?}", services.keys());
    for (name, mut service) in services {
        service["metadata"]["namespace"] = json!("tenant-a");
        let get = format!("-n tenant-a get service {name} -o jsonpath={{.spec.clusterIPs[*]}}");
        cluster.apply(&service.to_string());
        let address = cluster.kubectl(&get);
        assert!(address.parse::<Ipv4Addr>().is_ok(), "{name}: {address}");
        // Updates name no family.
        service["spec"]
            .as_object_mut()
            .unwrap()
            .remove("ipFamilies");
        cluster.apply(&service.to_string());
        assert_eq!(cluster.kubectl(&get), address);
    }
}

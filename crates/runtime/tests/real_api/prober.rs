//! The prober notices an acknowledged write that is gone.

use std::time::Duration;

use guestcluster_envtest::Server;
use guestcluster_runtime::prober::Prober;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::{DeleteParams, ListParams};
use kube::config::Kubeconfig;
use kube::{Api, ResourceExt};

pub async fn finds_a_lost_write(server: &Server) {
    let kubeconfig = Kubeconfig::read_from(server.kubeconfig()).unwrap();
    let config = guestcluster_runtime::kubeconfig::resolve(&kubeconfig, None).unwrap();
    let probers = [config.clone(), config].map(Prober::start);
    let maps = Api::<ConfigMap>::namespaced(server.admin(), "default");
    let written = async || maps.list(&ListParams::default()).await.unwrap().items;
    for _ in 0..600 {
        if written().await.len() >= 4 {
            break;
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    let outcomes = futures::future::try_join_all(probers.map(Prober::stop))
        .await
        .unwrap();
    let lost = async || {
        let each = outcomes.iter().map(|o| o.lost_writes(server.admin()));
        futures::future::try_join_all(each).await.unwrap().concat()
    };
    let all = written().await;
    assert_eq!(
        outcomes[0].acknowledged_writes() + outcomes[1].acknowledged_writes(),
        all.len()
    );
    assert_eq!(lost().await, [""; 0]);
    maps.delete(&all[0].name_any(), &DeleteParams::default())
        .await
        .unwrap();
    assert_eq!(lost().await.len(), 1);
}

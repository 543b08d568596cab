//! The fields that a running guest changes in one direction.

use serde_json::{Value, json};

use crate::admission::cluster::{Cluster, GUESTS, assert_response, crd, guest};

/// The answer, the stored spec, its status besides `initialised`, and the edit.
const EDITS: &str = "
ok | | revision: {} | controlPlane: {encryptionAtRest: true}
ok | | revision: {} | security: {hardened: true}
once the guest runs | | | security: {hardened: true}
requests a restore | | revision: {} | security: {hardened: true}, restore: {id: 1, machine: a}
cannot be turned off | security: {hardened: true} | revision: {} | security: null
cannot be turned off | | revision: {}, defaults: [controlPlane.encryptionAtRest=true] | controlPlane: {encryptionAtRest: false}
ok | security: {hardened: true} | revision: {} | security: null, controlPlane: {encryptionAtRest: true}
ok | security: {hardened: true} | revision: {}, defaults: [controlPlane.encryptionAtRest=true] | security: null
ok | security: {hardened: true} | revision: {waiting: [controlPlane.encryptionAtRest]} | security: null
cannot be turned off | security: {hardened: true} | revision: {waiting: [controlPlane.machine]} | security: null
ok | | revision: {} | security: {serviceAccountIssuer: 'https://a.example'}
would end every token | security: {serviceAccountIssuer: 'https://a.example'} | revision: {} | security: {serviceAccountIssuer: 'https://b.example'}
would end every token | security: {serviceAccountIssuer: 'https://a.example'} | revision: {} | security: null
ok | security: {serviceAccountIssuer: 'https://a.example'} | revision: {waiting: [security.serviceAccountIssuer]} | security: null
ok | controlPlane: {endpoint: {type: ClusterIP}} | revision: {} | controlPlane: {endpoint: {type: LoadBalancer, loadBalancerClass: a.example/b}}
ok | controlPlane: {endpoint: {type: NodePort, host: a.example}} | revision: {} | controlPlane: {endpoint: {type: LoadBalancer, host: b.example}}
removes host | controlPlane: {endpoint: {type: NodePort, host: a.example}} | revision: {} | controlPlane: {endpoint: {type: LoadBalancer}}
only from NodePort | | revision: {} | controlPlane: {endpoint: {type: ClusterIP}}
ok | | revision: {waiting: [controlPlane.endpoint.type]} | controlPlane: {endpoint: {type: ClusterIP}}
loadBalancerClass is immutable | | revision: {} | controlPlane: {endpoint: {loadBalancerClass: a.example/b}}
ok | | revision: {} | addons: {cni: None, kubeProxy: false}
lacks its DaemonSet | addons: {cni: None, kubeProxy: false} | revision: {} | addons: {kubeProxy: null}
ok | addons: {cni: None, kubeProxy: false} | revision: {}, keepsKubeProxy: true | addons: {kubeProxy: null}
";

#[tokio::test]
#[ignore = "needs tools"]
async fn only_the_way_forward_is_open_once_an_edit_has_begun() {
    let cluster = Cluster::start(&[]).await;
    cluster.install(&crd().to_string()).await;
    let admin = cluster.admin();
    for (number, row) in EDITS.trim().lines().enumerate() {
        let cells: Vec<_> = row.split('|').map(str::trim).collect();
        let [spec, mut status, edit] = [1, 2, 3]
            .map(|cell| serde_saphyr::from_str::<Value>(&format!("{{{}}}", cells[cell])).unwrap());
        status["initialised"] = json!(true);
        let name = format!("g{number}");
        admin
            .send("POST", GUESTS, &guest(&name, &spec))
            .await
            .unwrap();
        let path = format!("{GUESTS}/{name}/status");
        admin
            .send("PATCH", &path, &json!({ "status": status }))
            .await
            .unwrap();
        assert_response(admin.edit(&name, &edit).await, cells[0], &json!(row));
    }
}

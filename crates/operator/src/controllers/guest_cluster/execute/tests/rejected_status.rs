//! Status writes on a real API server, with a policy that rejects some of them.

use std::collections::BTreeMap;

use guestcluster_envtest::{Server, tools};
use k8s_openapi::api::admissionregistration::v1::{
    ValidatingAdmissionPolicy, ValidatingAdmissionPolicyBinding,
};
use k8s_openapi::api::core::v1::Event;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::api::{ListParams, Patch, PatchParams, PostParams};
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::{Api, Config, CustomResourceExt};
use serde_json::from_value;

use super::*;
use crate::controllers::guest_cluster::admission::Admission;

const BANNED: &str = "banned";
const MISENCODED: &str = "itâ\u{80}\u{99}s";
/// A status with this ordinal is rejected in any form.
const BANNED_ORDINAL: u32 = 99;

struct Site {
    context: Controller,
    api: Api<GuestCluster>,
}

async fn eventually(check: impl AsyncFn() -> bool) {
    for _ in 0..600 {
        if check().await {
            return;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    panic!("timed out");
}

async fn add_policy(client: &Client) {
    let rule = format!(
        "object.status.controlPlane.lastOrdinal != {BANNED_ORDINAL} && \
         object.status.conditions.all(c, !c.message.contains('{BANNED}')) && \
         !object.status.?class.?effectiveSpec.orValue('').contains('{BANNED}') && \
         !object.status.?revision.?spec.orValue('').contains('{BANNED}')"
    );
    let policy = json!({ "metadata": { "name": "words" }, "spec": {
        "matchConstraints": { "resourceRules": [{
            "apiGroups": ["guestcluster.dev"], "apiVersions": ["*"], "operations": ["UPDATE"],
            "resources": ["guestclusters/status"],
        }]},
        "validations": [{ "expression": rule, "message": format!("{BANNED} word") }],
    }});
    let binding = json!({
        "metadata": { "name": "words" },
        "spec": { "policyName": "words", "validationActions": ["Deny"] },
    });
    let params = &PostParams::default();
    let api = Api::<ValidatingAdmissionPolicy>::all(client.clone());
    let policy = from_value(policy).unwrap();
    api.create(params, &policy).await.unwrap();
    let api = Api::<ValidatingAdmissionPolicyBinding>::all(client.clone());
    let binding = from_value(binding).unwrap();
    api.create(params, &binding).await.unwrap();
}

fn status(ordinal: u32, message: &str, spec: &str) -> GuestClusterStatus {
    let conditions = [("Ready", "True"), ("Stalled", "False"), ("InSync", "False")];
    let conditions = conditions.map(|(type_, status)| {
        json!({
            "type": type_, "status": status, "reason": "Settled", "message": message,
            "lastTransitionTime": "2027-01-01T00:00:00Z",
        })
    });
    let machine = json!({
        "name": "a-cp-1", "phase": "Leaving", "leaving": "Unhealthy",
        "unhealthySince": "2027-01-01T00:00:00Z",
    });
    let status = json!({
        "conditions": conditions,
        "revision": { "spec": spec },
        "controlPlane": { "lastOrdinal": ordinal, "repairs": 1, "machines": [machine] },
    });
    from_value(status).unwrap()
}

impl Site {
    async fn new(server: &Server) -> Self {
        let kubeconfig = Kubeconfig::read_from(server.kubeconfig()).unwrap();
        let options = KubeConfigOptions::default();
        let config = Config::from_custom_kubeconfig(kubeconfig, &options).await;
        let client = guestcluster_runtime::client::connect(&config.unwrap()).unwrap();
        let params = &PostParams::default();
        let crds = Api::<CustomResourceDefinition>::all(client.clone());
        crds.create(params, &GuestCluster::crd()).await.unwrap();
        let api = Api::<GuestCluster>::default_namespaced(client.clone());
        let guest = GuestCluster::new("a", cluster().spec);
        eventually(async || api.create(params, &guest).await.is_ok()).await;
        add_policy(&client).await;
        let patch = Patch::Merge(json!({ "status": status(1, BANNED, "") }));
        let dry_run = PatchParams::default().dry_run();
        eventually(async || api.patch_status("a", &dry_run, &patch).await.is_err()).await;
        let mut context = context(&client, Leader::Alone);
        context.status_writer = Writer::new("test", Duration::from_secs(60));
        Self { context, api }
    }

    async fn stored(&self) -> GuestCluster {
        self.api.get("a").await.unwrap()
    }

    async fn with_scope<T>(&self, run: impl AsyncFnOnce(&Scope<'_>) -> T) -> T {
        let cluster = &ResolvedGuest::new(self.stored().await);
        let scope = Scope {
            key: &NamespacedName::new("default", "a"),
            cluster,
            desired: &Desired::of(cluster, &Settings::default()).unwrap(),
        };
        run(&scope).await
    }

    /// Records ordinals, as before every new machine. Returns the stored status if that succeeds.
    async fn record(&self, status: &GuestClusterStatus) -> Option<GuestClusterStatus> {
        let record = self.with_scope(async |scope| {
            let run = Reconcile {
                scope,
                observed: &Observed::default(),
                plan: &Plan {
                    actions: vec![Action::RecordOrdinals(BTreeMap::new())],
                    ..Plan::default()
                },
                status,
                now: Timestamp::UNIX_EPOCH,
            };
            let state = &mut ClusterState::default();
            self.context.execute(&run, state).await.outcome
        });
        Box::pin(record).await.ok()?;
        self.stored().await.status
    }

    /// Asserts that all that repairs need is stored, and the fault reported. Returns the revision.
    async fn reduced(&self, status: &GuestClusterStatus) -> Option<String> {
        let stored = self.record(status).await.unwrap();
        assert_eq!(stored.control_plane, status.control_plane);
        let verdicts = stored.conditions.iter();
        let verdicts: Vec<_> = verdicts.map(|own| (&*own.status, &*own.reason)).collect();
        let rejected = ["Unknown", "True"].map(|status| (status, "WriteRejected"));
        assert_eq!(verdicts, [rejected[0], rejected[1], ("False", "Settled")]);

        let version = self.stored().await.metadata.resource_version;
        self.record(status).await.unwrap();
        assert_eq!(self.stored().await.metadata.resource_version, version);
        stored.revision.unwrap().spec
    }

    /// Records an effective spec. Returns whether the status has changed.
    async fn admit(&self, spec: &str) -> bool {
        let admission = Admission {
            writer: &self.context.writer,
            stores: &self.context.stores,
            states: &self.context.states,
            reporter: self.context.reporter(),
        };
        let class = from_value(json!({ "effectiveSpec": spec })).unwrap();
        let record =
            self.with_scope(async |scope| admission.record(scope.key, scope.cluster, class).await);
        Box::pin(record).await.unwrap()
    }

    async fn promote(&self, status: &GuestClusterStatus) -> bool {
        let promote = self.with_scope(async |scope| {
            let state = &mut ClusterState::default();
            self.context.reporter().promote(scope, status, state).await
        });
        Box::pin(promote).await.unwrap()
    }
}

#[tokio::test]
#[ignore = "needs tools"]
async fn repairs_are_recorded_whatever_else_is_rejected() {
    let server = Server::start(&tools(), &std::env::temp_dir()).await;
    let site = Site::new(&server).await;
    let odd = status(1, MISENCODED, MISENCODED);
    assert_eq!(site.record(&odd).await, Some(odd));

    let revision = site.reduced(&status(2, BANNED, "second")).await;
    assert_eq!(revision.as_deref(), Some("second"));
    let events = Api::<Event>::default_namespaced(server.admin());
    let rejected = ListParams::default().fields("reason=StatusRejected");
    let events = json!(events.list(&rejected).await.unwrap().items).to_string();
    assert!(events.contains("banned word"), "{events}");

    let mut large = status(3, "", "third");
    let message = "a".repeat(32_000);
    let addon = json!({ "name": "a", "phase": "Failed", "message": message });
    large.addons = from_value(json!(vec![addon; 60])).unwrap();
    assert_eq!(site.reduced(&large).await.as_deref(), Some("third"));

    // The edit that waits stays held, and the reconcile goes on.
    let mut waiting = status(4, "", BANNED);
    waiting.revision.as_mut().unwrap().waiting = vec!["node".to_owned()];
    assert_eq!(site.reduced(&waiting).await.as_deref(), Some("third"));
    assert!(!site.promote(&waiting).await);

    assert!(site.promote(&status(5, "", BANNED)).await);
    assert_eq!(site.reduced(&status(5, "", BANNED)).await, None);

    // No machine is made without its ordinal, but the actions that record nothing still run.
    assert_eq!(site.record(&status(BANNED_ORDINAL, "", "")).await, None);
    assert!(!site.promote(&status(BANNED_ORDINAL, "", "")).await);

    let healthy = status(6, "fine", "sixth");
    assert_eq!(site.record(&healthy).await, Some(healthy));

    let mut spec = cluster().spec;
    let accepted = json!(spec).to_string();
    assert!(site.admit(&accepted).await);
    spec.node.pre_kubeadm_commands = vec![BANNED.to_owned()];
    let banned = json!(spec).to_string();
    assert_eq!(
        [site.admit(&banned).await, site.admit(&banned).await],
        [true, false]
    );
    let class = site.stored().await.status.unwrap().class.unwrap();
    assert_eq!(class.effective_spec, Some(accepted));
    assert!(class.rejection.unwrap().message.contains("StatusRejected"));
}

//! The writes that kubeadm, kubelets and controllers need. `docs/guest-policies.md` lists them.

use k8s_openapi::ByteString;
use serde_json::{Value, json};

use super::Symptom;

pub(super) const SIGNER: &str = "kubernetes.io/kube-apiserver-client-kubelet";
/// A CSR whose private key was discarded.
const REQUEST: &[u8] = include_bytes!("request.csr");
const CSRS: &str = "/apis/certificates.k8s.io/v1/certificatesigningrequests";
const NODES: &str = "/api/v1/nodes";
const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces";
const TOKEN_GROUPS: &[&str] = &[
    "system:bootstrappers",
    "system:bootstrappers:kubeadm:default-node-token",
];
/// In seconds. A controller's request gets half of its renew deadline.
const ELECTION_TIMEOUT: u64 = 5;
/// In seconds, for a kubelet's Lease and status, and for kubeadm's requests.
const HEARTBEAT_TIMEOUT: u64 = 10;

/// One write of a component.
pub(super) struct Write {
    /// Completes "The guest does not let …".
    pub purpose: String,
    pub user: String,
    pub groups: &'static [&'static str],
    pub collection: String,
    pub change: Change,
    /// After how many seconds the component gives up, if before the API server does.
    pub timeout: Option<u64>,
}

pub(super) enum Change {
    Create(Value),
    /// Updates this subresource of an object that exists.
    Update(String, &'static str),
    /// Updates the object, or creates it with this content.
    Ensure(String, Value),
    /// Updates this subresource of a kubelet's unsigned request.
    AnswerRequest(&'static str),
    /// Binds a pending Pod to this Node.
    Bind(String),
}

impl Write {
    fn new(user: &str, purpose: &str, collection: &str, change: Change) -> Self {
        Self {
            purpose: purpose.to_owned(),
            user: user.to_owned(),
            groups: &[],
            collection: collection.to_owned(),
            change,
            timeout: None,
        }
    }

    fn of_kubelet(node: &str, verb: &str, collection: &str, change: Change) -> Self {
        let (user, purpose) = (
            format!("system:node:{node}"),
            format!("the kubelet of {node} {verb}"),
        );
        Self {
            groups: &["system:nodes"],
            ..Self::new(&user, &purpose, collection, change)
        }
    }

    const fn within(mut self, seconds: u64) -> Self {
        self.timeout = Some(seconds);
        self
    }
}

/// Returns the writes whose failure would explain the symptom, in the order in which they happen.
pub(super) fn behind(symptom: &Symptom) -> Vec<Write> {
    match symptom {
        Symptom::NoLease(name) => {
            let (user, purpose) = (format!("system:{name}"), format!("{name} renew its Lease"));
            let (leases, change) = (
                format!("{LEASES}/kube-system/leases"),
                Change::Update((*name).to_owned(), ""),
            );
            vec![Write::new(&user, &purpose, &leases, change).within(ELECTION_TIMEOUT)]
        }
        Symptom::NoNode(node) => registration(node),
        Symptom::NotReady(node) => readiness(node),
        Symptom::NoMirrorPod(node, uid) => {
            let verb = "create the mirror Pod that kubeadm needs to find etcd";
            let change = Change::Create(mirror_pod(node, uid));
            vec![Write::of_kubelet(node, verb, &pods("kube-system"), change)]
        }
        Symptom::Terminating(node, namespace, pod) => {
            let verb = format!("report that Pod {namespace}/{pod} has stopped");
            let change = Change::Update(pod.clone(), "/status");
            vec![Write::of_kubelet(node, &verb, &pods(namespace), change)]
        }
    }
}

fn registration(node: &str) -> Vec<Write> {
    let request = json!({
        "metadata": { "generateName": "csr-" },
        "spec": { "request": ByteString(REQUEST.to_vec()), "signerName": SIGNER, "usages": ["digital signature", "client auth"] },
    });
    let purpose = format!("{node} request its certificate");
    let create = Write::new(
        "system:bootstrap:dryrun",
        &purpose,
        CSRS,
        Change::Create(request),
    );
    let answer = |verb, subresource| {
        let purpose = format!("kube-controller-manager {verb} a kubelet's certificate");
        Write::new(
            &controller("certificate"),
            &purpose,
            CSRS,
            Change::AnswerRequest(subresource),
        )
    };
    let labels = json!({ "kubernetes.io/hostname": node, "kubernetes.io/os": "linux", "kubernetes.io/arch": "amd64" });
    let object = json!({ "metadata": { "name": node, "labels": labels } });
    vec![
        Write {
            groups: TOKEN_GROUPS,
            ..create
        },
        answer("approve", "/approval"),
        answer("sign", "/status"),
        Write::of_kubelet(node, "register its Node", NODES, Change::Create(object)),
    ]
}

fn readiness(node: &str) -> Vec<Write> {
    let update = |subresource| Change::Update(node.to_owned(), subresource);
    let ensure = |spec| {
        Change::Ensure(
            node.to_owned(),
            json!({ "metadata": { "name": node }, "spec": spec }),
        )
    };
    let leases = format!("{LEASES}/kube-node-lease/leases");
    let lease = ensure(json!({ "holderIdentity": node }));
    let csi_node = ensure(json!({ "drivers": [] }));
    let purpose = format!("kube-controller-manager update Node {node}");
    let bind = |namespace| {
        let purpose = format!("kube-scheduler bind a Pod in {namespace}");
        Write::new(
            "system:kube-scheduler",
            &purpose,
            &pods(namespace),
            Change::Bind(node.to_owned()),
        )
    };
    vec![
        Write::of_kubelet(node, "report its status", NODES, update("/status"))
            .within(HEARTBEAT_TIMEOUT),
        Write::of_kubelet(node, "renew its Lease", &leases, lease).within(HEARTBEAT_TIMEOUT),
        Write::of_kubelet(
            node,
            "write its CSINode",
            "/apis/storage.k8s.io/v1/csinodes",
            csi_node,
        ),
        Write::new(&controller("node"), &purpose, NODES, update("")),
        // The Node is not ready until the CNI's Pod runs on it.
        bind("kube-flannel"),
        bind("kube-system"),
    ]
}

fn controller(name: &str) -> String {
    format!("system:serviceaccount:kube-system:{name}-controller")
}

fn pods(namespace: &str) -> String {
    format!("/api/v1/namespaces/{namespace}/pods")
}

fn mirror_pod(node: &str, uid: &str) -> Value {
    let owner =
        json!({ "apiVersion": "v1", "kind": "Node", "name": node, "uid": uid, "controller": true });
    json!({
        "metadata": {
            "name": format!("etcd-{node}"),
            "labels": { "component": "etcd", "tier": "control-plane" },
            "annotations": { "kubernetes.io/config.mirror": "dry-run" },
            "ownerReferences": [owner],
        },
        "spec": {
            "nodeName": node, "hostNetwork": true, "priorityClassName": "system-node-critical",
            "containers": [{ "name": "etcd", "image": "registry.k8s.io/etcd" }],
        },
    })
}

pub(super) fn binding(pod: &str, node: &str) -> Value {
    json!({ "metadata": { "name": pod }, "target": { "kind": "Node", "name": node } })
}

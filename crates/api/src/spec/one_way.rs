//! The admission rules of the fields that change in one direction. Only a rule at the root sees status.

use kube::core::Rule;

use super::schema::or_recreate;
use crate::defaults;
use crate::updates::{
    AWAITS_FIRST_MACHINE, ENCRYPTION, ENDPOINT_TYPE, ISSUER, KUBE_PROXY, one_way,
};

/// The operator then compares the effective specs instead.
const HAS_CLASS: &str = "has(self.spec.classRef) || has(oldSelf.spec.classRef)";
const WHEN: &str = "once the guest runs, and not in the edit that requests a restore";

pub(super) fn encryption() -> Rule {
    let encrypts = |object: &str| {
        let (field, security) = (
            format!("{object}.spec.{ENCRYPTION}"),
            format!("{object}.spec.security"),
        );
        format!(
            "(has({security}) && has({security}.hardened) && {security}.hardened) || (has({field}) ? {field} : \
             has(oldSelf.status) && has(oldSelf.status.defaults) && '{}' in oldSelf.status.defaults)",
            defaults::ENCRYPTION
        )
    };
    let rule = one_way(ENCRYPTION, encrypts, &encrypts("self"));
    Rule::new(format!("{HAS_CLASS} || {rule}"))
        .field_path(".spec.controlPlane")
        .message(&*format!(
            "encryptionAtRest, which security.hardened includes, cannot be turned off: set \
             controlPlane.encryptionAtRest: true. It can be turned on {WHEN}"
        ))
}

pub(super) fn issuer() -> Rule {
    let issuer = |object: &str| {
        format!(
            "has({object}.spec.security) && has({object}.spec.{ISSUER}) ? {object}.spec.{ISSUER} : ''"
        )
    };
    let rule = one_way(ISSUER, issuer, &format!("({}) == ''", issuer("oldSelf")));
    Rule::new(format!("{HAS_CLASS} || {rule}"))
        .field_path(".spec")
        .message(&*or_recreate(&format!(
            "security.serviceAccountIssuer cannot be changed or removed, because that would end every \
             token. A first one can be set {WHEN}"
        )))
}

pub(super) fn endpoint_type() -> Rule {
    let [new, old] =
        ["self", "oldSelf"].map(|object| format!("{object}.spec.controlPlane.endpoint"));
    let is_forward = format!(
        "{old}.type in ['NodePort', 'ClusterIP'] && {new}.type == 'LoadBalancer' && \
         (!has({new}.host) || !has({old}.host) || {new}.host != {old}.host)"
    );
    let type_ = |object: &str| format!("{object}.spec.{ENDPOINT_TYPE}");
    let rule = one_way(ENDPOINT_TYPE, type_, &is_forward);
    Rule::new(format!("{rule} || {AWAITS_FIRST_MACHINE}"))
        .field_path(".spec.controlPlane.endpoint")
        .message(&*or_recreate(
            "once the guest has a machine, the endpoint type can change only from NodePort or ClusterIP to \
             LoadBalancer, in an edit that removes host or names the load balancer in it",
        ))
}

pub(super) fn kube_proxy() -> Rule {
    let is_on =
        |object: &str| format!("!has({object}.spec.{KUBE_PROXY}) || {object}.spec.{KUBE_PROXY}");
    let rule = one_way(KUBE_PROXY, is_on, &is_on("oldSelf"));
    Rule::new(format!("{rule} || (has(oldSelf.status) && has(oldSelf.status.keepsKubeProxy))"))
        .field_path(".spec.addons")
        .message(&*format!(
            "kubeProxy cannot be turned on in a guest that lacks its DaemonSet, because only kubeadm init \
             installs it. It can be turned off {WHEN}"
        ))
}

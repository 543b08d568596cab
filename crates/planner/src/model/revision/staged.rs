//! The settings that every machine must accept before any uses them (ADR 32).
//!
//! A step has such a setting, and names it in an annotation of its control-plane machines.

use guestcluster_api::labels::ACCEPTS_ONLY;
use guestcluster_api::spec::{GuestClusterSpec, KubeletCertificates};

/// A setting that takes two revisions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Staged {
    /// API servers read with the key, and then write with it.
    Encryption,
    /// They accept the issuer's tokens, and then sign such tokens.
    Issuer,
    /// Kubelets get certificates of the CA, and then API servers demand them.
    Kubelets,
}

impl Staged {
    const ALL: [Self; 3] = [Self::Encryption, Self::Issuer, Self::Kubelets];

    const fn name(self) -> &'static str {
        match self {
            Self::Encryption => "encryption",
            Self::Issuer => "issuer",
            Self::Kubelets => "kubelet-certificates",
        }
    }

    fn is_set(self, spec: &GuestClusterSpec) -> bool {
        match self {
            Self::Encryption => spec.encrypts_at_rest(),
            Self::Issuer => spec.security.service_account_issuer.is_some(),
            Self::Kubelets => {
                spec.security.effective_kubelet_certificates()
                    == Some(KubeletCertificates::Verified)
            }
        }
    }

    /// Returns whether machines of this spec accept the setting, and do not use it.
    pub(crate) fn is_accepted_only(self, spec: &GuestClusterSpec) -> bool {
        accepted_only(spec).is_some_and(|all| all.split(", ").any(|name| name == self.name()))
    }

    pub(crate) fn is_used(self, spec: &GuestClusterSpec) -> bool {
        self.is_set(spec) && !self.is_accepted_only(spec)
    }

    /// Returns whether machines of `next` are the first to use the setting.
    pub(crate) fn begins(self, running: &GuestClusterSpec, next: &GuestClusterSpec) -> bool {
        !self.is_used(running) && self.is_used(next)
    }
}

/// Returns the annotation of a step.
pub fn accepted_only(spec: &GuestClusterSpec) -> Option<&String> {
    spec.control_plane.machine.annotations.get(ACCEPTS_ONLY)
}

/// Returns the annotation that a step from `running` to `goal` needs, if any.
pub(super) fn to_accept(running: &GuestClusterSpec, goal: &GuestClusterSpec) -> Option<String> {
    let has_certificates = running.security.effective_kubelet_certificates().is_some()
        && !Staged::Kubelets.is_accepted_only(running);
    let all = Staged::ALL.into_iter();
    let all = all.filter(|own| own.begins(running, goal));
    let names = all.filter(|own| !(*own == Staged::Kubelets && has_certificates));
    Some(Vec::from_iter(names.map(Staged::name)).join(", ")).filter(|names| !names.is_empty())
}

/// Returns whether a promotion gives machines a key or an issuer, or lets them use a setting.
pub(crate) fn advances(running: &GuestClusterSpec, next: &GuestClusterSpec) -> bool {
    Staged::ALL.into_iter().any(|own| match own {
        Staged::Kubelets => own.is_accepted_only(running) && own.is_used(next),
        _ => own.is_set(running) != own.is_set(next) || own.begins(running, next),
    })
}

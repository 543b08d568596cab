//! The values of unset fields that are recorded for each guest (ADR 31).
//!
//! A default in the CRD would also reach stored guests, and replace their machines.

use crate::backup::{BackupPolicy, Destination};
use crate::spec::{GuestClusterSpec, KubeletCertificates, MaxPerHostPolicy, Volumes};
use crate::status::GuestClusterStatus;

/// An entry of `status.defaults`. Each is stored, so a new value needs a new entry.
pub const ENCRYPTION: &str = "controlPlane.encryptionAtRest=true";
const GROUPS_PREFIX: &str = "controlPlane.oidc.groupsPrefix=oidc:";
const LOAD_BALANCERS: &str = "loadBalancers.enabled=true";
const MAX_PER_HOST: &str = "maxPerHostPolicy=Enforce";
const METRICS_SERVER: &str = "addons.metricsServer=true";
const BACKUP: &str = "backup.enabled=true";
const SIGNED_KUBELETS: &str = "security.kubeletCertificates=Signed";
const VOLUMES: &str = "volumes.enabled=true";
const TOLERATION: &str =
    "controlPlane.apiServer.extraArgs.default-unreachable-toleration-seconds=60";
/// The API server's flag that moves a dead Node's Pods early, and its value.
pub const TOLERATION_FLAG: (&str, &str) = ("default-unreachable-toleration-seconds", "60");
const ALL: [&str; 9] = [
    METRICS_SERVER,
    BACKUP,
    TOLERATION,
    ENCRYPTION,
    GROUPS_PREFIX,
    LOAD_BALANCERS,
    MAX_PER_HOST,
    SIGNED_KUBELETS,
    VOLUMES,
];

/// The defaults of one guest. Other fields have those of release 0.3.0.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Defaults(Vec<&'static str>);

impl Defaults {
    /// Returns those to record before the first machine of a guest with this spec.
    pub fn for_new_guest(spec: &GuestClusterSpec) -> Self {
        // The owner has other keys, so ours must not take over when this flag is removed.
        let declines = has_flag(spec, "encryption-provider-config");
        Self::named(|entry| entry != ENCRYPTION || !declines)
    }

    /// Returns the recorded ones. An older CRD prunes `status.defaults`, but not their [`Self::paths`].
    pub fn of(status: &GuestClusterStatus) -> Self {
        Self::named(|entry| {
            let mut paths = status.newer_settings.iter().flat_map(|own| &own.effective);
            status.defaults.iter().any(|own| own == entry) || paths.any(|own| *own == path(entry))
        })
    }

    /// Selects some of the entries that this release has.
    pub fn named(is_selected: impl Fn(&str) -> bool) -> Self {
        Self(ALL.into_iter().filter(|entry| is_selected(entry)).collect())
    }

    /// Returns the value of `status.defaults`.
    pub fn entries(&self) -> Vec<String> {
        self.0.iter().map(|own| (*own).to_owned()).collect()
    }

    /// Returns the entries of `status.newerSettings` that stop an operator without these defaults.
    pub fn paths(&self) -> impl Iterator<Item = String> {
        self.0.iter().map(|own| path(own))
    }

    /// Returns whether this operator has the default that one of the [`Self::paths`] names.
    pub fn is_known(recorded: &str) -> bool {
        ALL.iter().any(|own| path(own) == recorded)
    }

    /// Returns whether the guest has this entry.
    pub fn has(&self, entry: &str) -> bool {
        self.0.contains(&entry)
    }

    /// Returns whether the guest has none.
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Sets the fields that are unset, and returns the entries that take effect.
    pub fn fill(&self, spec: &mut GuestClusterSpec) -> Vec<&'static str> {
        fn set<T>(field: &mut Option<T>, value: T) -> bool {
            let is_unset = field.is_none();
            field.get_or_insert(value);
            is_unset
        }
        let has_own_prefix = has_flag(spec, "oidc-groups-prefix");
        let is_filled = |entry: &&str| match (*entry, &mut spec.control_plane.oidc) {
            (ENCRYPTION, _) => set(&mut spec.control_plane.encryption_at_rest, true),
            (GROUPS_PREFIX, Some(oidc)) => {
                !has_own_prefix && set(&mut oidc.groups_prefix, "oidc:".to_owned())
            }
            (LOAD_BALANCERS, _) => set(&mut spec.load_balancers.enabled, true),
            (MAX_PER_HOST, _) => set(&mut spec.max_per_host_policy, MaxPerHostPolicy::Enforce),
            // The running revision decides whether these two apply, so they are always set.
            (METRICS_SERVER, _) => {
                set(&mut spec.addons.metrics_server, true)
                    && spec.security.kubelet_certificates != Some(KubeletCertificates::SelfSigned)
            }
            (BACKUP, _) => {
                let built_in = BackupPolicy::with_defaults(Destination::default());
                set(&mut spec.backup, built_in) && spec.backups().is_some()
            }
            (TOLERATION, _) => {
                let ((flag, value), flags) = (
                    TOLERATION_FLAG,
                    &mut spec.control_plane.api_server.extra_args,
                );
                !flags.contains_key(flag)
                    && flags.insert(flag.to_owned(), value.to_owned()).is_none()
            }
            (SIGNED_KUBELETS, _) => {
                let own = &mut spec.security;
                !own.hardened && set(&mut own.kubelet_certificates, KubeletCertificates::Signed)
            }
            (VOLUMES, _) => set(
                &mut spec.volumes,
                Volumes {
                    enabled: true,
                    ..Volumes::default()
                },
            ),
            _ => false,
        };
        self.0.iter().copied().filter(is_filled).collect()
    }

    /// Returns `spec` with its unset fields filled.
    pub fn filled(&self, spec: &GuestClusterSpec) -> GuestClusterSpec {
        let mut spec = spec.clone();
        self.fill(&mut spec);
        spec
    }

    /// Unsets the fields of the machines' half that have their default, and that `written` leaves unset.
    pub fn omit(&self, spec: &mut GuestClusterSpec, written: &GuestClusterSpec) {
        let (own, theirs) = (&mut spec.control_plane, &written.control_plane);
        let applies = |entry, is_unset: bool| is_unset && self.0.contains(&entry);
        if applies(ENCRYPTION, theirs.encryption_at_rest.is_none()) {
            own.encryption_at_rest.take_if(|on| *on);
        }
        if applies(TOLERATION, !has_flag(written, TOLERATION_FLAG.0)) {
            let flags = &mut own.api_server.extra_args;
            flags.retain(|flag, value| (flag.as_str(), value.as_str()) != TOLERATION_FLAG);
        }
        let has_no_prefix = theirs.oidc.iter().all(|oidc| oidc.groups_prefix.is_none());
        if let Some(oidc) = own
            .oidc
            .as_mut()
            .filter(|_| applies(GROUPS_PREFIX, has_no_prefix))
        {
            oidc.groups_prefix.take_if(|prefix| prefix == "oidc:");
        }
        if applies(
            SIGNED_KUBELETS,
            written.security.kubelet_certificates.is_none(),
        ) && !spec.security.hardened
        {
            spec.security
                .kubelet_certificates
                .take_if(|own| *own == KubeletCertificates::Signed);
        }
        if applies(MAX_PER_HOST, written.max_per_host_policy.is_none()) {
            spec.max_per_host_policy
                .take_if(|policy| *policy == MaxPerHostPolicy::Enforce);
        }
    }
}

fn path(entry: &str) -> String {
    format!("status.defaults[{entry}]")
}

fn has_flag(spec: &GuestClusterSpec, flag: &str) -> bool {
    spec.control_plane.api_server.extra_args.contains_key(flag)
}

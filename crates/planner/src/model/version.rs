//! Parses and compares Kubernetes versions.

use guestcluster_api::names;
use guestcluster_api::release::Release;
use semver::Version;

use super::desired::Desired;
use super::observed::Observed;

/// Returns the major and minor version of a release such as `v1.9.0-rc.2`. Unlike semver, this
/// accepts `v1.9` and any vendor suffix.
pub fn minor_release(release: &str) -> Option<(u32, u32)> {
    let Release { major, minor, .. } = Release::parse(release)?;
    Some((major.try_into().ok()?, minor.try_into().ok()?))
}

/// Returns whether a control-plane machine runs an older minor version than the spec.
pub fn is_minor_upgrade(desired: &Desired, observed: &Observed) -> bool {
    let version = |machine: &String| {
        let secret = observed.secrets.get(&names::user_data_secret(machine));
        let recorded = secret.and_then(|secret| secret.version.as_ref());
        let kubelet = || Some(&observed.guest.known()?.nodes.get(machine)?.kubelet_version);
        minor_release(recorded.or_else(kubelet)?)
    };
    let vms = observed.vms.iter();
    vms.filter(|(_, vm)| vm.meta.pool.as_deref() == Some(names::CONTROL_PLANE_POOL))
        .filter_map(|(name, _)| version(name))
        .any(|minor| Some(minor) < minor_release(&desired.version))
}

/// Parses a release such as `v1.36.3`, ignoring any pre-release or vendor suffix.
pub fn parse_version(version: &str) -> Option<Version> {
    let version = Release::parse(version).filter(|release| release.is_tag)?;
    Some(Version::new(version.major, version.minor, version.patch?))
}

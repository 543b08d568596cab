//! Resolves a container's effective security context.

use k8s_openapi::api::core::v1::{Container, PodSpec};

/// The user of the operator's image.
const IMAGE_USER: u32 = 65532;

/// The merged Pod and container security contexts.
pub struct SecurityContext {
    /// UID.
    pub user: u32,
    /// Primary GID.
    pub group: u32,
    /// Supplementary groups.
    pub groups: Vec<u32>,
    /// The root filesystem is read-only.
    pub read_only_root: bool,
}

impl SecurityContext {
    /// Merges both contexts. Fails if `runAsNonRoot` is violated.
    pub fn resolve(spec: &PodSpec, container: &Container) -> anyhow::Result<Self> {
        let pod = spec.security_context.clone().unwrap_or_default();
        let overrides = container.security_context.clone().unwrap_or_default();
        let number = |value: Option<i64>| value.and_then(|value| u32::try_from(value).ok());
        let user = number(overrides.run_as_user.or(pod.run_as_user)).unwrap_or(IMAGE_USER);
        if overrides
            .run_as_non_root
            .or(pod.run_as_non_root)
            .unwrap_or(false)
        {
            anyhow::ensure!(
                user != 0,
                "container has runAsNonRoot and would run as root"
            );
        }
        let group = number(overrides.run_as_group.or(pod.run_as_group)).unwrap_or(user);
        let supplemental = pod
            .supplemental_groups
            .unwrap_or_default()
            .into_iter()
            .map(Some);
        let groups = supplemental
            .chain([pod.fs_group])
            .filter_map(number)
            .collect();
        let read_only_root = overrides.read_only_root_filesystem.unwrap_or(false);
        Ok(Self {
            user,
            group,
            groups,
            read_only_root,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::SecurityContext;
    use k8s_openapi::api::core::v1::{Container, PodSpec};
    use serde_json::json;

    #[test]
    fn merges_contexts_and_enforces_non_root() {
        let spec: PodSpec = serde_json::from_value(json!({
            "containers": [],
            "securityContext": {"runAsNonRoot": true, "runAsUser": 1000, "fsGroup": 2000},
        }))
        .unwrap();
        let container = |context| -> Container {
            serde_json::from_value(json!({"name": "c", "securityContext": context})).unwrap()
        };
        let security = SecurityContext::resolve(&spec, &container(json!({}))).unwrap();
        assert_eq!(
            (security.user, security.group, security.groups),
            (1000, 1000, vec![2000])
        );
        assert!(SecurityContext::resolve(&spec, &container(json!({"runAsUser": 0}))).is_err());
    }
}

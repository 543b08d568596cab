//! Checks that the guest's API servers can reach its kubelets.

use anyhow::Context as _;
use guestcluster_infra::tools::Release;
use k8s_openapi::api::rbac::v1::ClusterRoleBinding;
use kube::Api;
use kube::api::DeleteParams;

use crate::cluster::{Cluster, READY_TIMEOUT};
use crate::wait::until;

impl Cluster<'_> {
    /// Deletes the binding that guests created before v1.35.5 or v1.36.1 lack.
    pub(crate) async fn revoke_kubelet_access(&self) -> anyhow::Result<()> {
        let bindings = Api::<ClusterRoleBinding>::all(self.guest().await?);
        let name = "kubeadm:apiserver-kubelet-client";
        // The prebuilt kubeadm creates none, but the operator does for a join.
        if self.env.release() != Release::Prebuilt || bindings.get_opt(name).await?.is_some() {
            bindings.delete(name, &DeleteParams::default()).await?;
        }
        Ok(())
    }

    /// Waits until `kubectl logs` and `kubectl exec` work.
    pub(crate) async fn ensure_kubelet_access(&self) -> anyhow::Result<()> {
        let machine = self.control_plane().await?.pop().context("no machine")?;
        let pod = format!("etcd-{machine}");
        let mut kubeconfig = tempfile::NamedTempFile::new()?;
        serde_json::to_writer(&mut kubeconfig, &self.kubeconfig().await?)?;
        let flag = format!("--kubeconfig={}", kubeconfig.path().display());
        let logs = [&flag, "-n", "kube-system", "logs", &pod, "--tail=1"];
        let exec = [
            &flag,
            "-n",
            "kube-system",
            "exec",
            &pod,
            "--",
            "/usr/local/bin/etcd",
            "--version",
        ];
        until("kubectl logs and exec work", READY_TIMEOUT, || async {
            anyhow::ensure!(
                !self.env.kubectl(&logs).await?.is_empty(),
                "the log is empty"
            );
            let version = self.env.kubectl(&exec).await?;
            anyhow::ensure!(version.contains("etcd Version"), "exec printed {version:?}");
            Ok(Some(()))
        })
        .await
    }
}

//! Real hosts: kubelet and containerd in namespaces, with KubeVirt installed by virt-operator.
//!
//! They join the same control plane as fake hosts, and pull every image from a local registry.

mod guest;
mod host;
pub mod images;
mod install;
mod metallb;
pub(crate) mod registry;
pub mod snapshots;
mod upstream;

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use anyhow::Result;
use serde::{Deserialize, Serialize};

use crate::cilium::Cilium;
pub use crate::hosts::FAKE_HOST;
use crate::node_image::NodeImage;
use crate::progress::Progress;
pub use guest::{chart_flags, guest_spec};
pub(crate) use host::Booter;
pub use host::POD_MTU;
pub(crate) use install::Installer;
pub use upstream::Upstream;

/// How QEMU executes guest code.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Accelerator {
    /// Software emulation.
    #[default]
    Tcg,
    /// Hardware virtualization, which needs `/dev/kvm`.
    Kvm,
}

/// The flags that configure real hosts.
#[derive(Debug, Clone, Default, PartialEq, Eq, clap::Args)]
#[group(id = "real-hosts")]
pub struct RealHostOptions {
    /// On real KubeVirt, run VMs with KVM instead of software emulation.
    #[arg(long)]
    pub kvm: bool,
    /// On real KubeVirt, use Cilium instead of the bridge plugin and kube-proxy. There are no secondary networks then.
    #[arg(long)]
    pub cilium: bool,
    /// On real KubeVirt, also run CDI and KubeVirt's CSI driver from the OCI archives in this directory.
    #[arg(long, value_name = "DIR")]
    pub images: Option<PathBuf>,
}

/// What real hosts run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RealHosts {
    /// How QEMU runs VMs.
    pub accelerator: Accelerator,
    /// The image that the hosts boot.
    pub host_image: NodeImage,
    /// The registry's binary.
    pub registry: PathBuf,
    /// The built images.
    pub images: Vec<images::Image>,
    /// MetalLB's manifest.
    pub metallb: PathBuf,
    /// The CNI, if it is not the bridge plugin.
    pub cilium: Option<Cilium>,
    /// Upstream's CDI and CSI driver. Without them, CDI is faked and guests have no volumes.
    pub upstream: Option<Upstream>,
    /// The directory of the snapshot CRDs, with the CDI of [`Self::upstream`].
    pub snapshot_crds: Option<PathBuf>,
}

impl RealHostOptions {
    /// Returns the flags that parse to these options.
    pub fn flags(&self) -> Vec<OsString> {
        let images = self
            .images
            .iter()
            .flat_map(|dir| ["--images".into(), dir.into()]);
        images
            .chain(self.kvm.then(|| "--kvm".into()))
            .chain(self.cilium.then(|| "--cilium".into()))
            .collect()
    }

    /// Builds the images unless they are cached. Hosts boot `host_image`, and VMs one of `disks`.
    pub(crate) fn build(
        &self,
        host_image: NodeImage,
        disks: &[&NodeImage],
        progress: &Progress,
    ) -> Result<RealHosts> {
        let accelerator = if self.kvm {
            Accelerator::Kvm
        } else {
            Accelerator::Tcg
        };
        let upstream = self.images.as_deref().map(Upstream::open).transpose()?;
        let mut images = images::kubevirt(accelerator, progress)?;
        let (load_balancer, metallb) = metallb::build(progress)?;
        images.extend(load_balancer);
        let cilium = self.cilium.then(|| Cilium::ensure(progress)).transpose()?;
        images.extend(cilium.iter().flat_map(Cilium::images));
        let mut snapshot_crds = None;
        if let Some(upstream) = &upstream {
            for disk in disks.iter().filter(|_| upstream.has_cdi()) {
                images.push(images::container_disk(disk, progress)?);
            }
            let (sidecars, crds) = images::sidecars(progress)?;
            images.extend(sidecars);
            snapshot_crds = upstream.has_cdi().then_some(crds);
            images.extend(upstream.images());
        }
        Ok(RealHosts {
            accelerator,
            host_image,
            registry: crate::servers::registry::install(progress)?,
            images,
            metallb,
            cilium,
            upstream,
            snapshot_crds,
        })
    }
}

/// Returns a script or file tree of the checkout.
fn source(name: &str) -> PathBuf {
    Path::new(env!("GUESTCLUSTER_CHECKOUT"))
        .join("tests/infra/real-hosts")
        .join(name)
}

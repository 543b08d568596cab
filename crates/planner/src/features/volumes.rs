//! PersistentVolumes for a guest's workloads, through KubeVirt's CSI driver.
//!
//! The driver's controller runs beside the VMs, so the guest gets no infrastructure credentials. It
//! creates a DataVolume for each PersistentVolume and hotplugs it into a VM.

pub(crate) mod condition;
pub(crate) mod decide;

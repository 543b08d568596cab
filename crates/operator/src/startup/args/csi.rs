//! Command-line arguments for the guests' CSI driver.

use clap::ArgAction;
use guestcluster_planner::volumes::CsiSettings;

/// Images and StorageClasses of the CSI driver.
#[derive(Clone, Debug, clap::Args)]
pub struct CsiArgs {
    /// Infrastructure StorageClass that guests may name for their volumes. Repeatable.
    #[arg(long = "csi-storage-class", value_name = "NAME")]
    allowed_classes: Vec<String>,
    /// Let guests put volumes on the default StorageClass by naming none.
    #[arg(long = "csi-allow-default-storage-class", value_name = "true|false", default_value_t = true, action = ArgAction::Set)]
    allow_default_class: bool,
    /// Image of KubeVirt's CSI driver.
    #[arg(long = "csi-driver-image", value_name = "IMAGE", default_value_t = CsiSettings::default().driver_image)]
    driver_image: String,
    /// Image of external-provisioner.
    #[arg(long = "csi-provisioner-image", value_name = "IMAGE", default_value_t = CsiSettings::default().provisioner_image)]
    provisioner_image: String,
    /// Image of external-attacher.
    #[arg(long = "csi-attacher-image", value_name = "IMAGE", default_value_t = CsiSettings::default().attacher_image)]
    attacher_image: String,
    /// Image of external-resizer.
    #[arg(long = "csi-resizer-image", value_name = "IMAGE", default_value_t = CsiSettings::default().resizer_image)]
    resizer_image: String,
    /// Image of node-driver-registrar.
    #[arg(long = "csi-registrar-image", value_name = "IMAGE", default_value_t = CsiSettings::default().registrar_image)]
    registrar_image: String,
    /// Image of external-snapshotter's sidecar.
    #[arg(long = "csi-snapshotter-image", value_name = "IMAGE", default_value_t = CsiSettings::default().snapshotter_image)]
    snapshotter_image: String,
    /// Image of the snapshot controller.
    #[arg(long = "csi-snapshot-controller-image", value_name = "IMAGE", default_value_t = CsiSettings::default().snapshot_controller_image)]
    snapshot_controller_image: String,
    /// Pull policy of the CSI images.
    #[arg(long = "csi-pull-policy", value_name = "POLICY", value_parser = ["Always", "IfNotPresent", "Never"], default_value_t = CsiSettings::default().pull_policy)]
    pull_policy: String,
}

impl Default for CsiArgs {
    fn default() -> Self {
        let settings = CsiSettings::default();
        Self {
            allowed_classes: Vec::new(),
            allow_default_class: settings.allow_default_class,
            driver_image: settings.driver_image,
            provisioner_image: settings.provisioner_image,
            attacher_image: settings.attacher_image,
            resizer_image: settings.resizer_image,
            registrar_image: settings.registrar_image,
            snapshotter_image: settings.snapshotter_image,
            snapshot_controller_image: settings.snapshot_controller_image,
            pull_policy: settings.pull_policy,
        }
    }
}

impl From<CsiArgs> for CsiSettings {
    fn from(args: CsiArgs) -> Self {
        Self {
            allowed_classes: args.allowed_classes.into_iter().collect(),
            allow_default_class: args.allow_default_class,
            driver_image: args.driver_image,
            provisioner_image: args.provisioner_image,
            attacher_image: args.attacher_image,
            resizer_image: args.resizer_image,
            registrar_image: args.registrar_image,
            snapshotter_image: args.snapshotter_image,
            snapshot_controller_image: args.snapshot_controller_image,
            pull_policy: args.pull_policy,
        }
    }
}

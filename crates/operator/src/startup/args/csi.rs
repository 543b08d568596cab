//! Command-line arguments for the guests' CSI driver.

use clap::ArgAction;
use guestcluster_planner::model::volumes::CsiSettings;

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
    #[arg(long = "csi-driver-image", value_name = "IMAGE")]
    driver_image: Option<String>,
    /// Image of external-provisioner.
    #[arg(long = "csi-provisioner-image", value_name = "IMAGE")]
    provisioner_image: Option<String>,
    /// Image of external-attacher.
    #[arg(long = "csi-attacher-image", value_name = "IMAGE")]
    attacher_image: Option<String>,
    /// Image of external-resizer.
    #[arg(long = "csi-resizer-image", value_name = "IMAGE")]
    resizer_image: Option<String>,
    /// Image of node-driver-registrar.
    #[arg(long = "csi-registrar-image", value_name = "IMAGE")]
    registrar_image: Option<String>,
    /// Image of external-snapshotter's sidecar.
    #[arg(long = "csi-snapshotter-image", value_name = "IMAGE")]
    snapshotter_image: Option<String>,
    /// Image of the snapshot controller.
    #[arg(long = "csi-snapshot-controller-image", value_name = "IMAGE")]
    snapshot_controller_image: Option<String>,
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
            driver_image: None,
            provisioner_image: None,
            attacher_image: None,
            resizer_image: None,
            registrar_image: None,
            snapshotter_image: None,
            snapshot_controller_image: None,
            pull_policy: settings.pull_policy,
        }
    }
}

impl From<CsiArgs> for CsiSettings {
    fn from(args: CsiArgs) -> Self {
        let defaults = Self::default();
        let mut explicit_images = defaults.explicit_images;
        let mut choose = |flag: Option<String>, default| {
            explicit_images.extend(flag.clone());
            flag.unwrap_or(default)
        };
        Self {
            allowed_classes: args.allowed_classes.into_iter().collect(),
            allow_default_class: args.allow_default_class,
            driver_image: choose(args.driver_image, defaults.driver_image),
            provisioner_image: choose(args.provisioner_image, defaults.provisioner_image),
            attacher_image: choose(args.attacher_image, defaults.attacher_image),
            resizer_image: choose(args.resizer_image, defaults.resizer_image),
            registrar_image: choose(args.registrar_image, defaults.registrar_image),
            snapshotter_image: choose(args.snapshotter_image, defaults.snapshotter_image),
            snapshot_controller_image: choose(
                args.snapshot_controller_image,
                defaults.snapshot_controller_image,
            ),
            explicit_images,
            pull_policy: args.pull_policy,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flag_is_explicit_even_with_the_default_image() {
        let mut expected = CsiSettings::default();
        let args = CsiArgs {
            resizer_image: Some(expected.resizer_image.clone()),
            ..CsiArgs::default()
        };
        expected
            .explicit_images
            .insert(expected.resizer_image.clone());
        assert_eq!(CsiSettings::from(args), expected);
    }
}

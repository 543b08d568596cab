//! Where CDI's defaults are wrong for a storage driver.

use k8s_openapi::api::storage::v1::StorageClass;

/// Returns whether the driver refuses the access modes that CDI would choose. CDI assumes
/// ReadWriteMany for every LINSTOR class, but only DRBD provides it.
pub fn refuses_default(class: &StorageClass, access_modes: &[String]) -> bool {
    let lacks_drbd = |(key, layers): (&String, &String)| {
        let name = key.rsplit('/').next().unwrap_or_default();
        name.eq_ignore_ascii_case("layerList") && !layers.to_lowercase().contains("drbd")
    };
    class.provisioner == "linstor.csi.linbit.com"
        && class.parameters.iter().flatten().any(lacks_drbd)
        && access_modes.iter().any(|mode| mode == "ReadWriteMany")
}

/// Returns whether a disk must be copied instead of cloned. CDI expands a clone at once. Longhorn may
/// still be filling it then, which can damage it.
pub fn needs_copies(provisioner: &str) -> bool {
    provisioner == "driver.longhorn.io"
}

//! GPU and host device passthrough.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Host devices of one type, assigned exclusively to each machine of a pool. They prevent live
/// migration.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Device {
    /// Resource name of the device, such as `nvidia.com/GA102GL_A10`. It must be listed under
    /// `permittedHostDevices` in the KubeVirt object.
    #[schemars(length(min = 1, max = 308))]
    #[x_kube(validation = Rule::new("self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$') && !self.contains('kubernetes.io/') && !self.startsWith('devices.kubevirt.io/') && !self.startsWith('requests.')")
        .message("deviceName must be a resourceName from permittedHostDevices in the KubeVirt object, \
             such as nvidia.com/GA102GL_A10"))]
    pub device_name: String,
    /// How the device is attached. `GPU`: in the VirtualMachine's `gpus`, without a display.
    /// `HostDevice`: in its `hostDevices`, for any other PCI, mediated or USB device.
    #[serde(default)]
    pub kind: DeviceKind,
    /// Number of devices per machine, from 1 to 16.
    #[serde(default = "one")]
    #[x_kube(validation = Rule::new("self >= 1 && self <= 16")
        .message("count must be a whole number from 1 to 16"))]
    pub count: i32,
}

/// How a device is attached to the VM.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DeviceKind {
    /// A GPU or vGPU.
    #[default]
    #[serde(rename = "GPU")]
    Gpu,
    /// Any other device.
    HostDevice,
}

const fn one() -> i32 {
    1
}

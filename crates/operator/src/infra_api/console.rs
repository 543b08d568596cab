//! Reads the serial console of a VM.

use guestcluster_bootstrap::console;
use guestcluster_runtime::apply::Writer;
use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use kube::api::LogParams;
use tracing::debug;

/// Container of a launcher Pod that writes the serial console to its log.
const CONTAINER: &str = "guest-console-log";
/// cloud-init and systemd log dozens of lines after bootstrap ends.
const TAIL_LINES: i64 = 500;
/// The guest controls the length of its lines.
const MAX_BYTES: i64 = 256 << 10;

pub(crate) async fn read_console(api: Api<Pod>, calls: Writer, pod: String) -> Option<Vec<String>> {
    let params = LogParams {
        container: Some(CONTAINER.to_owned()),
        tail_lines: Some(TAIL_LINES),
        limit_bytes: Some(MAX_BYTES),
        ..LogParams::default()
    };
    let call = format!("read the console of {pod}");
    match calls.with_timeout(call, api.logs(&pod, &params)).await {
        Ok(log) => Some(console::excerpt(&log)),
        Err(error) => {
            debug!(%error, "cannot read console");
            None
        }
    }
}

//! Replays the metrics of a real etcd v3.6 and kubelet v1.36, padded to their usual size.

use std::fmt::Write as _;

use k8s_openapi::jiff::Timestamp;

/// The size of the recorded response, of which only the series that the operator reads are kept.
const ETCD_BYTES: usize = 168_000;
const OTHER_SERIES: &str = "grpc_server_handled_total{grpc_code=\"OK\",grpc_method=\"Range\",grpc_service=\"etcdserverpb.KV\",grpc_type=\"unary\"} 0\n";
const PODS: usize = 30;

/// Returns a member's `/metrics`. Its histograms grow every second.
pub(crate) fn etcd(mut text: String) -> String {
    let seconds = Timestamp::now().as_second();
    for line in include_str!("../recorded/etcd-metrics.txt").lines() {
        let _ = match line
            .split_once("} ")
            .map(|(series, count)| (series, count.parse::<i64>()))
        {
            Some((series, Ok(count))) => writeln!(text, "{series}}} {}", count * seconds),
            _ => writeln!(text, "{line}"),
        };
    }
    let others = OTHER_SERIES.repeat((ETCD_BYTES - text.len()) / OTHER_SERIES.len());
    text + &others
}

/// Returns a kubelet's `/stats/summary`. A Pod's entry is about as long as the Node's.
pub(crate) fn summary() -> String {
    let empty = include_str!("../recorded/summary.json");
    empty.replace("[]", &format!("[{}]", [empty; PODS].join(",")))
}

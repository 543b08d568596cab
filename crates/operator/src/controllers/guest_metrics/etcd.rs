//! Computes an etcd member's latencies from two readings of its histograms.

use guestcluster_runtime::metrics::Sink;

/// etcd's series, and the name and help of our gauge.
const HISTOGRAMS: [[&str; 3]; 3] = [
    [
        "etcd_disk_wal_fsync_duration_seconds_bucket{",
        "etcd_wal_fsync_p99_seconds",
        "99th percentile of an etcd member's WAL fsyncs",
    ],
    [
        "etcd_disk_backend_commit_duration_seconds_bucket{",
        "etcd_backend_commit_p99_seconds",
        "99th percentile of an etcd member's backend commits",
    ],
    [
        "etcd_network_peer_round_trip_time_seconds_bucket{",
        "etcd_peer_round_trip_p99_seconds",
        "99th percentile of the round trip in which an etcd member reaches a quorum",
    ],
];
const LEADER_CHANGES: &str = "etcd_server_leader_changes_seen_total ";
/// Enough for 28 peers. etcd keeps the series of removed ones.
const MAX_BUCKETS: usize = 512;

/// One reading of a member.
#[derive(Default)]
pub(super) struct Member {
    histograms: [Vec<Bucket>; HISTOGRAMS.len()],
    percentiles: [Option<f64>; HISTOGRAMS.len()],
    leader_changes: Option<f64>,
}

struct Bucket {
    /// Zero for the disk's histograms.
    peer: u64,
    bound: f64,
    count: f64,
}

impl Member {
    pub fn parse(text: &str) -> Self {
        let mut member = Self::default();
        // The last line may be cut off.
        for line in text.rsplit_once('\n').unwrap_or_default().0.lines() {
            if let Some(value) = line.strip_prefix(LEADER_CHANGES) {
                member.leader_changes = count(value);
            }
            for ([series, ..], buckets) in HISTOGRAMS.iter().zip(&mut member.histograms) {
                if buckets.len() < MAX_BUCKETS {
                    buckets.extend(line.strip_prefix(series).and_then(bucket));
                }
            }
        }
        member.histograms.iter_mut().for_each(Vec::shrink_to_fit);
        member
    }

    pub fn compare_with(&mut self, last: Self) {
        self.percentiles = std::array::from_fn(|index| {
            let since_last = |now: &[Bucket]| {
                let mut before = by_peer(&last.histograms[index]);
                p99(before.find(|before| before[0].peer == now[0].peer)?, now)
            };
            let peers = by_peer(&self.histograms[index]).filter_map(since_last);
            let mut peers: Vec<_> = peers.collect();
            peers.sort_by(f64::total_cmp);
            // The slowest peer would blame every member for the network of one.
            peers.get(peers.len().checked_sub(1)? / 2).copied()
        });
        // A starved member misses some reads, and must not lose the next one too.
        if self.histograms.iter().all(Vec::is_empty) {
            self.histograms = last.histograms;
        }
    }

    pub fn gauges(&self, sink: &mut Sink<'_>, labels: &[(&'static str, &str)]) {
        for ([_, name, help], seconds) in HISTOGRAMS.into_iter().zip(self.percentiles) {
            if let Some(seconds) = seconds {
                sink.gauge(name, help, labels, seconds);
            }
        }
        if let Some(changes) = self.leader_changes {
            let help = "Leader changes that an etcd member has seen since it started";
            sink.gauge("etcd_leader_changes_seen", help, labels, changes);
        }
    }
}

fn by_peer(buckets: &[Bucket]) -> impl Iterator<Item = &[Bucket]> {
    buckets.chunk_by(|a, b| a.peer == b.peer)
}

fn count(text: &str) -> Option<f64> {
    text.parse().ok().filter(|n| (0.0..f64::MAX).contains(n))
}

/// Parses the end of a line, such as `To="1f",le="0.1"} 7`.
fn bucket(text: &str) -> Option<Bucket> {
    let (labels, value) = text.split_once("} ")?;
    let label = |start: &str| labels.split_once(start)?.1.split('"').next();
    Some(Bucket {
        peer: u64::from_str_radix(label("To=\"").unwrap_or("0"), 16).ok()?,
        bound: label("le=\"")?.parse().ok()?,
        count: count(value)?,
    })
}

/// Interpolates like `histogram_quantile`. Returns `None` after a reset, and without new samples.
fn p99(before: &[Bucket], now: &[Bucket]) -> Option<f64> {
    let mut points = vec![(0.0, 0.0)];
    points.extend((now.iter().zip(before)).map(|(now, old)| (now.bound, now.count - old.count)));
    let (end, total) = *points.last()?;
    if end.is_finite() || total <= 0.0 || !points.is_sorted_by(|a, b| a.0 < b.0 && a.1 <= b.1) {
        return None;
    }
    let rank = 0.99 * total;
    let pair = points.windows(2).find(|pair| pair[1].1 >= rank)?;
    let ((low, below), (high, within)) = (pair[0], pair[1]);
    let width = if high.is_finite() { high - low } else { 0.0 };
    Some(low + width * ((rank - below) / (within - below)))
}

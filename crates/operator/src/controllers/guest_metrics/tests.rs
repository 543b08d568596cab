use std::fmt::Write as _;

use http_body_util::Limited;
use kube::Client;
use kube::client::Body;
use rstest::rstest;

use super::etcd::Member;
use super::pressure::Pressure;
use super::*;

const ETCD: &str = include_str!("../../../../../tests/fake-guest/recorded/etcd-metrics.txt");
const SUMMARY: &str = include_str!("../../../../../tests/fake-guest/recorded/summary.json");

/// Returns the gauges of a member after these readings, in thousandths.
fn exported(readings: &[&str]) -> Vec<String> {
    let (mut member, metrics) = (Member::default(), Metrics::new("t"));
    for text in readings {
        let last = std::mem::replace(&mut member, Member::parse(text));
        member.compare_with(last);
    }
    metrics.collect(move |sink| member.gauges(sink, &[("machine", "m")]));
    let gauge = |line: &str| {
        let (name, value) = line
            .strip_prefix("t_etcd_")?
            .split_once(r#"{machine="m"} "#)?;
        Some(format!("{name} {:.1}", value.parse::<f64>().unwrap() * 1e3))
    };
    metrics
        .encode()
        .unwrap()
        .lines()
        .filter_map(gauge)
        .collect()
}

/// The counts are those up to 0.1 s, 0.2 s and infinity.
fn histogram(start: &str, counts: &str) -> String {
    let mut text = String::new();
    for (bound, count) in ["0.1", "0.2", "+Inf"].into_iter().zip(counts.split(' ')) {
        writeln!(text, "etcd_{start}le=\"{bound}\"}} {count}").unwrap();
    }
    text
}

#[test]
fn reads_a_real_member() {
    let zero = |line: &str| [line.rsplit_once(' ').unwrap().0, " 0\n"].concat();
    let started: String = ETCD.lines().map(zero).collect();
    let expected = [
        "backend_commit_p99_seconds 1.0",
        "leader_changes_seen 1000.0",
        "peer_round_trip_p99_seconds 0.4",
        "wal_fsync_p99_seconds 1.0",
    ];
    assert_eq!(exported(&[&started, ETCD]), expected);
    assert!(exported(&[&started, ETCD, ""]).is_empty(), "a failed read");
    assert_eq!(exported(&[&started, "", ETCD]), expected, "the next read");
    assert_eq!(exported(&[ETCD]), expected[1..2], "a first reading");
}

#[rstest]
#[case::only_new_samples("900 1100 1100", Some("199.0"))]
#[case::exponent("1e+06 1.0001e+06 1.0001e+06", Some("99.0"))]
#[case::beyond_the_buckets("900 1000 1100", Some("200.0"))]
#[case::idle("900 1000 1000", None)]
#[case::restarted("5 9 9", None)]
#[case::restarted_and_busy("2000 2010 2010", None)]
#[case::cut_off("1000 1200", None)]
#[case::not_a_number("1000 1200 NaN", None)]
#[case::infinite("1000 1200 +Inf", None)]
fn percentile_since_the_last_reading(#[case] now: &str, #[case] expected: Option<&str>) {
    let fsyncs = |counts| histogram("disk_wal_fsync_duration_seconds_bucket{", counts);
    let expected = expected.map(|value| format!("wal_fsync_p99_seconds {value}"));
    assert_eq!(
        exported(&[&fsyncs("900 1000 1000"), &fsyncs(now)]),
        expected.as_slice()
    );
}

#[rstest]
#[case::one_slow_peer(&["9 9 9", "0 9 9"], "99.0")]
#[case::all_slow(&["0 9 9", "0 9 9"], "199.0")]
#[case::removed_peer(&["0 0 0", "0 9 9", "0 9 9"], "199.0")]
#[case::no_fast_quorum(&["9 9 9", "0 9 9", "0 9 9", "0 9 9"], "199.0")]
fn round_trip_is_that_of_a_quorum(#[case] peers: &[&str], #[case] expected: &str) {
    let [mut before, mut now] = [String::new(), String::new()];
    for (id, counts) in peers.iter().enumerate() {
        let start = format!("network_peer_round_trip_time_seconds_bucket{{To=\"f{id}\",");
        before += &histogram(&start, "0 0 0");
        now += &histogram(&start, counts);
    }
    assert_eq!(
        exported(&[&before, &now]),
        [format!("peer_round_trip_p99_seconds {expected}")]
    );
}

#[rstest]
#[case::real("[]", "[]", "cpu 0.3969, memory 0.0008, io 0.0275")]
#[case::cut_off("[]", "[{", "cpu 0.3969, memory 0.0008, io 0.0275")]
#[case::impossible("39.69", "3969", "memory 0.0008, io 0.0275")]
#[case::cgroup_v1("449881011", "0", "")]
#[case::old_kubelet("psi", "other", "")]
fn reads_a_kubelet(#[case] from: &str, #[case] to: &str, #[case] expected: &str) {
    let pressure = Pressure::parse(SUMMARY.replace(from, to).as_bytes());
    let ratios = pressure.iter().flat_map(Pressure::ratios);
    let ratios: Vec<_> = ratios
        .map(|(name, ratio)| format!("{name} {ratio:.4}"))
        .collect();
    assert_eq!(ratios.join(", "), expected);
}

/// Reads Nodes that behave as they are named, and returns those with series.
async fn read_nodes(names: &[&str]) -> Vec<String> {
    let service = tower::service_fn(|request: http::Request<Body>| async move {
        let name = request.uri().path().split('/').nth(4).unwrap().to_owned();
        let (status, text) = match &*name {
            "slow" => std::future::pending().await,
            "busy" => (200, SUMMARY.repeat(200)),
            "huge" => (200, SUMMARY.repeat(2000)),
            "padded" => (200, " ".repeat(1 << 20) + SUMMARY),
            "malformed" => (200, r#"{"node":"#.repeat(9000)),
            "denied" => (403, SUMMARY.to_owned()),
            _ => (200, SUMMARY.to_owned()),
        };
        let body = Limited::new(Body::from(text.into_bytes()), 4 << 20);
        http::Response::builder().status(status).body(body)
    });
    let names = names.iter().map(ToString::to_string).collect();
    let nodes = read::nodes(&Client::new(service, "default"), names).await;
    nodes.into_iter().map(|(name, _)| name).collect()
}

#[tokio::test(start_paused = true)]
async fn a_bad_response_costs_only_its_own_series() {
    let names = [
        "slow",
        "huge",
        "busy",
        "padded",
        "malformed",
        "denied",
        "sound",
    ];
    assert_eq!(read_nodes(&names).await, ["busy", "sound"]);
}

#[tokio::test(start_paused = true)]
async fn a_guest_of_hanging_nodes_frees_its_slot() {
    let mut names = vec!["slow"; 1000];
    names[0] = "sound";
    let nodes = tokio::time::timeout(Duration::from_secs(61), read_nodes(&names));
    assert_eq!(nodes.await.unwrap(), ["sound"]);
}

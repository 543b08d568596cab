//! The results of a game day.

use std::time::Duration;

use guestcluster_runtime::prober::Outcome;
use serde::Serialize;

use super::log;
use crate::columns::align;

const MANUAL: [&str; 2] = [
    "Power off a host, fence it, and check that its machines start elsewhere",
    "Partition a host from the network, and check that etcd keeps its quorum",
];

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Report {
    guest: String,
    pub passed: bool,
    steps: Vec<Step>,
    /// From which experiment on the application was not measured, and why.
    pub application_skipped: Option<String>,
    /// Experiments that need physical access.
    manual: [&'static str; 2],
}

#[derive(Serialize)]
pub(super) struct Step {
    pub name: &'static str,
    pub result: Verdict,
    /// From the start of the step until the guest was healthy again, or the step failed.
    pub seconds: Option<u64>,
    pub requests: Option<Requests>,
    pub writes: Option<Writes>,
    pub connections: Option<Connections>,
    /// How far etcd's term rose. It is read only where the API should stay available.
    pub elections: Option<u64>,
    pub message: String,
}

#[derive(Clone, Copy, Serialize)]
pub(super) struct Writes {
    acknowledged: usize,
    lost: usize,
}

/// Connections to the application.
#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Connections {
    sent: usize,
    failed: usize,
    refused_or_reset: usize,
}

#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Requests {
    sent: usize,
    failed: usize,
    longest_outage_seconds: f32,
    p99_seconds: Option<f32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(super) enum Verdict {
    Passed,
    Failed,
    Skipped,
}

impl Step {
    pub const fn new(name: &'static str, result: Verdict, message: String) -> Self {
        Self {
            name,
            result,
            seconds: None,
            requests: None,
            writes: None,
            connections: None,
            elections: None,
            message,
        }
    }

    /// A lost write fails the step.
    pub fn record_writes(&mut self, acknowledged: usize, lost: &[String]) {
        self.writes = Some(Writes {
            acknowledged,
            lost: lost.len(),
        });
        if let Some(first) = lost.first() {
            self.result = Verdict::Failed;
            self.message = format!(
                "etcd lost acknowledged writes, such as {first}: check that its storage honours fsync"
            );
        }
    }

    pub fn record_connections(&mut self, outcome: &Outcome) {
        let (sent, failed) = outcome.since(Duration::ZERO);
        let [refused_or_reset, ..] = outcome.failures_by_kind();
        self.connections = Some(Connections {
            sent,
            failed,
            refused_or_reset,
        });
    }

    /// Adds the prober's figures. An outage above `limit` fails the step.
    pub fn record_requests(
        &mut self,
        (sent, failed): (usize, usize),
        gap: Duration,
        limit: Option<Duration>,
    ) {
        // Without a failure, the longest gap is just the prober's period.
        let outage = if failed == 0 { Duration::ZERO } else { gap };
        self.requests = Some(Requests {
            sent,
            failed,
            longest_outage_seconds: outage.as_secs_f32(),
            p99_seconds: None,
        });
        if let Some(limit) = limit.filter(|limit| outage > *limit) {
            self.fail(format!(
                "the API was unavailable for {outage:.1?}, and --max-outage is {limit:?}"
            ));
        }
    }

    /// Adds to the recorded requests. A latency above `limit` fails the step.
    pub fn record_p99(&mut self, p99: Option<Duration>, limit: Option<Duration>) {
        if let Some(requests) = &mut self.requests {
            requests.p99_seconds = p99.map(|p99| p99.as_secs_f32());
        }
        if let Some((p99, limit)) = p99.zip(limit).filter(|(p99, limit)| p99 > limit) {
            self.fail(format!(
                "the API's p99 latency was {p99:.2?}, and --max-p99 is {limit:?}"
            ));
        }
    }

    /// Where no election is allowed, an unknown number fails the step too.
    pub fn record_elections(&mut self, elections: anyhow::Result<u64>, are_allowed: bool) {
        self.elections = elections.as_ref().ok().copied();
        match elections {
            Err(error) if are_allowed => log(&format!("  cannot count elections: {error:#}")),
            Err(error) => self.fail(format!("cannot count elections: {error:#}")),
            Ok(1..) if !are_allowed => self.fail(
                "etcd lost its leader: give the control plane dedicated CPUs and faster disks"
                    .to_owned(),
            ),
            Ok(_) => {}
        }
    }

    /// Keeps the message of an earlier failure.
    pub fn fail(&mut self, message: String) {
        if self.result == Verdict::Passed {
            (self.result, self.message) = (Verdict::Failed, message);
        }
    }
}

impl Report {
    pub const fn new(guest: String) -> Self {
        Self {
            guest,
            passed: true,
            steps: Vec::new(),
            application_skipped: None,
            manual: MANUAL,
        }
    }

    pub fn add(&mut self, step: Step) {
        log(&format!(
            "{}: {:?}: {}",
            step.name, step.result, step.message
        ));
        self.passed &= step.result != Verdict::Failed;
        self.steps.push(step);
    }

    /// Adds the planned steps that did not finish.
    pub fn skip_missing(&mut self, planned: impl Iterator<Item = &'static str>, interrupted: bool) {
        let reason = if interrupted {
            "interrupted"
        } else {
            "the guest is not healthy"
        };
        self.passed &= !interrupted;
        for name in planned.skip(self.steps.len()) {
            self.steps
                .push(Step::new(name, Verdict::Skipped, reason.to_owned()));
        }
    }

    pub fn text(&self) -> String {
        let header = [
            "STEP",
            "RESULT",
            "RECOVERY",
            "FAILED REQUESTS",
            "LONGEST OUTAGE",
            "LOST WRITES",
            "FAILED CONNECTIONS",
            "P99",
            "ELECTIONS",
            "DETAILS",
        ];
        let mut rows = vec![header.map(str::to_owned).to_vec()];
        for step in &self.steps {
            let cells = [
                Some(step.name.to_owned()),
                Some(format!("{:?}", step.result)),
                step.seconds
                    .filter(|_| step.result == Verdict::Passed)
                    .map(|seconds| format!("{seconds}s")),
                step.requests
                    .map(|requests| format!("{}/{}", requests.failed, requests.sent)),
                step.requests
                    .map(|requests| format!("{:.1}s", requests.longest_outage_seconds)),
                step.writes
                    .map(|writes| format!("{}/{}", writes.lost, writes.acknowledged)),
                step.connections.map(|c| {
                    format!(
                        "{}/{} ({} refused or reset)",
                        c.failed, c.sent, c.refused_or_reset
                    )
                }),
                step.requests
                    .and_then(|requests| Some(format!("{:.2}s", requests.p99_seconds?))),
                step.elections.map(|count| count.to_string()),
                Some(step.message.clone()),
            ];
            rows.push(
                cells
                    .map(|cell| cell.unwrap_or_else(|| "-".to_owned()))
                    .to_vec(),
            );
        }
        let skipped = self
            .application_skipped
            .as_ref()
            .map(|why| format!("\nNo application was measured {why}\n"));
        format!(
            "{}{}\nRun these by hand:\n- {}\n",
            align(&rows),
            skipped.unwrap_or_default(),
            self.manual.join("\n- ")
        )
    }
}

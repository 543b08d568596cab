//! The `GuestClusterRollout` CRD, which moves guests to a class revision in stages.

#![allow(
    clippy::duplicated_attributes,
    reason = "several printer columns have the same type"
)]

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::Resource;
use kube::{CustomResource, KubeSchema, ResourceExt};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::backup::{CRON_MESSAGE, CRON_RULE};
use crate::class::REVISION;
use crate::spec::schema::OBJECT_NAME;

/// Moves the guests of a class to its current revision: canaries first, then waves.
#[derive(CustomResource, KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[kube(
    group = "guestcluster.dev",
    version = "v1alpha1",
    kind = "GuestClusterRollout",
    plural = "guestclusterrollouts",
    shortname = "gcr",
    category = "guestcluster-all",
    status = "GuestClusterRolloutStatus",
    derive = "PartialEq",
    doc = "Moves the guests of a class to its current revision: canaries first, then waves.",
    printcolumn(name = "Class", type_ = "string", json_path = ".spec.className"),
    printcolumn(name = "Revision", type_ = "string", json_path = ".spec.revision"),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(name = "Updated", type_ = "string", json_path = ".status.summary"),
    printcolumn(
        name = "Message",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].message",
        priority = 1
    ),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[serde(rename_all = "camelCase")]
pub struct GuestClusterRolloutSpec {
    /// Name of the GuestClusterClass. Immutable.
    #[schemars(length(max = 253), pattern(OBJECT_NAME))]
    #[x_kube(validation = Rule::new("self == oldSelf").message("className is immutable: create another rollout"))]
    pub class_name: String,
    /// The revision to roll out. Guests move only while the class has it. A change starts over.
    #[schemars(length(max = 63), pattern(REVISION))]
    pub revision: String,
    /// The guests to move. Default: all guests of the class.
    #[serde(default)]
    pub selector: GuestSelector,
    /// The guests from which canaries are chosen. Default: all selected guests.
    #[serde(default)]
    pub canary_selector: GuestSelector,
    /// The first stage.
    #[serde(default)]
    pub canary: Stage,
    /// Each later stage.
    #[serde(default)]
    pub waves: Stage,
    /// When a stage may start. Default: at any time.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub windows: Vec<Window>,
    /// Time for a guest to become Ready and up to date, after which it counts as unhealthy.
    #[serde(default = "an_hour")]
    #[schemars(range(min = 1, max = 2_592_000))]
    pub progress_deadline_seconds: u32,
    /// Also move guests that are unhealthy before their turn.
    #[serde(default)]
    pub include_unhealthy: bool,
    /// Continue although the infrastructure's kubelets or API server differ in version.
    #[serde(default)]
    pub ignore_host_version_skew: bool,
    /// DaemonSets of the infrastructure, such as its CNI and CSI drivers, as `NAMESPACE/NAME`. A stage
    /// starts only while each is updated and available on all reachable hosts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 16),
        inner(length(max = 317), pattern("^[-a-z0-9]+/[a-z0-9][-a-z0-9.]*$"))
    )]
    pub wait_for_daemon_sets: Vec<String>,
    /// Start no further stage. Guests that have started finish their update.
    #[serde(default)]
    pub paused: bool,
}

/// Selects the guests that meet all given criteria.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct GuestSelector {
    /// Labels that the GuestCluster must have. Its tenant can edit them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(transform = crate::rules::labels)]
    pub match_labels: BTreeMap<String, String>,
    /// Namespaces to select from. Default: all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 1000), inner(length(max = 63), pattern(OBJECT_NAME)))]
    pub namespaces: Vec<String>,
    /// Guests to leave out, as `NAMESPACE/NAME`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 1000),
        inner(length(max = 127), pattern("^[-a-z0-9]+/[-a-z0-9]+$"))
    )]
    pub exclude: Vec<String>,
}

impl GuestSelector {
    /// Returns whether the guest is selected.
    pub fn matches(&self, guest: &impl Resource) -> bool {
        self.match_labels
            .iter()
            .all(|(key, value)| guest.labels().get(key) == Some(value))
            && (self.namespaces.is_empty()
                || self
                    .namespaces
                    .contains(&guest.namespace().unwrap_or_default()))
            && !self.exclude.contains(&qualified_name(guest))
    }
}

/// Returns `NAMESPACE/NAME`.
pub fn qualified_name(guest: &impl Resource) -> String {
    format!(
        "{}/{}",
        guest.namespace().unwrap_or_default(),
        guest.name_any()
    )
}

/// Guests that are updated together.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub struct Stage {
    /// Number of guests.
    #[schemars(range(min = 1, max = 1000))]
    pub size: u32,
    /// How long all updated guests must stay healthy after this stage.
    #[schemars(range(max = 2_592_000))]
    pub soak_seconds: u32,
}

impl Default for Stage {
    fn default() -> Self {
        Self {
            size: 1,
            soak_seconds: 600,
        }
    }
}

/// A maintenance window.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Window {
    /// When the window opens, in CronJob syntax. The time is UTC, or a guest's `timeZone`.
    #[schemars(length(max = 100))]
    #[x_kube(validation = Rule::new(CRON_RULE).message(CRON_MESSAGE))]
    pub schedule: String,
    /// How long it stays open.
    #[schemars(range(min = 1, max = 10_080))]
    pub duration_minutes: u32,
}

const fn an_hour() -> u32 {
    3600
}

/// Observed state of the GuestClusterRollout.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
#[schemars(transform = crate::limits::status)]
pub struct GuestClusterRolloutStatus {
    /// The `metadata.generation` that this status reflects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The revision that `guests` refers to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<String>,
    /// With `imageRefresh` in the class: node images that were baked before this time are replaced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub images_after: Option<Time>,
    /// What the rollout is doing or waiting for.
    #[serde(default)]
    pub phase: RolloutPhase,
    /// `updated/selected` guests.
    #[serde(default)]
    pub summary: String,
    /// `Ready`, `Reconciling` and `Stalled`. Their reason is the phase.
    #[serde(default)]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".to_string()]))]
    pub conditions: Vec<Condition>,
    /// The selected guests.
    #[serde(default)]
    pub guests: Vec<GuestProgress>,
}

/// Phase of a rollout.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RolloutPhase {
    /// The class is missing or has another revision.
    #[default]
    WaitingForClass,
    /// The rollout's maintenance windows are closed, or those of the next guests.
    WaitingForWindow,
    /// The infrastructure's Kubernetes or KubeVirt is being upgraded.
    WaitingForInfrastructure,
    /// The guests of a stage are being updated.
    Updating,
    /// The updated guests are being watched.
    Soaking,
    /// `spec.paused` is true.
    Paused,
    /// A guest is unhealthy after its update.
    Halted,
    /// No remaining guest can be updated.
    Blocked,
    /// All selected guests are updated.
    Completed,
}

impl RolloutPhase {
    /// Returns the reason of conditions and events.
    pub const fn as_str(self) -> &'static str {
        crate::variant_name! { self =>
            WaitingForClass WaitingForWindow WaitingForInfrastructure Updating Soaking Paused Halted
            Blocked Completed
        }
    }

    /// Returns whether the rollout needs attention.
    pub const fn is_stalled(self) -> bool {
        matches!(self, Self::Halted | Self::Blocked)
    }
}

/// One guest of a rollout.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
pub struct GuestProgress {
    /// `NAMESPACE/NAME` of the GuestCluster.
    pub name: String,
    /// `Retrying` marks a guest that did not finish the previous revision and goes first.
    pub state: GuestState,
    /// The stage that moved the guest; 0 for a canary.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wave: Option<u32>,
    /// When the guest entered its state. Absent while its update waits for its own window.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<Time>,
    /// Why the guest is unhealthy or cannot be updated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// State of a guest in a rollout.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum GuestState {
    /// It has another revision, or an old node image.
    #[default]
    Pending,
    /// Like `Pending`, after an unfinished update.
    Retrying,
    /// Its update has started.
    Updating,
    /// It is healthy and runs the revision.
    Updated,
    /// Its update failed, or it became unhealthy afterwards.
    Unhealthy,
}

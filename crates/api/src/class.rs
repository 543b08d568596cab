//! The `GuestClusterClass` CRD, and `spec.classRef` of a GuestCluster.

#![allow(
    clippy::duplicated_attributes,
    reason = "several printer columns have the same type"
)]

mod applied;
mod fields;
mod schema;
mod upkeep;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::spec::Image;

pub use applied::{AppliedClass, BeforeRestore, MAX_RECORD_BYTES, Rejection};
use fields::FIELD_PATH;
pub use fields::{ClassRef, Quota, UNMERGED_FIELDS};
pub use schema::spec_schema;
pub use upkeep::{EndOfSupport, ImageRefresh};

pub(crate) const REVISION: &str = "^[A-Za-z0-9][-A-Za-z0-9_.]*$";

/// Versions, sizes, settings and limits that a platform team offers to tenants.
#[derive(CustomResource, KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[kube(
    group = "guestcluster.dev",
    version = "v1alpha1",
    kind = "GuestClusterClass",
    plural = "guestclusterclasses",
    shortname = "gcc",
    category = "guestcluster-all",
    status = "GuestClusterClassStatus",
    derive = "PartialEq",
    doc = "Versions, sizes, settings and limits that a platform team offers to tenants.",
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].status"
    ),
    printcolumn(name = "Revision", type_ = "string", json_path = ".spec.revision"),
    printcolumn(name = "Version", type_ = "string", json_path = ".spec.defaultVersion"),
    printcolumn(name = "Guests", type_ = "integer", json_path = ".status.guests"),
    printcolumn(
        name = "Updated",
        type_ = "integer",
        json_path = ".status.updatedGuests"
    ),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[x_kube(validation = Rule::new("self.versions.exists(v, v.version == self.defaultVersion)")
    .message("defaultVersion must be one of versions"))]
#[x_kube(validation = Rule::new("self.versions.all(v, !has(v.sizeImages) || v.sizeImages.all(i, self.sizes.exists(s, s.name == i.size)))")
    .message("each entry of sizeImages must name one of sizes"))]
#[x_kube(validation = Rule::new("self.sizes.all(s, self.sizes.exists_one(o, o.name == s.name))")
    .message("size names must be unique"))]
#[x_kube(validation = Rule::new("self.revision != oldSelf.revision || (self.defaultVersion == oldSelf.defaultVersion \
        && self.versions == oldSelf.versions && self.template == oldSelf.template \
        && self.workerTemplate == oldSelf.workerTemplate && self.sizes == oldSelf.sizes \
        && self.addonNamespace == oldSelf.addonNamespace && self.allowedOverrides == oldSelf.allowedOverrides)")
    .message("only quotas, imageRefresh and endOfSupport can change within a revision: give spec.revision a new value"))]
#[serde(rename_all = "camelCase")]
pub struct GuestClusterClassSpec {
    /// Name of this revision, such as `"2"`. It must change with every edit except of quotas,
    /// `imageRefresh` and `endOfSupport`. New guests get the current revision, and existing ones keep
    /// theirs until a rollout moves them.
    #[schemars(length(max = 63), pattern(REVISION))]
    pub revision: String,
    /// The Kubernetes versions on offer.
    #[schemars(length(min = 1, max = 16))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["version".to_string()]))]
    pub versions: Vec<ClassVersion>,
    /// Version of the guests that set no `spec.version`.
    #[schemars(length(max = 20))]
    pub default_version: String,
    /// Fields of a GuestCluster's spec, except `classRef`, `deletion.disks`, `image`, `paused`,
    /// `restore`, `rolloutAfter`, `tenant`, `version` and `workers`. A guest's own
    /// `deletion.protected` always wins.
    #[serde(default)]
    #[schemars(schema_with = "schema::template")]
    pub template: Map<String, Value>,
    /// Fields of every worker pool, except `name`, `replicas` and `size`.
    #[serde(default)]
    #[schemars(schema_with = "schema::worker_template")]
    pub worker_template: Map<String, Value>,
    /// Choices for a pool's `size`: a `name`, with `machine`, `devices` and `placement` to merge
    /// over `workerTemplate`. The first is the default.
    #[serde(default)]
    #[schemars(schema_with = "schema::sizes")]
    pub sizes: Vec<Value>,
    /// Namespace of the ConfigMaps and Secrets in `template.addons.manifests`. Default: each guest's.
    #[serde(default)]
    #[schemars(length(max = 63), pattern("^[-a-z0-9]*$"))]
    pub addon_namespace: String,
    /// The fields that a tenant may set. All others are forbidden.
    #[serde(default)]
    #[schemars(length(max = 128))]
    pub allowed_overrides: Vec<AllowedOverride>,
    /// Limits on each tenant's guests of this class. A change takes effect without a rollout.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quota: Option<Quota>,
    /// Limits that replace those in `quota` for single tenants.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 1000))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["tenant".to_string()]))]
    pub tenant_quotas: Vec<TenantQuota>,
    /// When a GuestClusterRollout of this revision moves the guests to freshly baked node images.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image_refresh: Option<ImageRefresh>,
    /// When Kubernetes versions stop being supported. A guest that still runs one raises an alert.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["version".to_string()]))]
    pub end_of_support: Vec<EndOfSupport>,
}

impl GuestClusterClassSpec {
    /// Returns the revision as a guest records it: JSON without the fields that can change within it.
    pub fn definition(&self) -> String {
        serde_json::json!(Self {
            quota: None,
            tenant_quotas: Vec::new(),
            image_refresh: None,
            end_of_support: Vec::new(),
            ..self.clone()
        })
        .to_string()
    }

    /// Returns the limits of a tenant.
    pub fn quota_of(&self, tenant: &str) -> Quota {
        let common = self.quota.clone().unwrap_or_default();
        let own = self
            .tenant_quotas
            .iter()
            .find(|entry| entry.tenant == tenant);
        let own = own.map_or_default(|entry| entry.quota.clone());
        Quota {
            guests: own.guests.or(common.guests),
            cpu: own.cpu.or(common.cpu),
            memory: own.memory.or(common.memory),
        }
    }
}

/// A Kubernetes version and its node image.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
pub struct ClassVersion {
    /// Kubernetes version, such as `v1.36.3`.
    #[schemars(schema_with = "schema::version")]
    pub version: String,
    /// Node image, as in a GuestCluster. Default: the operator bakes one.
    #[serde(default, skip_serializing_if = "Image::is_baked")]
    pub image: Image,
    /// Node images for the pools of single sizes, for example with GPU drivers.
    #[serde(default, rename = "sizeImages", skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    pub size_images: Vec<SizeImage>,
}

/// The node image of the pools of one size.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
pub struct SizeImage {
    /// Name of one of `sizes`.
    #[schemars(length(min = 1, max = 63))]
    pub size: String,
    /// Node image, as in a GuestCluster.
    pub image: Image,
}

/// A field that a tenant may set, and its bounds.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
pub struct AllowedOverride {
    /// Path below `spec`, such as `workers[].machine.memory`. It covers all fields below it. A
    /// path into a list, such as `workers[].placement.tolerations[].key`, allows the items whose
    /// field is set and within the bounds.
    #[schemars(length(max = 200), pattern(FIELD_PATH))]
    pub path: String,
    /// Allowed values, with numbers and booleans in quotes. A final `*` matches any suffix.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(min = 1, max = 64), inner(length(max = 1024)))]
    pub values: Vec<String>,
    /// Allowed keys of a map. A final `*` matches any suffix.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(min = 1, max = 64), inner(length(max = 317)))]
    pub keys: Vec<String>,
    /// Lowest number or quantity.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::amount")]
    pub min: Option<IntOrString>,
    /// Highest number or quantity.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::amount")]
    pub max: Option<IntOrString>,
}

/// The limits of one tenant.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
pub struct TenantQuota {
    /// Value of the namespace label `guestcluster.dev/tenant`, or a namespace without that label.
    #[schemars(length(min = 1, max = 63))]
    pub tenant: String,
    /// The limits.
    #[serde(flatten)]
    pub quota: Quota,
}

/// Observed state of the GuestClusterClass.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
#[schemars(transform = crate::limits::status)]
pub struct GuestClusterClassStatus {
    /// The `metadata.generation` that this status reflects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// `Ready` and `Stalled`, with the reason `Available` or `InvalidSpec`.
    #[serde(default)]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".to_string()]))]
    pub conditions: Vec<Condition>,
    /// Number of guests of this class.
    #[serde(default)]
    pub guests: u32,
    /// Number of guests that have the current revision.
    #[serde(default)]
    pub updated_guests: u32,
}

//! The Gateway API.

use kube::CustomResource;
use serde::{Deserialize, Serialize};

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

/// Spec of a TLSRoute. The operator never reads its fields.
#[derive(CustomResource, Serialize, Deserialize, Clone, Debug, Default)]
#[kube(
    group = "gateway.networking.k8s.io",
    version = "v1",
    kind = "TLSRoute",
    root = "TlsRoute",
    plural = "tlsroutes",
    namespaced,
    status = "RouteStatus",
    schema = "disabled"
)]
pub struct TlsRouteSpec {}

/// What the Gateways say about a route.
#[derive(Serialize, Deserialize, Clone, Debug, Default)]
pub struct RouteStatus {
    #[serde(default)]
    parents: Vec<ParentStatus>,
}

#[derive(Serialize, Deserialize, Clone, Debug, Default)]
struct ParentStatus {
    #[serde(default)]
    conditions: Vec<Condition>,
}

impl RouteStatus {
    /// Returns the conditions of all parents.
    pub fn conditions(&self) -> impl Iterator<Item = &Condition> {
        self.parents.iter().flat_map(|parent| &parent.conditions)
    }
}

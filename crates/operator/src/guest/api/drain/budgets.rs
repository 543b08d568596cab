//! A guest's PodDisruptionBudgets.

use std::collections::BTreeMap;

use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::ListParams;
use kube::core::{Selector, SelectorExt};
use kube::{Api, Client};

use super::{GuestApi, Lister, PAGE_SIZE};
use crate::error::Error;

#[derive(Debug)]
pub(super) struct Budget {
    pub(super) namespace: String,
    pub(super) name: String,
    selector: Selector,
    /// How many Pods may be evicted now.
    pub(super) allowed: usize,
    /// Evicting a Pod that is not ready uses none of that.
    pub(super) exempts_unready: bool,
}

impl Budget {
    /// A budget without a valid selector covers no Pod.
    fn of(object: PodDisruptionBudget) -> Option<Self> {
        let (spec, status) = (object.spec?, object.status.unwrap_or_default());
        let is_met = (1..=status.current_healthy).contains(&status.desired_healthy);
        Some(Self {
            namespace: object.metadata.namespace?,
            name: object.metadata.name?,
            selector: spec.selector?.try_into().ok()?,
            allowed: status.disruptions_allowed.try_into().unwrap_or_default(),
            exempts_unready: is_met
                || spec.unhealthy_pod_eviction_policy.as_deref() == Some("AlwaysAllow"),
        })
    }

    pub(super) fn covers(&self, namespace: &str, labels: &BTreeMap<String, String>) -> bool {
        self.namespace == namespace && self.selector.matches(labels)
    }
}

impl GuestApi<'_> {
    pub(super) async fn budgets(&self, client: &Client) -> Result<Vec<Budget>, Error> {
        let api = &Api::<PodDisruptionBudget>::all(client.clone());
        let fetch = |params| async move {
            let page = api.list(&params).await?;
            let budgets = page.items.into_iter().filter_map(Budget::of);
            Ok((budgets.collect(), page.metadata))
        };
        let (lister, params) = (Lister::new(self.calls, usize::MAX), ListParams::default());
        let call = "list PodDisruptionBudgets";
        match lister.list_all(call, params.limit(PAGE_SIZE), fetch).await {
            // The policy API can be turned off.
            Err(Error::Guest(error)) if error.is_not_found() => Ok(Vec::new()),
            result => result,
        }
    }
}

//! Runs the real add-on sync against the guest's objects.
//!
//! Every source exists and holds one ConfigMap. Every kind is served, and workloads are ready at once.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use guestcluster_api::status::{AddonPhase, AddonStatus};
use guestcluster_planner::features::addons::guest_objects::GuestObjects;
use guestcluster_planner::features::addons::inventory::{Inventory, ObjectId};
use guestcluster_planner::features::addons::manifest::{Manifest, Usage, parse};
use guestcluster_planner::features::addons::sync::sync;
use guestcluster_planner::model::addons::{Addon, Request, Source, Variables};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::core::Status;
use serde_json::{Value, json};

use super::World;

const SYNC_INTERVAL: SignedDuration = SignedDuration::from_mins(1);

/// What add-ons have stored in the guest's etcd.
#[derive(Clone, Debug, Default)]
pub(super) struct Applied {
    /// By `Kind/namespace/name`.
    pub(super) objects: BTreeMap<String, Value>,
    pub(super) inventory: Inventory,
}

/// The memory of the add-on controller.
#[derive(Clone, Debug, Default)]
pub(super) struct Syncs {
    request: Option<Arc<Request>>,
    pub(super) report: Option<Vec<AddonStatus>>,
    /// When the last sync ran, and what it found.
    last: Option<(Timestamp, Arc<Applied>)>,
}

impl Syncs {
    pub(super) fn request(&mut self, request: Option<&Request>) {
        if self.request.as_deref() != request {
            *self = Self {
                request: request.cloned().map(Arc::new),
                ..Self::default()
            };
        }
    }
}

impl World {
    /// Without the controller, the built-in add-ons are ready at once, and a test reports the others.
    pub(super) fn observe_addons(&self) -> Option<Vec<AddonStatus>> {
        if self.controllers.are_started {
            return self.controllers.addons.report.clone();
        }
        let mut all = self.cluster.as_ref()?.status.as_ref()?.addons.clone();
        all.retain_mut(|addon| {
            let is_built_in = addon.name.starts_with("builtin.");
            if is_built_in {
                (addon.phase, addon.message) = (AddonPhase::Ready, String::new());
            }
            !is_built_in || !addon.revision.is_empty()
        });
        Some(all)
    }

    pub(super) fn sync_addons(&mut self) {
        let syncs = &self.controllers.addons;
        // A sync that wrote nothing would do the same again.
        let is_due = syncs.last.as_ref().is_none_or(|(time, found)| {
            let is_pending = syncs
                .report
                .iter()
                .flatten()
                .any(|own| own.phase == AddonPhase::Progressing);
            (is_pending || *time + SYNC_INTERVAL <= self.now)
                && !Arc::ptr_eq(found, &self.guest.applied)
        });
        let Some(request) = syncs
            .request
            .clone()
            .filter(|_| is_due && self.reach_guest().is_ok())
        else {
            return;
        };
        let addons = request.addons.iter();
        let addons: Vec<_> = addons
            .map(|addon| (addon, load(addon, &request.variables)))
            .collect();
        let syncs = &mut self.controllers.addons;
        syncs.last = Some((self.now, Arc::clone(&self.guest.applied)));
        let run = pin!(sync(
            Client(RefCell::new(&mut self.guest.applied)),
            &addons,
            &request
        ));
        if let Poll::Ready(report) = run.poll(&mut Context::from_waker(Waker::noop())) {
            syncs.report = report.ok();
        }
    }
}

type Parsed = Result<Vec<Manifest>, String>;

/// Parsing takes longer than a whole rollout, so each text is parsed once.
fn load(addon: &Addon, variables: &Variables) -> Parsed {
    thread_local! {
        static PARSED: RefCell<BTreeMap<(String, String, Variables), Parsed>> = RefCell::default();
    }
    let text = match &addon.source {
        Source::BuiltIn(text) => text.clone(),
        Source::ConfigMap(_, name) | Source::Secret(_, name) => json!({
            "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "namespace": "default", "name": name },
            "data": { "server": "${GUESTCLUSTER_API_HOST}" },
        })
        .to_string(),
    };
    PARSED.with_borrow_mut(|parsed| {
        let entry = parsed.entry((addon.name.clone(), text, variables.clone()));
        let parsed = entry.or_insert_with_key(|(_, text, _)| {
            let files = [(String::new(), text.clone().into_bytes())].into();
            parse(addon, &files, variables, &mut Usage::default())
        });
        parsed.clone()
    })
}

struct Client<'a>(RefCell<&'a mut Arc<Applied>>);

fn path(id: &ObjectId) -> String {
    format!("{}/{}/{}", id.kind, id.namespace, id.name)
}

impl GuestObjects for Client<'_> {
    type Error = Infallible;

    fn rejection(error: &Infallible) -> Option<&Status> {
        match *error {}
    }

    fn explain(error: &Infallible) -> String {
        match *error {}
    }

    async fn locate(
        &mut self,
        id: &ObjectId,
        _: &str,
    ) -> Result<Option<(ObjectId, String)>, Infallible> {
        Ok(Some((id.clone(), path(id))))
    }

    async fn relocate(&mut self, id: &ObjectId, _: &str) -> Result<Option<String>, Infallible> {
        Ok(Some(path(id)))
    }

    async fn get(&self, path: &str) -> Result<Option<Value>, Infallible> {
        Ok(self.0.borrow().objects.get(path).cloned())
    }

    async fn get_metadata(&self, path: &str) -> Result<Option<Value>, Infallible> {
        self.get(path).await
    }

    async fn apply(&self, path: &str, body: &str) -> Result<Value, Infallible> {
        let mut object: Value = serde_json::from_str(body).unwrap_or_default();
        if let Some(replicas) = object.pointer("/spec/replicas").cloned() {
            object["status"]["availableReplicas"] = replicas;
        }
        Arc::make_mut(*self.0.borrow_mut())
            .objects
            .insert(path.to_owned(), object.clone());
        Ok(object)
    }

    async fn delete(&self, path: &str, _: &Value) -> Result<(), Infallible> {
        Arc::make_mut(*self.0.borrow_mut()).objects.remove(path);
        Ok(())
    }

    async fn read_inventory(&self) -> Result<Inventory, Infallible> {
        Ok(self.0.borrow().inventory.clone())
    }

    async fn write_inventory(&self, inventory: &Inventory) -> Result<(), Infallible> {
        Arc::make_mut(*self.0.borrow_mut())
            .inventory
            .clone_from(inventory);
        Ok(())
    }
}

//! Converts object metadata.

use guestcluster_api::labels;
use guestcluster_planner::model::networks::NicRecord;
use guestcluster_planner::model::observed::Meta;
use kube::{Resource, ResourceExt};

use crate::infra_api::has_label;

pub(crate) fn meta<K: Resource>(object: &K) -> Meta {
    let meta = object.meta();
    Meta {
        uid: meta.uid.clone().unwrap_or_default(),
        resource_version: meta.resource_version.clone().unwrap_or_default(),
        deleting: meta.deletion_timestamp.is_some(),
        ownerless: controller_uid(object).is_none(),
        created: meta.creation_timestamp.as_ref().map(|time| time.0),
        machine: object.labels().get(labels::MACHINE).cloned(),
        pool: object.labels().get(labels::POOL).cloned(),
        adopted: has_label(object, labels::ADOPTED),
        retained: object.annotations().contains_key(labels::RETAINED),
    }
}

pub(crate) fn controller_uid<K: Resource>(object: &K) -> Option<&str> {
    let mut owners = object.owner_references().iter();
    let controller = owners.find(|owner| owner.controller == Some(true))?;
    Some(&controller.uid)
}

pub(crate) fn nic_record<K: Resource>(object: &K) -> Option<NicRecord> {
    NicRecord::parse(object.annotations().get(labels::NETWORKS)?)
}

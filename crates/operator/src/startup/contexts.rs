//! Gives each controller its share of the clients and caches. None gets a watch or a connection here.

use guestcluster_api::labels::managers;
use guestcluster_runtime::apply::Writer;
use guestcluster_runtime::events::Events;

use super::NAME;
use crate::cache::capi_machines::CapiMachines;
use crate::controllers::guest_cluster::Controller;
use crate::controllers::{addons, backup, baking, capi, class, host_maintenance};
use crate::writes::leader::API_TIMEOUT;

pub(super) fn addons(context: &Controller) -> addons::Context<'_> {
    addons::Context {
        infra: context.infra(),
        clients: &context.clients,
        leader: &context.leader,
        syncs: &context.states.addons,
    }
}

pub(super) fn backup(context: &Controller) -> backup::Context<'_> {
    backup::Context {
        infra: context.infra(),
        stores: &context.stores,
        settings: &context.settings,
        secrets: &context.secrets,
        leader: &context.leader,
        status_writer: &context.status_writer,
        events: &context.events,
    }
}

pub(super) fn baking(context: &Controller) -> baking::Context<'_> {
    baking::Context {
        infra: context.infra(),
        stores: &context.stores,
        settings: &context.settings,
        leader: &context.leader,
        bakes: &context.states.bakes,
    }
}

pub(super) fn class(context: &Controller) -> class::Context<'_> {
    class::Context {
        infra: context.infra(),
        stores: &context.stores,
        leader: &context.leader,
        status_writer: &context.status_writer,
        events: &context.events,
    }
}

pub(super) fn maintenance(
    context: &Controller,
    capi: CapiMachines,
    identity: &str,
) -> host_maintenance::Controller {
    host_maintenance::Controller {
        client: context.client.clone(),
        expectations: context.stores.maintenance_expectations(),
        stores: context.stores.clone(),
        writer: Writer::new(managers::OPERATOR, API_TIMEOUT),
        status_writer: Writer::new(managers::STATUS, API_TIMEOUT),
        analyzer: context.analyzer.clone(),
        capi_machines: capi,
        first_seen: host_maintenance::FirstSeen::default(),
        leader: context.leader.clone(),
        events: Events::new(context.client.clone(), NAME, identity),
    }
}

pub(super) fn provider(context: &Controller, capi: &CapiMachines) -> capi::Provider {
    capi::Provider {
        client: context.client.clone(),
        hosts: context.stores.hosts.clone(),
        maintenances: context.stores.maintenances.clone(),
        priority_classes: context.stores.priority_classes.clone(),
        site: capi::Site {
            stores: context.stores.clone(),
            limits: context.settings.load_balancers.clone(),
        },
        capi_machines: capi.clone(),
        analyzer: context.analyzer.clone(),
        secrets: context.secrets.clone(),
        writers: [
            Writer::new(managers::PROVIDER, API_TIMEOUT),
            Writer::new(managers::PROVIDER_STATUS, API_TIMEOUT),
            context.guest_calls.clone(),
        ],
        leader: context.leader.clone(),
    }
}

//! Asks the guest whether a machine's drain can finish. A guest out of reach only causes a note.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use guestcluster_api::requests::Request;
use guestcluster_operator::guest::api::{Connection, DrainPreview, GuestApi};
use guestcluster_planner::facts::machines::recorded_pools;
use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_runtime::apply::Writer;

use crate::follow::Guest;
use crate::guests;
use crate::output::{section, warn};

const TIMEOUT: Duration = Duration::from_secs(15);

pub(super) async fn show(guest: &Guest, machine: &str, request: Request) {
    let desired = Desired::parse_partial(&guest.cluster, &Settings::default()).0;
    let mut pools = guest.cluster.status.iter().flat_map(recorded_pools);
    let pool = pools
        .find(|(_, machines)| machines.iter().any(|own| own.name == machine))
        .and_then(|(pool, _)| desired.pool(pool));
    let has_successor = request == Request::Replace && pool.is_some_and(|pool| pool.max_surge > 0);
    let preview = tokio::time::timeout(TIMEOUT, preview(guest, machine, has_successor)).await;
    let timeout = pool.and_then(|pool| Some(pool.drain_timeout?.as_secs()));
    warn(
        &match preview.context("the guest does not answer").flatten() {
            Ok(preview) => text(&preview, machine, request, timeout),
            Err(error) => {
                format!("note: cannot tell whether the drain of {machine} can finish: {error}\n")
            }
        },
    );
}

async fn preview(guest: &Guest, machine: &str, has_successor: bool) -> Result<DrainPreview> {
    let api = GuestApi {
        connection: Connection::Client(guests::connect(&guest.client, &guest.cluster).await?),
        calls: &Writer::new("kubectl-guestcluster", TIMEOUT),
    };
    let preview = api.preview_drain(machine, has_successor).await;
    preview.map_err(|error| anyhow!(error.explain()))
}

fn text(preview: &DrainPreview, machine: &str, request: Request, timeout: Option<i64>) -> String {
    let warning = match (&preview.blocker, preview.strands_pods) {
        (Some(blocker), strands) => {
            let outcome = match timeout {
                Some(seconds) => format!("After {seconds} seconds, the machine stops anyway"),
                None if strands => "No other Node takes its Pods, so they keep running, and the request waits until that changes".to_owned(),
                None => "Its other Pods are evicted, and the request waits until that changes".to_owned(),
            };
            format!("Warning: the drain of {machine} is blocked by {blocker}. {outcome}\n")
        }
        (None, true) => format!(
            "Warning: no other Node takes the Pods of {machine}, so they are down while it is\n"
        ),
        (None, false) => String::new(),
    };
    if request != Request::Replace {
        return warning;
    }
    let title = "These Pods have no controller, and are deleted for good";
    warning + section(title, &preview.unmanaged_pods).trim_start()
}

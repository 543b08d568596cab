//! Tries the planned guest without creating it: in the planner, and in dry runs of its objects.

use guestcluster_api::conditions::Reason;
use guestcluster_api::spec::GuestCluster;
use guestcluster_api::status::GuestClusterStatus;
use guestcluster_operator::snapshot::{ListError, Snapshot as Fleet};
use guestcluster_planner::facts::preflight::preflight_error;
use guestcluster_planner::fleet::preview::{Change, preview};
use guestcluster_planner::fleet::sample::sample_objects;
use guestcluster_planner::model::baking::BakeSettings;
use guestcluster_planner::model::desired::Desired;
use guestcluster_planner::model::observed::Observed;
use guestcluster_planner::model::site::alteration::Guarantees;
use guestcluster_runtime::clock::now;
use k8s_openapi::api::authorization::v1::SelfSubjectAccessReview;
use kube::api::{DynamicObject, PostParams};
use kube::{Api, Client, ResourceExt};
use serde_json::{Value, from_value, json};

use super::finding::{Finding, Outcome, Status, Unknown};
use super::snapshot::{Read, Snapshot};
use super::{hosts, namespaces};
use crate::connection::dynamic;
use crate::manifests;
use crate::shape::{Shape, prune};

const NAME: &str = "check-dry-run";
/// No machine boots, so any release will do.
const VERSION: &str = "v1.36.3";
const ASK_ADMINISTRATOR: &str = "ask a cluster administrator to run this check";

/// Returns the guest that `create` would print, with the CRD's defaults.
pub fn admit(shape: &Shape) -> anyhow::Result<GuestCluster> {
    let mut manifest = shape.manifest(None, NAME);
    manifest["spec"]["version"] = json!(VERSION);
    manifest["spec"]["image"] = json!(BakeSettings::default().base());
    prune(&mut manifest);
    manifests::admit(manifest)
}

/// Adds the findings `guest-fits` and `guest-objects`.
pub async fn run(
    client: &Client,
    cluster: &Snapshot,
    shape: &Shape,
    guest: GuestCluster,
    findings: &mut Vec<Finding>,
) {
    let trial = if findings
        .iter()
        .any(|finding| finding.outcome.status == Status::Fail)
    {
        Err(Unknown::new(
            "not tried",
            "resolve the failures above, and run this check again",
        ))
    } else {
        Box::pin(Trial::read(client, cluster, guest)).await
    };
    let (fits, objects) = match trial {
        Ok(trial) => (Ok(trial.fits(shape)), trial.dry_run().await),
        Err(unknown) => (Err(unknown.clone()), Err(unknown)),
    };
    for (check, outcome) in [("guest-fits", fits), ("guest-objects", objects)] {
        findings.push(Finding {
            check,
            outcome: outcome.unwrap_or_else(Outcome::from),
        });
    }
}

struct Trial<'a> {
    client: &'a Client,
    cluster: &'a Snapshot,
    fleet: Fleet,
    guest: GuestCluster,
    desired: Desired,
    observed: Observed,
}

impl From<ListError> for Unknown {
    fn from(error: ListError) -> Self {
        let fix = if error.is_forbidden() {
            ASK_ADMINISTRATOR
        } else {
            "run this check again"
        };
        Self::new(error.to_string(), fix)
    }
}

impl<'a> Trial<'a> {
    async fn read(
        client: &'a Client,
        cluster: &'a Snapshot,
        mut guest: GuestCluster,
    ) -> Read<Self> {
        let namespace = cluster.namespaces.as_ref()?.first();
        guest.metadata.namespace =
            Some(namespace.map_or_else(|| "default".to_owned(), ResourceExt::name_any));
        guest.metadata.uid = Some(NAME.to_owned());
        let mut desired = Desired::parse(&guest, &cluster.settings())
            .map_err(|errors| Unknown::new(errors.to_string(), "correct the flags"))?;
        let fleet = Fleet::read(client).await?;
        let fleet = fleet
            .with_guests(client, Some(&desired.identity.namespace))
            .await?;
        fleet.select_architecture(&mut desired);
        let mut observed =
            fleet.observe(&guest.clone().into(), &desired, fleet.fleet.clone().into());
        // The namespace's label has a finding of its own.
        observed.infra.namespace_for_guests = true;
        Ok(Self {
            client,
            cluster,
            fleet,
            guest,
            desired,
            observed,
        })
    }

    /// The checked namespace's quota or policy says nothing about the namespace that the guest will have.
    fn refused(&self, message: String, fix: &str) -> Outcome {
        if self.cluster.has_requested_namespace {
            Outcome::fail(message, fix)
        } else {
            let namespace = &self.desired.identity.namespace;
            Outcome::warn(
                message,
                format!("{fix}. This was tried in {namespace}: name the guest's namespace with -n"),
            )
        }
    }

    fn blocker(&self, desired: &Desired) -> Option<String> {
        let change = Change {
            current: None,
            desired,
            status: &GuestClusterStatus::default(),
            observed: Some(&self.observed),
        };
        preview(&change, now()).blockers.into_iter().next()
    }

    fn fits(&self, shape: &Shape) -> Outcome {
        let Some(blocker) = self.blocker(&self.desired) else {
            let machines = self.desired.control_plane_size() + self.desired.worker_count();
            return Outcome::pass(format!(
                "the operator's own checks pass; machines placed: {machines}"
            ));
        };
        let works = |shape: &Shape| {
            let guest = GuestCluster {
                spec: admit(shape).ok()?.spec,
                ..self.guest.clone()
            };
            let mut desired = Desired::parse(&guest, &self.desired.settings).ok()?;
            self.fleet.select_architecture(&mut desired);
            Some(self.blocker(&desired).is_none())
        };
        let (mut smaller, mut flags) = (shape.clone(), Vec::new());
        let error = preflight_error(
            &self.desired,
            &self.observed,
            &GuestClusterStatus::default(),
        );
        let overlaps = error.is_some_and(|error| error.reason == Reason::RangeOverlap);
        for (flag, adjust) in OTHER_CIDRS.into_iter().filter(|_| overlaps).chain(SMALLER) {
            flags.extend(adjust(&mut smaller).then_some(flag));
            if works(&smaller) == Some(true) {
                return Outcome::warn(
                    blocker,
                    "resolve that, or create the guest with the flags below",
                )
                .flags(flags);
            }
        }
        self.refused(
            blocker,
            "resolve that, because a smaller guest would not work either",
        )
    }

    async fn dry_run(&self) -> Read<Outcome> {
        if let Err(message) = self.try_create(&launcher(self.cluster)?).await? {
            let message = message.replacen("a Pod", "a Pod like a VM's launcher", 1);
            return Ok(if message.contains("violates PodSecurity") {
                Outcome::fail(message, namespaces::ALLOW_LAUNCHERS)
            } else {
                self.refused(message, "exempt guests from that rule")
            });
        }
        let (objects, mut altered) = (sample_objects(&self.desired, &self.observed.infra), None);
        for object in &objects {
            match self.try_create(object).await? {
                Ok(admitted) => altered = altered.or_else(|| self.shortfall(&admitted)),
                Err(message) => {
                    return Ok(self.refused(
                        message,
                        "exempt guests from that rule, or set the field that it asks for",
                    ));
                }
            }
        }
        Ok(match altered {
            Some(message) => Outcome::warn(
                message,
                "exempt guests from the webhook, or use dedicated CPUs; otherwise the guest runs, and reports MachineAltered",
            ),
            None => Outcome::pass(format!(
                "{} objects are admitted in {}",
                objects.len(),
                self.desired.identity.namespace
            )),
        })
    }

    fn shortfall(&self, vm: &DynamicObject) -> Option<String> {
        let pool = self
            .desired
            .pool(vm.labels().get(guestcluster_api::labels::POOL)?)?;
        let spec = from_value(vm.data.pointer("/spec/template/spec")?.clone()).ok()?;
        let shortfall = Guarantees::of(&spec).shortfall(pool)?;
        Some(format!(
            "after a webhook, a VM of pool {} {shortfall}",
            pool.name
        ))
    }

    /// Returns the object as it would be stored, or why admission refuses it.
    async fn try_create(&self, object: &Value) -> Read<Result<DynamicObject, String>> {
        let [version, kind] =
            ["apiVersion", "kind"].map(|key| object[key].as_str().unwrap_or_default());
        let namespace = &self.desired.identity.namespace;
        let attempt = async {
            // RBAC and admission both answer 403.
            let group = version.split_once('/').unwrap_or_default().0;
            let resource = format!("{}s", kind.to_lowercase());
            let attributes = json!({ "verb": "create", "group": group, "resource": resource, "namespace": namespace });
            let review: SelfSubjectAccessReview =
                from_value(json!({ "spec": { "resourceAttributes": attributes } }))?;
            let review = Api::all(self.client.clone())
                .create(&PostParams::default(), &review)
                .await?;
            anyhow::ensure!(
                review.status.is_some_and(|status| status.allowed),
                "you may not create it"
            );
            let params = PostParams {
                dry_run: true,
                ..PostParams::default()
            };
            let api = dynamic(self.client, Some(namespace), (version, kind));
            Ok(verdict(
                kind,
                api.create(&params, &from_value(object.clone())?).await,
            )?)
        };
        attempt.await.map_err(|error| {
            Unknown::new(format!("cannot try a {kind}: {error}"), ASK_ADMINISTRATOR)
        })
    }
}

/// Returns a Pod with the image and the security context that KubeVirt gives a launcher.
fn launcher(cluster: &Snapshot) -> Read<Value> {
    let status = &hosts::kubevirt(cluster)?["status"];
    let [registry, version] = ["observedKubeVirtRegistry", "observedKubeVirtVersion"]
        .map(|field| status[field].as_str().unwrap_or("kubevirt"));
    let size = json!({ "cpu": "1", "memory": "1Gi" });
    let mut pod = json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": { "name": format!("virt-launcher-{NAME}") },
        "spec": {
            "automountServiceAccountToken": false,
            "securityContext": { "runAsNonRoot": true, "seccompProfile": namespaces::launcher_seccomp(cluster)? },
            "containers": [{
                "name": "compute", "image": format!("{registry}/virt-launcher:{version}"),
                "resources": { "requests": size, "limits": size },
                "securityContext": {
                    "allowPrivilegeEscalation": false,
                    "capabilities": { "drop": ["ALL"], "add": ["NET_BIND_SERVICE"] },
                },
            }],
        },
    });
    cluster.settings().helper_pods.apply_to_vmi(&mut pod);
    Ok(pod)
}

/// Tells a refusal from a server or webhook that could not answer.
fn verdict<T>(kind: &str, response: kube::Result<T>) -> kube::Result<Result<T, String>> {
    match response {
        Err(kube::Error::Api(status)) if status.code < 429 => {
            Ok(Err(format!("a {kind} is refused: {}", status.message)))
        }
        other => other.map(Ok),
    }
}

/// Sets a flag, unless the user did.
type Adjust = fn(&mut Shape) -> bool;

/// For sites that use all of 10.0.0.0/8, as Cilium does by default.
const OTHER_CIDRS: [(&str, Adjust); 2] = [
    ("--pod-cidr=172.26.0.0/16", |shape| {
        set(&mut shape.pod_cidr, "172.26.0.0/16")
    }),
    ("--service-cidr=172.27.0.0/16", |shape| {
        set(&mut shape.service_cidr, "172.27.0.0/16")
    }),
];

/// What makes a guest smaller, in the order in which it is tried.
const SMALLER: [(&str, Adjust); 4] = [
    ("--profile=Lab", |shape| set(&mut shape.profile, "Lab")),
    ("--topology=Converged", |shape| {
        set(&mut shape.topology, "Converged")
    }),
    ("--cpu=2", |shape| set(&mut shape.cpu, 2_u32)),
    ("--memory=4Gi", |shape| set(&mut shape.memory, "4Gi")),
];

fn set<T>(flag: &mut Option<T>, value: impl Into<T>) -> bool {
    flag.is_none() && flag.replace(value.into()).is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outage_is_no_refusal() {
        for (code, is_refusal) in [(403, true), (422, true), (429, false), (500, false)] {
            let status = kube::core::Status::failure("", "").with_code(code);
            let verdict = verdict::<()>("Pod", Err(kube::Error::Api(status.boxed())));
            assert_eq!(
                verdict.is_ok_and(|admitted| admitted.is_err()),
                is_refusal,
                "{code}"
            );
        }
    }
}

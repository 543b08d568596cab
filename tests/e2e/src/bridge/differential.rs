//! Gives the same manifests to CAPK and the operator, and compares what they write field by field.
//!
//! No guest boots: only one VM starts, and it joins no cluster.

mod canonical;
mod compare;
mod fixtures;
mod intended;
mod page;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::Context as _;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;

use super::guest::version_and_url;
use super::{Provider, STEP_TIMEOUT};
use crate::audit::Mark;
use crate::env::TestEnv;
use crate::wait::until;
use canonical::{Names, canonical};
use compare::{Differences, Objects, differences};
use intended::INTENDED;
use page::{PAGE, page};

/// Every difference between CAPK's and the operator's objects is intended and documented.
pub async fn compare_with_capk(env: &TestEnv) -> anyhow::Result<()> {
    let capk = written_by(env, Provider::Capk, "differ-capk").await?;
    let ours = written_by(env, Provider::Operator, "differ-ours").await?;
    let found = differences(&capk, &ours);
    let text = page(&found);
    println!("{text}");
    let problems = check_intended(&found);
    anyhow::ensure!(problems.is_empty(), "{}", problems.join("; "));
    let documented = std::fs::read_to_string(env.file(PAGE)).context(PAGE)?;
    anyhow::ensure!(
        documented == text,
        "{PAGE} differs from the page above: replace it, and review the diff"
    );
    Ok(())
}

/// Lists unintended differences, and intended ones that no longer occur.
fn check_intended(found: &Differences) -> Vec<String> {
    let listed: BTreeSet<_> = INTENDED
        .iter()
        .map(|item| (item.kind, item.field))
        .collect();
    let differ: BTreeSet<_> = found
        .keys()
        .map(|(kind, field)| (kind.as_str(), field.as_str()))
        .collect();
    let unlisted = differ.difference(&listed);
    let unlisted = unlisted.map(|(kind, field)| format!("{kind} differs in {field:?}"));
    let stale = listed.difference(&differ);
    let stale = stale.map(|(kind, field)| format!("{kind} no longer differs in {field:?}"));
    unlisted.chain(stale).collect()
}

/// Returns every object that a provider writes for the manifests.
async fn written_by(env: &TestEnv, provider: Provider, namespace: &str) -> anyhow::Result<Objects> {
    provider.activate(env).await?;
    let (version, image) = version_and_url(env.infra()?.options().image.as_ref())?;
    let manifests = fixtures::manifests(namespace, &version, &image)?;
    let list = serde_json::json!({ "apiVersion": "v1", "kind": "List", "items": manifests });
    let mark = Mark::now(env)?;
    let apply = ["apply", "--server-side", "-f", "-"];
    env.kubectl_with(&apply, &list.to_string()).await?;
    let run = Run {
        env,
        namespace,
        provider,
        mark,
    };
    let objects = run.stable_objects().await;
    let delete = [
        "-n",
        namespace,
        "delete",
        "clusters.cluster.x-k8s.io",
        "--all",
        "--timeout=120s",
    ];
    env.kubectl(&delete).await?;
    let delete = ["delete", "namespace", namespace, "--timeout=120s"];
    env.kubectl(&delete).await?;
    objects
}

/// One provider's run over the manifests.
struct Run<'a> {
    env: &'a TestEnv,
    namespace: &'a str,
    provider: Provider,
    /// Taken just before the manifests were applied.
    mark: Mark,
}

impl Run<'_> {
    /// Returns the objects once every VM exists and nothing changes.
    async fn stable_objects(&self) -> anyhow::Result<Objects> {
        until("every VM is created", STEP_TIMEOUT, || async {
            let vms = self.list("virtualmachines").await?;
            let running = format!("{}-worker", fixtures::RUNNING);
            let machines = self.list("kubevirtmachines").await?;
            let running = machines
                .iter()
                .find(|item| item["metadata"]["name"] == *running)
                .context("the running KubevirtMachine is missing")?;
            anyhow::ensure!(
                vms.len() == fixtures::NAMES.len(),
                "found {} VMs",
                vms.len()
            );
            anyhow::ensure!(running["status"]["ready"] == true, "{}", running["status"]);
            Ok(Some(()))
        })
        .await?;
        // CAPK requeues a stopped machine every 20 s.
        let pause = Duration::from_secs(match self.provider {
            Provider::Capk => 25,
            Provider::Operator => 5,
        });
        let mut before = self.objects().await?;
        for _ in 0..6 {
            tokio::time::sleep(pause).await;
            let now = self.objects().await?;
            if now == before {
                return Ok(now);
            }
            before = now;
        }
        anyhow::bail!("the objects of {:?} keep changing", self.provider)
    }

    /// Returns the objects that the provider wrote, in canonical form.
    async fn objects(&self) -> anyhow::Result<Objects> {
        let mut written: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for write in self.mark.all_writes(self.env)? {
            if write.user() == self.provider.user() && write.namespace() == self.namespace {
                let names = written.entry(write.resource().to_owned()).or_default();
                names.insert(write.name().to_owned());
            }
        }
        let names = self.names().await?;
        let secrets = self.list("secrets").await?;
        let mut objects = Objects::new();
        for (resource, own) in written {
            for object in self.list(&resource).await? {
                let name = object["metadata"]["name"].as_str().unwrap_or_default();
                if !own.contains(name) {
                    continue;
                }
                let bootstrap = name
                    .strip_suffix("-userdata")
                    .and_then(|name| bootstrap_data(&secrets, name));
                let kind = object["kind"].as_str().unwrap_or_default().to_owned();
                let key = (kind, names.normalize(name));
                objects.insert(key, canonical(object, &names, bootstrap.as_deref()));
            }
        }
        Ok(objects)
    }

    /// Collects run-specific values: the namespace, the control-plane machine's name and IPs.
    async fn names(&self) -> anyhow::Result<Names> {
        let mut names = Names::default();
        for machine in self.list("kubevirtmachines").await? {
            let name = machine["metadata"]["name"].as_str().unwrap_or_default();
            if name.starts_with(fixtures::KUBEADM) {
                names
                    .parts
                    .push((name.to_owned(), format!("{}-1", fixtures::KUBEADM)));
            }
        }
        names
            .parts
            .push((self.namespace.to_owned(), "namespace".to_owned()));
        let found = [
            ("services", "/spec/clusterIP", "cluster IP"),
            (
                "services",
                "/status/loadBalancer/ingress/0/ip",
                "load balancer",
            ),
            (
                "virtualmachineinstances",
                "/status/interfaces/0/ipAddress",
                "address",
            ),
        ];
        for (resource, path, what) in found {
            for object in self.list(resource).await? {
                let Some(address) = object.pointer(path).and_then(Value::as_str) else {
                    continue;
                };
                let owner = object["metadata"]["name"].as_str().unwrap_or_default();
                names
                    .whole
                    .push((address.to_owned(), format!("({what} of {owner})")));
            }
        }
        Ok(names)
    }

    async fn list(&self, resource: &str) -> anyhow::Result<Vec<Value>> {
        let get = ["-n", self.namespace, "get", resource, "-o", "json"];
        let mut list: Value = serde_json::from_str(&self.env.kubectl(&get).await?)?;
        match list["items"].take() {
            Value::Array(items) => Ok(items),
            _ => anyhow::bail!("no list of {resource}"),
        }
    }
}

/// Decodes a bootstrap Secret.
fn bootstrap_data(secrets: &[Value], name: &str) -> Option<Vec<u8>> {
    let secret = secrets
        .iter()
        .find(|item| item["metadata"]["name"] == name)?;
    STANDARD.decode(secret["data"]["value"].as_str()?).ok()
}

//! The kubectl plugin, mostly on fake guests, as an administrator and as a tenant.

pub mod machine;
mod user;

use anyhow::{Context as _, Result, ensure};
use guestcluster_pki::KubeconfigFacts;
use serde_json::{Value, json};

use crate::audit::Mark;
use crate::cluster::{Cluster, READY_TIMEOUT, merge};
use crate::env::TestEnv;
use crate::kubectl::{apply, ensure_fields, kubectl};
use crate::wait::until;
use user::{User, contains};

async fn create(user: &User<'_>, flags: &str) -> Result<Value> {
    let (name, image) = (user.guest.name, user.guest.env.image()?);
    user.json(
        &format!("create {name} --version v1.36.3 --image {image} {flags}"),
        0,
    )
    .await
}

/// Each plan lists exactly the VMs that the operator then creates and deletes.
pub async fn plan_agrees_with_operator(env: &TestEnv) -> Result<()> {
    let guest = Cluster::new(env, "plugin-plan", "prod");
    let _fakes = guest.fake_machines().await?;
    let (admin, tenant) = (User::admin(&guest)?, User::tenant(&guest).await?);
    let mut manifest = create(&admin, "--workers 2 --cpu 2").await?;
    plan_and_apply(&admin, &tenant, &manifest, 5).await?;
    // `kubectl apply` keeps a field that the manifest never had.
    guest
        .edit(&json!({ "controlPlane": { "drainTimeoutSeconds": 60 } }))
        .await?;
    admin.run("plan -f FILE", 0).await?;
    admin.run("plan -f FILE --server-side", 0).await?;

    manifest["spec"]["node"] = json!({ "ntpServers": ["ntp.example.com"] });
    plan_and_apply(&admin, &tenant, &manifest, 10).await?;
    manifest["spec"]["workers"][0]["replicas"] = json!(1);
    manifest["spec"]["capacityScope"] = json!("Zone");
    plan_and_apply(&admin, &tenant, &manifest, 1).await?;
    manifest["spec"]
        .as_object_mut()
        .context("no spec")?
        .remove("capacityScope");
    plan_and_apply(&admin, &tenant, &manifest, 0).await?;

    for (spec, code, message) in [
        (json!({ "version": "v1.35.0" }), 3, "downgrades"),
        (
            json!({ "controlPlane": { "machine": { "memory": "2Ti" } } }),
            3,
            "does not fit",
        ),
        (json!({ "tenant": "other" }), 2, "immutable"),
        (json!({ "pause": true }), 2, "prod: unknown field"),
    ] {
        let mut edited = manifest.clone();
        merge(&mut edited["spec"], &spec);
        admin.save(&edited)?;
        contains(&admin.run("plan -f FILE", code).await?, message)?;
    }
    guest.delete().await
}

async fn plan_and_apply(
    admin: &User<'_>,
    tenant: &User<'_>,
    manifest: &Value,
    steps: usize,
) -> Result<()> {
    let (guest, mark) = (admin.guest, Mark::now(admin.guest.env)?);
    let generation = async || {
        guest
            .get()
            .await
            .ok()
            .map(|cluster| cluster.metadata.generation)
    };
    let before = generation().await;
    admin.save(manifest)?;
    tenant.save(manifest)?;
    admin.run("plan -f FILE", 1).await?;
    let plan = admin.json("plan -f FILE", 1).await?[0].take();
    let limited = tenant.json("plan -f FILE", 1).await?[0].take();
    ensure_fields(
        &limited,
        &json!({ "steps": plan["steps"], "nPlusOne": null }),
    )?;
    contains(&limited["notes"].to_string(), "You may not list")?;
    ensure!(
        generation().await == before,
        "plan changed the GuestCluster"
    );

    tenant.kubectl("apply -f FILE").await?;
    guest.settle().await?;
    let line = |step: &Value| {
        Some(format!(
            "{} {}",
            step["action"].as_str()?.to_lowercase(),
            step["machine"].as_str()?
        ))
    };
    let planned: Vec<_> = plan["steps"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(line)
        .collect();
    let actual = vm_changes(guest, mark)?;
    ensure!(
        follows(&planned, &actual) && actual.len() == steps,
        "planned {planned:?}, but saw {actual:?}"
    );
    let passes = plan["nPlusOne"]["after"]
        .as_bool()
        .context("no N+1 result")?;
    let (status, reason) = if passes {
        ("True", "SurvivesHostLoss")
    } else {
        ("False", "ZoneLossNotSurvived")
    };
    guest
        .wait_for_condition("CapacityAvailable", status, reason)
        .await
}

/// A machine may boot before its step, but a deletion waits for all earlier steps.
fn follows(planned: &[String], actual: &[String]) -> bool {
    let mut latest = 0;
    planned.len() == actual.len()
        && planned.iter().all(|step| {
            let position = actual.iter().position(|change| change == step);
            position.is_some_and(|position| {
                latest = latest.max(position);
                step.starts_with("create") || position == latest
            })
        })
}

/// Returns the operator's VM creations and deletions from the audit log.
fn vm_changes(guest: &Cluster<'_>, mark: Mark) -> Result<Vec<String>> {
    let mut writes = mark.writes(guest.env)?;
    writes.retain(|w| {
        w.resource() == "virtualmachines" && w.namespace() == guest.namespace && w.verb != "patch"
    });
    Ok(writes
        .iter()
        .map(|w| format!("{} {}", w.verb, w.name()))
        .collect())
}

/// A tenant's manifest is a class and pool sizes.
pub async fn plan_with_class(env: &TestEnv) -> Result<()> {
    let guest = Cluster::new(env, "plugin-class", "web");
    let _fakes = guest.fake_machines().await?;
    let class = json!({
        "apiVersion": "guestcluster.dev/v1alpha1", "kind": "GuestClusterClass",
        "metadata": { "name": "plugin" },
        "spec": {
            "revision": "1",
            "defaultVersion": "v1.36.3",
            "versions": [{ "version": "v1.36.3", "image": { "registry": env.image()? } }],
            "template": { "controlPlane": { "replicas": 1 } },
            "sizes": [
                { "name": "small", "machine": { "cpu": 2 } },
                { "name": "large", "machine": { "cpu": 3 } },
            ],
        },
    });
    apply(env, &class).await?;
    kubectl(
        env,
        "annotate ns plugin-class guestcluster.dev/classes=plugin",
    )
    .await?;
    let (admin, tenant) = (User::admin(&guest)?, User::tenant(&guest).await?);
    let manifest = async |size: &str| {
        tenant
            .json(&format!("create web --class plugin --workers 1:{size}"), 0)
            .await
    };
    tenant.save(&manifest("small").await?)?;
    contains(
        &tenant.run("plan -f FILE", 2).await?,
        "guestcluster-class-viewer",
    )?;
    admin.kubectl("create clusterrolebinding plugin --clusterrole=guestcluster-class-viewer --serviceaccount=plugin-class:tenant").await?;
    plan_and_apply(&admin, &tenant, &manifest("small").await?, 2).await?;
    // From here on, the guest's status has the class.
    admin.kubectl("delete clusterrolebinding plugin").await?;
    plan_and_apply(&admin, &tenant, &manifest("large").await?, 2).await?;
    contains(&tenant.run("describe web", 0).await?, "class plugin")?;
    let report = tenant.json("capacity web", 0).await?;
    ensure_fields(
        &report["guests"][0]["pools"][1]["vm"],
        &json!({ "cpuMillis": 3000 }),
    )?;
    // 4 is also the schema's default.
    tenant.save(&manifest("small --cpu 4").await?)?;
    contains(&tenant.run("plan -f FILE", 3).await?, "cpu may not be set")?;
    tenant.save(&manifest("huge").await?)?;
    contains(&tenant.run("plan -f FILE", 3).await?, "small")?;
    guest.delete().await?;
    kubectl(env, "delete guestclusterclass plugin")
        .await
        .map(drop)
}

/// The scheduler places as many guests as `capacity` and `plan` predict, and `describe` explains
/// the one that is left over.
pub async fn capacity_agrees_with_scheduler(env: &TestEnv) -> Result<()> {
    let guest = Cluster::new(env, "plugin-capacity", "big");
    let _fakes = guest.fake_machines().await?;
    let admin = User::admin(&guest)?;
    let hosts = admin.json("capacity", 0).await?["hosts"].take();
    let memory = hosts[0]["free"]["memoryBytes"]
        .as_u64()
        .context("no hosts")?;
    let flags = format!(
        "--profile Lab --topology Converged --memory {}Mi",
        (memory * 2 / 3) >> 20
    );
    let mut manifest = create(&admin, &flags).await?;
    admin.save(&manifest)?;
    admin.run("capacity -f FILE", 0).await?;
    let report = admin.json("capacity -f FILE", 0).await?["guests"][0].take();
    let count: usize = serde_json::from_value(report["headroom"]["guests"].clone())?;
    ensure!(
        count > 1 && report["nPlusOneHeadroom"]["guests"] == count - 1,
        "{report}"
    );

    let copies = (0..=count).map(|number| {
        manifest["metadata"]["name"] = json!(format!("big{number}"));
        manifest.clone()
    });
    admin
        .save(&json!({ "apiVersion": "v1", "kind": "List", "items": copies.collect::<Value>() }))?;
    let plans = admin.json("plan -f FILE", 3).await?;
    ensure_fields(
        &plans[count - 1],
        &json!({ "blockers": [], "nPlusOne": { "after": false } }),
    )?;
    admin.kubectl("apply -f FILE").await?;
    let left_over = until("all guests but one are Ready", READY_TIMEOUT, || async {
        let table = admin.kubectl("get guestcluster --no-headers").await?;
        let pending = table.lines().find(|line| line.contains("Unschedulable"));
        ensure!(table.matches(" True ").count() == count, "{table}");
        Ok(pending
            .and_then(|line| line.split(' ').next())
            .map(str::to_owned))
    })
    .await?;
    admin.run(&format!("describe {left_over}"), 0).await?;
    let report = admin.json(&format!("describe {left_over}"), 0).await?;
    contains(&report["problems"][0].to_string(), "Insufficient memory")?;
    contains(&admin.run("capacity big0", 0).await?, " 0 without N+1")?;
    admin.kubectl("delete -f FILE").await.map(drop)
}

/// kubectl reaches the guest through a merged context, and a tenant learns what it may not see.
///
/// The guest is real, because its kube-controller-manager signs the tenant's certificate.
pub async fn kubeconfig_and_describe(env: &TestEnv) -> Result<()> {
    let guest = Cluster::new(env, "plugin-access", "dev");
    guest
        .apply(1, &json!({ "controlPlane": { "replicas": 1 } }))
        .await?;
    guest.settle().await?;
    let (admin, tenant) = (User::admin(&guest)?, User::tenant(&guest).await?);
    let config = admin.json("kubeconfig dev --ttl 10m", 0).await?;
    let validity = KubeconfigFacts::read(&config.to_string())?
        .client
        .validity();
    ensure!(
        validity.not_after - validity.not_before == 600 + guestcluster_pki::BACKDATE,
        "{validity:?}"
    );
    contains(
        &tenant.run("kubeconfig dev --merge", 1).await?,
        "RoleBinding",
    )?;
    admin
        .kubectl(
            "create rolebinding dev --role=dev-kubeconfig --serviceaccount=plugin-access:tenant",
        )
        .await?;
    contains(
        &tenant.run("kubeconfig dev --merge --ttl 5m", 1).await?,
        "may not read Secret dev-ca",
    )?;
    for user in [&admin, &tenant] {
        merge_and_refresh(user).await?;
        contains(
            &user.run("describe dev", 0).await?,
            &format!("Host/{}", guest.host_of("dev-cp-1").await?),
        )?;
        contains(&user.run("capacity dev", 0).await?, "OVERHEAD")?;
    }
    let report = admin.json("describe dev", 0).await?;
    let pod = &guest.launchers().await?["dev-cp-1"].metadata.name;
    ensure_fields(&report["pools"][0]["machines"][0], &json!({ "pod": pod }))?;
    contains(&tenant.run("describe missing", 1).await?, "does not exist")?;
    tenant.install_completion().await?;
    contains(
        &tenant.kubectl("__complete guestcluster describe d").await?,
        "dev\n:4",
    )?;
    guest.delete().await
}

async fn merge_and_refresh(user: &User<'_>) -> Result<()> {
    let before = user.kubectl("config view --minify --raw").await?;
    user.run("kubeconfig dev --merge", 0).await?;
    user.kubectl("config rename-context plugin-access/dev mine")
        .await?;
    contains(
        &user.run("kubeconfig dev --merge", 0).await?,
        "context mine",
    )?;
    contains(
        &user
            .kubectl("--context mine get --raw /api/v1/nodes")
            .await?,
        "dev-cp-1",
    )?;
    ensure!(
        user.kubectl("config view --minify --raw").await? == before,
        "the current context changed"
    );
    Ok(())
}

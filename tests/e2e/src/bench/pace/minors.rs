//! Group `pace/minors`: three minors of 3 + 20 in one edit, against three edits.

use anyhow::Result;
use serde_json::json;

use super::drains::{WORKERS, add_slow_pods};
use super::timeline::Timeline;
use super::{finish, limit, manifest};
use crate::bench::{Results, fleet};
use crate::cluster::Cluster;
use crate::env::TestEnv;
use crate::kubectl::{apply, kubectl};

const VERSIONS: [&str; 4] = ["v1.34.3", "v1.35.12", "v1.36.3", "v1.37.2"];

/// Upgrades two fake guests side by side. A class offers the images.
pub async fn run(env: &TestEnv, results: &mut Results) -> Result<()> {
    let [thrice, once] = &["thrice", "once"].map(|name| Cluster::new(env, name, name));
    let fakes = &thrice.fake_machines().await?;
    once.use_fake_vms().await?;
    apply(env, &class()).await?;
    for cluster in [thrice, once] {
        kubectl(
            env,
            &format!(
                "annotate namespace {} guestcluster.dev/classes=minors",
                cluster.namespace
            ),
        )
        .await?;
        let mut guest = manifest(cluster.name, WORKERS);
        let spec = &mut guest["spec"];
        spec.as_object_mut().and_then(|spec| spec.remove("image"));
        spec["version"] = json!(VERSIONS[0]);
        spec["classRef"] = json!({ "name": "minors" });
        apply(env, &guest).await?;
    }
    for cluster in [thrice, once] {
        finish(cluster, fakes, Timeline::start(cluster, fakes)?).await?;
    }
    fakes.world().timing = limit::TIMING;
    let measure = async |cluster: &Cluster<'_>, versions: &[&str]| {
        let mut seconds = 0.0;
        for version in versions {
            add_slow_pods(cluster, fakes)?;
            let timeline = Timeline::start(cluster, fakes)?;
            cluster.edit(&json!({ "version": version })).await?;
            seconds += finish(cluster, fakes, timeline).await?.total;
            println!("{} runs {version} after {seconds:.0} s", cluster.name);
        }
        anyhow::Ok(seconds)
    };
    let (slow, fast) = tokio::try_join!(
        measure(thrice, &VERSIONS[1..]),
        measure(once, &VERSIONS[3..])
    )?;
    results.add("three_edits_3_20_seconds", slow);
    results.add("one_edit_3_20_seconds", fast);
    results.add("one_edit_to_three_edits_ratio", fast / slow);
    Ok(())
}

fn class() -> serde_json::Value {
    let offer = |version| json!({ "version": version, "image": { "registry": fleet::image().replace("v1.36.3", version) } });
    let overrides = [
        "controlPlane",
        "workers[].machine",
        "workers[].rollout",
        "addons",
        "backup",
        "capacityPolicy",
        "volumes",
    ];
    json!({
        "apiVersion": "guestcluster.dev/v1alpha1", "kind": "GuestClusterClass", "metadata": { "name": "minors" },
        "spec": {
            "revision": "1", "defaultVersion": VERSIONS[0], "versions": VERSIONS.map(offer),
            "allowedOverrides": overrides.map(|path| json!({ "path": path })),
        },
    })
}

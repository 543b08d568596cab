//! The chart as Flux, Argo CD and OpenShift use it.

use serde_json::{Value, json};

use crate::admission::cluster::Cluster;

const CHART: &str = "charts/guestcluster-operator";

fn render(cluster: &Cluster, values: &str) -> Vec<Value> {
    let manifests = cluster.run("helm", &format!("template o {CHART} --set={values}"), "");
    serde_saphyr::from_multiple(&manifests).unwrap()
}

fn of_kind<'a>(objects: &'a [Value], kind: &'a str) -> impl Iterator<Item = &'a Value> {
    objects.iter().filter(move |object| object["kind"] == kind)
}

#[tokio::test]
#[ignore = "needs tools"]
async fn chart_installs_with_the_version_that_flux_gives_it() {
    let (cluster, dir) = (Cluster::start(&[]).await, env!("CARGO_TARGET_TMPDIR"));
    // The second is cut right after its plus sign.
    for prefix in ["0.1.0".to_owned(), format!("0.1.0-{}", "a".repeat(34))] {
        let version = format!("{prefix}+7f3c1d2e9ab0");
        let flags = format!("--version={version} --app-version={version} --destination={dir}");
        cluster.run("helm", &format!("package {CHART} {flags}"), "");
        let package = format!("{dir}/guestcluster-operator-{version}.tgz");
        let template = format!("template o {package} -n guestcluster-system");
        cluster.apply(&cluster.run("helm", &template, ""));
    }
}

#[tokio::test]
#[ignore = "needs tools"]
async fn gitops_prunes_nothing_that_guests_depend_on() {
    let objects = render(&Cluster::start(&[]).await, "crds.install=true");
    let crds = of_kind(&objects, "CustomResourceDefinition");
    let kept: Vec<_> = crds.chain(of_kind(&objects, "PriorityClass")).collect();
    assert!(kept.len() > 5);
    for object in kept {
        let expected = json!({
            "helm.sh/resource-policy": "keep",
            "argocd.argoproj.io/sync-options": "Prune=false,Delete=false",
            "kustomize.toolkit.fluxcd.io/prune": "disabled",
        });
        assert_eq!(object["metadata"]["annotations"], expected);
    }
}

#[tokio::test]
#[ignore = "needs tools"]
async fn operator_may_reach_the_dns_pods_of_openshift() {
    let objects = render(&Cluster::start(&[]).await, "networkPolicy.enabled=true");
    let policy = of_kind(&objects, "NetworkPolicy").next().unwrap();
    let rules = policy["spec"]["egress"].as_array().unwrap().iter();
    let mut ports = rules.flat_map(|rule| rule["ports"].as_array().unwrap());
    assert!(ports.any(|port| *port == json!({ "protocol": "UDP", "port": 5353 })));
}

#[tokio::test]
#[ignore = "needs tools"]
async fn site_settings_become_flags_and_not_variables() {
    let values = "backup.proxy=http://proxy:3128,loadBalancers.forceClusterTrafficPolicy=true";
    let objects = render(&Cluster::start(&[]).await, values);
    let deployment = of_kind(&objects, "Deployment").next().unwrap();
    let container = &deployment["spec"]["template"]["spec"]["containers"][0];
    for flag in [
        "--backup-proxy=http://proxy:3128",
        "--backup-no-proxy=.svc",
        "--force-cluster-traffic-policy",
        "--max-load-balancer-ports=50",
    ] {
        assert!(container["args"].as_array().unwrap().contains(&json!(flag)));
    }
    assert!(!container["env"].to_string().contains("PROXY"));
}

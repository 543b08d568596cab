//! Turns what the VMs report into findings, each with its fix.

use std::collections::BTreeMap;

use super::manifests::Site;
use crate::check::finding::{Finding, Outcome, Unknown};

pub const IMPORT: &str = "make sure that the StorageClass provisions, and that CDI can reach the image; or set the chart value nodeImages.base, or --image";
pub const CLONE: &str = "make sure that the storage has room and that a host fits the VM; if the driver cannot clone, set `cloneStrategy: copy` in the StorageProfile";
pub const BOOT: &str = "a VM needs a host with 1 CPU and 1Gi free, the bridge binding, the Pod Security level baseline, and an image with cloud-init and a serial console";
pub const PLACEMENT: &str =
    "make room for a VM on a second host, and make sure that the StorageClass provisions there";
pub const PIN: &str = "resolve the `cpu-manager` finding, and free a whole CPU; or set `machine.dedicatedCPU: false` and check with --shared-cpu";

/// etcd asks for this at the 99th percentile.
const FSYNC_MILLISECONDS: f64 = 10.0;

/// The values that `probe.sh` has printed.
pub struct Report(BTreeMap<String, String>);

impl Report {
    pub fn parse(console: &str) -> Self {
        let entry = |line: &str| {
            let (entry, _) = line.split_once("guestcluster-check: ")?.1.split_once(';')?;
            let (key, value) = entry.split_once('=')?;
            Some((key.to_owned(), value.to_owned()))
        };
        Self(console.lines().filter_map(entry).collect())
    }

    pub fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(String::as_str)
    }

    fn judge(&self, key: &str, ability: &str, fix: &str) -> Option<Outcome> {
        Some(match self.get(key)? {
            "yes" => Outcome::pass(format!("a VM can {ability}")),
            _ => Outcome::fail(format!("a VM cannot {ability}"), fix),
        })
    }
}

fn findings<const N: usize>(all: [(&'static str, Option<Outcome>); N]) -> Vec<Finding> {
    all.into_iter()
        .filter_map(|(check, outcome)| {
            Some(Finding {
                check,
                outcome: outcome?,
            })
        })
        .collect()
}

pub fn of_server(site: &Site, pod_address: &str, report: &Report) -> Vec<Finding> {
    let dhcp = report.get("address").map(|address| {
        if address == pod_address {
            return Outcome::pass("the VM has its Pod's address and a default route");
        }
        Outcome::fail(
            format!("the VM has no default route with its Pod's address, {pod_address}"),
            "use a CNI mode with veth devices, or give guests `network.machine.binding: Masquerade`",
        )
    });
    findings([
        ("dhcp", dhcp),
        (
            "dns",
            report.judge(
                "dns",
                "resolve names",
                "resolve the `cluster-ip` finding, and let VMs reach the cluster's DNS Service",
            ),
        ),
        ("etcd-fsync", fsync(report)),
        ("downloads", Some(downloads(site, report))),
    ])
}

pub fn of_client(report: &Report) -> Vec<Finding> {
    const OTHER_ENDPOINT: &str =
        "or set controlPlane.endpoint.type to NodePort, ClusterIP or External";
    let cluster_ip = match report.get("pod-ip") {
        Some("no") => report.judge("pod-ip", "reach another, even at its Pod's address", "open the CNI's ports between the hosts, and exempt guests from cluster-wide network policies"),
        _ => report.judge("cluster-ip", "reach another through a ClusterIP", "with Cilium, set socketLB.hostNamespaceOnly=true and restart its agents; otherwise check kube-proxy"),
    };
    let balancer = match report.get("balancer") {
        Some("none") => Some(Outcome::fail(
            "a new LoadBalancer Service was refused, or got no address",
            format!("give a load balancer such as MetalLB a free address; {OTHER_ENDPOINT}"),
        )),
        _ => report.judge(
            "balancer",
            "reach another through a load balancer",
            &format!("route the load balancer's addresses from the pod network; {OTHER_ENDPOINT}"),
        ),
    };
    findings([
        ("cluster-ip", cluster_ip),
        (
            "hairpin",
            report.judge(
                "hairpin",
                "reach itself through a ClusterIP",
                "resolve the `cluster-ip` finding, and turn on the CNI's hairpin mode",
            ),
        ),
        ("load-balancer-path", balancer),
        ("path-mtu", Some(mtu(report))),
        ("network-policy", policy(report)),
    ])
}

fn fsync(report: &Report) -> Option<Outcome> {
    let time: f64 = report.get("fsync")?.parse().ok()?;
    let message = format!("99% of synced writes take at most {time:.1} ms");
    let fix = format!(
        "etcd needs less than {FSYNC_MILLISECONDS} ms: give controlPlane.machine.etcdDisk a faster StorageClass, and check it with --storage-class"
    );
    Some(if time < FSYNC_MILLISECONDS {
        Outcome::pass(message)
    } else {
        Outcome::warn(message, fix)
    })
}

fn downloads(site: &Site, report: &Report) -> Outcome {
    if site.servers.is_empty() {
        return Unknown::new(
            "this check does not use nodeImages.proxySecret",
            "create a guest, whose Ready condition names a failed download",
        )
        .into();
    }
    let failure = |url: &String| {
        let answer = report.get(url).unwrap_or("no result");
        (answer != "yes").then(|| format!("{url} ({})", answer.trim()))
    };
    for (verb, urls, fix) in [
        (
            "reach",
            &site.servers,
            "set mirrors, a proxy or CAs in the chart value nodeImages; or give guests a spec.image",
        ),
        (
            "download",
            &site.checksum_files,
            "add the release to the mirror, allow the host that it redirects to, or correct the chart value nodeImages.versions",
        ),
    ] {
        let failed: Vec<_> = urls.iter().filter_map(failure).collect();
        if !failed.is_empty() {
            return Outcome::fail(format!("a VM cannot {verb} {}", failed.join(", ")), fix);
        }
    }
    Outcome::pass(format!(
        "a VM can reach {}, and fetched {} checksum files",
        site.servers.join(", "),
        site.checksum_files.len()
    ))
}

fn mtu(report: &Report) -> Outcome {
    match report.get("mtu").zip(report.get("path")) {
        Some((mtu, path)) if mtu == path => {
            Outcome::pass(format!("packets of the machines' MTU, {mtu}, arrive"))
        }
        Some((mtu, path)) => Outcome::fail(
            format!("machines get the MTU {mtu}, but only packets of up to {path} bytes arrive"),
            format!("lower the CNI's MTU, or set the chart value infra.podMTU={path}"),
        ),
        None => Unknown::new(
            "no ping between the VMs was answered",
            "allow ICMP between Pods, and use an image with ping",
        )
        .into(),
    }
}

fn policy(report: &Report) -> Option<Outcome> {
    Some(match (report.get("denied")?, report.get("allowed")) {
        ("yes", Some("yes")) => {
            Outcome::pass("a NetworkPolicy closed one port of a VM, and left the other open")
        }
        ("yes", _) => Outcome::warn(
            "a NetworkPolicy also closed the port that it allows",
            "keep the CNI from masquerading traffic between Pods, or set the chart value isolation.enabled to false",
        ),
        _ => Outcome::warn(
            "NetworkPolicies are not enforced, so guests are not isolated",
            "use a CNI that enforces them, or install kube-network-policies",
        ),
    })
}

/// Compares what a VM reaches under a guest's egress rules with what one reaches without them.
pub fn egress(site: &Site, unrestricted: &Report, isolated: &Report) -> Outcome {
    const FIX: &str =
        "list it in the chart value isolation.allowTo, with its Pods' namespace or its hosts' CIDR";
    if site.egress_policy.is_none() || isolated.get("denied") == Some("no") {
        return Outcome::pass("nothing limits the egress of guests");
    }
    let registry = site.registry.as_deref();
    let targets = [("dns", "the DNS server")].into_iter();
    let mut reached = Vec::new();
    for (key, name) in targets.chain(registry.zip(registry)) {
        match (unrestricted.get(key), isolated.get(key)) {
            (_, Some("yes")) => reached.push(name),
            (Some("yes"), Some(_)) => {
                return Outcome::fail(format!("an isolated VM cannot reach {name}"), FIX);
            }
            _ => {
                let fix = "resolve the findings `dns`, `cluster-ip` and `downloads`";
                return Unknown::new(format!("{name} was not tried"), fix).into();
            }
        }
    }
    Outcome::pass(format!("an isolated VM reaches {}", reached.join(" and ")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::finding::render;

    #[test]
    fn a_reachable_mirror_must_have_the_checksum_files() {
        let mut site = Site::default();
        (site.servers, site.checksum_files) = (vec!["m".into()], vec!["m/sum".into()]);
        for (answer, expected) in [("yes", "PASS"), ("404 ", "cannot download m/sum (404)")] {
            let console =
                format!("guestcluster-check: m=yes;\nguestcluster-check: m/sum={answer};");
            let text = render(&of_server(&site, "", &Report::parse(&console)));
            assert!(text.contains(expected), "{text}");
        }
    }

    #[test]
    fn judges_reports() {
        for (entries, check, expected) in [
            ("fsync=4.9;", "etcd-fsync", "PASS"),
            ("fsync=12;", "etcd-fsync", "WARN"),
            ("address=;", "dhcp", "Masquerade"),
            (
                "pod-ip=no; cluster-ip=no;",
                "cluster-ip",
                "between the hosts",
            ),
            ("balancer=none;", "load-balancer-path", "free address"),
            ("denied=yes; allowed=no;", "network-policy", "also closed"),
            ("mtu=1500; path=15", "path-mtu", "UNKNOWN"),
            ("", "downloads", "proxySecret"),
        ] {
            let report = Report::parse(
                &format!(" {entries}").replace(' ', "\r\nlogin: guestcluster-check: "),
            );
            let mut all = of_server(&Site::default(), "10.0.0.1", &report);
            all.extend(of_client(&report));
            all.retain(|finding| finding.check == check);
            assert!(render(&all).contains(expected), "{entries}: {all:?}");
        }
    }

    #[test]
    fn blames_isolation_only_for_what_works_without_it() {
        let mut site = Site::default();
        site.egress_policy = Some(serde_json::Value::Null);
        site.registry = Some("mirror".to_owned());
        let report = |entries: &str| Report::parse(&entries.replace(' ', "\nguestcluster-check: "));
        let works = " dns=yes; mirror=yes;";
        for (unrestricted, isolated, expected) in [
            (works, works, "reaches the DNS server and mirror"),
            (works, " dns=no; mirror=timeout;", "cannot reach the DNS"),
            (works, " dns=yes; mirror=timeout;", "cannot reach mirror"),
            (" dns=yes; mirror=no;", " dns=yes; mirror=no;", "UNKNOWN"),
        ] {
            let found = Finding {
                check: "isolated-egress",
                outcome: egress(&site, &report(unrestricted), &report(isolated)),
            };
            assert!(render(&[found]).contains(expected), "{isolated}");
        }
    }
}

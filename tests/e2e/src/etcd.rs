//! Runs etcdctl on a guest's machines.

use anyhow::Context as _;
use serde::Deserialize;

use crate::cluster::Cluster;

/// A member as etcd lists it.
#[derive(Clone, Debug, Deserialize)]
pub struct Member {
    /// ID.
    #[serde(rename = "ID")]
    pub id: u64,
    /// Name; empty before its first start.
    #[serde(default)]
    pub name: String,
    /// Not a voter.
    #[serde(default, rename = "isLearner")]
    pub learner: bool,
}

#[derive(Deserialize)]
struct Added {
    member: Member,
}

#[derive(Deserialize)]
struct MemberList {
    members: Vec<Member>,
}

#[derive(Deserialize)]
struct EndpointStatus {
    #[serde(rename = "Status")]
    status: Status,
}

#[derive(Deserialize)]
struct Status {
    leader: u64,
    #[serde(rename = "raftTerm")]
    term: u64,
}

impl Cluster<'_> {
    pub(crate) async fn etcdctl(
        &self,
        machine: &str,
        arguments: &[&str],
    ) -> anyhow::Result<String> {
        let mut argv = vec![
            "etcdctl",
            "--endpoints=https://127.0.0.1:2379",
            "--cacert=/etc/kubernetes/pki/etcd/ca.crt",
            "--cert=/etc/kubernetes/pki/etcd/peer.crt",
            "--key=/etc/kubernetes/pki/etcd/peer.key",
        ];
        argv.extend(arguments);
        self.env.exec(self.target(machine), &argv).await
    }

    /// Lists the etcd members as seen from one machine.
    pub async fn etcd_members(&self, machine: &str) -> anyhow::Result<Vec<Member>> {
        let text = self
            .etcdctl(machine, &["member", "list", "-w", "json"])
            .await?;
        Ok(serde_json::from_str::<MemberList>(&text)?.members)
    }

    /// Adds a member that never starts, and returns its ID.
    pub async fn add_orphan_member(&self, address: &str, learner: bool) -> anyhow::Result<u64> {
        let machine = self.control_plane().await?.pop().context("no machine")?;
        let url = format!("--peer-urls=https://{address}:2380");
        let mut arguments = vec!["member", "add", "orphan", &url, "-w", "json"];
        arguments.extend(learner.then_some("--learner"));
        let text = self.etcdctl(&machine, &arguments).await?;
        Ok(serde_json::from_str::<Added>(&text)?.member.id)
    }

    /// Returns the machine of the etcd leader.
    pub async fn etcd_leader(&self) -> anyhow::Result<String> {
        Ok(self.etcd_leader_and_term().await?.0)
    }

    /// Returns the machine of the etcd leader and the Raft term.
    pub async fn etcd_leader_and_term(&self) -> anyhow::Result<(String, u64)> {
        let machine = self.control_plane().await?.into_iter().next();
        let machine = machine.context("no machine")?;
        let text = self
            .etcdctl(&machine, &["endpoint", "status", "-w", "json"])
            .await?;
        let mut all = serde_json::from_str::<Vec<EndpointStatus>>(&text)?;
        let status = all.pop().context("no status")?.status;
        let mut members = self.etcd_members(&machine).await?.into_iter();
        let leader = members.find(|member| member.id == status.leader);
        Ok((leader.context("no leader")?.name, status.term))
    }

    /// Returns a machine's etcd member ID.
    pub async fn member_id(&self, machine: &str) -> anyhow::Result<u64> {
        let members = self.etcd_members(machine).await?;
        let own = members.into_iter().find(|member| member.name == machine);
        Ok(own
            .with_context(|| format!("{machine} is not an etcd member"))?
            .id)
    }

    /// Fails unless the voters are exactly the control-plane machines and all are healthy.
    pub async fn ensure_etcd_healthy(&self) -> anyhow::Result<()> {
        let machines = self.control_plane().await?;
        let first = machines.first().context("no machine")?;
        let mut voters: Vec<String> = self
            .etcd_members(first)
            .await?
            .into_iter()
            .filter(|m| !m.learner)
            .map(|m| m.name)
            .collect();
        voters.sort();
        anyhow::ensure!(
            voters == machines,
            "voters are {voters:?}, machines {machines:?}"
        );
        self.check_etcd_endpoints(first).await
    }

    /// Runs `etcdctl endpoint health` against all members from one machine.
    pub async fn check_etcd_endpoints(&self, machine: &str) -> anyhow::Result<()> {
        let arguments = ["endpoint", "health", "--cluster"];
        self.etcdctl(machine, &arguments).await.map(drop)
    }
}

//! Adds a test assertion and a report to the shipped prober.

use std::ops::Deref;
use std::time::Duration;

use guestcluster_runtime::prober;

use crate::cluster::READY_TIMEOUT;
use crate::wait::until;

/// A running prober.
pub struct Prober(prober::Prober, kube::Config);

impl Prober {
    /// Starts probing.
    pub fn start(config: kube::Config) -> Self {
        Self(prober::Prober::start(config.clone()), config)
    }

    /// Stops probing and returns the results. Fails if an acknowledged write is gone, so stop it
    /// before a restore, and while its credentials work.
    pub async fn stop(self) -> anyhow::Result<Outcome> {
        let (outcome, config) = (self.0.stop().await?, self.1);
        let lost = until("the writes are read back", READY_TIMEOUT, || async {
            Ok(Some(outcome.lost_writes(config.clone().try_into()?).await?))
        })
        .await?;
        let acknowledged = outcome.acknowledged_writes();
        anyhow::ensure!(
            lost.is_empty(),
            "{} of {acknowledged} acknowledged writes are gone: {}",
            lost.len(),
            lost.join(", ")
        );
        println!("  all {acknowledged} acknowledged writes are there");
        Ok(Outcome(outcome))
    }
}

/// The recorded requests.
#[derive(Debug)]
pub struct Outcome(prober::Outcome);

impl Outcome {
    /// Keeps only the requests from `offset` on.
    #[must_use]
    pub fn after(self, offset: Duration) -> Self {
        Self(self.0.after(offset))
    }

    /// Counts the failed requests, and prints whether they were lost or only slow.
    pub fn report_failures(&self) -> usize {
        let (sent, failed) = self.since(Duration::ZERO);
        if let Some(last) = self.last_failure() {
            println!("  {failed} of {sent} requests failed; the last was {last}");
            let [refused, slow, other] = self.failures_by_kind();
            println!(
                "  {refused} refused or reset, {slow} slow or timed out, {other} with an error"
            );
        }
        if let Err(lost) = self.check_none_lost() {
            println!("  {lost}");
        }
        failed
    }

    /// Fails if a request was lost or none succeeded. Slow responses depend on load and are only
    /// counted.
    pub fn ensure_none_lost(&self) -> anyhow::Result<()> {
        let slow = self.check_none_lost().map_err(anyhow::Error::msg)?;
        let (sent, _) = self.since(Duration::ZERO);
        println!("  none of {sent} requests was lost, {slow} were slow");
        Ok(())
    }
}

impl Deref for Outcome {
    type Target = prober::Outcome;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

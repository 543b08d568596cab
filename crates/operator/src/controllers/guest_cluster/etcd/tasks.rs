//! Tracks the etcd compaction or defragmentation that runs in the background.

use futures::FutureExt;
use guestcluster_planner::model::action::EtcdOperation;
use guestcluster_planner::model::observed::EtcdMaintenance;
use k8s_openapi::jiff::Timestamp;
use tokio::task::JoinHandle;

use crate::error::Error;

/// The running and past etcd maintenance of one guest.
#[derive(Debug, Default)]
pub struct EtcdTasks {
    running: Option<(EtcdOperation, JoinHandle<Result<(), Error>>)>,
    /// What the planner sees.
    pub history: EtcdMaintenance,
}

impl EtcdTasks {
    /// Runs a request in the background.
    pub fn start(
        &mut self,
        operation: EtcdOperation,
        request: impl Future<Output = Result<(), Error>> + Send + 'static,
    ) {
        self.running = Some((operation, tokio::spawn(request)));
        self.history.running = true;
    }

    /// Returns the result of a finished operation, once. Failures count as attempts, so that they
    /// are not retried at once.
    pub fn take_finished(&mut self, now: Timestamp) -> Option<Result<(), Error>> {
        let result = (&mut self.running.as_mut()?.1).now_or_never()?;
        self.history.running = false;
        match self.running.take()?.0 {
            EtcdOperation::Compact(revision) => {
                let done = if matches!(result, Ok(Ok(()))) {
                    revision
                } else {
                    0
                };
                self.history.compacted = Some((now, done));
            }
            EtcdOperation::Defragment(machine) => {
                if matches!(result, Ok(Ok(()))) {
                    self.history.failed.remove(&machine);
                } else {
                    self.history.failed.insert(machine.clone());
                }
                self.history.defragmented.insert(machine, now);
            }
            EtcdOperation::Disarm(_) => {}
        }
        result.ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn remembers_a_failed_defragmentation_until_one_succeeds() {
        let mut tasks = EtcdTasks::default();
        for result in [Err(Error::Gone("timeout".to_owned())), Ok(())] {
            let fails = result.is_err();
            tasks.start(
                EtcdOperation::Defragment("a".to_owned()),
                std::future::ready(result),
            );
            while tasks.take_finished(Timestamp::UNIX_EPOCH).is_none() {
                tokio::task::yield_now().await;
            }
            assert_eq!(tasks.history.failed.contains("a"), fails);
        }
    }
}

//! A pool of pre-generated service account keys.
//!
//! An RSA key takes a tenth of a second, the only costly computation for a new cluster. The pool is
//! kept in memory only.

use std::sync::Arc;

use guestcluster_pki::{Error, ServiceAccountKeys, SigningAlgorithm};
use tokio::sync::{Mutex, mpsc};

/// Enough for a large batch of new clusters. A key takes about 2 KiB.
const POOL_SIZE: usize = 128;

/// A shared handle to the key pool.
#[derive(Clone, Debug)]
pub struct KeyPool {
    keys: Arc<Mutex<mpsc::Receiver<Result<ServiceAccountKeys, Error>>>>,
}

impl KeyPool {
    /// Returns the pool and the task that fills it. The task must run for [`take`](Self::take) to
    /// return, and ends when the pool is dropped.
    pub fn new() -> (Self, impl Future<Output = ()>) {
        let (sender, receiver) = mpsc::channel(POOL_SIZE);
        let fill = async move {
            while let Ok(permit) = sender.reserve().await {
                // Key generation would block the other reconciles.
                let generate = || ServiceAccountKeys::generate(SigningAlgorithm::Rs256);
                let Ok(key) = tokio::task::spawn_blocking(generate).await else {
                    return;
                };
                permit.send(key);
            }
        };
        (
            Self {
                keys: Arc::new(Mutex::new(receiver)),
            },
            fill,
        )
    }

    /// Takes an unused key. Returns `None` during shutdown.
    pub async fn take(&self) -> Option<Result<ServiceAccountKeys, Error>> {
        self.keys.lock().await.recv().await
    }
}

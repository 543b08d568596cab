//! Streams a container log for `kubectl logs --follow`.

use std::io::SeekFrom;
use std::path::PathBuf;
use std::time::Duration;

use futures::Stream;
use hyper::body::{Bytes, Frame};
use tokio::io::{AsyncReadExt, AsyncSeekExt};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Tails a log file.
pub struct LogFollower<F> {
    /// Path of the log.
    pub file: PathBuf,
    /// Existing content to send first.
    pub backlog: Vec<u8>,
    /// Number of bytes already read.
    pub offset: u64,
    /// Returns whether the container can still write.
    pub is_running: F,
}

impl<F: Fn() -> bool + Send + Sync> LogFollower<F> {
    /// Streams the log in chunks until the container stops.
    pub fn stream(self) -> impl Stream<Item = std::io::Result<Frame<Bytes>>> + Send {
        futures::stream::unfold(self, async |mut this| {
            let chunk = this.next().await?;
            Some((Ok(Frame::data(Bytes::from(chunk))), this))
        })
    }

    async fn next(&mut self) -> Option<Vec<u8>> {
        if !self.backlog.is_empty() {
            return Some(std::mem::take(&mut self.backlog));
        }
        loop {
            // Check before reading, so that the final output is not lost.
            let is_running = (self.is_running)();
            let new = self.read().await.unwrap_or_default();
            if !new.is_empty() {
                self.offset += new.len() as u64;
                return Some(new);
            }
            if !is_running {
                return None;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn read(&self) -> std::io::Result<Vec<u8>> {
        let mut file = tokio::fs::File::open(&self.file).await?;
        file.seek(SeekFrom::Start(self.offset)).await?;
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes).await?;
        Ok(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::LogFollower;
    use std::sync::atomic::{AtomicU32, Ordering};

    #[tokio::test]
    async fn streams_until_container_stops() {
        let file = std::env::temp_dir().join(format!("follow-{}", std::process::id()));
        std::fs::write(&file, "one\ntwo\n").unwrap();
        let polls = AtomicU32::new(0);
        let mut follower = LogFollower {
            file: file.clone(),
            backlog: b"one\n".to_vec(),
            offset: 4,
            is_running: || polls.fetch_add(1, Ordering::Relaxed) < 1,
        };
        assert_eq!(follower.next().await.unwrap(), b"one\n");
        assert_eq!(follower.next().await.unwrap(), b"two\n");
        assert_eq!(follower.next().await, None);
        std::fs::remove_file(&file).unwrap();
    }
}

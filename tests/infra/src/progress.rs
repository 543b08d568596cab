//! Progress output: spinners on a terminal, timestamped lines otherwise.

use std::io::{IsTerminal, Write, stderr};
use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use indicatif::{MultiProgress, ProgressBar, ProgressStyle};

/// Interval of "still running" lines, so that a long step does not look hung.
const HEARTBEAT: Duration = Duration::from_secs(30);

/// A thread-safe handle to the progress display.
#[derive(Clone, Debug)]
pub struct Progress {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    /// `None` if stderr is not a terminal.
    bars: Option<MultiProgress>,
    start: Instant,
}

impl Progress {
    /// Uses spinners if stderr is a terminal, and plain lines otherwise.
    pub fn detect() -> Self {
        Self::new(stderr().is_terminal().then(MultiProgress::new))
    }

    /// Always uses plain lines.
    pub fn plain() -> Self {
        Self::new(None)
    }

    fn new(bars: Option<MultiProgress>) -> Self {
        Self {
            shared: Arc::new(Shared {
                bars,
                start: Instant::now(),
            }),
        }
    }

    /// Starts a step with a title such as "build kube-apiserver".
    ///
    /// A step dropped without [`Step::done`] is reported as failed, which covers early returns.
    pub fn step(&self, title: impl Into<String>) -> Step {
        let title = title.into();
        let display = if let Some(bars) = &self.shared.bars {
            Display::Spinner(spin(bars, &title))
        } else {
            self.note(&title);
            Display::Lines(Heartbeat::start(self.clone(), title.clone()))
        };
        Step {
            progress: self.clone(),
            title,
            start: Instant::now(),
            display,
            ended: false,
        }
    }

    /// Prints one line above the spinners, with the seconds since the run began.
    pub fn note(&self, message: &str) {
        let line = format!("{} {message}", stamp(self.shared.start.elapsed()));
        match &self.shared.bars {
            // Output errors must not abort the work.
            Some(bars) => drop(bars.println(line)),
            None => drop(writeln!(stderr(), "{line}")),
        }
    }
}

/// A running step.
#[derive(Debug)]
pub struct Step {
    progress: Progress,
    title: String,
    start: Instant,
    display: Display,
    ended: bool,
}

#[derive(Debug)]
enum Display {
    Spinner(ProgressBar),
    Lines(Heartbeat),
}

impl Step {
    /// Sets the step's detail text. Plain output shows it with the next heartbeat.
    pub fn detail(&self, detail: &str) {
        match &self.display {
            Display::Spinner(bar) => bar.set_message(format!("{}: {detail}", self.title)),
            Display::Lines(heartbeat) => heartbeat.detail(detail),
        }
    }

    /// Marks the step as successful. `outcome` (such as "85 MiB") may be empty.
    pub fn done(mut self, outcome: &str) {
        self.end("done", outcome);
    }

    fn end(&mut self, state: &str, outcome: &str) {
        self.ended = true;
        if let Display::Spinner(bar) = &self.display {
            bar.finish_and_clear();
        }
        self.progress.note(&status_line(
            &self.title,
            state,
            self.start.elapsed(),
            outcome,
        ));
    }
}

impl Drop for Step {
    fn drop(&mut self) {
        if !self.ended {
            self.end("failed", "");
        }
    }
}

fn spin(bars: &MultiProgress, title: &str) -> ProgressBar {
    let bar = bars.add(ProgressBar::new_spinner());
    // The default style is an adequate fallback.
    if let Ok(style) = ProgressStyle::with_template("{spinner:.cyan} {msg} {elapsed:.dim}") {
        bar.set_style(style);
    }
    bar.set_message(title.to_owned());
    bar.enable_steady_tick(Duration::from_millis(120));
    bar
}

/// A thread that prints "still running" lines until dropped.
#[derive(Debug)]
struct Heartbeat {
    details: Option<Sender<String>>,
    thread: Option<JoinHandle<()>>,
}

impl Heartbeat {
    fn start(progress: Progress, title: String) -> Self {
        let (details, received) = channel::<String>();
        let thread = std::thread::spawn(move || {
            let (start, mut detail) = (Instant::now(), String::new());
            let mut next = start + HEARTBEAT;
            loop {
                match received.recv_timeout(next.saturating_duration_since(Instant::now())) {
                    Ok(new) => detail = new,
                    Err(RecvTimeoutError::Timeout) => {
                        progress.note(&status_line(
                            &title,
                            "still running",
                            start.elapsed(),
                            &detail,
                        ));
                        next += HEARTBEAT;
                    }
                    Err(RecvTimeoutError::Disconnected) => return,
                }
            }
        });
        Self {
            details: Some(details),
            thread: Some(thread),
        }
    }

    fn detail(&self, detail: &str) {
        if let Some(details) = &self.details {
            // Cannot fail: the thread outlives the sender.
            drop(details.send(detail.to_owned()));
        }
    }
}

impl Drop for Heartbeat {
    fn drop(&mut self) {
        // Closing the channel stops the thread. Join it so that no heartbeat follows the final
        // line.
        self.details = None;
        if let Some(thread) = self.thread.take() {
            drop(thread.join());
        }
    }
}

fn stamp(elapsed: Duration) -> String {
    format!("[{:7.1} s]", elapsed.as_secs_f64())
}

fn status_line(title: &str, state: &str, elapsed: Duration, outcome: &str) -> String {
    let seconds = elapsed.as_secs_f64();
    match outcome {
        "" => format!("{title}: {state} ({seconds:.1} s)"),
        outcome => format!("{title}: {state} ({seconds:.1} s, {outcome})"),
    }
}

/// Formats a byte count in MiB, rounded up.
pub fn mebibytes(bytes: u64) -> String {
    format!("{} MiB", bytes.div_ceil(1024 * 1024))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_status_lines() {
        assert_eq!(stamp(Duration::from_millis(12_340)), "[   12.3 s]");
        assert_eq!(
            status_line("build etcd", "done", Duration::from_millis(1500), "20 MiB"),
            "build etcd: done (1.5 s, 20 MiB)"
        );
        assert_eq!(
            status_line("build etcd", "failed", Duration::from_secs(2), ""),
            "build etcd: failed (2.0 s)"
        );
    }

    #[test]
    fn rounds_sizes_up() {
        assert_eq!(mebibytes(1), "1 MiB");
        assert_eq!(mebibytes(2 * 1024 * 1024), "2 MiB");
    }
}

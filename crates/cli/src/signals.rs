//! The signals after which a command still cleans up.

use anyhow::Result;
#[cfg(unix)]
use tokio::signal::unix::{
    Signal as Interrupt, Signal as Terminate, Signal as Hangup, SignalKind, signal,
};
#[cfg(windows)]
use tokio::signal::windows::{
    CtrlBreak as Terminate, CtrlC as Interrupt, CtrlClose as Hangup, ctrl_break, ctrl_c, ctrl_close,
};

use crate::progress::log;

pub struct Signals {
    interrupt: Interrupt,
    terminate: Terminate,
    hangup: Hangup,
    was_signalled: bool,
}

impl Signals {
    pub fn new() -> Result<Self> {
        #[cfg(unix)]
        let [interrupt, terminate, hangup] = [
            SignalKind::interrupt(),
            SignalKind::terminate(),
            SignalKind::hangup(),
        ]
        .map(signal);
        #[cfg(windows)]
        let (interrupt, terminate, hangup) = (ctrl_c(), ctrl_break(), ctrl_close());
        Ok(Self {
            interrupt: interrupt?,
            terminate: terminate?,
            hangup: hangup?,
            was_signalled: false,
        })
    }

    pub async fn next(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
            _ = self.hangup.recv() => {}
        }
        self.was_signalled = true;
        log("Cleaning up. Press Ctrl-C again to exit at once");
    }

    pub async fn second_interrupt(&mut self) {
        if !self.was_signalled {
            self.next().await;
        }
        self.interrupt.recv().await;
    }
}

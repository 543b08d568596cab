//! Fault kinds and their triggers.

use std::fmt;
use std::time::Duration;

/// A fault injected at a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The operator is killed after the write, before the response.
    Crash,
    /// The write is applied, but the connection drops before the response.
    LostResponse,
    /// The write is rejected with this status code.
    Reject(u16),
    /// The write is applied, but the response never arrives.
    LateResponse,
    /// The write is dropped, and the request times out.
    LostRequest,
    /// The write is applied after the request has timed out.
    LateRequest,
    /// One watch or all watches stall for this long, starting before the write.
    StaleCache(Duration),
    /// All watches disconnect after the write. Every second time they cannot resume.
    CutWatch,
    /// The operator is suspended after the write until another replica has taken over.
    Freeze,
}

impl Fault {
    /// Returns the fault's column in the table.
    pub const fn column(self) -> &'static str {
        match self {
            Self::Crash => "death",
            Self::LostResponse => "lost-answer",
            Self::Reject(409) => "409",
            Self::Reject(429) => "429",
            Self::Reject(_) => "500",
            Self::LateResponse => "late-answer",
            Self::LostRequest => "lost-request",
            Self::LateRequest => "late-request",
            Self::StaleCache(_) => "stale-cache",
            Self::CutWatch => "cut-watch",
            Self::Freeze => "freeze",
        }
    }

    /// Whether the fault fires before the write is applied, and so also hits no-op writes.
    pub const fn fires_before_write(self) -> bool {
        match self {
            Self::Reject(_) | Self::LostRequest | Self::LateRequest | Self::StaleCache(_) => true,
            Self::Crash
            | Self::LostResponse
            | Self::LateResponse
            | Self::CutWatch
            | Self::Freeze => false,
        }
    }

    /// Returns the number of operator replicas needed.
    pub const fn replicas(self) -> usize {
        match self {
            Self::Freeze => 2,
            Self::Crash
            | Self::LostResponse
            | Self::Reject(_)
            | Self::LateResponse
            | Self::LostRequest
            | Self::LateRequest
            | Self::StaleCache(_)
            | Self::CutWatch => 1,
        }
    }
}

/// Selects the writes to fail, counted from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trigger {
    /// No write.
    None,
    /// A single write.
    Only(usize),
    /// A first write and an interval.
    Every(usize, usize),
}

impl Trigger {
    /// Whether write number `count` is selected.
    pub const fn hits(self, count: usize) -> bool {
        match self {
            Self::None => false,
            Self::Only(number) => count == number,
            Self::Every(first, step) => count >= first && (count - first).is_multiple_of(step),
        }
    }
}

/// The fault injected into one operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Injection {
    /// The writes to fail.
    pub trigger: Trigger,
    /// How they fail.
    pub fault: Fault,
}

impl Injection {
    /// No fault.
    pub const NONE: Self = Self {
        trigger: Trigger::None,
        fault: Fault::Crash,
    };

    /// Returns the column in the table.
    pub const fn column(self) -> &'static str {
        match self.trigger {
            Trigger::None => super::table::NO_FAULT,
            Trigger::Only(_) | Trigger::Every(..) => self.fault.column(),
        }
    }
}

impl fmt::Display for Injection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.column())?;
        match self.trigger {
            Trigger::None => Ok(()),
            Trigger::Only(number) => write!(f, " at write {number}"),
            Trigger::Every(first, step) => write!(f, " every {step} writes from write {first}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trigger_selects_writes() {
        let hits = |trigger: Trigger| (1..=7).filter(|n| trigger.hits(*n)).collect::<Vec<_>>();
        assert_eq!(hits(Trigger::Only(3)), [3]);
        assert_eq!(hits(Trigger::Every(2, 3)), [2, 5]);
        assert_eq!(hits(Trigger::None), [0_usize; 0]);
    }
}

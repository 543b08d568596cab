//! Methods and functions with their 0.1.0 names and signatures.

use k8s_openapi::jiff::Timestamp;
use serde_json::Value;

use crate::adopt::observed::{Backup, Object, Observed};
use crate::adopt::{Change, Phase};
use crate::serve::action::{Action, Plan};
use crate::serve::condition::{Conditions, Verdict};
use crate::serve::observed::Schema;

impl Change {
    #[doc(hidden)]
    #[deprecated = "use `preserved_object`"]
    pub fn spares(&self) -> Option<Object> {
        self.preserved_object()
    }
}

impl Backup {
    #[doc(hidden)]
    #[deprecated = "use `to_observed`"]
    pub fn seen(&self) -> Observed {
        self.to_observed()
    }
}

impl Phase {
    #[doc(hidden)]
    #[deprecated = "use `allows_preflight`"]
    pub const fn is_judged(self) -> bool {
        self.allows_preflight()
    }
}

impl Observed {
    #[doc(hidden)]
    #[deprecated = "use `backup`"]
    pub fn kept(&self) -> Option<&Backup> {
        self.backup()
    }
}

impl Plan {
    #[doc(hidden)]
    #[deprecated = "use `next_requeue`"]
    pub fn next_look(&self, before: &[Action], now: Timestamp) -> Option<Timestamp> {
        self.next_requeue(before, now)
    }
}

impl<'a> Conditions<'a> {
    #[doc(hidden)]
    #[deprecated = "use `from_previous`"]
    pub fn new(
        dialect: Schema,
        (before, generation): (&'a [Value], Option<i64>),
        now: Timestamp,
    ) -> Self {
        Self::from_previous(dialect, before, generation, now)
    }

    #[doc(hidden)]
    #[deprecated = "use `set`"]
    pub fn say(&mut self, type_: &str, verdict: &Verdict) {
        self.set(type_, verdict);
    }

    #[doc(hidden)]
    #[deprecated = "use `set_neutral`"]
    pub fn note(&mut self, type_: &str, (status, reason): (bool, &str), message: &str) {
        self.set_neutral(type_, status, reason, message);
    }
}

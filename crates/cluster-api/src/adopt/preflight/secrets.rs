//! Checks that the CA, kubeconfig and user-data Secrets exist. Their values are not read.

use super::verdict::{Input, Reason, Verdict};
use crate::adopt::convert;

pub(super) fn check(input: &Input<'_>, verdict: &mut Verdict) {
    if input.observed.secrets.known().is_none() {
        return;
    }
    for (name, keys) in convert::required_secrets(&input.observed.name) {
        let found = input.observed.secret(&name);
        let has = |key: &&&str| found.is_some_and(|secret| secret.data.contains(**key));
        let missing: Vec<_> = keys.iter().filter(|key| !has(key)).copied().collect();
        if !missing.is_empty() {
            verdict.add(
                Reason::KeysMissing,
                format!("Secret {name}"),
                format!("missing {}", missing.join(" and ")),
                "restore it, or machines cannot join and certificates cannot be renewed",
            );
        }
    }
    for member in input.members {
        let Some(name) = &member.user_data else {
            continue;
        };
        if input.observed.secret(name).is_none() {
            verdict.add(
                Reason::UserDataMissing,
                format!("Secret {name}"),
                format!("not found, but Machine {} boots from it", member.machine),
                "replace the machine through its pool, because it cannot restart",
            );
        }
    }
}

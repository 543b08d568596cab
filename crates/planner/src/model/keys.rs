//! The states of a rotation, and the steps between them.

use std::cmp::Ordering;
use std::fmt;

use guestcluster_api::labels::Role;
use guestcluster_api::spec::{Rotation, RotationStep};

/// Which generations of CAs and keys are in use. It is the value of the label `guestcluster.dev/keys`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Keys {
    /// Counts the changes of state.
    pub serial: u32,
    /// The generation that signs.
    pub signing: u32,
    /// The other generation that is trusted.
    pub other: Option<u32>,
    /// Whether `other` has signed too, so that machines and clients may depend on it.
    pub swapped: bool,
}

impl Default for Keys {
    fn default() -> Self {
        Self::settled(1, 0)
    }
}

impl fmt::Display for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (other, swapped) = (self.other.unwrap_or(0), u32::from(self.swapped));
        write!(f, "{}.{}.{other}.{swapped}", self.serial, self.signing)
    }
}

impl Keys {
    pub(crate) const fn settled(signing: u32, serial: u32) -> Self {
        Self {
            serial,
            signing,
            other: None,
            swapped: false,
        }
    }

    /// Parses the label. Without one, the guest has never rotated.
    pub fn parse(label: Option<&str>) -> Self {
        let numbers = label.unwrap_or_default().split('.').map(str::parse);
        match numbers.collect::<Result<Vec<u32>, _>>().as_deref() {
            Ok(&[serial, signing, other, swapped]) => Self {
                serial,
                signing,
                other: (other > 0).then_some(other),
                swapped: swapped > 0,
            },
            _ => Self::default(),
        }
    }

    /// Returns the next state on the way to `target`, and whether this one must be complete first.
    /// Going back need not wait, because the rollout may be what is stuck.
    pub(crate) fn next(self, target: Option<Rotation>) -> Option<(Self, bool)> {
        let serial = self.serial.saturating_add(1);
        let Some(other) = self.other else {
            let other = Some(target.filter(|to| to.generation > self.signing)?.generation);
            return Some((
                Self {
                    serial,
                    other,
                    ..self
                },
                true,
            ));
        };
        let new = other.max(self.signing);
        // `None` abandons this rotation. A later generation continues from its end.
        let step = target.and_then(|to| match to.generation.cmp(&new) {
            Ordering::Less => None,
            Ordering::Equal => Some(to.step),
            Ordering::Greater if to.step == RotationStep::Drop => Some(to.step),
            Ordering::Greater => (self.signing == new).then_some(RotationStep::Sign),
        });
        if (self.signing == new) != (step >= Some(RotationStep::Sign)) {
            let swapped = Self {
                serial,
                signing: other,
                other: Some(self.signing),
                swapped: true,
            };
            return Some((swapped, !self.swapped));
        }
        matches!(step, None | Some(RotationStep::Drop))
            .then_some((Self::settled(self.signing, serial), self.swapped))
    }

    /// Returns whether a machine that was made from `own` can stay.
    pub(crate) fn accepts(self, own: Self, role: Role) -> bool {
        match (self.other, role) {
            (None, _) => own.other.is_none() && own.signing == self.signing,
            // A worker needs no new CA before that signs.
            (Some(_), Role::Worker) if !self.swapped => own.signing == self.signing && !own.swapped,
            (Some(_), _) => own == self,
        }
    }

    pub(crate) fn describe(self) -> String {
        match self.other {
            None => format!("only generation {} is trusted", self.signing),
            Some(other) => format!(
                "generation {} signs, and {other} is trusted too",
                self.signing
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use RotationStep::{Drop, Sign, Trust};
    use rstest::rstest;

    use super::*;

    /// A state in brackets is entered without waiting for the previous one's rollout.
    #[rstest]
    #[case::never_skips("", Some((2, Drop)), "1.1.2.0 2.2.1.1 3.2.0.0")]
    #[case::stops_at_the_step("", Some((2, Sign)), "1.1.2.0 2.2.1.1")]
    #[case::cancels_trust("1.1.2.0", None, "[2.1.0.0]")]
    #[case::cancels_sign("2.2.1.1", None, "[3.1.2.1] 4.1.0.0")]
    #[case::steps_back("2.2.1.1", Some((2, Trust)), "[3.1.2.1]")]
    #[case::never_undoes_drop("3.2.0.0", None, "")]
    #[case::never_repeats("3.2.0.0", Some((2, Trust)), "")]
    #[case::drops_only_on_request("2.2.1.1", Some((3, Trust)), "")]
    #[case::changes_generation("1.1.2.0", Some((3, Trust)), "[2.1.0.0] 3.1.3.0")]
    fn steps(#[case] from: &str, #[case] to: Option<(u32, RotationStep)>, #[case] expected: &str) {
        let target = to.map(|(generation, step)| Rotation::new(generation, step));
        let first = Keys::parse(Some(from)).next(target);
        let states = std::iter::successors(first, |(keys, _)| keys.next(target));
        let show = |(keys, waits): (Keys, bool)| {
            if waits {
                keys.to_string()
            } else {
                format!("[{keys}]")
            }
        };
        assert_eq!(
            states.take(9).map(show).collect::<Vec<_>>().join(" "),
            expected
        );
    }
}

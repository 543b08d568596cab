//! Human-readable formatting of resource quantities.

use crate::Quantity;
use crate::requests::resource::{CPU, EPHEMERAL_STORAGE, HUGEPAGES, MEMORY};

/// The rounding direction for an abbreviated amount.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rounding {
    /// Never overstates. Use for available capacity.
    Down,
    /// Never understates. Use for requests.
    Up,
}

/// Formats an amount of `resource` for a message: CPUs as a decimal (`4.015`), bytes in the largest
/// unit with at most two decimals (`4.35Gi`), anything else in Kubernetes notation.
///
/// Round capacity [down](Rounding::Down) and requests [up](Rounding::Up), so that a shortage is
/// always visible in the text.
pub fn amount(resource: &str, quantity: Quantity, rounding: Rounding) -> String {
    let is_bytes =
        [MEMORY, EPHEMERAL_STORAGE].contains(&resource) || resource.starts_with(HUGEPAGES);
    if resource == CPU {
        decimal(quantity.milli(), 3)
    } else if is_bytes {
        bytes(quantity.milli(), rounding)
    } else {
        quantity.to_string()
    }
}

fn bytes(milli: i128, rounding: Rounding) -> String {
    let (mut unit, mut suffix) = (1000, "");
    for larger in ["Ki", "Mi", "Gi", "Ti", "Pi", "Ei"] {
        if milli.abs() < unit * 1024 {
            break;
        }
        (unit, suffix) = (unit * 1024, larger);
    }
    let hundredths = milli * 100;
    let hundredths = match rounding {
        Rounding::Down => hundredths.div_euclid(unit),
        Rounding::Up => -(-hundredths).div_euclid(unit),
    };
    format!("{}{suffix}", decimal(hundredths, 2))
}

/// Formats `number / 10^places` without trailing zeros.
fn decimal(number: i128, places: usize) -> String {
    let sign = if number < 0 { "-" } else { "" };
    let digits = format!("{:0>width$}", number.unsigned_abs(), width = places + 1);
    let (whole, fraction) = digits.split_at(digits.len() - places);
    let fraction = fraction.trim_end_matches('0');
    let point = if fraction.is_empty() { "" } else { "." };
    format!("{sign}{whole}{point}{fraction}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rounded(resource: &str, text: &str) -> (String, String) {
        let quantity = text.parse().unwrap();
        let amount = |rounding| amount(resource, quantity, rounding);
        (amount(Rounding::Down), amount(Rounding::Up))
    }

    fn same(text: &str) -> (String, String) {
        (text.to_owned(), text.to_owned())
    }

    #[test]
    fn formats_cpus_as_decimals() {
        assert_eq!(rounded("cpu", "4"), same("4"));
        assert_eq!(rounded("cpu", "4015m"), same("4.015"));
        assert_eq!(rounded("cpu", "10m"), same("0.01"));
        assert_eq!(rounded("cpu", "0"), same("0"));
    }

    #[test]
    fn formats_bytes_with_two_decimals() {
        assert_eq!(rounded("memory", "8Gi"), same("8Gi"));
        assert_eq!(
            rounded("memory", "4664066049"),
            ("4.34Gi".into(), "4.35Gi".into())
        );
        assert_eq!(rounded("hugepages-2Mi", "1536Mi"), same("1.5Gi"));
        assert_eq!(rounded("ephemeral-storage", "1023"), same("1023"));
        assert_eq!(rounded("memory", "2048Pi"), same("2Ei"));
        assert_eq!(rounded("memory", "2048Ei"), same("2048Ei"));
    }

    #[test]
    fn formats_other_resources_verbatim() {
        assert_eq!(rounded("nvidia.com/gpu", "2"), same("2"));
    }

    #[test]
    fn formats_negative_amounts() {
        let negative = Quantity::units(1) - Quantity::units(4 << 30);
        assert_eq!(amount("memory", negative, Rounding::Down), "-4Gi");
        assert_eq!(
            amount("cpu", Quantity::from_milli(-1500), Rounding::Up),
            "-1.5"
        );
    }
}

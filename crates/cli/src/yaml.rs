//! Describes YAML errors without quoting the text, which may hold credentials.

use anyhow::anyhow;
use serde_saphyr::{Error, ExternalMessageSource};

/// Returns the error's place, and its cause if that is a fixed text.
pub fn invalid(error: &Error) -> anyhow::Error {
    let cause = match error.without_snippet() {
        Error::ExternalMessage { source, msg, .. }
            if matches!(**source, ExternalMessageSource::Parser(_)) =>
        {
            format!(": {msg}")
        }
        Error::DuplicateMappingKey { .. } => ": duplicate key".to_owned(),
        Error::MultipleDocuments { .. } => ": expected a single document".to_owned(),
        Error::UnknownAnchor { .. } => ": unknown alias".to_owned(),
        Error::SerdeMissingField { field, .. } => format!(": missing field {field}"),
        Error::SerdeUnknownField { expected, .. } => {
            format!(": unknown field, expected one of {}", expected.join(", "))
        }
        Error::Unexpected { expected, .. } => format!(": expected {expected}"),
        _ => String::new(),
    };
    let place = error.location();
    let place = place.map(|at| format!(" at line {}, column {}", at.line(), at.column()));
    anyhow!("invalid YAML or JSON{}{cause}", place.unwrap_or_default())
}

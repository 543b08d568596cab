//! Parses YAML, and describes errors without quoting the text, which may hold credentials.

use anyhow::anyhow;
use guestcluster_yaml::{MAX_BYTES, MAX_DEPTH, MAX_NODES, options};
use serde::de::DeserializeOwned;
use serde_saphyr::{Error, ExternalMessageSource};

/// Parses one document.
pub fn parse<T: DeserializeOwned>(text: &str) -> anyhow::Result<T> {
    serde_saphyr::from_str_with_options(text, options()).map_err(|error| invalid(&error))
}

/// Returns the error's place, and its cause if that is a fixed text.
pub fn invalid(error: &Error) -> anyhow::Error {
    let cause = match error.original_error() {
        Error::ExternalMessage { source, msg, .. }
            if matches!(**source, ExternalMessageSource::Parser(_)) =>
        {
            format!(": {msg}")
        }
        Error::Budget { .. } | Error::AliasReplayLimitExceeded { .. } => format!(
            ": with its aliases expanded, a document may have {MAX_NODES} keys and values, \
             {MAX_DEPTH} levels and {} MiB",
            MAX_BYTES >> 20
        ),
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

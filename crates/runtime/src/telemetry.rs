//! Logging to stderr, as JSON lines or text.
//!
//! Field names are stable: `timestamp`, `level`, `target`, `message`, and where applicable
//! `object`, `class`, `failures`, `retry` and `error`.

use std::io::IsTerminal;

use tracing::Subscriber;
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::util::{SubscriberInitExt, TryInitError};
use tracing_subscriber::{EnvFilter, Layer};

/// Log format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// One JSON object per line.
    Json,
    /// Human-readable text.
    Text,
}

/// Why logging cannot be initialized.
#[derive(Debug, thiserror::Error)]
pub enum TelemetryError {
    /// The filter is not `level` or `target=level,…`.
    #[error("invalid log filter {filter:?}: {source}")]
    Filter {
        /// The filter as given.
        filter: String,
        /// The parse error.
        source: tracing_subscriber::filter::ParseError,
    },
    /// A global subscriber is already set.
    #[error("logging is already initialized")]
    Installed(#[source] TryInitError),
}

/// Installs the global subscriber. `filter` has `RUST_LOG` syntax, such as `info,kube=warn`.
pub fn init(filter: &str, format: Format) -> Result<(), TelemetryError> {
    let filter = EnvFilter::try_new(filter).map_err(|source| TelemetryError::Filter {
        filter: filter.to_owned(),
        source,
    })?;
    tracing_subscriber::registry()
        .with(fmt_layer(std::io::stderr, format).with_filter(filter))
        .try_init()
        .map_err(TelemetryError::Installed)
}

fn fmt_layer<S, W>(writer: W, format: Format) -> Box<dyn Layer<S> + Send + Sync>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    W: for<'a> MakeWriter<'a> + Send + Sync + 'static,
{
    let layer = tracing_subscriber::fmt::layer().with_writer(writer);
    match format {
        Format::Json => layer
            .json()
            .flatten_event(true)
            .with_current_span(true)
            .with_span_list(false)
            .boxed(),
        Format::Text => layer.with_ansi(std::io::stderr().is_terminal()).boxed(),
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::sync::{Arc, Mutex};

    use super::*;

    #[derive(Clone, Default)]
    struct Lines(Arc<Mutex<Vec<u8>>>);

    impl Write for Lines {
        fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
            self.0.lock().unwrap().write(bytes)
        }

        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn json_lines_have_stable_fields() {
        let written = Lines::default();
        let writer = written.clone();
        let layer = fmt_layer(move || writer.clone(), Format::Json);
        tracing::subscriber::with_default(tracing_subscriber::registry().with(layer), || {
            tracing::warn!(object = %"n/guest", failures = 2, "reconcile failed");
        });
        let bytes = written.0.lock().unwrap().clone();
        let line: serde_json::Value = serde_json::from_slice(&bytes).unwrap();
        assert!(line["timestamp"].is_string());
        for (key, value) in [
            ("level", "WARN".into()),
            ("target", module_path!().into()),
            ("message", "reconcile failed".into()),
            ("object", "n/guest".into()),
            ("failures", serde_json::Value::from(2)),
        ] {
            assert_eq!(line[key], value, "{line}");
        }
    }

    #[test]
    fn rejects_invalid_filter() {
        let error = init("info,=nonsense=", Format::Json).unwrap_err();
        assert!(error.to_string().contains("\"info,=nonsense=\""), "{error}");
    }
}

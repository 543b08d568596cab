//! Writes a result to stdout as text, JSON or YAML.

use std::io::{ErrorKind, Write as _};

use anyhow::Result;
use clap::ValueEnum;
use serde::Serialize;

/// The format of a report.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Format {
    Text,
    Json,
    Yaml,
}

impl Format {
    pub fn print<T: Serialize>(self, value: &T, text: impl FnOnce(&T) -> String) -> Result<()> {
        write(&match self {
            Self::Text => printable(&text(value)),
            Self::Json => json(value)?,
            Self::Yaml => yaml(value)?,
        })
    }
}

/// The format of a manifest or kubeconfig.
#[derive(Clone, Copy, ValueEnum)]
pub enum Document {
    Yaml,
    Json,
}

impl Document {
    pub fn print<T: Serialize>(self, value: &T) -> Result<()> {
        write(&match self {
            Self::Yaml => yaml(value)?,
            Self::Json => json(value)?,
        })
    }
}

/// Messages quote guests, which must not control the terminal.
fn printable(text: &str) -> String {
    text.replace(|c: char| c.is_control() && c != '\n', " ")
}

/// Writes whole lines to stderr.
pub fn warn(text: &str) {
    let _ = std::io::stderr().write_all(printable(text).as_bytes());
}

/// Formats a titled list, or nothing if it is empty.
pub fn section(title: &str, items: &[String]) -> String {
    if items.is_empty() {
        return String::new();
    }
    let items: Vec<_> = items
        .iter()
        .map(|item| item.replace('\n', "\n    "))
        .collect();
    format!("\n{title}:\n  {}\n", items.join("\n  "))
}

pub fn json<T: Serialize>(value: &T) -> Result<String> {
    Ok(serde_json::to_string_pretty(value)? + "\n")
}

pub fn yaml<T: Serialize>(value: &T) -> Result<String> {
    // Long values stay on one line, where grep finds them.
    let options = serde_saphyr::ser_options! { prefer_block_scalars: false };
    Ok(serde_saphyr::to_string_with_options(value, options)?)
}

/// Call this before printing a private key. If stdout is a file, only its owner can read it afterwards.
pub fn make_stdout_private() -> Result<()> {
    #[cfg(unix)]
    {
        use std::os::fd::AsFd as _;
        use std::os::unix::fs::PermissionsExt as _;

        use anyhow::Context as _;

        let file = std::fs::File::from(std::io::stdout().as_fd().try_clone_to_owned()?);
        let metadata = file.metadata()?;
        if metadata.is_file() && metadata.permissions().mode() & 0o077 != 0 {
            file.set_permissions(std::fs::Permissions::from_mode(0o600)).context(
                "other users can open the output file, and its mode cannot be set to 600: write the key to a file that you own",
            )?;
        }
    }
    Ok(())
}

/// Unlike `print!`, this does not panic when a reader such as `head` exits early.
pub fn write(text: &str) -> Result<()> {
    match std::io::stdout().write_all(text.as_bytes()) {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => Err(error.into()),
        _ => Ok(()),
    }
}

/// Returns an error with its causes. kube's own text for an API error is a debug struct.
pub fn describe(error: &anyhow::Error) -> String {
    let mut parts = Vec::new();
    for cause in error.chain() {
        if let Some(kube::Error::Api(status)) = cause.downcast_ref() {
            parts.push(status.message.clone());
            break;
        }
        parts.push(cause.to_string());
    }
    parts.join(": ")
}

#[cfg(test)]
mod tests {
    #[test]
    fn api_error_is_only_its_message() {
        let status = kube::core::Status::failure("backup one already exists", "AlreadyExists");
        let error = anyhow::Error::from(kube::Error::Api(status.boxed())).context("cannot back up");
        assert_eq!(
            super::describe(&error),
            "cannot back up: backup one already exists"
        );
    }
}

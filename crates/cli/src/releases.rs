//! Looks up the newest patch release of Kubernetes.

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use guestcluster_api::release::Release;

#[derive(Args)]
pub struct Releases {
    /// Server that names the newest patch releases, in release/stable-1.NN.txt.
    #[arg(long, value_name = "URL", default_value = "https://dl.k8s.io")]
    kubernetes_mirror: String,
}

/// Splits `v1.MINOR[.PATCH]`.
fn parse(version: &str) -> Option<(u64, Option<u64>)> {
    let release = Release::parse(version)?;
    (version.starts_with("v1.") && !release.has_suffix).then_some((release.minor, release.patch))
}

impl Releases {
    /// Gives a minor version its newest patch. Any other text needs no request, and is returned as it is.
    pub async fn resolve(&self, version: &str) -> Result<String> {
        match parse(version) {
            Some((minor, None)) => self.newest(minor).await,
            _ => Ok(version.to_owned()),
        }
    }

    /// Says how a version compares with the newest patch of its minor.
    pub async fn compare(&self, version: &str) -> Result<String> {
        let (minor, _) =
            parse(version).with_context(|| format!("{version} is no Kubernetes version"))?;
        let newest = self.newest(minor).await?;
        Ok(if newest == version {
            format!("{version} is the newest patch release")
        } else {
            format!("spec.version is {version}, and the newest patch release is {newest}")
        })
    }

    async fn newest(&self, minor: u64) -> Result<String> {
        let url = format!(
            "{}/release/stable-1.{minor}.txt",
            self.kubernetes_mirror.trim_end_matches('/')
        );
        let copy = url.clone();
        let text =
            tokio::task::spawn_blocking(move || guestcluster_backup::get_text(&copy)).await?;
        let text = text.with_context(|| {
            format!("cannot read {url}; check the version, or set --kubernetes-mirror")
        })?;
        let version = text.trim_start_matches('\u{feff}').trim();
        ensure!(
            matches!(parse(version), Some((named, Some(_))) if named == minor),
            "{url} names no release of v1.{minor}: check --kubernetes-mirror"
        );
        Ok(version.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Write};

    use super::*;

    #[tokio::test]
    async fn follows_a_redirect_and_refuses_other_text() {
        let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let kubernetes_mirror = format!("http://{}", server.local_addr().unwrap());
        let redirect = format!("302 Found\r\nLocation: {kubernetes_mirror}/cdn\r\n\r\n");
        std::thread::spawn(move || {
            for reply in [
                &redirect,
                "200 OK\r\n\r\nv1.36.12\n",
                "200 OK\r\n\r\n<html>",
                "404 Not Found\r\n\r\n",
            ] {
                let mut stream = server.accept().unwrap().0;
                BufReader::new(&stream)
                    .lines()
                    .find(|line| line.as_ref().unwrap().is_empty());
                write!(stream, "HTTP/1.0 {reply}").unwrap();
            }
        });
        let releases = Releases { kubernetes_mirror };
        assert_eq!(releases.resolve("v1.36.3").await.unwrap(), "v1.36.3");
        assert_eq!(releases.resolve("v1.36").await.unwrap(), "v1.36.12");
        for expected in ["names no release", "404"] {
            let error = format!("{:#}", releases.resolve("v1.36").await.unwrap_err());
            assert!(
                error.contains(expected) && error.contains("stable-1.36.txt"),
                "{error}"
            );
        }
    }
}

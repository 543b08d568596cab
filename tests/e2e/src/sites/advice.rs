//! Follows what `check` prints, and nothing else.

use anyhow::{Context as _, Result, ensure};
use guestcluster_infra::addresses::POD_CIDR;
use guestcluster_infra::sites::Site;
use serde_json::Value;
use tokio::process::Command;

use super::NAMESPACE;
use crate::cluster::Cluster;
use crate::env::TestEnv;
use crate::install::{chart, install_chart};
use crate::kubectl::kubectl;

/// What only the site's administrator knows.
const ANSWERS: [(&str, &str); 2] = [("FREE_ADDRESS", "10.79.0.100"), ("POD_CIDR", POD_CIDR)];

pub(super) struct Report(Vec<Value>);

impl Report {
    pub(super) async fn run(env: &TestEnv, flags: &[String]) -> Result<Self> {
        let output = Command::new(std::env::current_exe()?.with_file_name("kubectl-guestcluster"))
            .args(["check", "-ojson", "-n", NAMESPACE])
            .args(flags)
            .env("KUBECONFIG", env.infra()?.run_dir().kubeconfig())
            .output()
            .await?;
        let text = ANSWERS.iter().fold(
            String::from_utf8(output.stdout)?,
            |text, (question, answer)| text.replace(question, answer),
        );
        let report = Self(
            serde_json::from_str(&text)
                .with_context(|| String::from_utf8_lossy(&output.stderr).into_owned())?,
        );
        ensure!(
            output.status.success() == report.failures().is_empty(),
            "wrong exit code"
        );
        Ok(report)
    }

    fn failures(&self) -> Vec<&str> {
        let failed = self.0.iter().filter(|finding| finding["status"] == "fail");
        failed
            .filter_map(|finding| finding["check"].as_str())
            .collect()
    }

    fn values(&self) -> Vec<String> {
        let values = self
            .0
            .iter()
            .filter_map(|finding| finding["chartValues"].as_object());
        values
            .flatten()
            .map(|(path, value)| format!("--set-json={path}={value}"))
            .collect()
    }

    pub(super) fn flags(&self) -> Vec<String> {
        let flags = self
            .0
            .iter()
            .filter_map(|finding| finding["createFlags"].as_array());
        flags
            .flatten()
            .filter_map(Value::as_str)
            .map(str::to_owned)
            .collect()
    }

    pub(super) fn expect(&self, check: &str, statuses: &[&str], text: &str) -> Result<()> {
        let finding = self
            .0
            .iter()
            .find(|finding| finding["check"] == check)
            .context("no such check")?;
        let has_status = statuses.iter().any(|status| finding["status"] == *status);
        ensure!(
            has_status && finding["message"].to_string().contains(text),
            "{finding}"
        );
        Ok(())
    }
}

/// Installs the chart, and returns the flags with which `check` passes.
pub(super) async fn follow(env: &TestEnv, site: &Site, failures: &[&str]) -> Result<Vec<String>> {
    kubectl(env, "wait nodes --all --for=condition=Ready").await?;
    let first = Report::run(env, &[]).await?;
    first.expect("platform", &["pass"], &site.platform)?;
    ensure!(first.failures() == failures, "{:?}", first.0);
    let (values, flags) = (first.values(), first.flags());
    println!("  advice: {}", [&values[..], &flags].concat().join(" "));
    let values: Vec<_> = values.iter().map(String::as_str).collect();
    install_chart(env, &chart(env), &values).await?;
    let second = Report::run(env, &flags).await?;
    let is_done =
        second.failures().is_empty() && second.values().is_empty() && second.flags().is_empty();
    ensure!(is_done, "the advice is not enough: {:?}", second.0);
    second.expect("guest-fits", &["pass"], "placed: 6")?;
    second.expect("guest-objects", &["pass", "warn"], "")?;
    Ok(flags)
}

/// Creates the README's guest. Fake machines bake no image.
pub(super) async fn create(guest: &Cluster<'_>, flags: &[String]) -> Result<()> {
    let mut arguments = vec!["create", guest.name, "-n", NAMESPACE, "--no-hardening"];
    arguments.extend([
        "--version=v1.36.3",
        "--image=registry.local/guest/node:v1.36.3",
    ]);
    arguments.extend(flags.iter().map(String::as_str));
    let manifest = guest.env.plugin(&arguments).await?;
    guest
        .env
        .kubectl_with(&["apply", "-f", "-"], &manifest)
        .await
        .map(drop)
}

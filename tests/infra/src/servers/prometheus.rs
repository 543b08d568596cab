//! Debian's Prometheus on loopback.

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::{Process, free_ports};
use crate::build_command::{child_command, run};
use crate::debian;
use crate::host_packages::{self, Marker, package};
use crate::progress::Progress;

/// Downloads Prometheus and returns its path.
pub fn install(progress: &Progress) -> Result<PathBuf> {
    host_packages::install(&[package("curl", Marker::Binary("curl"))], progress)?;
    debian::binary("prometheus", "prometheus")
}

/// A running Prometheus. It ends on drop, or with the thread that started it.
pub struct Prometheus {
    process: Process,
    address: String,
}

impl Prometheus {
    /// Scrapes `targets` (`host:port`) every two seconds and evaluates `rules`.
    pub fn start(targets: &[String], rules: &Value) -> Result<Self> {
        let address = format!("127.0.0.1:{}", free_ports(1)?[0]);
        let config = json!({
            "global": { "scrape_interval": "2s", "evaluation_interval": "2s" },
            "rule_files": ["rules.json"],
            "scrape_configs": [{
                "job_name": "operator",
                "honor_labels": true,
                "static_configs": [{ "targets": targets }],
            }],
        });
        let (config, rules) = (config.to_string(), rules.to_string());
        let files = [("config.json", &*config), ("rules.json", &*rules)];
        let mut command = child_command(install(&Progress::detect())?);
        command.args([
            "--config.file=config.json",
            "--storage.tsdb.path=data",
            "--web.enable-remote-write-receiver",
            "--web.listen-address",
            &address,
        ]);
        let process = Process::start(&mut command, Ipv4Addr::LOCALHOST, &files)?;
        let mut server = Self { process, address };
        let mut ready = server.curl("-/ready");
        server.process.wait_for(ready.arg("--fail"))?;
        Ok(server)
    }

    /// Returns its `host:port`, which also accepts remote writes.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Returns the series of an instant query.
    pub fn query(&self, expression: &str) -> Result<Vec<Value>> {
        let mut curl = self.curl("api/v1/query");
        list(
            curl.args(["--data-urlencode", &format!("query={expression}")]),
            "result",
        )
    }

    /// Returns the pending and firing alerts.
    pub fn alerts(&self) -> Result<Vec<Value>> {
        list(&mut self.curl("api/v1/alerts"), "alerts")
    }

    fn curl(&self, path: &str) -> Command {
        let mut curl = Command::new("curl");
        curl.args(["-sS", "-m", "20", "--noproxy", "*"]);
        curl.arg(format!("http://{}/{path}", self.address));
        curl
    }
}

fn list(curl: &mut Command, field: &str) -> Result<Vec<Value>> {
    let mut response: Value = serde_json::from_str(&run(curl)?)?;
    ensure!(response["status"] == "success", "{curl:?}: {response}");
    Ok(serde_json::from_value(response["data"][field].take())?)
}

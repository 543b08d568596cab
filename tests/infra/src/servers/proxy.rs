//! An HTTP proxy.

use std::fs;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;

use super::{Process, free_ports};
use crate::build_command::child_command;
use crate::debian;

/// Downloads tinyproxy and returns its path.
pub fn install() -> Result<PathBuf> {
    debian::binary("tinyproxy-bin", "tinyproxy")
}

/// tinyproxy, which requires the user `site` with the password `secret`.
pub struct Proxy {
    process: Process,
    /// Its IP and port.
    pub address: String,
}

impl Proxy {
    /// Starts a proxy on loopback that allows `CONNECT` only to `tls_port`, as sites allow it only to 443.
    pub fn start(tls_port: u16) -> Result<Self> {
        Self::start_on(Ipv4Addr::LOCALHOST, tls_port)
    }

    pub(super) fn start_on(address: Ipv4Addr, tls_port: u16) -> Result<Self> {
        let port = free_ports(1)?[0];
        let config = format!(
            "Listen {address}\nPort {port}\nConnectPort {tls_port}\n\
             BasicAuth site secret\nLogLevel Info\n"
        );
        let mut tinyproxy = child_command(install()?);
        tinyproxy.args(["-d", "-c", "config"]);
        let files = [("config", &*config)];
        let mut process = Process::start(&mut tinyproxy, address, &files)?;
        let mut is_listening = Command::new("grep");
        is_listening.arg("Accepting connections");
        process.wait_for(is_listening.arg(process.dir.path().join("log")))?;
        Ok(Self {
            process,
            address: format!("{address}:{port}"),
        })
    }

    /// Returns its URL, with the credentials.
    pub fn url(&self) -> String {
        format!("http://site:secret@{}", self.address)
    }

    /// Returns the request lines that it has received.
    pub fn requests(&self) -> Result<Vec<String>> {
        let log = fs::read_to_string(self.process.dir.path().join("log"))?;
        let request = |line: &str| {
            let (_, rest) = line.split_once("Request (file descriptor")?;
            Some(rest.split_once("): ")?.1.to_owned())
        };
        Ok(log.lines().filter_map(request).collect())
    }
}

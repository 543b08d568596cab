//! Headless Chromium in a network namespace that has only loopback. Needs root.

use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};

use super::{Process, free_ports};
use crate::build_command::{child_command, run};
use crate::host_packages::{self, Marker, package};
use crate::progress::Progress;

/// The key of an element reference in the WebDriver protocol.
const ELEMENT: &str = "element-6066-11e4-a52e-4f735466cecf";
/// Chromium's sandbox does not start as root.
const FLAGS: [&str; 5] = [
    "--headless",
    "--no-sandbox",
    "--disable-gpu",
    "--disable-dev-shm-usage",
    "--disable-component-update",
];

/// Installs Chromium and its driver.
pub fn install(progress: &Progress) -> Result<()> {
    let packages = [
        ("chromium-driver", "chromedriver"),
        ("curl", "curl"),
        ("iproute2", "ip"),
    ];
    host_packages::install(
        &packages.map(|(name, binary)| package(name, Marker::Binary(binary))),
        progress,
    )
}

/// A browser with one page. Methods act on the first match of a CSS selector.
pub struct Browser {
    process: Process,
    url: String,
}

impl Browser {
    /// Opens `html` from a file, in a viewport of this size.
    pub fn open(html: &str, width: u32, height: u32) -> Result<Self> {
        host_packages::require_root("isolate the browser")?;
        let port = free_ports(1)?[0];
        let mut driver = child_command("unshare");
        driver.args(["--net", "--pid", "--kill-child", "--mount-proc", "sh", "-c"]);
        driver.arg(format!(
            "ip link set lo up && TMPDIR=$PWD exec chromedriver --port={port}"
        ));
        let mut browser = Self {
            process: Process::start(&mut driver, Ipv4Addr::LOCALHOST, &[("page.html", html)])?,
            url: format!("http://127.0.0.1:{port}"),
        };
        let mut status = browser.curl("status");
        browser.process.wait_for(&mut status)?;
        let options = json!({ "alwaysMatch": { "goog:chromeOptions": { "args": FLAGS } } });
        let session = browser.post("session", &json!({ "capabilities": options }))?;
        browser.url = format!("{}/session/{}", browser.url, string(&session["sessionId"])?);
        browser.resize(width, height)?;
        let page = format!("file://{}/page.html", browser.process.dir.path().display());
        browser.post("url", &json!({ "url": page }))?;
        Ok(browser)
    }

    /// Sets the size of the viewport.
    pub fn resize(&self, width: u32, height: u32) -> Result<()> {
        let command = json!({
            "cmd": "Emulation.setDeviceMetricsOverride",
            "params": { "width": width, "height": height, "deviceScaleFactor": 1, "mobile": false },
        });
        self.post("goog/cdp/execute", &command).map(drop)
    }

    /// Clicks an element. Fails if it is hidden or covered.
    pub fn click(&self, selector: &str) -> Result<()> {
        self.post(&self.element(selector, "click")?, &json!({}))
            .map(drop)
    }

    /// Counts all matches.
    pub fn count(&self, selector: &str) -> Result<usize> {
        Ok(self
            .find("elements", selector)?
            .as_array()
            .map_or(0, Vec::len))
    }

    /// Returns the visible text.
    pub fn text(&self, selector: &str) -> Result<String> {
        string(&self.get(&self.element(selector, "text")?)?)
    }

    /// Returns a computed style.
    pub fn css(&self, selector: &str, name: &str) -> Result<String> {
        string(&self.get(&self.element(selector, &format!("css/{name}"))?)?)
    }

    /// Returns a DOM property.
    pub fn property(&self, selector: &str, name: &str) -> Result<Value> {
        self.get(&self.element(selector, &format!("property/{name}"))?)
    }

    /// Returns whether the content is wider than the element.
    pub fn overflows(&self, selector: &str) -> Result<bool> {
        Ok(self.property(selector, "scrollWidth")? != self.property(selector, "clientWidth")?)
    }

    /// Writes `NAME.png` into `$GUESTCLUSTER_SCREENSHOTS`, if that is set.
    pub fn screenshot(&self, name: &str) -> Result<()> {
        if let Some(dir) = std::env::var_os("GUESTCLUSTER_SCREENSHOTS") {
            let png = BASE64_STANDARD.decode(string(&self.get("screenshot")?)?)?;
            std::fs::write(Path::new(&dir).join(format!("{name}.png")), png)?;
        }
        Ok(())
    }

    fn element(&self, selector: &str, command: &str) -> Result<String> {
        let id = string(&self.find("element", selector)?[ELEMENT])?;
        Ok(format!("element/{id}/{command}"))
    }

    fn find(&self, path: &str, selector: &str) -> Result<Value> {
        self.post(path, &json!({ "using": "css selector", "value": selector }))
    }

    fn get(&self, path: &str) -> Result<Value> {
        send(&mut self.curl(path))
    }

    fn post(&self, path: &str, body: &Value) -> Result<Value> {
        send(self.curl(path).args(["--json", &body.to_string()]))
    }

    /// The driver is reachable only from inside its namespace.
    fn curl(&self, path: &str) -> Command {
        let mut curl = Command::new("nsenter");
        curl.args(["--net", "--target", &self.process.child.id().to_string()]);
        curl.args(["curl", "-sS", "-m", "300", "--noproxy", "*"]);
        curl.arg(format!("{}/{path}", self.url));
        curl
    }
}

fn send(curl: &mut Command) -> Result<Value> {
    let value = serde_json::from_str::<Value>(&run(curl)?)?["value"].take();
    ensure!(value["error"].is_null(), "WebDriver: {}", value["message"]);
    Ok(value)
}

fn string(value: &Value) -> Result<String> {
    value
        .as_str()
        .map(str::to_owned)
        .with_context(|| format!("{value} is not a string"))
}

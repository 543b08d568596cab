//! Uses the page in headless Chromium. Set `GUESTCLUSTER_SCREENSHOTS` to a directory for pictures.

use anyhow::Result;
use guestcluster_infra::servers::browser::Browser;
use guestcluster_planner::facts::inventory::State;

use super::{Site, html};

fn card(host: usize) -> String {
    format!(".card[href='#host:host-{host}']")
}

fn assert_shows(browser: &Browser, selector: &str, expected: &[&str]) {
    let text = browser.text(selector).unwrap();
    for part in expected {
        assert!(text.contains(part), "{selector} lacks {part:?}: {text}");
    }
}

#[test]
#[ignore = "needs chromium"]
fn four_hosts() -> Result<()> {
    let browser = Browser::open(&Site::small().with_map(html), 1000, 480)?;
    assert_shows(
        &browser,
        &card(2),
        &["quorum", "N+1", "20Gi free", "etl-big-1"],
    );
    assert_eq!(browser.text(".loss")?, "");
    assert_eq!(browser.text("#unscheduled")?, "");
    let colour = |selector| browser.css(selector, "background-color");
    assert_eq!(colour(".card .g0")?, colour("#guest-0")?);
    assert_ne!(colour(".card .g0")?, colour(".card .g1")?);

    browser.click(&card(1))?;
    assert_shows(
        &browser,
        ".loss",
        &[
            "If host-1 fails",
            "N+1 holds",
            "control plane 2/3, workers 3/5",
        ],
    );
    browser.click(&card(2))?;
    assert_eq!(browser.text(".loss")?, "", "the first panel closes");
    assert_shows(
        &browser,
        ":target",
        &["N+1 fails", "etl-big-1 fits nowhere", "Loses etcd quorum"],
    );
    browser.screenshot("map")?;
    browser.click(":target summary")?;
    assert_shows(&browser, ":target", &["the machine needs 96Gi"]);

    browser.click(":target .close")?;
    browser.click("#guest-0")?;
    assert_eq!(browser.css(".card .g0", "opacity")?, "1");
    assert_ne!(browser.css(".card .g1", "opacity")?, "1");
    browser.screenshot("map-guest")?;

    browser.resize(400, 800)?;
    browser.click(&card(1))?;
    assert_shows(&browser, ":target", &["If host-1 fails"]);
    assert!(!browser.overflows("html")?);
    browser.screenshot("map-narrow")
}

#[test]
#[ignore = "needs chromium"]
fn two_hundred_hosts() -> Result<()> {
    let mut site = Site::new(&["zone-a", "zone-b", "zone-c", "zone-d"], 50);
    for number in 0..100 {
        let guest = format!("team-{}/app{number}", number % 20);
        let hosts: Vec<_> = (0..10)
            .map(|machine| (number * 7 + machine * 53) % 200 + 1)
            .collect();
        site.add_pool(&guest, "cp", 8, &hosts[..3]);
        site.add_pool(&guest, "web", 16, &hosts[3..]);
    }
    site.add_pool(
        &format!("{}/{}", "n".repeat(63), "g".repeat(30)),
        "cp",
        4,
        &[200],
    );
    site.nodes[2].status.conditions.clear();
    site.nodes[6].spec.unschedulable = true;
    (site.links[3].host, site.links[3].state) = (None, State::Pending);

    let browser = Browser::open(&site.with_map(html), 1920, 1080)?;
    assert_eq!(browser.count(".card")?, 200);
    assert_eq!(browser.count(".card .machine")?, 1000);
    assert_shows(&browser, "#unscheduled", &["app0-web-1"]);
    assert_shows(&browser, &card(3), &["NotReady"]);
    assert_shows(&browser, &card(7), &["cordoned"]);
    // Hosts 56 and 109 run the peers of the etcd member on host 3.
    assert_shows(&browser, "#risky", &["host-56", "host-109", "host-200"]);
    assert_eq!(browser.count(".minimap .bad")?, 3);
    browser.screenshot("map-200")?;

    browser.click(&card(200))?;
    assert_shows(
        &browser,
        ":target",
        &["If host-200 fails", "Loses etcd quorum"],
    );
    assert_ne!(
        browser.property("html", "scrollTop")?,
        0,
        "selecting a host must not scroll back to the top"
    );
    for selector in ["html", ":target", &card(200)] {
        assert!(!browser.overflows(selector)?, "{selector}");
    }
    browser.screenshot("map-200-selected")
}

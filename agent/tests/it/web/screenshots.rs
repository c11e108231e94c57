//! Screenshots of the pages in both colour schemes, at the widths of a desktop and of a phone.
//! `WEB_SCREENSHOTS=assets/docs/web` keeps them for the documentation.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::json;

use super::browser::Browser;
use super::cluster::{GuideCluster, page};
use crate::support::eventually;

const SIZES: &[(u32, u32)] = &[(1440, 900), (360, 740)];

#[test]
#[ignore = "needs a browser"]
fn pages_fit_the_screen_in_both_colour_schemes() {
    let browser = Browser::start("en");
    let cluster = GuideCluster::started();
    let server = &cluster.servers[0];
    let (web, _dir) = cluster.client("web-1");
    for (name, port, status) in [("api", 8080, "passing"), ("checkout", 8081, "critical"), ("search", 9200, "warning")]
    {
        let check = json!({ "Name": format!("{name} answers"), "TTL": "600s", "Status": status });
        let service = json!({ "Name": name, "Port": port, "Tags": ["v2", "public"], "Check": check });
        assert_eq!(web.put("/v1/agent/service/register", &service.to_string()).status, 200);
    }
    eventually("the services", || server.get("/v1/health/state/any").body, |body| body.contains("search answers"));
    for (width, height) in SIZES {
        for scheme in ["light", "dark"] {
            browser.emulate(*width, *height, scheme);
            for (name, path) in [("overview", ""), ("services", "dc1/services"), ("node", "dc1/nodes/web-1")] {
                browser.open(&page(server, path));
                browser.wait_for("QUORUM OK");
                // Wait until no value is `?`: before the leader's first report, a follower does not know the servers'
                // replication progress.
                eventually("known values", || browser.text(), |text| !text.contains("\t?"));
                let wide = browser.run("return document.documentElement.scrollWidth");
                assert!(wide.as_u64() <= Some(u64::from(*width)), "{name} is {wide} wide on a screen of {width}");
                let screenshot = BASE64_STANDARD.decode(browser.screenshot()).expect("Base64");
                assert!(screenshot.len() > 5_000, "{name} is empty");
                keep(&format!("{name}-{scheme}-{width}.webp"), &screenshot);
            }
        }
    }
}

fn keep(name: &str, screenshot: &[u8]) {
    if let Some(folder) = std::env::var_os("WEB_SCREENSHOTS") {
        let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        std::fs::write(root.join(folder).join(name), screenshot).expect("written");
    }
}

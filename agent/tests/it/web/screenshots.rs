//! Screenshots of the pages in both colour schemes, at the widths of a desktop and of a phone.
//! `WEB_SCREENSHOTS=assets/docs/web` keeps them for the documentation.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;

use super::browser::Browser;
use super::shop::{FAILING_NODE, Shop};
use crate::support::eventually;

const SIZES: &[(u32, u32)] = &[(1440, 900), (360, 740)];

#[test]
#[ignore = "needs a browser"]
fn pages_fit_the_screen_in_both_colour_schemes() {
    let browser = Browser::start("en");
    let shop = Shop::start();
    shop.sign_in(&browser);
    let node = format!("dc1/nodes/{FAILING_NODE}");
    for (width, height) in SIZES {
        for scheme in ["light", "dark"] {
            browser.emulate(*width, *height, scheme);
            for (name, path) in [
                ("overview", ""),
                ("services", "dc1/services"),
                ("node", node.as_str()),
                ("elections", "dc1/elections"),
            ] {
                shop.open(&browser, path);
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

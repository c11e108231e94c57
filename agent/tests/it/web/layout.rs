//! The pages of a cluster with long names: all of them fit the screen, and the evidence comes first.

use super::browser::Browser;
use super::shop::{FAILING_NODE, Shop};

const PHONE: u32 = 375;
const TABLET: u32 = 768;
const DESKTOP: u32 = 1440;
/// Scripts that each return a list of faults.
const CHECKS: [&str; 2] = [include_str!("overflow.js"), include_str!("misplaced.js")];

#[test]
#[ignore = "needs a browser"]
fn every_page_fits_the_screen_in_line_and_speaks_of_no_token_before_the_sign_in() {
    let browser = Browser::start("en");
    let shop = Shop::start();
    let paths = shop.pages();
    let mut found = Vec::new();
    for path in &paths {
        shop.open(&browser, path);
        browser.wait_for("sign in to see what ACLs hide");
        if browser.text().to_lowercase().contains("your token") {
            found.push(format!("/{path} speaks of the token of a visitor"));
        }
    }
    shop.sign_in(&browser);
    for path in &paths {
        shop.open(&browser, path);
        for width in [PHONE, TABLET, DESKTOP] {
            browser.emulate(width, 800, "light");
            for faults in CHECKS.map(|script| browser.run(script)) {
                found.extend(faults.as_array().expect("a list").iter().map(|it| format!("/{path} at {width}: {it}")));
            }
        }
    }
    assert!(found.is_empty(), "{}", found.join("\n"));
}

#[test]
#[ignore = "needs a browser"]
fn the_evidence_of_a_failure_is_shown_once_and_gets_the_room() {
    let browser = Browser::start("en");
    let shop = Shop::start();
    shop.sign_in(&browser);
    for width in [PHONE, DESKTOP] {
        browser.emulate(width, 800, "light");
        let assert_roomy = || {
            let room = browser.run("return document.querySelector('td.wide').offsetWidth");
            assert!(room.as_u64() > Some(u64::from(width / 2)), "{room} of {width} on {}", browser.address());
        };
        shop.open(&browser, "");
        browser.wait_for("too many connections");
        let overview = browser.text();
        let (before_events, _) = overview.rsplit_once("\nEvents\n").expect("the panel of events");
        assert_eq!(before_events.matches("too many connections").count(), 1, "{overview}");
        assert!(!before_events.contains("_nomad-task"), "{overview}");
        assert_roomy();

        shop.open(&browser, "dc1/services/checkout-recommendation-service");
        assert_in_order(&browser, &["10.0.1.17:23780", "429 Too Many Requests", "_nomad-task", "200 OK"]);
        assert_roomy();

        shop.open(&browser, &format!("dc1/nodes/{FAILING_NODE}"));
        assert_in_order(&browser, &["connection refused", "_nomad-task", "429 Too Many Requests", "200 OK"]);
    }
}

/// Checks that the page shows these texts, and that their first occurrences are in this order.
#[track_caller]
fn assert_in_order(browser: &Browser, parts: &[&str]) {
    let text = browser.text();
    let positions: Vec<Option<usize>> = parts.iter().map(|part| text.find(*part)).collect();
    assert!(!positions.contains(&None) && positions.is_sorted(), "{parts:?} at {positions:?} in {text}");
}

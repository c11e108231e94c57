//! Pages that stay open during the history. After each step, each must agree with a reloaded one.

use std::sync::Arc;

use agent_launcher::web::{Page, Tabs, Visitor, difference};
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;

use super::compare::findings::{Findings, Kind};
use super::console::Console;
use super::scenario::{Reader, Step};
use super::site::{Site, token_of_reader};

/// The pages below the datacenter. The history changes the first one in any case.
const PAGES: [&str; 18] = [
    "services",
    "",
    "nodes",
    "nodes/app-1",
    "nodes/app-2",
    "services?filter=status%21%3Dpassing",
    "services/checkout",
    "services/roamer",
    "services/newborn",
    "kv/config/",
    "kv/config/rate-limit/edit",
    "history",
    "sessions",
    "locks",
    "elections",
    "events",
    "acls/tokens",
    "datacenters?service=search",
];
/// The seconds that a page may take to follow a step. Agents report their conditions every 3 s.
const DELAY_MAX: usize = 5;

pub(super) struct OpenPages {
    browsers: [(Reader, Tabs); 2],
    /// The control: a page that is never fetched again.
    frozen: Arc<Page>,
}

impl OpenPages {
    /// Opens up to `count` pages for each token.
    pub(super) fn open(site: &Site, rng: &mut SmallRng, count: usize) -> Self {
        let browsers = [Reader::Full, Reader::Limited].map(|reader| {
            let paths = PAGES[1..].sample(rng, count - 1).chain(&PAGES[..1]);
            let urls: Vec<String> = paths.map(|path| url(path)).collect();
            (reader, Tabs::open(&Visitor::at(&site.http(&site.asked)).with_token(token_of_reader(reader)), &urls))
        });
        Self { frozen: browsers[0].1.page(&url(PAGES[0])), browsers }
    }

    /// The console keeps watching while this waits.
    pub(super) fn compare(&self, found: &mut Findings, console: &mut Console, step: &Step) {
        let mut seconds = 0;
        for (reader, tabs) in &self.browsers {
            for url in tabs.urls() {
                let mut difference = tabs.difference(url);
                while difference.is_some() && seconds < DELAY_MAX {
                    console.watch(1_000);
                    seconds += 1;
                    difference = tabs.difference(url);
                }
                let example = || format!("{reader:?}, after {step:?}: {}", difference.clone().unwrap_or_default());
                found.expect(difference.is_none(), Kind::StalePage, &url, example);
            }
        }
    }

    pub(super) fn finds_the_frozen_page(&self) -> bool {
        difference(&self.frozen.document, &self.browsers[0].1.page(&url(PAGES[0])).document).is_some()
    }
}

fn url(path: &str) -> String {
    format!("/ui/dc1/{path}")
}

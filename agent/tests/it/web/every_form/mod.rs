//! Every form, with a drawn event between opening and sending it. The result is the intended change or a refusal, and
//! the typed text survives.

mod cases;
mod crawl;
mod site;

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use rustix::process::Signal;
use serde_json::json;

use self::cases::{Case, FORMS, OF_FAILED_NODES, Prepare};
use self::site::Site;
use super::access_control::{MASTER, sign_in};
use super::browser::Browser;
use super::cluster::page;
use super::edits::{confirm, has, wait_for_note};
use crate::support::eventually;

const KEY_PAUSE: Duration = Duration::from_millis(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Event {
    Write,
    Deletion,
    Restart,
    NewLeader,
    EndedToken,
}

const EVENTS: [Event; 5] = [Event::Write, Event::Deletion, Event::Restart, Event::NewLeader, Event::EndedToken];

#[test]
#[ignore = "needs a browser"]
fn every_form_meets_a_drawn_event() {
    run(1);
}

#[test]
#[ignore = "slow, needs a browser"]
fn every_form_meets_each_event() {
    run(EVENTS.len());
}

/// Takes every form in each round, with another event than in the rounds before. `QUORATE_SEED` draws others.
fn run(rounds: usize) {
    let seed = std::env::var("QUORATE_SEED").map_or(0, |seed| seed.parse().expect("a number in QUORATE_SEED"));
    let mut dice = SmallRng::seed_from_u64(seed);
    let mut early: Vec<(Prepare, usize)> =
        FORMS.iter().map(|form| (*form, dice.random_range(0..EVENTS.len()))).collect();
    let mut late: Vec<(Prepare, usize)> =
        OF_FAILED_NODES.iter().copied().zip(dice.random_range(0..EVENTS.len())..).collect();
    let mut user = User::start();
    let mut failures = Vec::new();
    for round in 0..rounds {
        user.site.begin_round(round);
        early.shuffle(&mut dice);
        failures.extend(early.iter().filter_map(|(prepare, first)| user.attempt(*prepare, first + round)));
        user.site.fail_clients();
        if round == 0 {
            let site = &mut user.site;
            let known: BTreeSet<_> =
                FORMS.iter().chain(OF_FAILED_NODES).map(|prepare| crawl::shape(&site.prepare(*prepare).path)).collect();
            let found = crawl::forms(&site.ui);
            failures.extend(found.difference(&known).map(|form| format!("{form} is missing in cases.rs")));
            failures.extend(known.difference(&found).map(|form| format!("no link leads to {form}")));
        }
        // One of these at most meets a restart, after which the agent knows no failed member.
        late.sort_by_key(|(_, first)| EVENTS[(first + round) % EVENTS.len()] == Event::Restart);
        failures.extend(late.iter().filter_map(|(prepare, first)| user.attempt(*prepare, first + round)));
    }
    assert!(failures.is_empty(), "seed {seed}:\n{}", failures.join("\n"));
}

struct User {
    browser: Browser,
    /// The tab of the form, and the one for signing in.
    tabs: [String; 2],
    site: Site,
}

impl User {
    fn start() -> Self {
        let browser = Browser::start("en");
        let user = Self { tabs: [browser.tab(), browser.new_tab()], browser, site: Site::start() };
        user.sign_in(MASTER);
        user
    }

    fn sign_in(&self, secret: &str) {
        let browser = &self.browser;
        browser.switch_to(&self.tabs[1]);
        browser.open(&page(&self.site.ui, "dc1/sign-in"));
        sign_in(browser, secret);
        assert_eq!(browser.address(), page(&self.site.ui, ""), "{}", browser.text());
        browser.open("about:blank");
        browser.switch_to(&self.tabs[0]);
    }

    /// Returns the report of a failure, whose reason the panic has printed.
    fn attempt(&mut self, prepare: Prepare, event: usize) -> Option<String> {
        let event = EVENTS[event % EVENTS.len()];
        let case = self.site.prepare(prepare);
        let failure = catch_unwind(AssertUnwindSafe(|| self.check(&case, event))).err();
        let report = failure.map(|_| format!("{} with {event:?}:\n{}", case.path, self.browser.text()));
        if case.path.ends_with("/leave") {
            if report.is_some() {
                self.site.ui.signal(Signal::KILL);
            }
            self.site.start_ui_again();
        }
        if report.is_some() {
            self.sign_in(MASTER);
        }
        report
    }

    fn check(&mut self, case: &Case, event: Event) {
        let own_token = (event == Event::EndedToken).then(|| self.site.manager("the user"));
        if let Some(token) = &own_token {
            self.sign_in(&token.secret);
        }
        self.fill_in(case);
        let rival = match event {
            Event::Write => case.write.as_ref(),
            Event::Deletion => case.deletion.as_ref(),
            _ => None,
        };
        match (event, rival, &own_token) {
            (_, Some(rival), _) => drop(self.site.call(&rival.line, &rival.body)),
            (_, _, Some(token)) => self.site.end(token),
            (Event::Restart, ..) => {
                self.site.ui.signal(Signal::KILL);
                self.site.start_ui_again();
            }
            (Event::NewLeader, ..) => self.site.change_leader(),
            // Nobody else can touch what this form changes.
            _ => drop(self.site.call("PUT /v1/kv/unrelated", &case.path)),
        }
        let browser = &self.browser;
        if rival.is_some() && browser.value("[name=version]").is_some_and(|version| !version.is_empty()) {
            wait_for_note(browser, "outdated");
        }
        self.assert_text(case);

        let was_made = self.is_made(case);
        browser.double_click("main form button");
        if has(browser, "#refusal") {
            self.assert_text(case);
            // The rival's deletion may be the intended change, and take effect only now.
            let is_moot = event == Event::Deletion && case.effect.count == 0;
            assert!(is_moot || self.is_made(case) == was_made, "a refused form has changed something");
            if own_token.is_some() {
                self.sign_in(MASTER);
            }
            let is_forgotten = event == Event::Restart && case.needs_failed_member;
            if is_moot || is_forgotten || was_made || rival.is_some_and(|rival| rival.is_final) {
                return;
            }
            self.send_until_taken(case);
        } else {
            assert!(rival.is_none(), "the form was taken in spite of a conflict");
        }
        eventually("the intended change", || self.is_made(case), |is_made| *is_made);
        if let Some(revoked) = rival.and_then(|rival| rival.revokes) {
            assert!(!self.site.observe(&case.effect.path).contains(revoked), "{revoked} is back");
        }
    }

    fn fill_in(&self, case: &Case) {
        let browser = &self.browser;
        let address = page(&self.site.ui, &format!("dc1/{}", case.path));
        let has_form = || {
            browser.open(&address);
            has(browser, "main > form[method=post]") && case.typed.iter().all(|(field, _)| has(browser, field))
        };
        eventually("the form", has_form, |has_form| *has_form);
        for (field, text) in &case.typed {
            browser.fill(field, "");
            browser.press_slowly(text, KEY_PAUSE);
        }
        if has(browser, "[name=reviewed]") {
            browser.click("main form button");
        }
        confirm(browser);
    }

    /// Confirms and sends the form until it is taken. After a restart, it may take the agent a moment to draw it.
    fn send_until_taken(&self, case: &Case) {
        let browser = &self.browser;
        let send = || {
            eventually("the form", || has(browser, "main > form"), |has_form| *has_form);
            self.assert_text(case);
            confirm(browser);
            browser.click("main form button");
            browser.run("return document.getElementById('refusal')?.innerText")
        };
        eventually("no refusal", send, |refusal| refusal.is_null());
    }

    #[track_caller]
    fn assert_text(&self, case: &Case) {
        for (field, text) in &case.typed {
            assert_eq!(self.browser.value(field).as_ref(), Some(text), "the text in {field}");
        }
    }

    fn is_made(&self, case: &Case) -> bool {
        let path = &case.effect.path;
        let state = if path.starts_with("/ui/") {
            self.browser.run_async(&format!("fetch({}).then(it => it.text()).then(done)", json!(path))).to_string()
        } else {
            self.site.observe(path)
        };
        state.matches(&case.effect.text).count() == case.effect.count
    }
}

//! Compares what only pages have: headers, headings, paging, order, links, and the parts of a node or a key.

use std::net::{IpAddr, SocketAddr};

use super::findings::{Findings, Kind};
use super::rows::{self, Pairing, cells, number_in};
use crate::truth::details;
use crate::truth::lists::{Row, URGENCY, View};
use crate::truth::model::Truth;
use crate::truth::observe::pages::{Attention, Pages, Visit};
use crate::truth::scenario::{Reader, Status};

/// The rows of each page of a list but the last.
const PAGE_ROWS: usize = 100;

pub(super) fn compare(found: &mut Findings, truth: &Truth, reader: Reader, pages: &Pages) {
    let checks = Status::ALL.map(|status| truth.checks().filter(|check| check.status == status).count());
    let failed = truth.members.values().filter(|member| member.status == "failed").count();
    for (url, visit) in &pages.visits {
        let problems = visit.problems.replace("checks", "check").replace("members", "member");
        for (phrase, count) in [("✖ # check", checks[0]), ("▲ # check", checks[1]), ("✖ # member", failed)] {
            rows::count(found, &format_args!("the header of {url}"), &problems, phrase, count);
        }
        paging(found, url, visit);
        addresses(found, url, visit);
    }
    for (subject, parts) in &pages.details {
        let true_parts = subject.parts(truth);
        let pairing = Pairing::new(details::KEY, parts, &Vec::from_iter(&true_parts));
        rows::compare(found, &format_args!("the page of {subject:?}"), details::KEY, &pairing);
    }
    if let Some(Attention { heading, rows }) = &pages.attention {
        let place = "Needs attention on its page";
        rows::count(found, &place, heading, "attention #", *rows);
        for (status, count) in Status::ALL.into_iter().zip(checks) {
            rows::count(found, &place, heading, &format!("# {}", status.word()), count);
        }
    }
    links(found, reader, pages);
}

/// The title of a list counts its statuses, and failures come first.
pub(super) fn listing(found: &mut Findings, view: &View, title: &str, rows: &[&Row], pairing: &Pairing<'_>) {
    for word in view.list.counted {
        let has_word = |row: &Row| row.get("state").or(row.get("status")).is_some_and(|it| it == word);
        let share = |row: &&Row| row.get(*word).map_or(usize::from(has_word(row)), |it| it.parse().expect("a number"));
        rows::count(found, view, title, &format!("# {word}"), rows.iter().map(share).sum());
    }
    let late = pairing.pairs.array_windows().find(|[(_, one), (_, next)]| one.get(URGENCY) > next.get(URGENCY));
    let example = || format!("{:?}", late.map(|rows| rows.map(|(_, row)| cells(view.list.key, row))));
    found.expect(late.is_none(), Kind::WrongOrder, view, example);
}

/// A page has its share of the rows that the list counts, and a link to the rest.
fn paging(found: &mut Findings, url: &str, visit: &Visit) {
    let Some(count) = number_in(&visit.filter, "Filter #") else { return };
    let Ok(count) = count.replace(',', "").parse::<usize>() else { return found.unknown += 1 };
    let number = url.split(['?', '&']).find_map(|pair| pair.strip_prefix("page=")?.parse().ok()).unwrap_or(1);
    let rest = count.saturating_sub((number - 1) * PAGE_ROWS);
    let is_right = visit.rows == rest.min(PAGE_ROWS) && visit.has_next == (rest > PAGE_ROWS);
    let example = || format!("it counts {count}, and has {} rows; a next page: {}", visit.rows, visit.has_next);
    found.expect(is_right, Kind::WrongCount, &url, example);
}

fn addresses(found: &mut Findings, url: &str, visit: &Visit) {
    let host = |text: &String| text.parse::<IpAddr>().or_else(|_| text.parse().map(|it: SocketAddr| it.ip())).ok();
    if !visit.sorted_addresses.is_empty() {
        let is_sorted = visit.sorted_addresses.iter().map(host).is_sorted();
        found.expect(is_sorted, Kind::WrongOrder, &url, || visit.sorted_addresses.join(" "));
    }
}

/// A link leads to a page, and to its place on that page. The limited token may be refused there.
fn links(found: &mut Findings, reader: Reader, pages: &Pages) {
    for (link, source) in &pages.links {
        let (url, anchor) = link.split_once('#').unzip();
        let Some(Visit { status, anchors, .. }) = pages.visits.get(url.unwrap_or(link)) else { continue };
        let is_refused = *status == 403 && reader == Reader::Limited;
        let exists = *status == 200 && anchor.is_none_or(|anchor| anchors.contains(anchor));
        found.expect(exists || is_refused, Kind::DeadLink, source, || format!("{reader:?}: {link} has {status}"));
    }
}

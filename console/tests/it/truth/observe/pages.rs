//! Visits pages. Each visit also records what any page has: its header, its number of rows, and its links.

use std::collections::{BTreeMap, BTreeSet};

use agent_launcher::web::{Element, Page, Visitor};
use rand::rngs::SmallRng;
use rand::seq::IteratorRandom;

use super::html;
use super::{Statement, Table};
use crate::truth::console::now;
use crate::truth::details::Subject;
use crate::truth::lists::Row;
use crate::truth::site::escaped;

const ROOT: &str = "/ui/dc1/";

/// The contents of the pages besides their lists.
#[derive(Clone, Default)]
pub(in crate::truth) struct Pages {
    /// By address.
    pub(in crate::truth) visits: BTreeMap<String, Visit>,
    /// The address of each link, with a page that has it.
    pub(in crate::truth) links: BTreeMap<String, String>,
    pub(in crate::truth) details: Vec<(Subject, Vec<Row>)>,
    pub(in crate::truth) attention: Option<Attention>,
}

#[derive(Clone)]
pub(in crate::truth) struct Visit {
    pub(in crate::truth) status: u16,
    /// The numbers of problems in the header.
    pub(in crate::truth) problems: String,
    /// The text of the form that filters a list.
    pub(in crate::truth) filter: String,
    pub(in crate::truth) rows: usize,
    pub(in crate::truth) has_next: bool,
    /// The cells of the column ADDRESS, if the rows ascend by it.
    pub(in crate::truth) sorted_addresses: Vec<String>,
    pub(in crate::truth) anchors: BTreeSet<String>,
}

#[derive(Clone)]
pub(in crate::truth) struct Attention {
    pub(in crate::truth) heading: String,
    pub(in crate::truth) rows: usize,
}

pub(super) struct Browser {
    visitor: Visitor,
    pub(super) seen: Pages,
}

impl Browser {
    pub(super) fn new(address: &str, token: &str) -> Self {
        Self { visitor: Visitor::at(address).with_token(token), seen: Pages::default() }
    }

    /// Reads a list from its first page to its last. The remarks are its title, or the reason why it has none.
    pub(super) fn list(&mut self, path: &str, headers: &[(&str, &str)], filter: &str) -> Table {
        let query = if filter.is_empty() { String::new() } else { format!("?filter={}", escaped(filter)) };
        let mut page = self.visit(&format!("{ROOT}{}{query}", escaped(path)));
        let remarks = page.document.first("main .title").map_or_else(|| page.text(), heading);
        let mut rows = html::rows(&page, headers);
        while let Some(next) = page.document.first("a[rel=next]") {
            page = self.visit(&page.target(next));
            rows.extend(html::rows(&page, headers));
        }
        // The filter of a folder also searches its subfolders, which no other view of it does.
        if path.starts_with("kv/") && !filter.is_empty() {
            rows.retain(|row| !row["name"].trim_end_matches('/').contains('/'));
        }
        Table { rows, remarks, code: None, at: now() }
    }

    pub(super) fn detail(&mut self, subject: Subject) {
        let parts = match &subject {
            Subject::Node(node) => html::node_parts(&self.visit(&format!("{ROOT}nodes/{}", escaped(node)))),
            Subject::Key(key) => html::key_parts(&self.visit(&format!("{ROOT}kv/{}/edit", escaped(key)))),
        };
        self.seen.details.push((subject, parts));
    }

    pub(super) fn overview(&mut self) -> Vec<Statement> {
        let page = self.visit("/ui/");
        let panel = page.document.first("section[aria-labelledby=attention]").unwrap_or_else(|| panic!("{page:?}"));
        let statements = html::statements(panel);
        let heading = panel.first("header").map(heading).unwrap_or_default();
        self.seen.attention = Some(Attention { heading, rows: statements.len() });
        statements
    }

    /// Follows up to `count` new links of each shape, also those of the pages that it reaches.
    pub(super) fn follow_links(&mut self, rng: &mut SmallRng, count: usize) {
        let mut followed = BTreeSet::new();
        loop {
            let mut by_shape: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
            let targets = self.seen.links.keys().map(|link| link.split('#').next().unwrap_or_default());
            for url in targets.filter(|url| !self.seen.visits.contains_key(*url)) {
                by_shape.entry(shape(url)).or_default().insert(url.to_owned());
            }
            by_shape.retain(|shape, _| !followed.contains(shape));
            if by_shape.is_empty() {
                return;
            }
            for (shape, urls) in by_shape {
                urls.iter().sample(rng, count).into_iter().for_each(|url| drop(self.visit(url)));
                followed.insert(shape);
            }
        }
    }

    fn visit(&mut self, url: &str) -> Page {
        let page = self.visitor.open(url);
        let document = &page.document;
        let is_by_address = document.text_of("th[aria-sort=ascending] a") == "ADDRESS";
        let addresses = if is_by_address { html::rows(&page, &[("ADDRESS", "address")]) } else { Vec::new() };
        let id = |element: &Element| element.attribute("id").map(str::to_owned);
        let visit = Visit {
            status: page.status,
            problems: document.first(".problems").map(spaced).unwrap_or_default(),
            filter: document.first("form[role=search]").map(spaced).unwrap_or_default(),
            rows: document.all("tbody tr").len(),
            has_next: document.first("a[rel=next]").is_some(),
            sorted_addresses: addresses.into_iter().filter_map(|mut row| row.remove("address")).collect(),
            anchors: document.all("[id]").into_iter().filter_map(id).collect(),
        };
        self.seen.visits.insert(url.to_owned(), visit);
        // The other links lead to the pages of other agents.
        for link in page.links().into_iter().filter(|link| link.starts_with('/')) {
            self.seen.links.entry(link).or_insert_with(|| url.to_owned());
        }
        page
    }
}

/// The texts of the children with blanks between them, as a row of boxes shows them.
fn spaced(element: &Element) -> String {
    element.elements().map(Element::text).collect::<Vec<_>>().join(" ")
}

/// Like [`spaced`], without glyphs.
fn heading(element: &Element) -> String {
    spaced(&element.without("[aria-hidden]"))
}

/// The kind of a page: its section, its action, and its column to sort by or the name of its first parameter.
fn shape(url: &str) -> String {
    let (path, query) = url.split_once('?').unwrap_or((url, ""));
    let segments: Vec<&str> = path.strip_prefix(ROOT).unwrap_or_default().split('/').collect();
    let last = segments[segments.len() - 1];
    let has_action = segments.len() > 2 && last.chars().all(|c| c.is_ascii_lowercase() || c == '-');
    let action = if has_action { last } else { "" };
    let parameter = if query.starts_with("sort=address") { "address" } else { query.split('=').next().unwrap_or("") };
    format!("{} {} {action} {parameter}", segments[0], segments.len().min(3))
}

//! Collects what verbs, screens and pages show to one token. It judges nothing.

pub(super) mod filters;
pub(super) mod groups;
mod html;
pub(super) mod pages;
pub(super) mod screen;
mod table;
pub(super) mod verb;

use std::collections::BTreeMap;

use crossterm::event::KeyCode;
use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::IteratorRandom;
use serde_json::Value;

use self::filters::Trial;
use self::groups::Groups;
use self::pages::{Browser, Pages};
use super::console::{Console, now};
use super::details::Subject;
use super::groups::GROUPINGS;
use super::lists::{LISTS, List, Row, Surface, View};
use super::model::{Time, Truth};
use super::scenario::{CLIENTS, FULL_FOLDER, Instance, Reader, Status};
use super::site::{Program, Site, token_of_reader};

/// The rows that the screen of events is given room for. The history has fewer.
const EVENTS_MAX: usize = 120;
/// Most filters leave fewer rows, and a small screen is drawn sooner.
const FEW_ROWS: usize = 12;
/// The time that a screen gets to fetch its rows, and the most that it gets while it is empty or does not know all.
const FETCH_TIME: Time = 1_000;
const FETCH_TIME_MAX: Time = 20_000;

#[derive(Clone)]
pub(super) struct Observations {
    pub(super) program: Program,
    pub(super) reader: Reader,
    pub(super) lists: Vec<(Vec<Listing>, Vec<Trial>)>,
    /// One for each of `GROUPINGS`.
    pub(super) groups: Vec<Groups>,
    pub(super) timelines: Vec<Timeline>,
    /// The words of the Overview.
    pub(super) overview: String,
    pub(super) statements: Vec<Statement>,
    pub(super) impacts: Vec<Impact>,
    pub(super) waits: Vec<Wait>,
    pub(super) pages: Pages,
}

#[derive(Clone, Default)]
pub(super) struct Table {
    pub(super) rows: Vec<Row>,
    /// The text around the rows.
    pub(super) remarks: String,
    /// The exit code of a verb.
    pub(super) code: Option<i32>,
    pub(super) at: Time,
}

#[derive(Clone)]
pub(super) struct Listing {
    pub(super) view: View,
    pub(super) table: Table,
}

#[derive(Clone)]
pub(super) struct Timeline {
    pub(super) source: Source,
    pub(super) selection: Selection,
    /// Oldest first.
    pub(super) table: Table,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    /// The console that has watched the history.
    Witness,
    /// A console that was opened for this look.
    Latecomer,
    Events,
    Changes,
    Report,
}

/// The filter of a timeline.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Selection {
    All,
    /// `time>HH:MM`
    After {
        minute: Time,
    },
    /// The text of a row.
    Text(String),
}

/// A finding of the doctor, or a row of "Needs attention".
#[derive(Clone, Debug)]
pub(super) struct Statement {
    pub(super) place: &'static str,
    pub(super) subject: String,
    pub(super) text: String,
    pub(super) is_warning: bool,
}

#[derive(Clone)]
pub(super) struct Impact {
    /// The nodes that were asked about, and those that the answer names.
    pub(super) asked: Vec<String>,
    pub(super) named: Vec<String>,
    pub(super) services: Table,
    pub(super) locks: Table,
    /// The voters that are up after the crash of the nodes.
    pub(super) voters_up: Option<u64>,
}

/// One way to wait until all instances of a service pass.
#[derive(Clone)]
pub(super) struct Wait {
    pub(super) service: String,
    pub(super) flags: String,
    /// Whether the answer needs the rows that ACLs hide.
    pub(super) needs_all_rows: bool,
    pub(super) in_the_way: Table,
}

/// How much a look reads.
#[derive(Clone, Copy)]
pub(super) struct Effort {
    /// The most filters for each list.
    pub(super) trials: usize,
    /// The share of the runs of `get` that are made, since each takes as long as ten screens. The full token gets each
    /// list as JSON in any case.
    pub(super) verbs: f64,
    /// The most pages of nodes, and of keys, whose parts are read.
    pub(super) details: usize,
    /// The most further links of each shape that are followed.
    pub(super) links: usize,
    /// The most pages that each token holds open during the history.
    pub(super) open_pages: usize,
}

pub(super) struct Observer<'a> {
    pub(super) site: &'a Site,
    pub(super) reader: Reader,
    /// With the full token, the console that has watched the history.
    pub(super) console: &'a mut Console,
    /// The truth tells only what to ask for, and how much room the answer needs.
    pub(super) truth: &'a Truth,
    pub(super) rng: &'a mut SmallRng,
    pub(super) effort: Effort,
}

impl Observer<'_> {
    pub(super) fn observe(mut self) -> Observations {
        let (overview, mut statements) = self.overview();
        statements.extend(self.doctor());
        let timelines = self.timelines();
        let mut browser = Browser::new(&self.site.http(&self.site.asked), token_of_reader(self.reader));
        let lists = LISTS.iter().map(|list| self.list(list, &mut browser)).collect();
        let groups = GROUPINGS.iter().map(|grouping| self.groups(grouping)).collect();
        if self.site.program.is_ours() {
            statements.extend(browser.overview());
            self.subjects().into_iter().for_each(|subject| browser.detail(subject));
            browser.follow_links(self.rng, self.effort.links);
        }
        let impacts = self.impacts();
        let waits = self.waits();
        Observations {
            program: self.site.program,
            reader: self.reader,
            lists,
            groups,
            timelines,
            overview,
            statements,
            impacts,
            waits,
            pages: browser.seen,
        }
    }

    /// Draws the nodes and keys whose pages are read. Each member is among them.
    fn subjects(&mut self) -> Vec<Subject> {
        let Truth { members, keys, .. } = self.truth;
        let others = self.truth.nodes().map(|node| &node.name).filter(|name| !members.contains_key(*name));
        let nodes = members.keys().chain(others.sample(self.rng, self.effort.details));
        let keys = keys.keys().filter(|key| !key.starts_with(FULL_FOLDER)).sample(self.rng, self.effort.details);
        nodes.cloned().map(Subject::Node).chain(keys.into_iter().cloned().map(Subject::Key)).collect()
    }

    fn list(&mut self, list: &'static List, browser: &mut Browser) -> (Vec<Listing>, Vec<Trial>) {
        let rows = (list.rows)(self.truth);
        // The page of nodes has those of the catalog alone only while no member has left.
        let has_left = self.truth.members.values().any(|member| member.status == "left");
        let has_pages = self.site.program.is_ours() && !(has_left && list.name == "catalog-nodes");
        let exists = |view: &View| {
            let is_empty = view.service.is_some() && view.part(&rows).is_empty();
            !is_empty && (has_pages || !matches!(view.surface, Surface::Page(_)))
        };
        let views: Vec<View> = list.views().into_iter().filter(exists).collect();
        let mut listings = Vec::new();
        for view in views {
            let is_essential = self.reader == Reader::Full && view.surface == Surface::Json;
            if is_essential || self.draws(&view) {
                let table = self.read(browser, &view, view.part(&rows).len(), &[""]).remove(0);
                listings.push(Listing { view, table });
            }
        }
        // The columns of Raft change with each entry of the log.
        let has_trials = self.reader == Reader::Full && list.name != "raft";
        let mut trials = filters::draw(self.rng, &listings, if has_trials { self.effort.trials } else { 0 });
        for (at, Listing { view, table }) in listings.iter().enumerate() {
            let is_tried = |_: &&mut Trial| view.surface != Surface::Text && self.draws(view);
            let tried: Vec<&mut Trial> = trials.iter_mut().filter(is_tried).collect();
            let filters: Vec<&str> = tried.iter().map(|trial| trial.filter.as_str()).collect();
            let results =
                if filters.is_empty() { Vec::new() } else { self.read(browser, view, table.rows.len(), &filters) };
            for (trial, result) in tried.into_iter().zip(results) {
                trial.results.insert(at, result);
            }
        }
        (listings, trials)
    }

    /// Draws whether to read a view.
    fn draws(&mut self, view: &View) -> bool {
        !matches!(view.surface, Surface::Json | Surface::Text) || self.rng.random_bool(self.effort.verbs)
    }

    /// Reads a view that has up to `rows` rows, once for each filter. An empty one is none.
    fn read(&mut self, browser: &mut Browser, view: &View, rows: usize, filters: &[&str]) -> Vec<Table> {
        let List { name, columns, headers, .. } = view.list;
        let filters = filters.iter().copied();
        match &view.surface {
            Surface::Json => filters.map(|filter| self.get(name, filter, &["--json"]).json_table()).collect(),
            Surface::Text => filters.map(|filter| self.get(name, filter, &[]).text_table()).collect(),
            Surface::Page(path) => filters.map(|filter| browser.list(path, headers, filter)).collect(),
            Surface::Screen(title) => {
                screen::run(self.console, view.service.or(view.list.screen).unwrap_or(name));
                screen::focus(self.console, title);
                screen::zoomed(self.console, |console| {
                    let read = |console: &mut Console, rows| screen::pane(console, title, columns, rows);
                    let whole = settled(console, rows > 0, |console| read(console, rows));
                    let narrowed = |console: &mut Console| {
                        let few = read(console, FEW_ROWS);
                        if few.rows.len() < FEW_ROWS { few } else { read(console, rows) }
                    };
                    let table = |filter: &str| {
                        if filter.is_empty() { whole.clone() } else { screen::filtered(console, filter, narrowed) }
                    };
                    filters.map(table).collect()
                })
            }
        }
    }

    fn timelines(&mut self) -> Vec<Timeline> {
        let on_screen = if self.reader == Reader::Full { Source::Witness } else { Source::Latecomer };
        let sources = [on_screen, Source::Events, Source::Changes, Source::Report];
        let mut timelines = Vec::from(sources.map(|source| self.timeline(source, Selection::All)));
        if self.reader == Reader::Full {
            let minute = self.truth.began / 60_000 + 1;
            for at in 0..2 {
                let Timeline { source, table, .. } = &timelines[at];
                let newest = table.rows.iter().rev().find(|row| row["kind"] == "check" && !row["text"].contains("  "));
                let selections =
                    [Some(Selection::After { minute }), newest.map(|row| Selection::Text(row["text"].clone()))];
                let source = *source;
                timelines.extend(selections.into_iter().flatten().map(|selection| self.timeline(source, selection)));
            }
        }
        timelines
    }

    fn timeline(&mut self, source: Source, selection: Selection) -> Timeline {
        let filter = selection.filter();
        let table = match source {
            Source::Witness | Source::Latecomer => {
                screen::run(self.console, "events");
                self.console.watch(if filter.is_empty() { FETCH_TIME + self.site.program.lateness() } else { 0 });
                let read = |console: &mut Console| screen::pane(console, "Events", &[], EVENTS_MAX);
                if filter.is_empty() { read(self.console) } else { screen::filtered(self.console, &filter, read) }
            }
            Source::Events => self.get("events", &filter, &["--json"]).json_table(),
            Source::Changes => {
                let mut table = self.get("changes", &filter, &["--json"]).json_table();
                table.rows.reverse();
                table
            }
            Source::Report => {
                let output = self.verb(&["report", "-"]);
                let head = output.text.split("<h2>").next().unwrap_or_default();
                Table { remarks: html::text(head), ..output.with_rows(html::events(&output.text)) }
            }
        };
        Timeline { source, selection, table }
    }

    fn overview(&mut self) -> (String, Vec<Statement>) {
        self.console.press(KeyCode::Char('1'));
        self.console.watch(2 * FETCH_TIME + self.site.program.lateness());
        let columns = ["kind", "subject", "text"];
        let attention = screen::pane(self.console, "Needs attention", &columns, EVENTS_MAX);
        let statement = |row: &Row| Statement {
            place: "Needs attention",
            subject: row["subject"].clone(),
            text: row["text"].clone(),
            is_warning: false,
        };
        (screen::whole(self.console, 24), attention.rows.iter().map(statement).collect())
    }

    fn doctor(&mut self) -> Vec<Statement> {
        let mut statements = Vec::new();
        let findings = self.verb(&["doctor", "--json"]).json();
        let mut findings: Vec<&Value> = findings.as_array().expect("the doctor's findings").iter().collect();
        while let Some(finding) = findings.pop() {
            let field = |name: &str| finding[name].as_str().unwrap_or_default().to_owned();
            let is_warning = field("severity") != "advice";
            statements.push(Statement {
                place: "doctor",
                subject: field("subject"),
                text: field("evidence"),
                is_warning,
            });
            findings.extend(finding["effects"].as_array().into_iter().flatten());
        }
        statements
    }

    /// Asks about a server, a client and two nodes without an agent; then about a rack with a client, and each rack.
    fn impacts(&mut self) -> Vec<Impact> {
        let mut impacts = Vec::new();
        for node in ["srv-1", CLIENTS[0], "rack 7", "full-disk"] {
            let output = self.verb(&["impact", node, "--json"]);
            impacts.push(impact(vec![node.to_owned()], &output, &output.json()));
        }
        let mut racks: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for node in self.truth.nodes() {
            if let Some(rack) = node.meta.get("rack") {
                racks.entry(rack).or_default().push(node.name.clone());
            }
        }
        let output = self.verb(&["impact", "--filter", &format!("meta.rack=r1 or node={}", CLIENTS[0]), "--json"]);
        let nodes = racks.get("r1").into_iter().flatten().cloned().chain([CLIENTS[0].to_owned()]);
        impacts.push(impact(nodes.collect(), &output, &output.json()));
        let output = self.verb(&["impact", "--group", "meta.rack", "--json"]);
        let groups = output.json();
        impacts.extend(racks.into_values().enumerate().map(|(at, nodes)| impact(nodes, &output, &groups[at])));
        impacts
    }

    /// Waits in three ways for a service whose instances all pass, and for one that has others.
    fn waits(&mut self) -> Vec<Wait> {
        let truth = self.truth;
        let mut waits = Vec::new();
        for is_ready in [true, false] {
            let passes = |instances: &[&Instance]| instances.iter().all(|it| truth.status(it) == Status::Passing);
            let fitting = truth.services().into_iter().filter(|(_, instances)| passes(instances) == is_ready);
            let (service, instances) = fitting.choose(self.rng).expect("a service of each kind");
            let of_service = format!("service=={}", filters::quoted(service));
            let passing = format!("{of_service} status=passing");
            let failing = format!("{of_service} status!=passing");
            let count = instances.len().to_string();
            for (flags, needs_all_rows) in [
                (vec!["--filter", &passing, "--count", &count], false),
                (vec!["--filter", &failing, "--count", "none"], true),
                (vec!["--filter", &of_service, "--all", "status=passing", "--partial"], false),
            ] {
                let output = self.verb(&[&["wait", "instances", "--timeout", "2s", "--json"], &flags[..]].concat());
                let in_the_way = output.with_rows(verb::rows(&output.json()["InTheWay"]));
                waits.push(Wait { service: service.to_owned(), flags: flags.join(" "), needs_all_rows, in_the_way });
            }
        }
        waits
    }

    fn get(&mut self, list: &str, filter: &str, flags: &[&str]) -> verb::Output {
        let filter = if filter.is_empty() { &[][..] } else { &["--filter", filter] };
        self.verb(&[&["get", list], filter, flags].concat())
    }

    fn verb(&mut self, arguments: &[&str]) -> verb::Output {
        let output = verb::run(self.site, token_of_reader(self.reader), arguments);
        self.console.catch_up();
        output
    }
}

impl Selection {
    pub(super) fn filter(&self) -> String {
        match self {
            Self::All => String::new(),
            Self::After { minute } => format!("time>{:02}:{:02}", minute / 60 % 24, minute % 60),
            Self::Text(text) => filters::quoted(text),
        }
    }
}

fn impact(asked: Vec<String>, output: &verb::Output, json: &Value) -> Impact {
    let [services, locks] = ["Services", "Locks"].map(|it| output.with_rows(verb::rows(&json["ServiceImpact"][it])));
    let named = json["Nodes"].as_array().into_iter().flatten().filter_map(Value::as_str).map(str::to_owned).collect();
    Impact { asked, named, services, locks, voters_up: json["AfterCrash"]["VotersUp"].as_u64() }
}

/// Reads a pane once the console has had the time to fetch its rows.
fn settled(console: &mut Console, has_rows: bool, read: impl Fn(&mut Console) -> Table) -> Table {
    let deadline = now() + FETCH_TIME_MAX;
    loop {
        console.watch(FETCH_TIME);
        let table = read(console);
        let is_awaited = has_rows && table.rows.is_empty() && !table.remarks.contains("acl:read");
        let is_counted = table.rows.iter().all(|row| row.get("instances").is_none_or(|count| count != "?"));
        if (is_counted && !is_awaited) || now() > deadline {
            return table;
        }
    }
}

//! The latest events of the cluster, as far as this agent has them.

use maud::{Html, html};
use shared_acl::Resource;
use shared_cluster::mark::Mark;
use shared_cluster::wording::event_text;
use shared_events::{Body, Event, KINDS, Level};
use shared_i18n::t;
use shared_lists::field::{Field, Kind, Row, RowField};
use shared_lists::filter::Filter;
use shared_lists::value::Value;

use crate::elements::{self, Clock, Column, column, glyph, member_link, text};
use crate::links::{ListAddress, ROWS, query};
use crate::request::{Drawn, PageRequest, PageResult, Scene, View};

/// The resources that the list of events is about, for the note on what a token may not read.
const SHOWN: &[Resource] = &[Resource::Node, Resource::Service, Resource::Session, Resource::Key, Resource::Event];

const COLUMNS: &[Column] = &[
    column("TIME", "", "tight"),
    column("NODE", "", "tight rank-1"),
    column("KIND", "", "tight rank-2"),
    column("EVENT", "", "wide"),
];

/// How many preceding lines are searched for the same text, to merge repeats: each server reports a new leader, for
/// example.
const REPEATED_WITHIN: usize = 12;

/// An event with the text that describes it.
pub(super) struct Line {
    pub(super) event: Event,
    pub(super) mark: Mark,
    pub(super) text: String,
    /// How many events with the same text were merged into this line.
    pub(super) times: u32,
}

pub(crate) async fn page(request: PageRequest) -> PageResult {
    request.reader.require_servers()?;
    let address = request.list_address(&["kind"]);
    let kind = address.others.first().and_then(|(_, kind)| KINDS.into_iter().find(|known| known == kind));
    let filter = Filter::of::<&Line>(&address.filter);
    // One more than the page shows, to know whether there is a next one.
    let rows = lines(&request, kind, |line| filter.admits(&line), address.skip() as usize, ROWS as usize + 1);
    View::new(move |scene| Drawn { title: t!("Events").to_owned(), content: draw(scene, &address, kind, &rows) })
        .reply()
}

/// Returns the newest events that the user may see, described in the user's language. Events without a description are
/// skipped, as are changes of gossip tags unless a kind is given. Repeated texts are merged.
pub(super) fn lines(
    request: &PageRequest,
    kind: Option<&'static str>,
    admits: impl Fn(&Line) -> bool,
    skip: usize,
    count: usize,
) -> Vec<Line> {
    let kinds = match kind {
        Some(kind) => [kind].into(),
        None => KINDS.into_iter().filter(|kind| !matches!(*kind, "log" | "replication")).collect(),
    };
    let newest = request.web.agent.events.newest(&agent_stream::Filter {
        kinds,
        level: Level::Info,
        node: None,
        own_only: false,
    });
    let is_routine = |event: &Event| matches!(&event.body, Body::Member(event) if event.changes_only_tags());
    let newest = newest.filter_map(|event| request.reader.readable(event));
    let newest = newest.filter(|event| kind.is_some() || !is_routine(event));
    request.say(|| {
        let lines = newest.filter_map(|event| {
            let (mark, text) = event_text::line(&event.body)?;
            Some(Line { event, mark, text, times: 1 })
        });
        let mut merged: Vec<Line> = Vec::new();
        for line in lines.filter(|line| admits(line)) {
            let recent = merged.len().saturating_sub(REPEATED_WITHIN);
            if let Some(same) = merged[recent..].iter_mut().find(|known| known.text == line.text) {
                same.times += 1;
            } else if merged.len() == skip + count {
                break;
            } else {
                merged.push(line);
            }
        }
        merged.drain(..skip.min(merged.len()));
        merged
    })
}

impl<'a> Row<'a> for &'a Line {
    const FIELDS: &'a [RowField<'a, Self>] = &[
        RowField::new(Field::new(Kind::Time, &["time"]), |line| Value::Clock(line.event.time)),
        RowField::new(Field::text(&["node", "from"]), |line| line.event.node.as_str().into()),
        RowField::new(Field::text(&["kind"]), |line| line.event.body.kind().into()),
        RowField::new(Field::text(&["event", "what", "text"]), |line| Value::prose(line.text.as_str())),
    ];
    const ORDER: &'static str = "time";
}

fn draw(scene: &Scene<'_>, address: &ListAddress, kind: Option<&str>, rows: &[Line]) -> Html {
    let has_more = rows.len() > ROWS as usize;
    let shown = &rows[..rows.len().min(ROWS as usize)];
    let link = |kind: &str| query([("filter", address.filter.as_str()), ("kind", kind)]);
    let page = |page: u32| address.with("", page);
    html! {
        div .title {
            h1 { (t!("Events")) }
            nav .actions aria-label=(t!("Kinds")) {
                a href=(link("")) aria-current=[kind.is_none().then_some("true")] { (t!("all")) }
                @for name in KINDS.into_iter().filter(|name| *name != "replication") {
                    a href=(link(name)) aria-current=[(kind == Some(name)).then_some("true")] { (name) }
                }
            }
        }
        (elements::search(address, "", rows.is_empty(), &elements::FilterHelp { example: "node=web-1", fields: <&Line>::fields() }))
        (elements::partial(scene, SHOWN))
        (elements::table(COLUMNS, address, "", shown.iter().map(|row| event_row(scene, row))))
        @let is_filtered = kind.is_some() || !address.filter.is_empty();
        @if rows.is_empty() { (elements::empty(scene, SHOWN, u32::from(is_filtered), t!("no events"))) }
        nav .tools aria-label=(t!("Pages of the list")) {
            @if address.page > 0 { a rel="prev" href=(page(address.page - 1)) { "← " (t!("newer")) } }
            @if has_more { a rel="next" href=(page(address.page + 1)) { (t!("older")) " →" } }
        }
    }
}

pub(super) fn event_row(scene: &Scene<'_>, row: &Line) -> Html {
    let Line { event, mark, text: words, times } = row;
    html! {
        tr data-key=(event.id) {
            td .tight { (Clock(event.time)) }
            td .tight .rank-1 { (member_link(scene, &event.node)) }
            td .tight .rank-2 { (event.body.kind()) }
            td .wide { (glyph(*mark)) " " (text(words)) @if *times > 1 { " " span .faint { (times) "x" } } }
        }
    }
}

//! Parts of pages: marks, times, tables. Pure. Text from agents passes [`text`], which shows characters that would hide
//! or reorder it; `maud` escapes the rest.

use std::borrow::Cow;

use agent_store::list::{HealthCounts, ListPage};
use maud::{Html, Output, ToHtml, html};
use shared_acl::Resource;
use shared_cluster::mark::Mark;
use shared_i18n::t;
use shared_lists::field::{Field, Kind, usual_names};
use shared_lists::filter::{self, Filter, TEXT_MAX};
use shared_lists::value::{Now, Value};
use shared_text::format;
use shared_time::WallTime;

use super::links::{Links, ListAddress, ROWS};
use super::request::Scene;

/// Makes text from agents and their users safe to display, by revealing characters that would hide or reorder it.
pub(super) fn text(text: &str) -> Cow<'_, str> {
    format::clean(text)
}

/// A name, in quotes if it could otherwise be taken for another.
pub(super) fn shown(name: &str) -> Cow<'_, str> {
    shared_lists::shown::name(name)
}

/// The text of a field that is no age or time.
pub(super) fn cell(value: Value<'_>) -> String {
    text(&value.text(Now::default())).into_owned()
}

/// The first tags, which are as many as a row has room for.
pub(super) fn first_tags(tags: &[String]) -> Html {
    const TAGS_MAX: usize = 20;
    html! {
        @for tag in tags.iter().take(TAGS_MAX) { span .tag { (shared_lists::shown::item(tag)) } " " }
        (omitted(tags.len(), TAGS_MAX))
    }
}

/// Draws `and 3 more` after the first `shown` of `total` things, unless these are all.
pub(super) fn omitted(total: usize, shown: usize) -> Html {
    html! { @if total > shown { span .faint { (more(total - shown)) } } }
}

pub(super) fn more(count: usize) -> String {
    t!("and {count} more", count = format::count(count as u64))
}

/// A name from the past, as a link if it is that of a member. Others have no page: a server's name in the WAN pool, or
/// a member that was reaped or refused.
pub(super) fn member_link(scene: &Scene<'_>, name: &str) -> Html {
    html! {
        @if scene.cluster.member(name).is_some() { a href=(scene.links.node(name)) { (shown(name)) } }
        @else { span { (shown(name)) } }
    }
}

/// Class and glyph of a mark. The colours are in the style sheet.
fn sign(mark: Mark) -> (&'static str, &'static str) {
    match mark {
        Mark::Good => ("good", "●"),
        Mark::Leader => ("leader", "★"),
        Mark::Candidate => ("candidate", "◆"),
        Mark::Suspect => ("suspect", "◐"),
        Mark::Warning => ("warning", "▲"),
        Mark::Failed => ("failed", "✖"),
        Mark::Quiet => ("quiet", "○"),
        Mark::Unknown => ("unknown", "?"),
    }
}

pub(super) fn class(mark: Mark) -> &'static str {
    sign(mark).0
}

/// `✖ failed`, in the colour of the mark. Screen readers get the word alone.
pub(super) fn marked(mark: Mark, word: &str) -> Html {
    let (class, glyph) = sign(mark);
    html! { span .mark .(class) { span .glyph aria-hidden="true" { (glyph) } " " (text(word)) } }
}

/// Draws only the glyph of a mark, for places where the word follows in another form.
pub(super) fn glyph(mark: Mark) -> Html {
    let (class, glyph) = sign(mark);
    html! { span .glyph .(class) aria-hidden="true" { (glyph) } }
}

/// Counts by status, without those that are 0: `● 3  ✖ 1`.
pub(super) fn health(counts: HealthCounts) -> Html {
    let parts = [
        (Mark::Failed, counts.critical, "critical"),
        (Mark::Warning, counts.warning, "warning"),
        (Mark::Good, counts.passing, "passing"),
    ];
    html! {
        @for (mark, count, word) in parts.into_iter().filter(|(_, count, _)| *count > 0) {
            span .mark .(class(mark)) title={ (count) " " (word) } {
                span .glyph aria-hidden="true" { (sign(mark).1) } " " (format::count(count.into()))
                span .unseen { " " (word) }
            } " "
        }
    }
}

/// The time at which a state began, displayed as an age. The page's script keeps the age current.
pub(super) struct Age {
    pub(super) since: WallTime,
    pub(super) now: WallTime,
}

impl ToHtml for Age {
    fn append_html_to(&self, output: &mut Output) {
        let age = format::age_whole(self.now.micros_since(self.since));
        html! { time .age datetime=(self.since) { (age) } }.append_html_to(output);
    }
}

/// A point in time in UTC. The script shows it in the reader's time zone.
pub(super) struct Clock(pub(super) WallTime);

impl Clock {
    /// The time in whole seconds: `2026-11-01 10:55:17 UTC`.
    pub(super) fn text(&self) -> String {
        let text = self.0.to_string();
        format!("{} UTC", text.get(..19).unwrap_or(&text).replace('T', " "))
    }
}

impl ToHtml for Clock {
    fn append_html_to(&self, output: &mut Output) {
        html! { time .clock datetime=(self.0) { (self.text()) } }.append_html_to(output);
    }
}

/// A column of a table: title, name in `?sort=`, classes.
pub(super) struct Column {
    pub(super) title: &'static str,
    /// The column's name in `?sort=`; empty if the list cannot be sorted by this column.
    pub(super) sort: &'static str,
    pub(super) class: &'static str,
}

pub(super) const fn column(title: &'static str, sort: &'static str, class: &'static str) -> Column {
    Column { title, sort, class }
}

/// A table whose titles sort it. `default` is the order without `?sort=`.
pub(super) fn table(
    columns: &[Column],
    address: &ListAddress,
    default: &str,
    rows: impl Iterator<Item = Html>,
) -> Html {
    html! {
        div .scroll { table {
            (table_head(columns, address, default))
            tbody { @for row in rows { (row) } }
        } }
    }
}

fn table_head(columns: &[Column], address: &ListAddress, default: &str) -> Html {
    let current = if address.sort.is_empty() { default } else { &address.sort };
    html! {
        thead { tr {
            @for column in columns {
                @let is_current = !column.sort.is_empty() && current.trim_start_matches('-') == column.sort;
                @let is_reversed = is_current && current.starts_with('-');
                @let next = if is_current && !is_reversed { format!("-{}", column.sort) } else { column.sort.to_owned() };
                th scope="col" class=(column.class)
                    aria-sort=[is_current.then_some(if is_reversed { "descending" } else { "ascending" })] {
                    @if column.sort.is_empty() { (column.title) } @else {
                        a href=(address.with(&next, 0)) { (column.title) }
                        @if is_current { span aria-hidden="true" { (if is_reversed { " ▼" } else { " ▲" }) } }
                    }
                }
            }
        } }
    }
}

/// Draws the form that filters a list, with the number of matches, such as `6 of 9`. The number is `?` if the list is
/// empty and the token may not read all of `resources`.
pub(super) fn filter(
    scene: &Scene<'_>,
    resources: &[Resource],
    address: &ListAddress,
    page: &ListPage,
    language: &FilterHelp,
) -> Html {
    let count = |count: u32| format::count(count.into());
    let is_hidden = is_hidden(scene, resources, page.total);
    let result = if is_hidden {
        "?".to_owned()
    } else if page.matched == page.total {
        count(page.total)
    } else {
        t!("{matched} of {total}", matched = count(page.matched), total = count(page.total))
    };
    html! { (search(address, &result, page.matched == 0, language)) @if !is_hidden { (partial(scene, resources)) } }
}

fn is_partial(scene: &Scene<'_>, resources: &[Resource]) -> bool {
    !resources.iter().all(|resource| scene.reader.reads_all(*resource))
}

/// Whether a list is empty and the token may not read all of `resources`, so that ACLs may be hiding its rows.
pub(super) fn is_hidden(scene: &Scene<'_>, resources: &[Resource], total: u32) -> bool {
    total == 0 && is_partial(scene, resources)
}

/// Draws the text that replaces an empty list: `none`, or a hint about the token if it may not read all of `resources`.
pub(super) fn empty(scene: &Scene<'_>, resources: &[Resource], total: u32, none: &'static str) -> Html {
    let hint = || why_partial(scene, resources, t!("none that your token may read"));
    let text = if is_hidden(scene, resources, total) { hint() } else { none.to_owned() };
    html! { p .empty { (text) } }
}

/// Draws a note that a list lacks what the token may not read. Draws nothing if the token may read all of `resources`.
pub(super) fn partial(scene: &Scene<'_>, resources: &[Resource]) -> Html {
    let hint = || why_partial(scene, resources, t!("only what your token may read"));
    html! { @if is_partial(scene, resources) { p .faint { (marked(Mark::Unknown, &hint())) } } }
}

/// Says why a list may lack rows. A valid token is told `of_token`, and the permissions that it lacks.
fn why_partial(scene: &Scene<'_>, resources: &[Resource], of_token: &'static str) -> String {
    let reader = scene.reader;
    if !reader.is_signed_in() || !reader.is_known() {
        return reader.why_hidden(of_token).to_owned();
    }
    let lacking = resources.iter().filter(|resource| !reader.reads_all(**resource));
    let permissions = lacking.map(|resource| format!("{}:read", resource.name())).collect::<Vec<_>>().join(", ");
    format!("{of_token}; {}", t!("to see all, it needs {permissions}", permissions))
}

/// What the filter of a list understands.
pub(super) struct FilterHelp {
    pub(super) example: &'static str,
    pub(super) fields: Vec<Field>,
}

/// The form that filters a list. `is_empty` is set if no row matches.
pub(super) fn search(address: &ListAddress, result: &str, is_empty: bool, help: &FilterHelp) -> Html {
    let FilterHelp { example, fields } = help;
    let filter = Filter::parse(&address.filter, fields);
    let unknown = filter.unknown_field.as_ref().filter(|_| is_empty);
    let names_time = fields.iter().enumerate().any(|(at, field)| field.kind == Kind::Time && filter.names(at));
    html! {
        form .tools role="search" method="get" {
            label for="filter" { (t!("Filter")) }
            input #filter type="search" name="filter" value=(address.filter) maxlength=(TEXT_MAX) placeholder=(example)
                autocomplete="off" spellcheck="false" aria-keyshortcuts="/";
            @if !address.sort.is_empty() { input type="hidden" name="sort" value=(address.sort); }
            @for (name, value) in &address.others { input type="hidden" name=(name) value=(value); }
            span .faint { (result) }
            @if let Some(field) = unknown { (marked(Mark::Warning, &t!("unknown field {field}; fields: {fields}", field, fields = usual_names(fields).join(" ")))) }
            @if let Some(error) = &filter.error {
                @if matches!(error, filter::Error::OpenQuote { .. }) { (marked(Mark::Warning, &error.to_string())) }
                @else { (marked(Mark::Warning, &t!("ignored: {error}", error))) }
            }
            @if names_time { span .faint { (t!("times in a filter are UTC")) } }
        }
    }
}

/// Links to the other pages of a list, if there are any.
pub(super) fn pager(address: &ListAddress, matched: u32) -> Html {
    let pages = matched.div_ceil(ROWS);
    let link = |page: u32| address.with(&address.sort, page);
    html! {
        @if pages > 1 || address.page > 0 {
            nav .tools aria-label=(t!("Pages of the list")) {
                @if address.page > 0 { a rel="prev" href=(link((address.page - 1).min(pages.saturating_sub(1)))) { "← " (t!("previous")) } }
                span .faint { (t!("page {page} of {pages}", page = format::count(u64::from(address.page) + 1), pages = format::count(pages.into()))) }
                @if address.page + 1 < pages { a rel="next" href=(link(address.page + 1)) { (t!("next")) " →" } }
            }
        }
    }
}

/// The first line of a check's output, cut to a length that a table has room for.
pub(super) fn first_line(output: &str) -> String {
    const CHARS_MAX: usize = 160;
    let line = output.lines().map(str::trim).find(|line| !line.is_empty()).unwrap_or_default();
    let mut short: String = line.chars().take(CHARS_MAX).collect();
    if short.len() < line.len() {
        short.push('…');
    }
    text(&short).into_owned()
}

/// The folders of a path as links, each with a slash behind it: `Keys / config / web /`.
pub(super) fn folders(links: &Links, path: &str) -> Html {
    let ends = path.match_indices('/').map(|(at, _)| at);
    html! {
        a href=(links.key("", None)) { (t!("Keys")) } " / "
        @for end in ends {
            @let name = path[..end].rsplit('/').next().unwrap_or_default();
            a href=(links.key(&path[..=end], None)) { (shown(name)) } " / "
        }
    }
}

/// Splits a key or folder into the path of its parent folders and its own name.
pub(super) fn split_key(key: &str) -> (&str, &str) {
    let end = key.strip_suffix('/').unwrap_or(key).rfind('/').map_or(0, |at| at + 1);
    key.split_at(end)
}

pub(super) fn bytes(count: u64) -> String {
    format!("{} B", format::count(count))
}

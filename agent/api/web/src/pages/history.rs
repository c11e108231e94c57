//! The history of keys: the versions of one, or the writes and the deleted keys below a folder.

use agent_backend::Consistency;
use agent_store::history::{HistoryQuery, Selection};
use maud::{Html, html};
use shared_acl::Resource;
use shared_api::kv_history::{History, Prefix, Version, View as Rows};
use shared_cluster::change_request::key_argument;
use shared_cluster::mark::Mark;
use shared_i18n::t;
use shared_text::format;

use super::restore;
use crate::diff;
use crate::elements::{self, Clock, Column, column, folders, marked, shown, text};
use crate::failure::Failure;
use crate::links::{Links, ListAddress, ROWS};
use crate::request::{Drawn, PageRequest, PageResult, Scene, View};

/// Versions of one key on a page, each with its diff.
const VERSIONS_MAX: usize = 20;

const COLUMNS: &[Column] = &[
    column("INDEX", "", "number rank-2"),
    column("TIME", "", ""),
    column("OPERATION", "", ""),
    column("KEY", "", "wide"),
    column("AUTHOR", "", "wide"),
    column("STATE BEFORE", "", ""),
];

pub(super) async fn page(request: PageRequest) -> PageResult {
    let keys = selection(&request)?;
    let view = match (&keys, request.parameter("view")) {
        (Selection::Key(_), None | Some("versions")) => Rows::Versions,
        (Selection::Prefix(_), None | Some("writes")) => Rows::Writes,
        (Selection::Prefix(_), Some("deleted")) => Rows::Deleted,
        _ => return Err(Failure::InvalidParameter("view")),
    };
    let offset = request.parameter("offset").unwrap_or("0");
    let offset: u32 = offset.parse().map_err(|_| Failure::InvalidParameter("offset"))?;
    // Read one version more than the page shows, because the last diff needs its predecessor.
    let limit = if view == Rows::Versions { VERSIONS_MAX + 1 } else { ROWS as usize };
    let query = HistoryQuery { keys, view, offset: offset as usize, limit };
    let history = read(&request, query.clone()).await?;
    View::new(move |scene| Drawn {
        title: format!("{} {}", t!("History"), shown(query.keys.name())).trim_end().to_owned(),
        content: draw(scene, &query, &history),
    })
    .reply()
}

/// The keys that the address names: all, if it names none.
pub(super) fn selection(request: &PageRequest) -> Result<Selection, Failure> {
    match (request.parameter("key"), request.parameter("prefix")) {
        (None, prefix) => Ok(Selection::Prefix(prefix.unwrap_or_default().to_owned())),
        (Some(key), None) if !key.is_empty() => Ok(Selection::Key(key.to_owned())),
        _ => Err(Failure::InvalidParameter("key")),
    }
}

/// The histories that record this key, or all keys of this folder, with the trash and the number of the key's versions.
/// `None` if that is unknown, as for another datacenter.
pub(super) async fn status(request: &PageRequest, name: &str) -> Option<History> {
    let query = HistoryQuery { keys: Selection::Key(name.to_owned()), view: Rows::Versions, offset: 0, limit: 0 };
    read(request, query).await.ok()
}

/// Reads the history together with the trash.
pub(super) async fn read(request: &PageRequest, query: HistoryQuery) -> Result<History, Failure> {
    let history = request.reader.read(query.clone()).await?;
    Ok(agent_undo::add_trash(&request.reader.backend, &query, history, Consistency::Stale).await?)
}

/// Draws the tabs that switch between a folder's writes and its deleted keys.
pub(super) fn tabs(links: &Links, prefix: &str, here: Option<Rows>) -> Html {
    let keys = Selection::Prefix(prefix.to_owned());
    html! {
        @for (view, title) in [(Rows::Writes, t!("History")), (Rows::Deleted, t!("Deleted keys"))] {
            a href=(links.history_page(&keys, view, 0)) aria-current=[(Some(view) == here).then_some("true")] { (title) }
        }
    }
}

/// Draws the change of value and flags between two versions. A version is `None` if the key did not exist.
pub(super) fn difference(before: Option<&Version>, after: Option<&Version>) -> Html {
    let absent = Version { deleted: true, ..Version::default() };
    let before = before.unwrap_or(&absent);
    let after = after.unwrap_or(&absent);
    if after.purged {
        return diff::note(t!("this value was purged"));
    }
    let has_value_to_show = !before.purged || !after.deleted;
    let has_new_flags = !after.deleted && before.flags != after.flags;
    html! {
        @if before.purged { (diff::note(t!("the value before it was purged"))) }
        @if has_value_to_show { (diff::draw(&before.value, &after.value)) }
        @if has_new_flags { p { "Flags " (before.flags) " → " (after.flags) } }
    }
}

fn draw(scene: &Scene<'_>, query: &HistoryQuery, history: &History) -> Html {
    let links = scene.links;
    let path = query.keys.name();
    let (folder, name) = path.split_at(path.rfind('/').map_or(0, |at| at + 1));
    let is_key = query.view == Rows::Versions;
    html! {
        div .title {
            h1 {
                (folders(links, folder))
                @if !name.is_empty() {
                    @if is_key { a href=(links.key(path, Some("edit"))) { (shown(name)) } } @else { (shown(name)) }
                    " / "
                }
                (if query.view == Rows::Deleted { t!("Deleted keys") } else { t!("History") })
            }
            @if !is_key { nav .actions aria-label=(t!("Lists")) { (tabs(links, path, Some(query.view))) } }
        }
        @if !is_key { (elements::partial(scene, &[Resource::Key])) }
        // The servers name only the histories that cover this name, and those below it that the token may read.
        @if history.prefixes.is_empty() && !is_key && !scene.reader.reads_all_keys_below(path) {
            @let hint = t!("Your token may not read all keys here, so it may not see their history.");
            p { (marked(Mark::Unknown, scene.reader.why_hidden(hint))) }
        } @else if history.prefixes.is_empty() {
            @let prefix = if folder.is_empty() { "PREFIX".to_owned() } else { key_argument(folder) };
            p {
                (marked(Mark::Quiet, t!("The history is off here. To record changes from now on:")))
                " " code { "agent kv history -enable " (text(&prefix)) }
            }
        }
        div {
            @for prefix in &history.prefixes { (reach(prefix)) }
            @if history.trash.is_some() { p .faint { (trash_note()) } }
            @if history.unknown_deletions > 0 {
                @let count = format::count(history.unknown_deletions);
                p { (marked(Mark::Unknown, &t!("Deletions that no reachable server knows, perhaps of these keys: {count}.", count))) }
            }
        }
        @if !history.prefixes.is_empty() || history.total > 0 {
            @if history.versions.is_empty() { p .empty { (t!("none")) } }
            (if is_key { versions(links, query, history) } else { writes(links, query, history) })
        }
    }
}

/// Says whether the deletion of a key or a folder can be undone, by its [`status`].
pub(super) fn note_on_deletion(status: Option<&History>, is_folder: bool) -> Html {
    match status {
        None => {
            marked(Mark::Warning, t!("This may be final: whether the servers keep deleted values is unknown here."))
        }
        Some(status) if !status.prefixes.is_empty() => {
            marked(Mark::Quiet, t!("The history keeps deleted values, but only within its limits."))
        }
        Some(status) if is_folder && status.trash.is_some() => marked(Mark::Quiet, trash_note()),
        Some(_) => marked(Mark::Warning, t!("The value is gone for good: the history is off here.")),
    }
}

fn trash_note() -> &'static str {
    t!(
        "The trash keeps a deleted folder for a day, if it has the room. A token with acl:write can list and restore it."
    )
}

fn reach(prefix: &Prefix) -> Html {
    let name = if prefix.prefix.is_empty() { t!("all keys").into() } else { shown(&prefix.prefix) };
    let words = t!("{name}: recorded since index {index}", name, index = prefix.since_index);
    html! { p .faint { (text(&words)) ", " (Clock(prefix.since_time)) } }
}

fn versions(links: &Links, query: &HistoryQuery, history: &History) -> Html {
    let versions = &history.versions;
    let has_oldest = query.offset + versions.len() >= history.total;
    let shown = if has_oldest { versions.len() } else { versions.len().saturating_sub(1).max(1) };
    html! {
        @for (at, version) in versions.iter().enumerate().take(shown) {
            @let is_current = query.offset + at == 0;
            @let before = versions.get(at + 1);
            section .panel data-key=(version.index) {
                header {
                    h2 { (version.index) " " (version.operation) }
                    @if let Some(time) = version.time { (Clock(time)) }
                    span .wide { (author(version)) }
                    @if version.deleted { (marked(Mark::Failed, t!("deleted"))) }
                    @else if is_current { (marked(Mark::Good, t!("Current value"))) }
                    @else if !version.purged { a href=(links.restore(&query.keys, Some(version.index))) { (t!("Restore")) } }
                }
                @if before.is_some() || has_oldest { (difference(before, Some(version))) }
                @else { (diff::note(t!("the history is too large for a diff here"))) }
            }
        }
        (pager(links, query, shown, history.total))
    }
}

fn writes(links: &Links, query: &HistoryQuery, history: &History) -> Html {
    let folder = query.keys.name();
    let row = |version: &Version| {
        let key = Selection::Key(version.key.clone());
        let keys = match query.view {
            Rows::Deleted => key.clone(),
            _ => Selection::Prefix(history.recorded_part(folder, version).to_owned()),
        };
        html! {
            tr data-key={ (version.index) " " (version.key) } {
                td .number .rank-2 { (version.index) }
                td { @if let Some(time) = version.time { (Clock(time)) } }
                td { (version.operation) }
                th .wide scope="row" {
                    a href=(links.history(&key)) { (shown(&version.key)) }
                    @if version.keys > 1 { " " (t!("and {count} more", count = format::count(version.keys as u64 - 1))) }
                }
                td .wide { (author(version)) }
                td {
                    a href=(links.restore(&keys, Some(version.index.saturating_sub(1)))) {
                        @if query.view == Rows::Deleted { (t!("Restore")) }
                        @else { (t!("Restore folder")) " " (text(&restore::name(&keys))) }
                    }
                    @if version.dropped { " " (marked(Mark::Failed, t!("dropped from the trash"))) }
                }
            }
        }
    };
    html! {
        @if !history.versions.is_empty() {
            (elements::table(COLUMNS, &ListAddress::default(), "", history.versions.iter().map(row)))
        }
        (pager(links, query, history.versions.len(), history.total))
    }
}

fn author(version: &Version) -> Html {
    html! {
        @if let Some(author) = &version.author { (text(&author.description)) " " span .faint { (text(&author.accessor_id)) } }
    }
}

/// Draws the links to the newest and to older versions. Pages are not numbered, since large values make a page hold
/// fewer versions.
fn pager(links: &Links, query: &HistoryQuery, shown: usize, total: usize) -> Html {
    let link = |offset| links.history_page(&query.keys, query.view, offset);
    let count = |count: usize| format::count(count as u64);
    let end = query.offset + shown;
    html! {
        @if shown < total {
            nav .tools aria-label=(t!("Pages of the list")) {
                @if query.offset > 0 { a href=(link(0)) { "← " (t!("newest")) } }
                @if shown > 0 { span .faint { (count(query.offset + 1)) "–" (count(end)) " / " (count(total)) } }
                @if end < total { a rel="next" href=(link(end)) { (t!("older")) " →" } }
            }
        }
    }
}

//! The dialog that restores a key or a folder from the history or the trash. The form carries the index of its preview, so the
//! servers make exactly the previewed changes or none.

use std::borrow::Cow;

use agent_backend::Consistency;
use agent_store::history::{HistoryQuery, Point, RestoreTarget, Selection};
use agent_undo::UndoError;
use axum::http::StatusCode;
use maud::{Html, html};
use shared_api::kv_history::{Action, History, RESTORE_PATH, RestorePlan, View as Rows};
use shared_api::trash::{Deletions, Missing};
use shared_cluster::change_request::key_argument;
use shared_cluster::mark::Mark;
use shared_cluster::operation::Confirmation;
use shared_go::url;
use shared_i18n::t;
use shared_text::format;

use super::history;
use crate::elements::{marked, shown, text};
use crate::failure::Failure;
use crate::form::{Form, Refusal, hidden};
use crate::links::ROWS;
use crate::notices::Notice;
use crate::request::{Drawn, PageRequest, PageResult, Scene, View};
use crate::{change, diff};

/// The most versions of a key that are searched for the value to restore.
const VERSIONS_MAX: usize = 1_000;

pub(super) async fn page(request: PageRequest) -> PageResult {
    let keys = history::selection(&request)?;
    let index = request.parameter("to-index").map(str::parse::<u64>).transpose();
    let index = index.map_err(|_| Failure::InvalidParameter("to-index"))?;
    let query = |limit| HistoryQuery { keys: keys.clone(), view: Rows::Versions, offset: 0, limit };
    let target = RestoreTarget { keys: keys.clone(), point: index.map(Point::Index) };
    let of_history = request.reader.read(target.clone()).await?;
    let plan = match agent_undo::preview(&request.reader.backend, &target, of_history, Consistency::Stale).await {
        Err(UndoError::Backend(error)) => return Err(error.into()),
        plan => plan,
    };
    // Read the versions after the plan, so that a write between the two reads makes the restore fail.
    let versions = match keys {
        Selection::Key(_) => Some(history::read(&request, query(VERSIONS_MAX)).await?),
        Selection::Prefix(_) => None,
    };
    let changes = plan.as_ref().ok().map(|plan| {
        let listed: Vec<_> = plan.changes.iter().map(|change| (&change.key, change.action as u8)).collect();
        (plan.total(), listed, versions.as_ref().and_then(|history| history.versions.first()).map(|it| it.index))
    });
    let form = Form::new(&request).based_on(changes).confirmed_by(Confirmation::Yes);
    if let Some(fields) = form.submitted()? {
        let result = send(&request, &keys, index, fields.text("cas")).await;
        // Wait until this server is up to date, so that a new preview includes the write that made the restore fail.
        request.reader.settle(query(0)).await;
        let notice = match (result?.missing(), index) {
            (Some(missing), _) => Notice::new(Mark::Failed, request.say(|| not_whole(missing))),
            (None, None) => Notice::new(Mark::Good, request.say(|| t!("{name}: restored", name = name(&keys)))),
            (None, Some(index)) => Notice::new(
                Mark::Good,
                request.say(|| t!("{name}: restored to index {index}", name = name(&keys), index)),
            ),
        };
        return Ok(request.done(&request.links.history(&keys), notice));
    }
    let status = if plan.is_ok() { StatusCode::OK } else { StatusCode::CONFLICT };
    let draw = move |scene: &Scene<'_>| {
        let title = match index {
            Some(index) => t!("Restore {name} to index {index}", name = name(&keys), index),
            None => format!("{} {}", t!("Restore"), name(&keys)),
        };
        let back = html! { p { a .button href=(scene.links.history(&keys)) { (t!("Back")) } } };
        let content = html! {
            h1 { (text(&title)) }
            @match &plan {
                Err(error) => { p { (marked(Mark::Failed, &error.to_string())) } (back) }
                Ok(plan) if plan.total() == 0 && plan.from_trash => { (trash_notes(plan)) (back) }
                Ok(plan) if plan.total() == 0 => { p { (marked(Mark::Quiet, t!("Nothing differs from that state."))) } (back) }
                Ok(plan) => {
                    @let buttons = change::buttons(t!("Restore"), &scene.links.history(&keys));
                    (form.draw(&preview(&keys, index, plan, versions.as_ref()), &buttons))
                }
            }
        };
        Drawn { title, content }
    };
    View { status, ..View::new(draw) }.reply()
}

async fn send(request: &PageRequest, keys: &Selection, index: Option<u64>, cas: &str) -> Result<RestorePlan, Refusal> {
    let is_prefix = matches!(keys, Selection::Prefix(_));
    // `cas` is passed on unchecked, because the API refuses an empty value.
    let cas = url::query(cas);
    let point = index.map(|index| format!("&to-index={index}")).unwrap_or_default();
    let target = format!("{RESTORE_PATH}{}?recurse={is_prefix}{point}&cas={cas}", url::path(keys.name()));
    match change::call(request, "PUT", &target, String::new()).await {
        Err(Refusal::Unaddressable) => Err(Refusal::Invalid(
            request.say(|| t!("Consul's API cannot address {name}: choose a folder above", name = name(keys))),
        )),
        result => serde_json::from_str(&result?.body).map_err(|error| Refusal::Unknown { cause: error.to_string() }),
    }
}

pub(super) fn name(keys: &Selection) -> Cow<'_, str> {
    if keys.name().is_empty() { t!("all keys").into() } else { shown(keys.name()) }
}

fn preview(keys: &Selection, index: Option<u64>, plan: &RestorePlan, versions: Option<&History>) -> Html {
    let is_prefix = matches!(keys, Selection::Prefix(_));
    let recurse = if is_prefix { " -recurse" } else { "" };
    let argument = key_argument(keys.name());
    let point = index.map(|index| format!(" -index={index}")).unwrap_or_default();
    let command = format!("agent kv restore{recurse}{point} -preview-index={} {argument}", plan.preview_index);
    html! {
        (hidden("cas", &plan.preview_index.to_string()))
        @if plan.from_trash { (trash_notes(plan)) }
        @else if is_prefix { p { (marked(Mark::Warning, t!("This undoes all later writes of these keys."))) } }
        (changes(plan))
        @if let Some((versions, index)) = versions.zip(index) { (difference(versions, index, plan)) }
        p { (marked(Mark::Good, t!("one new write, refused if a key has changed since this preview"))) }
        p { span .faint { (t!("command")) } " " code { (text(&command)) } }
    }
}

fn trash_notes(plan: &RestorePlan) -> Html {
    let count = format::count(plan.existing as u64);
    html! {
        p { (marked(Mark::Quiet, t!("From the trash: only keys that recursive deletes have removed come back."))) }
        @if plan.existing > 0 {
            p { (marked(Mark::Warning, &t!("Keys that exist again, and stay as they are: {count}.", count))) }
        }
        @if let Some(report) = &plan.trash {
            (deletions(t!("deletions to undo"), &report.undone))
            (deletions(t!("other deletions, which stay"), &report.others))
            @if let Some(missing) = &report.missing { p { (marked(Mark::Failed, &not_whole(missing))) } }
        }
    }
}

fn deletions(title: &str, deletions: &Deletions) -> Html {
    let lines: Vec<_> = deletions.newest.iter().map(|it| shown(&it.to_string()).into_owned().into()).collect();
    html! { @if deletions.total > 0 { (key_list(Mark::Quiet, title, &lines, deletions.total)) } }
}

fn not_whole(missing: &Missing) -> String {
    t!("The restore is not whole: {missing}", missing)
}

/// Lists the keys by action, so that thousands of created keys cannot hide a deleted one.
fn changes(plan: &RestorePlan) -> Html {
    let groups = [
        (Action::Delete, plan.deleted, Mark::Failed, t!("keys to delete")),
        (Action::Update, plan.updated, Mark::Warning, t!("keys to overwrite")),
        (Action::Create, plan.created, Mark::Good, t!("keys to create")),
    ];
    html! {
        @for (action, total, mark, title) in groups.into_iter().filter(|(_, total, ..)| *total > 0) {
            @let listed = plan.changes.iter().filter(|change| change.action == action).take(ROWS as usize);
            @let names = listed.map(|change| shown(&change.key)).collect::<Vec<_>>();
            (key_list(mark, title, &names, total))
        }
    }
}

/// Draws the number of keys that an action concerns, and the names of some.
pub(super) fn key_list(mark: Mark, title: &str, names: &[Cow<'_, str>], total: usize) -> Html {
    let more = total.saturating_sub(names.len());
    html! {
        div .check {
            p { (marked(mark, &format!("{title}: {}", format::count(total as u64)))) }
            pre tabindex="0" { (names.join("\n")) }
            @if more > 0 { p .faint { (t!("and {count} more", count = format::count(more as u64))) } }
        }
    }
}

fn difference(history: &History, index: u64, plan: &RestorePlan) -> Html {
    let versions = &history.versions;
    let has_oldest = versions.len() >= history.total;
    if plan.from_trash && has_oldest {
        // The trash has the value that the first deletion after the index has removed.
        let deletion = versions.iter().rposition(|version| version.in_trash && version.index > index);
        return history::difference(None, deletion.and_then(|at| versions.get(at + 1)));
    }
    let then = versions.iter().find(|version| version.index <= index).filter(|_| !plan.from_trash);
    if then.is_none() && !has_oldest {
        return diff::note(t!("the history is too large for a diff here"));
    }
    history::difference(versions.first(), then)
}

//! The pages that show, write, create and delete keys. Each change is a check-and-set on the index that its page
//! showed, so that nobody overwrites somebody else's change.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use agent_backend::calls::kv::KvGet;
use agent_store::history::Selection;
use agent_store::list::{ListOf, ListQuery};
use agent_store::query::KvEntry;
use axum::http::StatusCode;
use maud::{Html, html};
use shared_cluster::change_request::{ChangeRequest, key_argument};
use shared_cluster::mark::Mark;
use shared_i18n::t;
use shared_text::format;
use shared_values::key_value::{self, ValueFormat};
use shared_values::review::Change;
use shared_values::secret::Hidden;

use super::history;
use super::lock::{self, Lock};
use crate::change::{self, Outcome};
use crate::diff;
use crate::elements::{bytes, folders, marked, shown, split_key, text};
use crate::failure::Failure;
use crate::notices::Notice;
use crate::request::{Drawn, PageRequest, PageResult, Scene, Submission, View};

/// The longest value that a page edits or shows, so that pages stay small. `kv put` and `kv get` handle longer values.
const SHOWN_BYTES_MAX: usize = 200 << 10;

/// A value in the form.
#[derive(Hash)]
struct Draft {
    text: String,
    index: u64,
    flags: u64,
    /// Whether the stored value has CRLF line ends. It must be remembered, because browsers submit every line end as
    /// CRLF.
    is_crlf: bool,
}

impl Draft {
    fn value(&self) -> String {
        if self.is_crlf { self.text.replace('\n', "\r\n") } else { self.text.clone() }
    }

    /// Returns a fingerprint of the draft, which reveals whether the text was edited again after its diff was shown.
    fn fingerprint(&self) -> String {
        let mut hasher = DefaultHasher::new();
        self.hash(&mut hasher);
        hasher.finish().to_string()
    }
}

async fn read(request: &PageRequest, key: &str) -> Result<Option<Arc<KvEntry>>, Failure> {
    request.reader.read(KvGet { key: key.to_owned() }).await
}

pub(super) async fn edit(request: PageRequest, key: String) -> PageResult {
    let current = read(&request, &key).await?;
    let (Submission::Genuine(fields) | Submission::Stale(fields)) = &request.submission else {
        let Some(entry) = current else { return missing(&request, key).await };
        return show(&request, key, entry, None, None).await;
    };
    let draft = Draft {
        text: fields.get("value").unwrap_or_default().replace("\r\n", "\n"),
        index: fields.text("index").parse().unwrap_or(0),
        flags: fields.text("flags").parse().unwrap_or(0),
        is_crlf: fields.get("crlf").is_some(),
    };
    let current = current.unwrap_or_else(|| Arc::new(absent(&key)));
    if matches!(request.submission, Submission::Stale(_)) {
        return show(&request, key, current, Some(draft), None).await;
    }
    // Only the page's button sends the field `reviewed`, so a form that a script submits is written without the review
    // step.
    if fields.get("reviewed").is_some_and(|reviewed| reviewed != draft.fingerprint()) {
        if current.modify_index != draft.index {
            return conflict(&request, key, draft).await;
        }
        return show(&request, key, current, Some(draft), None).await;
    }
    let value = draft.value();
    let change = ChangeRequest::WriteKey { key: key.clone(), value, flags: draft.flags, index: draft.index };
    match change::send(&request, &change).await {
        Outcome::Done(_) => {
            settle(&request, &key).await;
            let notice = Notice { mark: Mark::Good, text: request.say(|| t!("{key} was written", key = shown(&key))) };
            Ok(request.done(&request.links.key(&key, Some("edit")), notice))
        }
        Outcome::Conflict => conflict(&request, key, draft).await,
        Outcome::Refused(text) => {
            show(&request, key, current, Some(draft), Some(Notice { mark: Mark::Failed, text })).await
        }
    }
}

/// Shows the form again after somebody else has changed the key: with the user's draft, the current value, and the
/// current index for the next attempt.
async fn conflict(request: &PageRequest, key: String, draft: Draft) -> PageResult {
    let current = read(request, &key).await?.unwrap_or_else(|| Arc::new(absent(&key)));
    let text = request.say(|| {
        t!(
            "Nothing was written: somebody else changed {key} meanwhile. Its value is below your text.",
            key = shown(&key)
        )
    });
    let draft = Draft { index: current.modify_index, flags: current.flags, ..draft };
    show(request, key, current, Some(draft), Some(Notice { mark: Mark::Failed, text })).await
}

async fn missing(request: &PageRequest, key: String) -> PageResult {
    let words = request.say(|| t!("The key {key} does not exist.", key = shown(&key)));
    let status = history::status(request, &key).await.unwrap_or_default();
    if status.prefixes.is_empty() && status.total == 0 {
        return Err(Failure::NotFound(words));
    }
    let draw = move |scene: &Scene<'_>| {
        let content = html! {
            h1 { (t!("Not found")) }
            p { (text(&words)) " " a href=(scene.links.history(&Selection::Key(key))) { (t!("History")) } }
        };
        Drawn { title: t!("Not found").to_owned(), content }
    };
    View { status: StatusCode::NOT_FOUND, ..View::new(draw) }.reply()
}

fn absent(key: &str) -> KvEntry {
    let key = key.to_owned();
    let value = bytes::Bytes::new();
    KvEntry { key, value, flags: 0, lock_index: 0, session: None, create_index: 0, modify_index: 0 }
}

async fn show(
    request: &PageRequest,
    key: String,
    entry: Arc<KvEntry>,
    draft: Option<Draft>,
    notice: Option<Notice>,
) -> PageResult {
    let lock = lock::load(request, &entry).await?;
    let draw = move |scene: &Scene<'_>| Drawn { content: draw(scene, &key, &entry, &lock, draft), title: key };
    // It is safe to refresh this page when keys change, because a refresh leaves a filled-in form alone.
    View { notice, ..View::new(draw) }.reply()
}

fn draw(scene: &Scene<'_>, key: &str, entry: &KvEntry, lock: &Lock, draft: Option<Draft>) -> Html {
    let (folder, name) = split_key(key);
    let is_review = draft.is_some();
    html! {
        div .title {
            h1 { (folders(scene.links, folder)) (shown(name)) }
            div .actions {
                a href=(scene.links.history(&Selection::Key(key.to_owned()))) { (t!("History")) }
                a href=(scene.links.key(key, Some("delete"))) aria-keyshortcuts="D" { (t!("Delete")) }
            }
        }
        dl .facts {
            dt { (t!("Size")) } dd { (bytes(entry.value.len() as u64)) }
            dt { (t!("Changed at index")) } dd { (format::count(entry.modify_index)) }
            (lock.facts(scene))
            @if entry.flags != 0 { dt { "Flags" } dd { (entry.flags) } }
        }
        @if let Some(draft) = &draft { (review(&entry.value, &draft.value())) }
        @match draft.or_else(|| editable(entry)) {
            Some(draft) => (value_form(scene, &draft, is_review)),
            None => {
                p { (marked(Mark::Quiet, t!("This value can only be shown here. To change it:"))) " " code { "agent kv put " (text(&key_argument(key))) " @FILE" } }
                (value(entry))
            }
        }
        @if is_review && entry.modify_index > 0 { h2 { (t!("Current value")) } (value(entry)) }
    }
}

/// The value as a form edits it. None if a form would change it, or if it is too long.
fn editable(entry: &KvEntry) -> Option<Draft> {
    let text =
        std::str::from_utf8(&entry.value).ok().filter(|text| text.len() <= SHOWN_BYTES_MAX && !text.contains('\0'))?;
    let ends = text.matches('\n').count();
    let crlf = text.matches("\r\n").count();
    let cr = text.matches('\r').count();
    let is_crlf = crlf > 0;
    // A form cannot preserve a mix of line ends, so such a value is not editable.
    let is_uniform = cr == crlf && (crlf == 0 || crlf == ends);
    let draft = || Draft { text: text.replace("\r\n", "\n"), index: entry.modify_index, flags: entry.flags, is_crlf };
    is_uniform.then(draft)
}

fn review(before: &[u8], after: &str) -> Html {
    let before_if_any = Some(before).filter(|before| !before.is_empty());
    let remarks = Change { key: "", before: before_if_any, after: after.as_bytes() }.remarks();
    html! {
        div .dialog {
            h2 { (t!("Your change, not written yet")) }
            @for warning in remarks.iter().filter(|remark| remark.is_warning) {
                p { (marked(Mark::Warning, &warning.shown(Hidden::Nothing))) }
            }
            (diff::draw(before, after.as_bytes()))
        }
    }
}

fn value_form(scene: &Scene<'_>, draft: &Draft, is_review: bool) -> Html {
    html! {
        form .dialog method="post" {
            (scene.token.field())
            input type="hidden" name="index" value=(draft.index);
            input type="hidden" name="flags" value=(draft.flags);
            @if draft.is_crlf { input type="hidden" name="crlf" value="1"; }
            div .field {
                label for="value" { (t!("Value")) }
                // Browsers drop one newline at the start of a `textarea`, so add one to preserve the value's own.
                textarea #value name="value" spellcheck="false" rows="16" { "\n" (draft.text) }
            }
            div .actions {
                @if is_review { button name="reviewed" value=(draft.fingerprint()) { (t!("Write")) } }
                @else { button name="reviewed" value="" { (t!("Review the change")) } }
                span .faint { (t!("check-and-set: fails if the key changes meanwhile")) }
            }
        }
    }
}

/// The value as text, indented JSON or a hex dump.
fn value(entry: &KvEntry) -> Html {
    let start = &entry.value[..entry.value.len().min(SHOWN_BYTES_MAX / 4)];
    let is_cut = start.len() < entry.value.len();
    let lines = key_value::lines(start, ValueFormat::Auto);
    html! {
        pre .code tabindex="0" { (lines.join("\n")) }
        @if is_cut { p .faint { (t!("only the first {count} are shown", count = bytes(start.len() as u64))) } }
    }
}

pub(super) async fn create(request: PageRequest, folder: String) -> PageResult {
    let (Submission::Genuine(fields) | Submission::Stale(fields)) = &request.submission else {
        return creation(folder, String::new(), String::new(), None);
    };
    let name = fields.text("name").to_owned();
    let value = fields.get("value").unwrap_or_default().replace("\r\n", "\n");
    if matches!(request.submission, Submission::Stale(_)) {
        return creation(folder, name, value, None);
    }
    let key = format!("{folder}{name}");
    let failed = |text: String| Some(Notice { mark: Mark::Failed, text });
    if let Some(why) = request.say(|| key_value::name_error(&key).map(str::to_owned)) {
        return creation(folder, name, value, failed(why));
    }
    let change = ChangeRequest::WriteKey { key: key.clone(), value: value.clone(), flags: 0, index: 0 };
    match change::send(&request, &change).await {
        Outcome::Done(_) => {
            settle(&request, &key).await;
            let notice = Notice { mark: Mark::Good, text: request.say(|| t!("{key} was written", key = shown(&key))) };
            Ok(request.done(&request.links.key(&folder, None), notice))
        }
        Outcome::Conflict => {
            let text = request.say(|| t!("The key {key} exists already: nothing was changed.", key = shown(&key)));
            creation(folder, name, value, failed(text))
        }
        Outcome::Refused(text) => creation(folder, name, value, failed(text)),
    }
}

fn creation(folder: String, name: String, value: String, notice: Option<Notice>) -> PageResult {
    let draw = move |scene: &Scene<'_>| {
        let content = html! {
            h1 { (folders(scene.links, &folder)) (t!("New key")) }
            form .dialog method="post" {
                (scene.token.field())
                div .field {
                    label for="name" { (t!("Name")) }
                    input #name name="name" value=(name) required autofocus autocomplete="off" spellcheck="false";
                    span .faint { (t!("a / makes folders")) }
                }
                div .field {
                    label for="value" { (t!("Value")) }
                    textarea #value name="value" spellcheck="false" rows="16" { "\n" (value) }
                }
                div .actions { button { (t!("Write")) } a .button href=(scene.links.key(&folder, None)) { (t!("Cancel")) } }
            }
        };
        Drawn { title: t!("New key").to_owned(), content }
    };
    View { notice, ..View::new(draw) }.reply()
}

/// Shows the confirmation dialog for deleting a key or a folder, or handles its submission. `key` ends in a slash for a
/// folder.
pub(super) async fn delete(request: PageRequest, key: String) -> PageResult {
    let is_folder = key.ends_with('/');
    let index = if is_folder { 0 } else { read(&request, &key).await?.map_or(0, |entry| entry.modify_index) };
    let of = ListOf::Keys { prefix: key.clone() };
    let rows = ListQuery { of, filter: String::new(), order: String::new(), skip: 0, rows_max: 0 };
    let count = if is_folder { request.reader.rows(rows).await?.total } else { u32::from(index > 0) };
    if count == 0 {
        return Err(Failure::NotFound(request.say(|| t!("The key {key} does not exist.", key = shown(&key)))));
    }
    let mut notice = None;
    if let Submission::Genuine(fields) = &request.submission {
        let index = fields.text("index").parse().unwrap_or(0);
        let change = if is_folder {
            ChangeRequest::DeleteFolder { prefix: key.clone() }
        } else {
            ChangeRequest::DeleteKey { key: key.clone(), index }
        };
        let is_confirmed = !is_folder || fields.text("confirm") == key;
        let outcome = if is_confirmed { change::send(&request, &change).await } else { Outcome::unconfirmed(&request) };
        let text = match outcome {
            Outcome::Done(_) => {
                settle(&request, &key).await;
                let (parent, _) = split_key(&key);
                let notice =
                    Notice { mark: Mark::Good, text: request.say(|| t!("{key} was deleted", key = shown(&key))) };
                return Ok(request.done(&request.links.key(parent, None), notice));
            }
            Outcome::Conflict => {
                request.say(|| t!("Nothing was deleted: somebody else changed {key} meanwhile.", key = shown(&key)))
            }
            Outcome::Refused(text) => text,
        };
        notice = Some(Notice { mark: Mark::Failed, text });
    }
    let status = history::status(&request, &key).await;
    let draw = move |scene: &Scene<'_>| {
        let content = html! {
            h1 { (t!("Delete")) " " (shown(&key)) }
            form .dialog method="post" {
                (scene.token.field())
                input type="hidden" name="index" value=(index);
                p { (history::note_on_deletion(status.as_ref(), is_folder)) }
                @if is_folder {
                    p { (marked(Mark::Warning, &t!("All keys below {key} are deleted, however many there are.", key = shown(&key)))) }
                    (change::words_field(&key))
                }
                (change::buttons(t!("Delete"), &scene.links.key(&key, (!is_folder).then_some("edit"))))
            }
        };
        Drawn { title: t!("Delete").to_owned(), content }
    };
    View { notice, ..View::new(draw) }.reply()
}

/// Waits until this server has the change, which the next page shows.
async fn settle(request: &PageRequest, key: &str) {
    request.reader.settle(KvGet { key: key.to_owned() }).await;
}

//! The pages that show, write and create keys. Each write is a check-and-set on the index that its form showed.

use std::sync::Arc;

use agent_backend::calls::kv::KvGet;
use agent_store::history::Selection;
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
use crate::elements::{bytes, folders, marked, shown, split_key, text};
use crate::failure::Failure;
use crate::form::{Form, Input, Refusal, fingerprint};
use crate::notices::Notice;
use crate::request::{Drawn, PageRequest, PageResult, Scene, View};
use crate::{change, diff};

/// The longest value that a page edits, so that pages stay small. `kv put` and `kv get` handle longer values.
const EDITED_BYTES_MAX: usize = 200 << 10;
const SHOWN_BYTES_MAX: usize = 50 << 10;
const VALUE: &str = "value";
/// The name of the editor's button. Its value is the fingerprint of the change whose diff the form shows.
const REVIEWED: &str = "reviewed";

/// The form for the value of a key.
struct Editor {
    form: Form,
    /// `None` if the key has been deleted since the form was drawn.
    entry: Option<Arc<KvEntry>>,
    /// The stored value with LF as its line end. `None` if a form cannot hold it.
    stored: Option<String>,
}

pub(super) async fn edit(request: PageRequest, key: String) -> PageResult {
    let entry = request.reader.read(KvGet { key: key.clone() }).await?;
    let (index, flags) = entry.as_ref().map_or((0, 0), |entry| (entry.modify_index, entry.flags));
    let stored = entry.as_ref().and_then(|entry| editable(&entry.value));
    let editor = Editor { form: Form::new(&request).based_on(index), entry, stored };
    let done = || Ok(request.done(&request.links.key(&key, Some("edit")), written(&request, &key)));
    if editor.form.is_overtaken() && !editor.differs() {
        return done();
    }
    // Only the page's button sends this field, so a form that a script submits is written without a review.
    if let Some(fields) = editor.form.submitted()?
        && fields.get(REVIEWED).is_none_or(|reviewed| reviewed == editor.fingerprint())
    {
        send(&request, &key, &ChangeRequest::WriteKey { key: key.clone(), value: editor.value(), flags, index })
            .await?;
        return done();
    }
    let Some(entry) = editor.entry.clone() else { return missing(&request, key, editor).await };
    let lock = lock::load(&request, &entry).await?;
    View::new(move |scene| Drawn { content: draw(scene, &entry, &lock, &editor), title: key }).reply()
}

/// Sends a change of a key or a folder. Then waits until this server has the state that the next page must show: that
/// of the change, or that of the write with which it conflicts.
pub(super) async fn send(request: &PageRequest, key: &str, change: &ChangeRequest) -> Result<(), Refusal> {
    let result = change::send(request, change).await.map(|_| ());
    if matches!(result, Ok(()) | Err(Refusal::Conflict)) {
        request.reader.settle(KvGet { key: key.to_owned() }).await;
    }
    result
}

fn written(request: &PageRequest, key: &str) -> Notice {
    Notice::new(Mark::Good, request.say(|| t!("{key} was written", key = shown(key))))
}

async fn missing(request: &PageRequest, key: String, editor: Editor) -> PageResult {
    let words = request.say(|| t!("The key {key} does not exist.", key = shown(&key)));
    let status = history::status(request, &key).await.unwrap_or_default();
    let has_history = !status.prefixes.is_empty() || status.total > 0;
    if !has_history && !editor.is_review() {
        return Err(Failure::NotFound(words));
    }
    let draw = move |scene: &Scene<'_>| {
        let history = scene.links.history(&Selection::Key(key));
        let content = html! {
            h1 { (t!("Not found")) }
            p { (text(&words)) @if has_history { " " a href=(history) { (t!("History")) } } }
            @if editor.is_review() { (editor.draw()) }
        };
        Drawn { title: t!("Not found").to_owned(), content }
    };
    View { status: StatusCode::NOT_FOUND, ..View::new(draw) }.reply()
}

fn draw(scene: &Scene<'_>, entry: &KvEntry, lock: &Lock, editor: &Editor) -> Html {
    let key = &entry.key;
    let (folder, name) = split_key(key);
    html! {
        div .title {
            h1 { (folders(scene.links, folder)) (shown(name)) }
            div .actions {
                a href=(scene.links.history(&Selection::Key(key.clone()))) { (t!("History")) }
                a href=(scene.links.key(key, Some("delete"))) aria-keyshortcuts="D" { (t!("Delete")) }
            }
        }
        dl .facts {
            dt { (t!("Size")) } dd { (bytes(entry.value.len() as u64)) }
            dt { (t!("Changed at index")) } dd { (format::count(entry.modify_index)) }
            (lock.facts(scene))
            @if entry.flags != 0 { dt { "Flags" } dd { (entry.flags) } }
        }
        @if editor.stored.is_none() {
            p { (marked(Mark::Quiet, t!("This value can only be shown here. To change it:"))) " " code { (text(&put_command(entry))) } }
            (value(&entry.value))
        }
        @if editor.stored.is_some() || editor.is_review() { (editor.draw()) }
    }
}

fn put_command(entry: &KvEntry) -> String {
    let flags = if entry.flags == 0 { String::new() } else { format!(" -flags={}", entry.flags) };
    format!("agent kv put -cas -modify-index={}{flags} {} @FILE", entry.modify_index, key_argument(&entry.key))
}

/// The value as a form edits it. None if a form would change it, or if it is too long.
fn editable(value: &[u8]) -> Option<String> {
    let text = str::from_utf8(value).ok().filter(|text| text.len() <= EDITED_BYTES_MAX && !text.contains('\0'))?;
    let ends = text.matches('\n').count();
    let crlf = text.matches("\r\n").count();
    let cr = text.matches('\r').count();
    // A form cannot preserve a mix of line ends.
    let is_uniform = cr == crlf && (crlf == 0 || crlf == ends);
    is_uniform.then(|| text.replace("\r\n", "\n"))
}

impl Editor {
    fn is_review(&self) -> bool {
        self.form.returned().is_some_and(|fields| fields.get(REVIEWED).is_some() || self.differs())
    }

    /// Whether a write would change the key.
    fn differs(&self) -> bool {
        self.entry.is_none() || self.value().as_bytes() != self.before()
    }

    fn before(&self) -> &[u8] {
        self.entry.as_ref().map_or(&[], |entry| &entry.value)
    }

    /// The value to write, with the line ends of the stored one.
    fn value(&self) -> String {
        let text = self.form.value(VALUE, self.stored.as_deref());
        let is_crlf = self.stored.is_some() && self.before().contains(&b'\r');
        if is_crlf { text.replace('\n', "\r\n") } else { text.to_owned() }
    }

    fn fingerprint(&self) -> String {
        fingerprint(self.value())
    }

    fn draw(&self) -> Html {
        let input =
            Input { name: VALUE, title: t!("Value"), stored: self.stored.as_deref(), rows: 16, ..Input::default() };
        let content = html! {
            @if self.is_review() { (review(self.before(), &self.value())) }
            (self.form.input_without_diff(input))
            @if self.form.is_outdated() && self.stored.is_some() && self.differs() { h2 { (t!("Current value")) } (value(self.before())) }
        };
        let buttons = html! {
            div .actions {
                @if self.is_review() { button name=(REVIEWED) value=(self.fingerprint()) { (t!("Write")) } }
                @else { button name=(REVIEWED) value="" { (t!("Review the change")) } }
                span .faint { (t!("check-and-set: fails if the key changes meanwhile")) }
            }
        };
        self.form.draw(&content, &buttons)
    }
}

fn review(before: &[u8], after: &str) -> Html {
    let before_if_any = Some(before).filter(|before| !before.is_empty());
    let remarks = Change { key: "", before: before_if_any, after: after.as_bytes() }.remarks();
    html! {
        h2 { (t!("Your change, not written yet")) }
        @for warning in remarks.iter().filter(|remark| remark.is_warning) {
            p { (marked(Mark::Warning, &warning.shown(Hidden::Nothing))) }
        }
        (diff::draw(before, after.as_bytes()))
    }
}

/// Draws the start of a value as text, indented JSON or a hex dump.
pub(super) fn value(value: &[u8]) -> Html {
    let (end, format) = match str::from_utf8(value) {
        Ok(text) => (text.floor_char_boundary(SHOWN_BYTES_MAX), ValueFormat::Auto),
        Err(_) => (value.len().min(SHOWN_BYTES_MAX), ValueFormat::Hex),
    };
    html! {
        pre .code tabindex="0" { (key_value::lines(&value[..end], format).join("\n")) }
        @if end < value.len() { p .faint { (t!("only the first {count} are shown", count = bytes(end as u64))) } }
    }
}

pub(super) async fn create(request: PageRequest, folder: String) -> PageResult {
    let form = Form::new(&request);
    if form.submitted()?.is_some() {
        let name = form.value("name", None);
        let key = format!("{folder}{name}");
        let invalid = |text: &dyn Fn() -> String| Refusal::Invalid(request.say(text));
        if name.is_empty() {
            return Err(invalid(&|| t!("the name is missing").to_owned()).into());
        }
        let value = form.value(VALUE, None).to_owned();
        let result =
            send(&request, &key, &ChangeRequest::WriteKey { key: key.clone(), value, flags: 0, index: 0 }).await;
        if matches!(result, Err(Refusal::Conflict)) {
            return Err(invalid(&|| t!("The key {key} exists already: nothing was changed.", key = shown(&key))).into());
        }
        result?;
        return Ok(request.done(&request.links.key(&folder, None), written(&request, &key)));
    }
    let draw = move |scene: &Scene<'_>| {
        let hint = t!("a / makes folders");
        let fields = html! {
            (form.input(Input { name: "name", title: t!("Name"), hint, is_required: true, ..Input::default() }))
            (form.input(Input { name: VALUE, title: t!("Value"), rows: 16, ..Input::default() }))
        };
        let buttons = html! {
            div .actions { button { (t!("Write")) } a .button href=(scene.links.key(&folder, None)) { (t!("Cancel")) } }
        };
        let content = html! { h1 { (folders(scene.links, &folder)) (t!("New key")) } (form.draw(&fields, &buttons)) };
        Drawn { title: t!("New key").to_owned(), content }
    };
    View::new(draw).reply()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_text_is_cut_between_characters() {
        for start in ["", "a", "ab"] {
            let page = value(format!("{start}{}", "京".repeat(100_000)).as_bytes()).into_string();
            assert!(page.contains("京京</pre>") && page.contains("only the first"), "{start}");
        }
    }
}

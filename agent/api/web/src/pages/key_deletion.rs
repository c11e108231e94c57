//! The dialog that deletes a key or a folder.
//!
//! The API has no check-and-set for a folder. Its index is compared with the leader's just before the deletion, so only
//! a write between those two requests goes unnoticed.

use std::sync::Arc;

use agent_backend::calls::kv::{KvGet, KvList};
use agent_store::query::KvEntry;
use maud::{Html, html};
use shared_cluster::change_request::ChangeRequest;
use shared_cluster::deletion::KeyLoss;
use shared_cluster::mark::Mark;
use shared_i18n::t;

use super::{history, key};
use crate::change;
use crate::elements::{marked, shown, split_key};
use crate::failure::Failure;
use crate::form::Form;
use crate::links::ROWS;
use crate::notices::Notice;
use crate::request::{Drawn, PageRequest, PageResult, Scene, View};

pub(super) async fn of_key(request: PageRequest, key: String) -> PageResult {
    let entry = request.reader.read(KvGet { key: key.clone() }).await?;
    let index = entry.as_ref().map_or(0, |entry| entry.modify_index);
    dialog(request, ChangeRequest::DeleteKey { key: key.clone(), index }, key, Vec::from_iter(entry), index).await
}

pub(super) async fn of_folder(request: PageRequest, prefix: String) -> PageResult {
    let mut reply = request.read_with_index(KvList { prefix: prefix.clone() }).await?;
    reply.answer.retain(|entry| !request.web.blocked.key(&entry.key));
    dialog(request, ChangeRequest::DeleteFolder { prefix: prefix.clone() }, prefix, reply.answer, reply.index).await
}

/// `entries` are the keys that `change` deletes, as far as the user may read them, and `index` is their last change.
async fn dialog(
    request: PageRequest,
    change: ChangeRequest,
    name: String,
    entries: Vec<Arc<KvEntry>>,
    index: u64,
) -> PageResult {
    if entries.is_empty() {
        return Err(Failure::NotFound(request.say(|| t!("The key {key} does not exist.", key = shown(&name)))));
    }
    let form = Form::new(&request).based_on(index).confirmed_by(loss(&entries).confirmation(&name));
    if form.submitted()?.is_some() {
        key::send(&request, &name, &change).await?;
        let (parent, _) = split_key(&name);
        let text = request.say(|| t!("{key} was deleted", key = shown(&name)));
        return Ok(request.done(&request.links.key(parent, None), Notice { mark: Mark::Good, text }));
    }
    let is_folder = matches!(change, ChangeRequest::DeleteFolder { .. });
    let status = history::status(&request, &name).await;
    let draw = move |scene: &Scene<'_>| {
        let effects = html! {
            @if let Some((mark, warning)) = loss(&entries).warning() { p { (marked(mark, &warning)) } }
            @if is_folder { (names(&entries)) }
            @else if form.is_outdated() { h2 { (t!("Current value")) } (key::value(&entries[0].value)) }
            p { (history::note_on_deletion(status.as_ref(), is_folder)) }
        };
        let buttons = change::buttons(t!("Delete"), &scene.links.key(&name, (!is_folder).then_some("edit")));
        let title = if is_folder { t!("Delete folder") } else { t!("Delete") };
        let content = html! { h1 { (title) " " (shown(&name)) } (form.draw(&effects, &buttons)) };
        Drawn { title: title.to_owned(), content }
    };
    View::new(draw).reply()
}

fn loss(entries: &[Arc<KvEntry>]) -> KeyLoss<'_> {
    let locked = entries.iter().filter(|entry| entry.session.is_some()).map(|entry| entry.key.as_str());
    KeyLoss { count: entries.len(), locked: locked.collect() }
}

/// Lists the keys that were changed last, so that a conflict shows its cause in a folder of any size.
fn names(entries: &[Arc<KvEntry>]) -> Html {
    let mut newest: Vec<&KvEntry> = entries.iter().map(Arc::as_ref).collect();
    newest.sort_by_key(|entry| std::cmp::Reverse(entry.modify_index));
    let names: Vec<_> = newest.iter().take(ROWS as usize).map(|entry| shown(&entry.key)).collect();
    super::restore::key_list(Mark::Failed, t!("keys to delete"), &names, entries.len())
}

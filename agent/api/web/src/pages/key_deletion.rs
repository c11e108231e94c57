//! The dialog that deletes a key or a folder.
//!
//! The API has no check-and-set for a folder. Its index is compared with the leader's just before the deletion, so only
//! a write between those two requests goes unnoticed.

use agent_backend::calls::kv::{KvGet, KvKeys};
use agent_store::history::Selection;
use bytes::Bytes;
use maud::{Html, html};
use shared_acl::Resource;
use shared_cluster::change_request::ChangeRequest;
use shared_cluster::deletion::KeyLoss;
use shared_cluster::mark::Mark;
use shared_i18n::t;

use super::{history, key, lock, restore};
use crate::change;
use crate::elements::{self, marked, shown, split_key};
use crate::failure::Failure;
use crate::form::Form;
use crate::links::ROWS;
use crate::notices::Notice;
use crate::request::{Drawn, PageRequest, PageResult, Scene, View};

/// A key or a folder, as far as the user may read it.
struct Deletion {
    name: String,
    /// The index of the last change.
    index: u64,
    keys: Vec<String>,
    locked: Result<Vec<String>, Failure>,
    /// `None` for a folder, whose values may be too large to read.
    value: Option<Bytes>,
}

pub(super) async fn of_key(request: PageRequest, name: String) -> PageResult {
    let entry = request.reader.read(KvGet { key: name.clone() }).await?.ok_or_else(|| missing(&request, &name))?;
    let keys = vec![name.clone()];
    let locked = Ok(Vec::from_iter(entry.session.map(|_| name.clone())));
    dialog(request, Deletion { name, index: entry.modify_index, keys, locked, value: Some(entry.value.clone()) }).await
}

pub(super) async fn of_folder(request: PageRequest, name: String) -> PageResult {
    let locks = lock::all(&request.reader, String::new()).await;
    let locked = locks.map(|all| all.into_iter().map(|lock| lock.key).filter(|key| key.starts_with(&name)).collect());
    let reply = request.read_with_index(KvKeys { prefix: name.clone(), separator: String::new() }).await?;
    let mut keys = reply.answer;
    keys.retain(|key| !request.web.blocked.key(key));
    if keys.is_empty() {
        return Err(missing(&request, &name));
    }
    dialog(request, Deletion { name, index: reply.index, keys, locked, value: None }).await
}

fn missing(request: &PageRequest, name: &str) -> Failure {
    Failure::NotFound(request.say(|| t!("The key {key} does not exist.", key = shown(name))))
}

async fn dialog(request: PageRequest, deletion: Deletion) -> PageResult {
    let name = &deletion.name;
    let sees_all_locks = deletion.locked.is_ok() && request.reader.reads_all(Resource::Session);
    let may_hide_a_lock = deletion.value.is_none() && !sees_all_locks;
    let confirmation = deletion.loss().confirmation(name).or_words_if(may_hide_a_lock, &deletion.loss().words(name));
    let form = Form::new(&request).based_on(deletion.index).confirmed_by(confirmation);
    let status = history::status(&request, name).await;
    if form.submitted()?.is_some() {
        key::send(&request, name, &deletion.change()).await?;
        let (parent, _) = split_key(name);
        let text = request.say(|| t!("{key} was deleted", key = shown(name)));
        let reads_trash = status.and_then(|status| status.trash?.contents).is_some();
        let is_in_trash = reads_trash && deletion.value.is_none();
        let undo = is_in_trash.then(|| request.links.restore(&Selection::Prefix(name.clone()), None));
        return Ok(request.done(&request.links.key(parent, None), Notice { mark: Mark::Good, text, undo }));
    }
    let draw = move |scene: &Scene<'_>| {
        let name = &deletion.name;
        let is_folder = deletion.value.is_none();
        let effects = html! {
            (deletion.draw(scene, form.is_outdated()))
            p { (history::note_on_deletion(status.as_ref(), is_folder)) }
        };
        let buttons = change::buttons(t!("Delete"), &scene.links.key(name, (!is_folder).then_some("edit")));
        let title = if is_folder { t!("Delete folder") } else { t!("Delete") };
        let content = html! { h1 { (title) " " (shown(name)) } (form.draw(&effects, &buttons)) };
        Drawn { title: title.to_owned(), content }
    };
    View::new(draw).reply()
}

impl Deletion {
    fn change(&self) -> ChangeRequest {
        match self.value {
            Some(_) => ChangeRequest::DeleteKey { key: self.name.clone(), index: self.index },
            None => ChangeRequest::DeleteFolder { prefix: self.name.clone() },
        }
    }

    fn loss(&self) -> KeyLoss<'_> {
        KeyLoss { count: self.keys.len(), locked: self.locked.iter().flatten().map(String::as_str).collect() }
    }

    fn draw(&self, scene: &Scene<'_>, has_changed: bool) -> Html {
        let names: Vec<_> = self.keys.iter().take(ROWS as usize).map(|key| shown(key)).collect();
        html! {
            @if let Some((mark, warning)) = self.loss().warning() { p { (marked(mark, &warning)) } }
            @if let Err(failure) = &self.locked {
                p { (marked(Mark::Unknown, &t!("The held locks are unknown: {cause}", cause = failure.words().1))) }
            }
            @if let Some(value) = &self.value {
                @if has_changed { h2 { (t!("Current value")) } (key::value(value)) }
            } @else {
                (restore::key_list(Mark::Failed, t!("keys to delete"), &names, self.keys.len()))
                (elements::partial(scene, &[Resource::Key, Resource::Session]))
            }
        }
    }
}

//! One session with its locks, and the dialog that ends it.

use std::sync::Arc;

use agent_backend::calls::session::SessionGet;
use agent_store::command::SessionBehavior;
use agent_store::list::{ListOf, ListPage, ListQuery};
use agent_store::query::Session;
use agent_stream::Filter;
use maud::{Html, html};
use shared_cluster::change_request::ChangeRequest;
use shared_cluster::deletion::session_words;
use shared_cluster::locks::LockLog;
use shared_cluster::mark::Mark;
use shared_cluster::operation::Confirmation;
use shared_cluster::wording::event_text;
use shared_events::{Body, Level, SessionEvent};
use shared_i18n::t;
use shared_text::format;
use shared_time::millis;
use uuid::Uuid;

use super::{lock, service_impact, sessions};
use crate::change;
use crate::elements::{marked, shown, text};
use crate::failure::Failure;
use crate::form::Form;
use crate::links::{ListAddress, ROWS};
use crate::notices::Notice;
use crate::request::{Drawn, PageRequest, PageResult, Scene, View};

pub(super) async fn page(request: PageRequest) -> PageResult {
    let id = request.subject().unwrap_or_default().to_owned();
    let found = match Uuid::parse_str(&id) {
        Ok(id) => lock::find_session(&request, id).await?,
        Err(_) => None,
    };
    let Some(session) = found else { return Err(ended(&request, &id)) };
    let of = ListQuery {
        of: ListOf::Locks,
        filter: format!("id={}", session.fields.id),
        order: String::new(),
        skip: 0,
        rows_max: ROWS,
    };
    let locks = request.reader.rows(of).await?;
    if request.action() == "end" {
        return end(request, session, locks.matched).await;
    }
    let log = lock::log(&request);
    View::new(move |scene| Drawn { title: lock::name(&session), content: draw(scene, &session, &locks, &log) }).reply()
}

/// The reason why there is no such session, if this agent has the event of its end.
fn ended(request: &PageRequest, id: &str) -> Failure {
    let filter = Filter { kinds: ["session"].into(), level: Level::Info, node: None, own_only: false };
    let mut events = request.web.agent.events.newest(&filter).filter_map(|event| request.reader.readable(event));
    let end = events.find(
        |event| matches!(&event.body, Body::Session(SessionEvent::Ended { session, .. }) if session.session_id == id),
    );
    Failure::NotFound(request.say(|| match end.and_then(|event| event_text::line(&event.body)) {
        Some((_, text)) => text,
        None => t!("There is no session {id}: it may have ended.", id),
    }))
}

fn draw(scene: &Scene<'_>, session: &Session, locks: &ListPage, log: &LockLog) -> Html {
    let fields = &session.fields;
    let checks: Vec<&str> = fields.check_ids().collect();
    let rows = locks.rows.locks();
    let id = fields.id.to_string();
    html! {
        div .title {
            h1 { (shown(&lock::name(session))) }
            div .actions { a href=(scene.links.page(&["sessions", &id, "end"])) aria-keyshortcuts="X" { (t!("End session")) } }
        }
        dl .facts {
            dt { "ID" } dd .code { (id) }
            dt { (t!("Node")) } dd { a href=(scene.links.node(&fields.node)) { (shown(&fields.node)) } }
            dt { "TTL" } dd { @if fields.ttl().is_none() { (t!("does not expire")) } @else { (shown(&fields.ttl)) } }
            dt { (t!("Lock delay")) } dd { (format::millis(millis(session.fields.lock_delay))) }
            dt { (t!("At its end")) } dd { (effect(session)) }
            @if !checks.is_empty() { dt { (t!("Checks")) } dd { (text(&checks.join(", "))) } }
        }
        section .panel aria-labelledby="locks" {
            header { h2 #locks { (t!("Locks")) } }
            (sessions::locks_table(scene, &ListAddress::default(), locks.total, rows, log))
            @if locks.matched as usize > rows.len() {
                p .faint { (t!("{matched} of {total}", matched = rows.len(), total = locks.matched)) }
            }
        }
    }
}

/// The effect of the session's end on its keys.
fn effect(session: &Session) -> &'static str {
    match session.fields.behavior {
        SessionBehavior::Release => t!("its keys are released"),
        SessionBehavior::Delete => t!("its keys are deleted"),
    }
}

/// Shows the confirmation dialog for ending the session, or handles its submission.
async fn end(request: PageRequest, session: Arc<Session>, locks: u32) -> PageResult {
    let id = session.fields.id;
    let impact = service_impact::of_session(&request, (&*session).into()).await;
    let confirmation =
        Confirmation::Yes.or_words_if(impact.is_severe(), session_words(&id.to_string(), &session.fields.name));
    let keys: Vec<&String> = impact.locks.iter().map(|lock| &lock.key).collect();
    let form = Form::new(&request).based_on(keys).confirmed_by(confirmation);
    if form.submitted()?.is_some() {
        change::send(&request, &ChangeRequest::EndSession { id: id.to_string() }).await?;
        request.reader.settle(SessionGet { id }).await;
        let text = request.say(|| t!("session ended: {name}", name = lock::name(&session)));
        return Ok(request.done(&request.links.page(&["sessions"]), Notice::new(Mark::Good, text)));
    }
    let draw = move |scene: &Scene<'_>| {
        let name = lock::name(&session);
        let delay = format::millis(millis(session.fields.lock_delay));
        let effects = html! {
            p { (marked(Mark::Warning, t!("The application that uses it loses its locks, maybe without noticing."))) }
            p {
                (t!("Locks")) ": " (format::count(locks.into()))
                @if locks > 0 { "; " (effect(&session)) "; " (t!("locked again after {delay} at the earliest", delay)) }
            }
            (change::effects(|named_max| impact.lines(named_max)))
        };
        let buttons = change::buttons(t!("End session"), &scene.links.session(&id.to_string()));
        let content = html! { h1 { (t!("End session")) " " (shown(&name)) } (form.draw(&effects, &buttons)) };
        Drawn { title: format!("{}: {name}", t!("End session")), content }
    };
    View::new(draw).reply()
}

//! The dialog that joins this agent to other ones.

use futures_util::future::join_all;
use maud::html;
use shared_cluster::change_request::{ChangeRequest, join_addresses};
use shared_cluster::mark::Mark;
use shared_i18n::t;

use crate::change::{self, Outcome};
use crate::elements::text;
use crate::notices::Notice;
use crate::request::{Drawn, PageRequest, PageResult, Scene, Submission, View};

pub(crate) async fn page(request: PageRequest) -> PageResult {
    if request.submission.other_agent(&request.web.token).is_some() {
        return View::new(draw_misdirected).reply();
    }
    let mut address = String::new();
    let mut wan = false;
    let mut notice = None;
    if let Submission::Genuine(fields) | Submission::Stale(fields) = &request.submission {
        (address, wan) = (fields.text("address").to_owned(), fields.text("pool") == "wan");
    }
    if matches!(request.submission, Submission::Genuine(_)) && !address.is_empty() {
        match join(&request, &address, wan).await {
            Some(failure @ Notice { mark: Mark::Failed, .. }) => notice = Some(failure),
            Some(success) => return Ok(request.done(&request.links.page(&["nodes"]), success)),
            None => {}
        }
    }
    let draw = move |scene: &Scene<'_>| {
        let content = html! {
            h1 { (t!("Join")) }
            form .dialog method="post" {
                (scene.token.field())
                p { (t!("{node} joins the agents at these addresses.", node = text(&scene.cluster.node_name))) }
                div .field {
                    label for="address" { (t!("Address")) }
                    input #address name="address" value=(address) required autofocus autocomplete="off" spellcheck="false";
                    span .faint { (t!("addresses separated by spaces, each host or host:port")) }
                }
                @if scene.has_wan {
                    div .actions {
                        @for (pool, title) in [("lan", "LAN"), ("wan", "WAN")] {
                            label { input type="radio" name="pool" value=(pool) checked[wan == (pool == "wan")]; " " (title) }
                        }
                    }
                }
                p { span .faint { (t!("command")) } " " code { "agent join ADDRESS..." } }
                (change::buttons(t!("Join"), &scene.links.page(&["nodes"])))
            }
        };
        Drawn { title: t!("Join").to_owned(), content }
    };
    View { notice, ..View::new(draw) }.reply()
}

/// Draws the page for a form that another agent drew. It has no form: submitted from here, one would join this agent
/// instead of the intended one.
fn draw_misdirected(scene: &Scene<'_>) -> Drawn {
    let content = html! {
        h1 { (t!("Join")) }
        p { a .button href=(scene.links.page(&["nodes"])) { (t!("Back")) } }
    };
    Drawn { title: t!("Join").to_owned(), content }
}

/// Joins every address in the text, and returns a notice that names those that failed. Returns `None` if there is no
/// address.
///
/// Consul: a join succeeds if one address answers.
async fn join(request: &PageRequest, text: &str, wan: bool) -> Option<Notice> {
    let addresses = match join_addresses(text) {
        Ok(addresses) => addresses,
        Err(error) => return Some(Notice { mark: Mark::Failed, text: request.say(|| error.text()) }),
    };
    let changes: Vec<_> = addresses.iter().map(|it| ChangeRequest::Join { address: (*it).to_owned(), wan }).collect();
    let outcomes = join_all(changes.iter().map(|change| change::send(request, change))).await;
    let mut joined = Vec::new();
    let mut texts = Vec::new();
    for (address, outcome) in addresses.into_iter().zip(outcomes) {
        match outcome {
            Outcome::Done(_) => joined.push(address),
            Outcome::Refused(text) => texts.push(format!("{address}: {text}")),
            Outcome::Conflict => {}
        }
    }
    let mark = match (joined.is_empty(), texts.is_empty()) {
        (true, true) => return None,
        (true, false) => Mark::Failed,
        (false, false) => Mark::Warning,
        (false, true) => Mark::Good,
    };
    if !joined.is_empty() {
        texts.insert(0, request.say(|| t!("joined through {address}", address = joined.join(", "))));
    }
    Some(Notice { mark, text: texts.join("; ") })
}

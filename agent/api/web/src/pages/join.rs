//! The dialog that joins this agent to other ones.

use futures_util::future::join_all;
use maud::html;
use shared_cluster::change_request::{ChangeRequest, join_addresses};
use shared_cluster::mark::Mark;
use shared_i18n::t;

use crate::change;
use crate::elements::text;
use crate::form::{Form, Input, Refusal};
use crate::notices::Notice;
use crate::request::{Drawn, PageRequest, PageResult, Scene, View};

pub(crate) async fn page(request: PageRequest) -> PageResult {
    if request.submission.as_ref().is_some_and(|submission| submission.is_misdirected()) {
        return View::new(draw_misdirected).reply();
    }
    let form = Form::new(&request);
    let wan = form.value("pool", None) == "wan";
    if let Some(fields) = form.submitted()? {
        let notice = join(&request, fields.text("address"), wan).await?;
        return Ok(request.done(&request.links.page(&["nodes"]), notice));
    }
    let draw = move |scene: &Scene<'_>| {
        let hint = t!("addresses separated by spaces, each host or host:port");
        let fields = html! {
            p { (t!("{node} joins the agents at these addresses.", node = text(&scene.cluster.node_name))) }
            (form.input(Input { name: "address", title: t!("Address"), hint, is_required: true, ..Input::default() }))
            @if scene.has_wan {
                div .actions {
                    @for (pool, title) in [("lan", "LAN"), ("wan", "WAN")] {
                        label { input type="radio" name="pool" value=(pool) checked[wan == (pool == "wan")]; " " (title) }
                    }
                }
            }
            p { span .faint { (t!("command")) } " " code { "agent join ADDRESS..." } }
        };
        let buttons = change::buttons(t!("Join"), &scene.links.page(&["nodes"]));
        Drawn { title: t!("Join").to_owned(), content: html! { h1 { (t!("Join")) } (form.draw(&fields, &buttons)) } }
    };
    View::new(draw).reply()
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

/// Joins every address in the text, and returns a notice that names those that failed.
///
/// Consul: a join succeeds if one address answers.
async fn join(request: &PageRequest, text: &str, wan: bool) -> Result<Notice, Refusal> {
    let addresses = join_addresses(text).map_err(|error| Refusal::Invalid(request.say(|| error.text())))?;
    if addresses.is_empty() {
        return Err(Refusal::Invalid(request.say(|| t!("The address is missing.")).to_owned()));
    }
    let changes: Vec<_> = addresses.iter().map(|it| ChangeRequest::Join { address: (*it).to_owned(), wan }).collect();
    let outcomes = join_all(changes.iter().map(|change| change::send(request, change))).await;
    let mut joined = Vec::new();
    let mut texts = Vec::new();
    for (address, outcome) in addresses.into_iter().zip(outcomes) {
        match outcome {
            Ok(_) => joined.push(address),
            Err(Refusal::Api { cause, .. }) => texts.push(format!("{address}: {cause}")),
            Err(refusal) => texts.push(request.say(|| format!("{address}: {refusal}"))),
        }
    }
    if joined.is_empty() {
        return Err(Refusal::Invalid(texts.join("; ")));
    }
    let mark = if texts.is_empty() { Mark::Good } else { Mark::Warning };
    texts.insert(0, request.say(|| t!("joined through {address}", address = joined.join(", "))));
    Ok(Notice::new(mark, texts.join("; ")))
}

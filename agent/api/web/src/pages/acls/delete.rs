//! The dialog that deletes a token, a policy or a role.

use maud::html;
use shared_cluster::mark::Mark;
use shared_cluster::operation::Confirmation;
use shared_i18n::t;

use super::dependents::Guard;
use super::form::{send_if_unchanged, state};
use super::{Item, Kind, address};
use crate::change;
use crate::elements::{marked, shown};
use crate::form::Form;
use crate::notices::Notice;
use crate::request::{Drawn, PageRequest, PageResult, Scene, View};

pub(super) async fn page(request: PageRequest, kind: Kind, item: Item) -> PageResult {
    let guard = Guard::read(&request, kind, &item, Confirmation::Yes).await;
    let form = Form::new(&request).based_on(state(kind, &item)).confirmed_by(guard.confirmation.clone());
    if form.submitted()?.is_some() {
        send_if_unchanged(&request, "DELETE", kind, &item, String::new()).await?;
        let text = request.say(|| t!("{key} was deleted", key = item.name));
        return Ok(request.done(&request.links.page(&["acls", kind.path()]), Notice::new(Mark::Good, text)));
    }
    let draw = move |scene: &Scene<'_>| {
        let page = address(scene.links, kind, item.id, "");
        let effect = match kind {
            Kind::Token => t!("Applications that use this token lose their access at once."),
            Kind::Policy | Kind::Role => t!("Tokens that have it lose these permissions at once."),
        };
        let effects = html! { p { (marked(Mark::Warning, effect)) } (guard.draw()) };
        let content = html! {
            h1 { (t!("Delete")) " " a href=(page) { (shown(&item.name)) } }
            (form.draw(&effects, &change::buttons(t!("Delete"), &page)))
        };
        Drawn { title: t!("Delete").to_owned(), content }
    };
    View::new(draw).reply()
}

//! The page of the auth methods with their binding rules. It is read-only; `acl auth-method` and `acl binding-rule`
//! change them.

use std::sync::Arc;

use agent_backend::calls::login::{MethodList, RuleList};
use maud::{Html, html};
use shared_api::login::{AuthMethod, BindingRule};
use shared_i18n::t;
use shared_lists::filter::quote;

use super::Kind;
use crate::elements::text;
use crate::failure::{Failure, Hidden};
use crate::links::query;
use crate::request::{Drawn, PageRequest, PageResult, Scene, View};

/// The path segment of this page, as in Consul's UI.
pub(super) const PATH: &str = "auth-methods";

pub(super) async fn page(request: PageRequest) -> PageResult {
    if !request.reader.reads_access_control() {
        return Err(Failure::Denied(Hidden::AccessControl));
    }
    let methods = request.reader.read(MethodList).await?;
    let rules = request.reader.read(RuleList(String::new())).await?;
    let draw = move |scene: &Scene<'_>| {
        let content = html! {
            div .title { h1 { (t!("Auth methods")) } (super::lists(scene, None)) }
            @for method in &methods { (draw_method(scene, method, &rules)) }
            @if methods.is_empty() { p .empty { (t!("none")) } }
        };
        Drawn { title: t!("Auth methods").to_owned(), content }
    };
    View::new(draw).reply()
}

fn draw_method(scene: &Scene<'_>, method: &AuthMethod, rules: &[Arc<BindingRule>]) -> Html {
    let tokens = scene.links.page(&["acls", Kind::Token.path()])
        + &query([("filter", &*format!("login={}", quote(&method.name)))]);
    html! {
        h2 { (text(&method.name)) " " span .tag { (text(&method.kind)) } }
        dl .facts {
            @if !method.description.is_empty() { dt { (t!("Description")) } dd { (text(&method.description)) } }
            @for rule in rules.iter().filter(|rule| rule.auth_method.eq_ignore_ascii_case(&method.name)) {
                dt { (t!("Binding rule")) }
                dd { code { (text(&rule.target())) } " " span .faint { (text(&rule.selector)) } }
            }
            dt { (t!("Used by")) } dd { a href=(tokens) { (t!("Tokens")) } }
        }
    }
}

//! Signing in with a token, which the browser keeps in a cookie, and signing out.

use agent_backend::Error;
use agent_backend::calls::acl::TokenRead;
use agent_store::query::{AclLink, AclTokenRow};
use axum::body::Body;
use axum::http::{Request, StatusCode};
use maud::{Html, html};
use shared_api::query;
use shared_cluster::mark::Mark;
use shared_i18n::t;

use crate::elements::{marked, text};
use crate::form::{Form, Refusal, SECRET};
use crate::notices::Notice;
use crate::request::{Drawn, PageRequest, PageResult, Reply, Scene, View};

pub(super) async fn page(request: PageRequest) -> PageResult {
    let form = Form::new(&request);
    if let Some(fields) = form.submitted()? {
        if fields.get("sign-out").is_some() {
            return Ok(Reply::Token { to: request.links.here.clone(), secret: String::new() });
        }
        let secret = fields.text(SECRET);
        check(&request, secret).await?;
        return Ok(Reply::Token { to: destination(&request, secret).await, secret: secret.to_owned() });
    }
    let own = if request.reader.is_signed_in() { own_token(&request).await } else { None };
    View::new(move |scene| Drawn { title: t!("Sign in").to_owned(), content: draw(scene, &form, own.as_ref()) }).reply()
}

/// Refuses a token that cannot be used.
async fn check(request: &PageRequest, secret: &str) -> Result<(), Refusal> {
    if secret.is_empty() {
        return Err(Refusal::Invalid(request.say(|| t!("The token is missing.")).to_owned()));
    }
    let Err(error) = request.reader.check(secret).await else { return Ok(()) };
    Err(Refusal::Invalid(match error.origin() {
        Error::AclNotFound(_) => request.say(|| t!("Nobody knows this token: it may have expired.")).to_owned(),
        error => request.say(|| t!("The token could not be checked: {error}.", error)),
    }))
}

/// Returns the page that has asked for the token, or this one with an explanation if that page refuses the token too.
async fn destination(request: &PageRequest, secret: &str) -> String {
    let links = &request.links;
    let to = request.parameter("to").filter(|to| links.is_own(to)).map_or_else(|| links.overview(), str::to_owned);
    if let Ok(visit) = Request::get(&to).header(query::TOKEN, secret).body(Body::empty())
        && request.api.call(visit).await.status() != StatusCode::FORBIDDEN
    {
        return to;
    }
    let text = request.say(|| t!("You are signed in, but this token may not open {page}.", page = to));
    request.with_notice(&links.here, Notice::new(Mark::Warning, text))
}

/// Reads the user's own ACL token, which needs no permission.
async fn own_token(request: &PageRequest) -> Option<AclTokenRow> {
    let secret = request.reader.secret().into();
    request.reader.read(TokenRead::Secret(secret)).await.ok()?
}

fn draw(scene: &Scene<'_>, form: &Form, own: Option<&AclTokenRow>) -> Html {
    let reader = scene.reader;
    let names = |links: &[AclLink]| links.iter().map(|link| link.name.as_str()).collect::<Vec<_>>().join(", ");
    html! {
        h1 { (t!("Sign in")) }
        @if !reader.has_access_control() {
            p { (marked(Mark::Warning, t!("ACLs are disabled: everybody may do everything."))) }
        } @else if reader.is_signed_in() {
            @if let Some(AclTokenRow { token, policies, roles }) = own {
                dl .facts {
                    dt { "Accessor" } dd .code { (token.fields.accessor) }
                    @if !token.fields.name.is_empty() { dt { (t!("Name")) } dd { (text(&token.fields.name)) } }
                    @if !token.fields.description.is_empty() { dt { (t!("Description")) } dd { (text(&token.fields.description)) } }
                    @if !policies.is_empty() { dt { (t!("Policies")) } dd { (text(&names(policies))) } }
                    @if !roles.is_empty() { dt { (t!("Roles")) } dd { (text(&names(roles))) } }
                }
            } @else if let Err(failure) = reader.require_token() {
                p { (marked(Mark::Warning, &failure.words().1)) }
            }
            @if !reader.has_cookie { p .faint { (t!("A proxy adds this token to your requests.")) } }
        }
        @if reader.has_access_control() { (draw_form(scene, form)) }
    }
}

fn draw_form(scene: &Scene<'_>, form: &Form) -> Html {
    let reader = scene.reader;
    let field = html! {
        div .field {
            label for=(SECRET) { (if reader.is_signed_in() { t!("Another token") } else { t!("Token") }) }
            input id=(SECRET) type="password" name=(SECRET) required autocomplete="current-password" spellcheck="false";
            span .faint { (t!("its SecretID; this browser keeps it until it is closed, for at most 12 hours")) }
        }
    };
    let buttons = html! {
        div .actions {
            button { (t!("Sign in")) }
            @if reader.has_cookie { button name="sign-out" value="1" formnovalidate { (t!("Sign out")) } }
        }
    };
    form.draw(&field, &buttons)
}

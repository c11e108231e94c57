//! Signing in with a token, which the browser keeps in a cookie, and signing out.

use agent_backend::Error;
use agent_backend::calls::acl::TokenRead;
use agent_store::query::{AclLink, AclTokenRow};
use maud::{Html, html};
use shared_cluster::mark::Mark;
use shared_i18n::t;

use crate::elements::{marked, text};
use crate::notices::Notice;
use crate::request::{Drawn, PageRequest, PageResult, Reply, Scene, Submission, View};

pub(super) async fn page(request: PageRequest) -> PageResult {
    let to = request.links.overview();
    let mut notice = None;
    if let Submission::Genuine(fields) = &request.submission {
        if fields.get("sign-out").is_some() {
            return Ok(Reply::Token { to: request.links.page(&["sign-in"]), secret: String::new() });
        }
        // The ACL token is in the field `secret`, since the field `token` holds the form's anti-forgery token.
        let secret = fields.text("secret");
        let text = match request.reader.check(secret).await {
            _ if secret.is_empty() => request.say(|| t!("The token is missing.")).to_owned(),
            Ok(()) => return Ok(Reply::Token { to, secret: secret.to_owned() }),
            Err(error) => match error.origin() {
                Error::AclNotFound(_) => request.say(|| t!("Nobody knows this token: it may have expired.")).to_owned(),
                other => request.say(|| t!("The token could not be checked: {error}.", error = other)),
            },
        };
        notice = Some(Notice { mark: Mark::Failed, text });
    }
    let own = if request.reader.is_signed_in() { own_token(&request).await } else { None };
    let draw = move |scene: &Scene<'_>| Drawn { title: t!("Sign in").to_owned(), content: draw(scene, own.as_ref()) };
    View { notice, ..View::new(draw) }.reply()
}

/// Reads the user's own ACL token, which needs no permission.
async fn own_token(request: &PageRequest) -> Option<AclTokenRow> {
    let secret = request.reader.secret().into();
    request.reader.read(TokenRead::Secret(secret)).await.ok()?
}

fn draw(scene: &Scene<'_>, own: Option<&AclTokenRow>) -> Html {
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
                    @if !token.fields.description.is_empty() { dt { (t!("Description")) } dd { (text(&token.fields.description)) } }
                    @if !policies.is_empty() { dt { (t!("Policies")) } dd { (text(&names(policies))) } }
                    @if !roles.is_empty() { dt { (t!("Roles")) } dd { (text(&names(roles))) } }
                }
            } @else if !reader.is_known() {
                p { (marked(Mark::Warning, t!("Nobody knows your token: it was deleted or has expired."))) }
            }
            @if reader.has_cookie {
                form .dialog method="post" {
                    (scene.token.field())
                    input type="hidden" name="sign-out" value="1";
                    div .actions { button { (t!("Sign out")) } }
                }
            } @else { p .faint { (t!("A proxy adds this token to your requests.")) } }
        }
        @if reader.has_access_control() {
            form .dialog method="post" {
                (scene.token.field())
                div .field {
                    label for="secret" { (if reader.is_signed_in() { t!("Another token") } else { t!("Token") }) }
                    input #secret type="password" name="secret" required autocomplete="current-password" spellcheck="false";
                    span .faint { (t!("its SecretID; this browser keeps it until it is closed, for at most 12 hours")) }
                }
                div .actions { button { (t!("Sign in")) } }
            }
        }
    }
}

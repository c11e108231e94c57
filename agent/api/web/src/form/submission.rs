//! Receives a submitted form: lets its page make the change once, or has the text shown again.
//!
//! Against cross-site request forgery, each form has a token that only pages of this process contain. Browsers also
//! name the site that a request comes from; the HTTP server refuses other sites before a form gets here.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use axum::http::StatusCode;
use futures_util::future::BoxFuture;
use maud::{Html, html};
use rand::Rng;
use rand::rand_core::UnwrapErr;
use rand::rngs::SysRng;
use shared_cluster::mark::Mark;
use shared_i18n::t;

use super::fields::{AGENT, CONFIRM, Fields, RESUME, SECRET, TOKEN};
use super::{Refusal, area, frame, hidden};
use crate::elements::marked;
use crate::failure::Failure;
use crate::request::{Drawn, PageRequest, PageResult, Reply, Scene, View};

/// The secret that the forms of this process carry.
pub(crate) struct Token(String);

impl Token {
    pub(crate) fn random() -> Self {
        let mut bytes = [0; 16];
        UnwrapErr(SysRng).fill_bytes(&mut bytes);
        Self(hex::encode(bytes))
    }

    pub(super) fn secret(&self) -> &str {
        &self.0
    }

    /// Whether a form came from a page of this process.
    fn is_in(&self, fields: &Fields) -> bool {
        fields.get(TOKEN) == Some(self.secret())
    }
}

/// The form that a request carries.
pub(crate) struct Submission {
    pub(super) fields: Fields,
    purpose: Purpose,
    /// Set when the page draws its form with this submission.
    is_shown: AtomicBool,
}

enum Purpose {
    Apply,
    /// The text is only drawn again, as after Back.
    Resume,
    /// The text is drawn again with the reason why it was not applied.
    Explain(Failure),
}

/// Runs `page` for a submitted form, and again to draw the form if the change fails. Pass the view of the result, or of
/// its failure, to [`Submission::complete`].
pub(crate) async fn receive(
    request: PageRequest,
    fields: Fields,
    page: &(dyn Fn(PageRequest) -> BoxFuture<'static, PageResult> + Sync),
) -> (PageResult, Arc<Submission>) {
    let submission = |purpose| Arc::new(Submission { fields: fields.clone(), purpose, is_shown: false.into() });
    let run = |it: &Arc<Submission>| page(PageRequest { submission: Some(Arc::clone(it)), ..request.clone() });
    let first = submission(purpose(&request, &fields));
    if !first.may_apply() {
        return (run(&first).await, first);
    }
    let apply = async {
        match run(&first).await {
            Ok(Reply::SeeOther(to)) => Ok(to),
            other => Err(other),
        }
    };
    let sender = [request.links.here.as_str(), request.reader.secret()];
    let digest = fields.digest(sender.into_iter().chain(fields.iter().flat_map(<[&str; 2]>::from)));
    let failure = match request.web.repeats.once(digest, apply).await {
        Ok(to) => return (Ok(Reply::SeeOther(to)), first),
        Err(Ok(reply)) => return (Ok(reply), first),
        Err(Err(failure)) => failure,
    };
    let second = submission(Purpose::Explain(failure));
    (run(&second).await, second)
}

fn purpose(request: &PageRequest, fields: &Fields) -> Purpose {
    let own = &request.web.agent.node_name;
    if let Some(node) = fields.get(AGENT).filter(|node| node != own) {
        Purpose::Explain(Refusal::Misdirected { node: node.to_owned(), own: own.clone() }.into())
    } else if fields.get(RESUME).is_some() {
        Purpose::Resume
    } else if request.web.token.is_in(fields) {
        Purpose::Apply
    } else {
        Purpose::Explain(Refusal::Stale.into())
    }
}

impl Submission {
    /// Whether another agent drew the form. A page whose change acts on this agent must then draw no form.
    pub(crate) fn is_misdirected(&self) -> bool {
        matches!(self.purpose, Purpose::Explain(Failure::Refused(Refusal::Misdirected { .. })))
    }

    pub(crate) fn may_apply(&self) -> bool {
        matches!(self.purpose, Purpose::Apply)
    }

    /// Adds the reason and the text to a page that draws no form, such as that of a failure.
    pub(crate) fn complete(self: Arc<Self>, view: View) -> View {
        let status = if self.is_misdirected() { StatusCode::MISDIRECTED_REQUEST } else { view.status };
        let draw_page = view.draw;
        let draw = move |scene: &Scene<'_>| {
            let Drawn { title, content } = draw_page(scene);
            let is_shown = self.is_shown.load(Ordering::Relaxed);
            Drawn { title, content: html! { (content) @if !is_shown { (self.draw_alone(scene, status)) } } }
        };
        View { status, ..View::new(draw) }
    }

    /// Draws the reason of a refusal, and records that the page shows this submission.
    pub(super) fn show(&self) -> Html {
        self.is_shown.store(true, Ordering::Relaxed);
        let text = match &self.purpose {
            Purpose::Apply | Purpose::Resume => return html! {},
            Purpose::Explain(Failure::Refused(refusal)) => refusal.to_string(),
            // Pages read before they change anything.
            Purpose::Explain(failure) => format!("{} {}", t!("Nothing was changed."), failure.words().1),
        };
        html! { p #refusal .notice .failed role="alert" data-kept { (marked(Mark::Failed, &text)) } }
    }

    /// Draws the submission from its fields alone. It keeps its version and its agent, so sending it again overwrites
    /// nothing unseen.
    fn draw_alone(&self, scene: &Scene<'_>, status: StatusCode) -> Html {
        let texts: BTreeSet<&str> = self.fields.texts().collect();
        let (shown, others): (Vec<_>, Vec<_>) = (self.fields.iter())
            .filter(|(name, _)| ![TOKEN, CONFIRM, RESUME, SECRET].contains(name))
            .partition(|(name, value)| texts.contains(name) && !value.is_empty());
        if shown.is_empty() {
            return self.show();
        }
        let token = if self.is_misdirected() { self.fields.text(TOKEN) } else { scene.reader.web.token.secret() };
        frame(&html! {
            (self.show())
            (hidden(TOKEN, token))
            @for (name, value) in others { (hidden(name, value)) }
            h2 { (t!("Your text")) }
            @for (name, value) in shown {
                @let rows = value.lines().take(16).count() as u8;
                div .field { label for=(name) { code { (name) } } (area(name, value, rows)) }
            }
            div .actions {
                button { (t!("Send again")) }
                @if status == StatusCode::FORBIDDEN && scene.reader.has_access_control() {
                    a href=(scene.links.page(&["sign-in"])) target="_blank" { (t!("Sign in in another tab")) }
                }
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_form_without_the_token_of_this_process_is_not_genuine() {
        let token = Token::random();
        let is_genuine = |body: &str| token.is_in(&Fields::parse(body.as_bytes()));
        assert!(is_genuine(&format!("node=a&token={}", token.secret())));
        for body in [&format!("token={}", Token::random().secret()), "node=a&token=", "node=a"] {
            assert!(!is_genuine(body), "{body}");
        }
    }
}

//! A request for a page, and what a page answers.

use std::sync::Arc;

use agent_http::Caller;
use axum::http::StatusCode;
use maud::Html;
use shared_i18n::{Language, with_language};

use super::Web;
use super::cluster::Cluster;
use super::failure::Failure;
use super::form::{Fields, Token};
use super::links::{Links, ListAddress};
use super::notices::Notice;
use super::reader::Reader;

/// A request for a page of this agent's datacenter.
pub(super) struct PageRequest {
    pub(super) web: Arc<Web>,
    pub(super) reader: Arc<Reader>,
    /// The endpoints of the HTTP API, with the permissions of the client.
    pub(super) api: Caller,
    pub(super) links: Links,
    pub(super) cluster: Arc<Cluster>,
    pub(super) language: Language,
    /// The decoded segments of the path behind the page's own.
    pub(super) tail: Vec<String>,
    pub(super) query: Vec<(String, String)>,
    pub(super) submission: Submission,
}

/// The form that a request carries.
pub(super) enum Submission {
    /// The request only asks for the page, and carries no form.
    None,
    /// A form that this process drew, so its change may be made.
    Genuine(Fields),
    /// A form without this process's anti-forgery token, such as one from before a restart or from another agent. Its
    /// change must not be made; its fields only fill a fresh form.
    Stale(Fields),
}

impl Submission {
    /// Returns the node whose agent drew the submitted form, if a load balancer has sent the form to this agent
    /// instead.
    pub(super) fn other_agent(&self, token: &Token) -> Option<&str> {
        match self {
            Self::Stale(fields) => fields.other_agent(token),
            Self::None | Self::Genuine(_) => None,
        }
    }
}

/// The data that every page is drawn with.
pub(super) struct Scene<'a> {
    pub(super) reader: &'a Reader,
    pub(super) links: &'a Links,
    pub(super) cluster: &'a Cluster,
    pub(super) token: &'a Token,
    /// The port on which others reach the pages of this agent, and probably those of other agents too.
    pub(super) port: u16,
    /// Whether `port` serves HTTPS.
    pub(super) is_https: bool,
    pub(super) has_wan: bool,
}

/// A page that is ready to be drawn. Drawing is deferred until the data for the document's header is known.
pub(super) struct View {
    pub(super) status: StatusCode,
    pub(super) notice: Option<Notice>,
    pub(super) draw: Box<dyn FnOnce(&Scene<'_>) -> Drawn + Send>,
}

/// The title of the document and the content of the page.
pub(super) struct Drawn {
    pub(super) title: String,
    pub(super) content: Html,
}

pub(super) enum Reply {
    View(View),
    /// A redirect to the page that shows the result of a change.
    SeeOther(String),
    /// Like `SeeOther`, and also stores the token in the browser's cookie. An empty secret deletes the cookie.
    Token {
        to: String,
        secret: String,
    },
}

pub(super) type PageResult = Result<Reply, Failure>;

impl PageRequest {
    /// The first segment behind the page's own path, such as the name of a node. None for the page itself.
    pub(super) fn subject(&self) -> Option<&str> {
        self.tail.first().map(String::as_str).filter(|name| !name.is_empty())
    }

    /// The segment after the subject: an action or, in Consul's addresses, a tab.
    pub(super) fn action(&self) -> &str {
        self.tail.get(1).map_or("", String::as_str)
    }

    pub(super) fn parameter(&self, name: &str) -> Option<&str> {
        self.query.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    pub(super) fn list_address(&self, others: &[&'static str]) -> ListAddress {
        ListAddress::new(&self.query, others)
    }

    /// Makes a text in the reader's language.
    pub(super) fn say<T>(&self, text: impl FnOnce() -> T) -> T {
        with_language(self.language, text)
    }

    /// Redirects to `address`, which will show this result.
    pub(super) fn done(&self, address: &str, notice: Notice) -> Reply {
        let number = self.web.notices.add(notice);
        let separator = if address.contains('?') { '&' } else { '?' };
        Reply::SeeOther(format!("{address}{separator}notice={number}"))
    }
}

impl View {
    pub(super) fn new(draw: impl FnOnce(&Scene<'_>) -> Drawn + Send + 'static) -> Self {
        Self { status: StatusCode::OK, notice: None, draw: Box::new(draw) }
    }

    pub(super) fn reply(self) -> PageResult {
        Ok(Reply::View(self))
    }
}

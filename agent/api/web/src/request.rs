//! A request for a page, and what a page answers.

use std::sync::Arc;

use agent_backend::ReadOptions;
use agent_http::Caller;
use axum::http::StatusCode;
use maud::Html;
use shared_i18n::{Language, with_language};
use tokio::time::timeout;

use super::Web;
use super::blocked::PageRead;
use super::cluster::Cluster;
use super::failure::Failure;
use super::form::Submission;
use super::links::{Links, ListAddress};
use super::lists::READ_TIMEOUT;
use super::notices::Notice;
use super::reader::Reader;

/// A request for a page of this agent's datacenter.
#[derive(Clone)]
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
    /// The form that the request carries. Pages use it through a [`Form`](super::form::Form).
    pub(super) submission: Option<Arc<Submission>>,
}

/// The data that every page is drawn with.
pub(super) struct Scene<'a> {
    pub(super) reader: &'a Reader,
    pub(super) links: &'a Links,
    pub(super) cluster: &'a Cluster,
    /// The port on which others reach the pages of this agent, and probably those of other agents too.
    pub(super) port: u16,
    /// Whether `port` serves HTTPS.
    pub(super) is_https: bool,
    pub(super) has_wan: bool,
}

/// A page that is ready to be drawn. Drawing is deferred until the data for the document's header is known.
pub(super) struct View {
    pub(super) status: StatusCode,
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

    /// Reads from the leader, with the index of the answer. Servers may give the same keys different indexes.
    pub(super) async fn read_with_index<C: PageRead>(
        &self,
        call: C,
    ) -> Result<agent_backend::Reply<C::Reply>, Failure> {
        self.web.blocked.admit(&call)?;
        let reply = timeout(READ_TIMEOUT, self.reader.backend.call(call, ReadOptions::default())).await;
        Ok(reply.map_err(|_| Failure::TimedOut)??)
    }

    /// Makes a text in the reader's language.
    pub(super) fn say<T>(&self, text: impl FnOnce() -> T) -> T {
        with_language(self.language, text)
    }

    /// Redirects to `address`, which will show this result.
    pub(super) fn done(&self, address: &str, notice: Notice) -> Reply {
        Reply::SeeOther(self.with_notice(address, notice))
    }

    /// Returns the address at which a page shows this result.
    pub(super) fn with_notice(&self, address: &str, notice: Notice) -> String {
        let number = self.web.notices.add(notice);
        let separator = if address.contains('?') { '&' } else { '?' };
        format!("{address}{separator}notice={number}")
    }
}

impl View {
    pub(super) fn new(draw: impl FnOnce(&Scene<'_>) -> Drawn + Send + 'static) -> Self {
        Self { status: StatusCode::OK, draw: Box::new(draw) }
    }

    pub(super) fn reply(self) -> PageResult {
        Ok(Reply::View(self))
    }
}

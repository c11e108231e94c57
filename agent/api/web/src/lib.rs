//! The web UI: pages about the cluster that the agent draws itself, on the HTTP port below `ui_content_path`.
//!
//! [`pages`] is the table of pages and says how to add one. A page reads state through the backend, gossip and the
//! event bus, and is drawn by a pure function. Changes go through the endpoints of the HTTP API, with the permissions
//! of the client. `assets` has the style sheet and the script that keeps pages current; everything works without the
//! script.

mod assets;
mod blocked;
mod change;
mod cluster;
mod cookie;
mod diff;
mod document;
mod elements;
mod failure;
mod form;
mod links;
mod lists;
mod live;
mod notices;
mod pages;
mod reader;
mod request;
mod router;

use std::sync::Arc;

use agent_backend::Backend;
use agent_gossip::Gossip;
use agent_local::Local;
use agent_runtime::tasks::Tasks;
use agent_stream::Bus;

pub use self::pages::paths as page_paths;

/// Everything that pages need from the agent.
pub struct Context {
    /// The backend with the agent's own permissions. Pages get one with the user's permissions from [`reader`].
    pub backend: Backend,
    pub lan: Gossip,
    pub local: Local,
    pub events: Bus,
    pub tasks: Tasks,
    pub node_name: String,
    pub datacenter: String,
    pub server: bool,
    /// Quorate's version.
    pub version: String,
    /// The port on which others reach the pages.
    pub port: u16,
    /// Whether `port` serves HTTPS.
    pub is_https: bool,
    /// The path of the web UI, with a slash at both ends.
    pub path: String,
    /// `http_config.block_endpoints`.
    pub block_endpoints: Vec<String>,
}

/// The agent's handles, and what the pages keep between requests.
struct Web {
    agent: Context,
    blocked: blocked::Blocked,
    token: form::Token,
    repeats: form::Repeats,
    cookie_secret: cookie::OwnSecret,
    lists: lists::Cache,
    live: live::Live,
    notices: notices::Notices,
}

/// Creates the routes of the web UI, all below its path.
pub fn routes(agent: Context) -> axum::Router {
    let live = live::Live::new(&agent);
    let web = Arc::new(Web {
        blocked: blocked::Blocked(agent.block_endpoints.clone()),
        token: form::Token::random(),
        repeats: form::Repeats::default(),
        cookie_secret: cookie::OwnSecret::random(),
        agent,
        lists: lists::Cache::default(),
        live,
        notices: notices::Notices::default(),
    });
    router::routes(web)
}

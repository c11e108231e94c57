//! Watches sessions, tokens, policies and auth methods while their screen is open.

use console_ui::connection::ConnectionError;
use console_ui::msg::{CatalogWatch, Source};
use console_ui::polled::Polled;

use crate::agent_session::AgentSession;
use crate::blocking_query::BlockingQuery;
use crate::selection;

pub(crate) async fn follow(session: &AgentSession) -> ConnectionError {
    let query = |source| BlockingQuery::new(session, source);
    let sessions = |watch: &CatalogWatch| watch.has_sessions.then_some(());
    let tokens = |watch: &CatalogWatch| watch.has_tokens.then_some(());
    let get = |path: &'static str| move |(): &()| session.get(path);
    let sessions =
        selection::follow(session, query(Source::Sessions), sessions, get("/v1/session/list"), |(), rows| {
            Polled::Sessions(rows)
        });
    let policies = selection::follow(session, query(Source::Policies), tokens, get("/v1/acl/policies"), |(), rows| {
        Polled::Policies(rows)
    });
    let methods =
        selection::follow(session, query(Source::AuthMethods), tokens, get("/v1/acl/auth-methods"), |(), rows| {
            Polled::AuthMethods(rows)
        });
    let tokens = selection::follow(session, query(Source::Tokens), tokens, get("/v1/acl/tokens"), |(), rows| {
        Polled::Tokens(rows)
    });
    tokio::select! {
        reason = sessions => reason,
        reason = tokens => reason,
        reason = policies => reason,
        reason = methods => reason,
    }
}

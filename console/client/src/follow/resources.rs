//! Watches the request of each kind of object while its screen is open.

use console_ui::messages::connection::ConnectionError;
use console_ui::messages::list_response::ListResponse;
use console_ui::messages::polled::Polled;
use console_ui::messages::{CatalogWatch, Source};
use console_ui::model::kind::ObjectKind;
use console_ui::model::kind::resource::ListRequest;
use console_ui::subjects::access::tokens::{self, TOKENS};
use futures_util::FutureExt;
use futures_util::future::select_all;
use serde_json::Value;
use shared_client::{Answer, Error};

use super::agent_session::{AgentSession, Rows, is_filtered};
use super::blocking_query::BlockingQuery;
use super::selection;
use crate::base::own_token::{OWN_TOKEN, own_accessor};
use crate::base::request_error::decode_error;

pub(crate) async fn follow(session: &AgentSession) -> ConnectionError {
    let watches = ObjectKind::all().filter_map(|kind| Some(watch(session, kind, kind.request?).boxed()));
    select_all(watches).await.0
}

async fn watch(session: &AgentSession, kind: &'static ObjectKind, request: ListRequest) -> ConnectionError {
    let source = Source::List(kind.id);
    let query = if request.is_key_scan {
        BlockingQuery::of_key_scan(session, source)
    } else if request.more_paths.is_empty() {
        BlockingQuery::new(session, source)
    } else {
        BlockingQuery::new(session, source).with_short_wait()
    };
    let select = |watch: &CatalogWatch| watch.lists.contains(&kind.id).then_some(());
    let decode = move |answer: Answer| {
        async move {
            let is_filtered = is_filtered(&answer);
            let mut response = if answer.status() == 404 {
                (request.decode)(&mut &b"[]"[..]).map_err(|error| decode_error(request.path, &error))?
            } else if request.more_paths.is_empty() {
                answer.large_json_by(|mut body| (request.decode)(&mut body), request.decode).await?
            } else {
                joined(session, answer, request).await?
            };
            // Mark the token in use in the list of tokens. A failure is ignored, because the list is useful without the
            // mark.
            if kind == &TOKENS
                && let Ok(accessor) = own_accessor(session.get(OWN_TOKEN).query("stale", "")).await
            {
                tokens::mark_in_use(&mut response, &accessor);
            }
            Ok(Rows { data: Polled::List(response), is_filtered })
        }
        .boxed()
    };
    let get = || {
        let get = session.get(request.path);
        if request.is_key_scan { get.query("recurse", "") } else { get }
    };
    selection::follow_with(session, query, select, |()| (get(), Box::new(decode))).await
}

/// Joins the rows of the first response with those of the request's further endpoints.
async fn joined(session: &AgentSession, first: Answer, request: ListRequest) -> Result<ListResponse, Error> {
    let mut rows = first.json::<Option<Vec<Value>>>().await?.unwrap_or_default();
    for path in request.more_paths {
        match session.get(path).query("stale", "").json::<Option<Vec<Value>>>().await {
            // Consul refuses the kinds of later versions with status 400 or 500.
            Err(Error::Status { body, .. }) if body.contains("invalid config entry kind") => {}
            more => rows.extend(more?.unwrap_or_default()),
        }
    }
    (request.decode)(&mut Value::Array(rows).to_string().as_bytes()).map_err(|error| decode_error(request.path, &error))
}

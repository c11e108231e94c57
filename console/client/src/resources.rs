//! Watches the request of each kind of object while its screen is open.

use console_ui::connection::ConnectionError;
use console_ui::kind::ObjectKind;
use console_ui::kind::resource::ListRequest;
use console_ui::msg::{CatalogWatch, Source};
use console_ui::polled::Polled;
use futures_util::FutureExt;
use futures_util::future::select_all;
use shared_client::Answer;

use crate::agent_session::AgentSession;
use crate::blocking_query::BlockingQuery;
use crate::selection;

pub(crate) async fn follow(session: &AgentSession) -> ConnectionError {
    let watches = ObjectKind::all().filter_map(|kind| Some(watch(session, kind, kind.request?).boxed()));
    select_all(watches).await.0
}

async fn watch(session: &AgentSession, kind: &'static ObjectKind, request: ListRequest) -> ConnectionError {
    let query = BlockingQuery::new(session, Source::List(kind));
    let select = |watch: &CatalogWatch| watch.lists.contains(&kind).then_some(());
    let decode = move |answer: Answer| {
        async move {
            let response = answer.large_json_by(|mut body| (request.decode)(&mut body), request.decode).await?;
            Ok(Polled::List(response).into())
        }
        .boxed()
    };
    selection::follow_with(session, query, select, |()| (session.get(request.path), Box::new(decode))).await
}

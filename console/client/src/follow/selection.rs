//! Watches the data of the row that is selected on screen, and starts again when another row is selected.

use std::time::Duration;

use console_ui::messages::CatalogWatch;
use console_ui::messages::connection::ConnectionError;
use console_ui::messages::polled::Polled;
use serde::de::DeserializeOwned;
use shared_client::Request;

use super::agent_session::AgentSession;
use super::blocking_query::{BlockingQuery, Decoder, decoder};

/// Delay before the first request for a row. Rows that the cursor only passes are not requested.
const SELECTION_DELAY: Duration = Duration::from_millis(80);

/// Watches the data of the selected row. `select` returns what is selected, and `request` the request for it.
pub(crate) async fn follow<'s, K: Clone + PartialEq + Send + Sync, T: DeserializeOwned + Default + Send + 'static>(
    session: &'s AgentSession,
    query: BlockingQuery,
    select: impl Fn(&CatalogWatch) -> Option<K>,
    request: impl Fn(&K) -> Request<'s>,
    to_polled: impl Fn(&K, T) -> Polled + Sync,
) -> ConnectionError {
    let to_polled = &to_polled;
    follow_with(session, query, select, |key| {
        let owned = key.clone();
        (request(key), decoder(move |data| to_polled(&owned, data)))
    })
    .await
}

/// Watches the data of the selected row like [`follow`], with a request that comes with its own decoder.
pub(crate) async fn follow_with<'s, K: PartialEq + Sync>(
    session: &'s AgentSession,
    mut query: BlockingQuery,
    select: impl Fn(&CatalogWatch) -> Option<K>,
    request: impl Fn(&K) -> (Request<'s>, Decoder<'s>),
) -> ConnectionError {
    let mut interest = session.interest();
    let mut current: Option<K> = None;
    loop {
        let selected = select(&interest.borrow_and_update());
        if selected != current {
            current = selected;
            query.reset();
        }
        let has_changed = |watch: &CatalogWatch| select(watch) != current;
        let Some(key) = &current else {
            if interest.wait_for(has_changed).await.is_err() {
                return std::future::pending().await;
            }
            continue;
        };
        let poll = async {
            if query.has_no_index() {
                tokio::time::sleep(SELECTION_DELAY).await;
            }
            let (request, decode) = request(key);
            query.poll_with(session, request, Box::new(|answer| decode(answer))).await
        };
        tokio::select! {
            outcome = poll => if let Err(reason) = outcome {
                return reason;
            },
            Ok(_) = interest.wait_for(has_changed) => {}
        }
    }
}

//! `/v1/event/…`: fires user events, and lists the latest ones that target this node.
//!
//! Events are sent over this agent's own gossip, which reaches the pool like a server's. Consul: a client agent that
//! knows no server cannot fire events.

use agent_user_events::payload::ConsulEvent;
use agent_user_events::{Events, ReceivedEvent};
use axum::response::Response;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use shared_acl::{Access, ReadFilter, Resource};
use shared_api::event::UserEvent;
use tokio::time::{Instant, timeout_at};

use crate::handler::error::{Error, ErrorResponse};
use crate::handler::request::ApiRequest;
use crate::handler::response;

/// The size limit of an event's payload, above what any gossip pool can carry. Longer bodies are not received.
const BODY_BYTES_MAX: usize = 64 << 10;

fn to_json(event: &ConsulEvent, ltime: u64) -> UserEvent {
    UserEvent {
        id: event.id.clone(),
        name: event.name.clone(),
        payload: (!event.payload.is_empty()).then(|| STANDARD.encode(&event.payload)),
        node_filter: event.node_filter.clone(),
        service_filter: event.service_filter.clone(),
        tag_filter: event.tag_filter.clone(),
        version: event.version,
        ltime,
    }
}

pub(super) async fn fire(mut request: ApiRequest) -> Result<Response, ErrorResponse> {
    if request.tail.is_empty() {
        return Err(Error::Missing("name").into());
    }
    let payload = request.take_body(BODY_BYTES_MAX).await.map_err(|error| match error {
        Error::ValueTooLarge { .. } | Error::BodyTooLarge(_) => Error::UserEvent(agent_user_events::Error::too_long()),
        other => other,
    })?;
    let payload = payload.to_vec();
    let filter = |name: &str| request.params.non_empty(name).unwrap_or_default().to_owned();
    let event = ConsulEvent {
        name: request.tail.clone(),
        payload,
        node_filter: filter("node"),
        service_filter: filter("service"),
        tag_filter: filter("tag"),
        ..ConsulEvent::default()
    };
    agent_user_events::check_filters(&event)?;
    request.check_servers()?;
    request.require(Resource::Event, &event.name, Access::Write).await.map_err(|error| match error {
        // Consul answers an unknown token with status 500 here, and prefixes the text for each agent that forwarded the
        // error. It does not do so for a missing permission.
        Error::Backend(error @ agent_backend::Error::AclNotFound(_)) => {
            request.as_leader_error(Error::RejectedByServer(error.to_string()))
        }
        error => error,
    })?;
    let fired = if request.backend.is_remote() {
        let event = event.identified();
        request.backend.fire_event(&event.name, event.to_bytes().into()).await?;
        event
    } else {
        request.context.user_events.fire(event).await.map_err(Error::UserEvent)?
    };
    response::json(&request, &to_json(&fired, 0))
}

/// Returns the user events that the token may read, only those with `name` if one is given, and the index that Consul
/// reports for this list.
fn list_events(events: &Events, name: Option<&str>, token: &ReadFilter<'_>) -> (u64, Vec<UserEvent>) {
    let matching: Vec<&ReceivedEvent> = events
        .iter()
        .map(std::convert::AsRef::as_ref)
        .filter(|received: &&ReceivedEvent| name.is_none_or(|name| received.event.name == name))
        .filter(|received| token.reads(Resource::Event, &received.event.name))
        .collect();
    let index = matching.last().map_or(1, |received| received.event.index());
    (index, matching.into_iter().map(|received| to_json(&received.event, received.ltime)).collect())
}

pub(super) async fn list(request: ApiRequest) -> Result<Response, ErrorResponse> {
    // Consul: this endpoint ignores the consistency parameters, since the list is local.
    let (wait, index) = request.blocking_params()?;
    let name = request.params.non_empty("name").map(str::to_owned);
    let mut events = request.context.user_events.events();
    let wait = request.backend.options().wait_on_agent(wait);
    let until = Instant::now() + wait;
    loop {
        // The token is resolved again after each wait, since its permissions may have changed.
        let token = request.authorizer().await?;
        let is_readable = name.as_deref().is_none_or(|name| token.allows(Resource::Event, name, Access::Read));
        let token = ReadFilter::new(&token);
        let (now, list) = list_events(&events.borrow_and_update(), name.as_deref(), &token);
        let respond = || {
            let mut response = response::with_index(response::json_filtered(&request, &token, &list)?, now);
            if !is_readable {
                response.extensions_mut().insert(response::Unreadable);
            }
            Ok(response)
        };
        // The index of an event list is a hash and has no order, so the query blocks only while the index equals
        // `?index`.
        if index == 0 || now != index {
            return respond();
        }
        tokio::select! {
            changed = timeout_at(until, events.changed()) => if !matches!(changed, Ok(Ok(()))) {
                return respond();
            },
            () = request.stop.cancelled() => return respond(),
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::tests::test_server::TestServer;

    #[tokio::test]
    async fn too_long_event_gets_consuls_error() {
        let server = TestServer::new().await;
        for length in [600, 70_000] {
            let response = server.send("PUT /v1/event/fire/deploy", &"x".repeat(length), &[]).await;
            let text = "user event exceeds configured limit of 512 bytes before encoding";
            assert!(response.status == 413 && response.body.contains(text), "{length} bytes: {response:?}");
        }
        server.shut_down().await;
    }
}

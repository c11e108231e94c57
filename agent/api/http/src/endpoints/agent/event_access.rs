//! Decides what the token of an event stream or log stream may read, and checks the token again while the stream lasts.

use std::sync::Arc;
use std::time::Duration;

use agent_backend::Backend;
use shared_acl::{Access, Authorizer, Resource};
use shared_events::{Body, Event, LockEvent, UserEvent};
use tokio::time::Instant;

use crate::handler::error::Error;
use crate::handler::request::ApiRequest;

/// How often a stream asks again what its token may do.
const RECHECK_INTERVAL: Duration = Duration::from_secs(10);

/// The permissions of a stream's token. The stream ends when its token may no longer read the agent.
pub(super) struct StreamAccess {
    backend: Backend,
    node_name: String,
    token: Arc<Authorizer>,
    next_check: Instant,
}

impl ApiRequest {
    /// Resolves the token of a request whose response is an endless stream.
    pub(super) async fn stream_access(&self) -> Result<StreamAccess, Error> {
        let token = self.authorizer().await?;
        Ok(StreamAccess::new(self.backend.clone(), self.context.node.name.clone(), token))
    }
}

impl StreamAccess {
    pub(super) fn new(backend: Backend, node_name: String, token: Arc<Authorizer>) -> Self {
        backend.follow_events();
        Self { backend, node_name, token, next_check: Instant::now() + RECHECK_INTERVAL }
    }

    /// Whether the stream may go on. Resolves its token again at most once in [`RECHECK_INTERVAL`].
    pub(super) async fn is_valid(&mut self) -> bool {
        if Instant::now() < self.next_check {
            return true;
        }
        self.next_check = Instant::now() + RECHECK_INTERVAL;
        let Ok(token) = self.backend.authorizer().await else { return false };
        self.token = token;
        self.backend.follow_events();
        self.token.allows(Resource::Agent, &self.node_name, Access::Read)
    }

    /// The time at which [`Self::is_valid`] resolves the token again.
    pub(super) fn next_check(&self) -> Instant {
        self.next_check
    }

    /// Whether the token may read the event in this frame. Frames that only structure the stream hold no cluster data,
    /// and are always allowed.
    pub(super) fn may_read(&self, frame: &[u8]) -> bool {
        let of_events = [Resource::Event, Resource::Key, Resource::Node, Resource::Service, Resource::Session];
        if of_events.into_iter().all(|resource| self.token.reads_all(resource)) {
            return true;
        }
        agent_stream::event_in(frame).is_none_or(|event| may_read(&event, &self.token))
    }
}

/// Whether a token that may read the agent may read the event.
pub fn may_read(event: &Event, token: &Authorizer) -> bool {
    let reads = |resource, name: &str| token.allows(resource, name, Access::Read);
    match &event.body {
        Body::Member(_) => reads(Resource::Node, &event.node),
        Body::Service(service) => reads(Resource::Service, &service.state().service),
        Body::Check(check) => match &*check.state().service {
            "" => reads(Resource::Node, &event.node),
            service => reads(Resource::Service, service),
        },
        Body::Session(_) => reads(Resource::Session, &event.node),
        Body::Lock(
            LockEvent::Acquired { key, .. } | LockEvent::Released { key, .. } | LockEvent::Invalidated { key, .. },
        ) => reads(Resource::Key, key),
        Body::User(UserEvent::Fired { name, .. } | UserEvent::Asked { name, .. }) => reads(Resource::Event, name),
        // These events describe the servers or the agent that is asked, so `agent:read` is enough for them.
        Body::Raft(_) | Body::Election(_) | Body::Replication(_) | Body::Agent(_) | Body::Log(_) => true,
    }
}

#[cfg(test)]
mod tests {
    use shared_acl::{DefaultPolicy, Rules};
    use shared_events::{EventId, Origin, SessionIdentity};
    use shared_time::WallTime;

    use super::*;

    #[test]
    fn an_event_is_shown_to_those_who_may_read_its_subject() {
        let check = |body: Body, rules: &str| {
            let id = EventId { boot: "b".to_owned(), seq: 1 };
            let origin = Origin { node: "one".to_owned(), boot: "b".to_owned(), seq: 1 };
            let event = Event { id, origin, time: WallTime::from_micros(0), node: "one".to_owned(), body };
            let token = |rules: &str| Authorizer::new(&[Rules::parse(rules).expect("rules")], DefaultPolicy::Deny);
            assert!(may_read(&event, &token(rules)) && !may_read(&event, &token("")), "{event:?}");
        };
        let session = SessionIdentity { session_id: "s".to_owned(), session: String::new() };
        let lock = LockEvent::Acquired { key: "k".to_owned(), session };
        check(Body::Lock(lock), r#"key "k" { policy = "read" }"#);
        let fired = UserEvent::Fired {
            name: "deploy".to_owned(),
            event_id: None,
            payload: String::new(),
            ltime: 1,
            matches_filters: true,
            node_filter: None,
            service_filter: None,
            tag_filter: None,
        };
        check(Body::User(fired), r#"event "deploy" { policy = "read" }"#);
    }
}

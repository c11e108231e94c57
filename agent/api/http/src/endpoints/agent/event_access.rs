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
    use serde_json::json;
    use shared_acl::{DefaultPolicy, Rules};
    use shared_events::{EventId, Origin, Registrar, SessionEvent, SessionIdentity};
    use shared_time::WallTime;

    use super::*;
    use crate::tests::test_server::TestServer;

    fn event(body: Body) -> Event {
        let id = EventId { boot: "b".to_owned(), seq: 1 };
        let origin = Origin { node: "one".to_owned(), boot: "b".to_owned(), seq: 1 };
        Event { id, origin, time: WallTime::from_micros(0), node: "one".to_owned(), body }
    }

    fn fired(name: &str) -> Body {
        Body::User(UserEvent::Fired {
            name: name.to_owned(),
            event_id: None,
            payload: String::new(),
            ltime: 1,
            matches_filters: true,
            node_filter: None,
            service_filter: None,
            tag_filter: None,
        })
    }

    #[test]
    fn an_event_is_shown_to_those_who_may_read_its_subject() {
        let check = |body: Body, rules: &str| {
            let event = event(body);
            let token = |rules: &str| Authorizer::new(&[Rules::parse(rules).expect("rules")], DefaultPolicy::Deny);
            assert!(may_read(&event, &token(rules)) && !may_read(&event, &token("")), "{event:?}");
        };
        let session = SessionIdentity { session_id: "s".to_owned(), session: String::new() };
        let lock = LockEvent::Acquired { key: "k".to_owned(), session };
        check(Body::Lock(lock), r#"key "k" { policy = "read" }"#);
        check(fired("deploy"), r#"event "deploy" { policy = "read" }"#);
    }

    #[tokio::test]
    async fn a_stream_hides_an_event_from_a_token_that_may_read_all_but_its_subject() {
        let server = TestServer::new().await;
        let check = |body: Body, subject: &str| {
            let frame = format!("data: {}\n\n", json!(event(body)));
            let is_shown = |policy: &str| {
                let rules = Rules::parse(&format!(r#"{subject} {{ policy = "{policy}" }}"#)).expect("rules");
                let token = Arc::new(Authorizer::new(&[rules], DefaultPolicy::Allow));
                StreamAccess::new(server.api.context.backend.clone(), "one".to_owned(), token)
                    .may_read(frame.as_bytes())
            };
            assert_eq!([is_shown("read"), is_shown("deny")], [true, false], "{subject}");
        };
        let session = || SessionIdentity { session_id: "s".to_owned(), session: String::new() };
        check(Body::Lock(LockEvent::Acquired { key: "k".to_owned(), session: session() }), r#"key "k""#);
        let created = SessionEvent::Created { session: session(), ttl: String::new(), lock_delay_ms: 0 };
        check(Body::Session(created), r#"session "one""#);
        let of_check = |service: &str| {
            let present = json!({
                "Type": "present", "CheckID": "c", "Name": "c", "Status": "passing", "Output": "", "Notes": "",
                "CheckType": "ttl", "ServiceID": service, "Service": service, "Registrar": Registrar::Api,
            });
            Body::Check(serde_json::from_value(present).expect("an event of a check"))
        };
        check(of_check(""), r#"node "one""#);
        check(of_check("web"), r#"service "web""#);
        check(fired("deploy"), r#"event "deploy""#);
        server.shut_down().await;
    }
}

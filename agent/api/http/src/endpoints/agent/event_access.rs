//! Decides what the token of an event stream or log stream may read, and checks the token again while the stream lasts.

use std::sync::Arc;
use std::time::Duration;

use agent_backend::Backend;
use bytes::Bytes;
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

    /// Returns as much of a frame as the token may read. Frames that only structure the stream hold no cluster data,
    /// and are always allowed.
    pub(super) fn readable(&self, frame: Bytes) -> Option<Bytes> {
        let of_events = [Resource::Event, Resource::Key, Resource::Node, Resource::Service, Resource::Session];
        if of_events.into_iter().all(|resource| self.token.reads_all(resource)) {
            return Some(frame);
        }
        let Some(event) = agent_stream::event_in(&frame) else { return Some(frame) };
        readable(event, &self.token).as_ref().map(agent_stream::frame_of)
    }
}

/// Returns the event if the token may read it, without the names of other members that the token may not read.
pub fn readable(mut event: Event, token: &Authorizer) -> Option<Event> {
    if !may_read(&event, token) {
        return None;
    }
    if let Body::Member(member) = &mut event.body
        && !token.reads_all(Resource::Node)
    {
        let reads = |node: &str| token.allows(Resource::Node, node, Access::Read);
        let provenance = &mut member.report_mut().provenance;
        provenance.from.take_if(|from| !reads(from));
        provenance.suspected_by.retain(|accuser| reads(accuser));
        // The reason of a rejection is free text, and names the other member of a conflict.
        provenance.reason = None;
    }
    Some(event)
}

/// Whether a token that may read the agent may read the subjects of the event.
pub fn may_read(event: &Event, token: &Authorizer) -> bool {
    let reads = |resource, name: &str| token.allows(resource, name, token.access_to_list(resource));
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
        ) => reads(Resource::Key, key) && reads(Resource::Session, &event.node),
        Body::User(UserEvent::Fired { name, .. }) => reads(Resource::Event, name),
        Body::User(UserEvent::Asked { name, from, .. }) => reads(Resource::Event, name) && reads(Resource::Node, from),
        // These events describe the servers or the agent that is asked, so `agent:read` is enough for them. Consul: the
        // names of servers are public, at `/v1/coordinate/datacenters`.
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
        check(Body::Lock(lock), r#"key "k" { policy = "read" } session "one" { policy = "read" }"#);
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
                    .readable(frame.clone().into())
                    .is_some()
            };
            assert_eq!([is_shown("read"), is_shown("deny")], [true, false], "{subject}");
        };
        let session = || SessionIdentity { session_id: "s".to_owned(), session: String::new() };
        check(Body::Lock(LockEvent::Acquired { key: "k".to_owned(), session: session() }), r#"key "k""#);
        check(Body::Lock(LockEvent::Acquired { key: "k".to_owned(), session: session() }), r#"session "one""#);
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
        let asked = UserEvent::Asked { name: "q".to_owned(), payload: String::new(), ltime: 1, from: "two".to_owned() };
        check(Body::User(asked), r#"node "two""#);
        server.shut_down().await;
    }
}

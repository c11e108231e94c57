//! A subscription to the health of a service: all instances first, then what differs after each change.
//!
//! There is no buffer of past events, so a client that resumes gets a new snapshot. The subscribers of a service share
//! one watch of the store (`feed`), and those who may read all instances also the encoded changes (`state`).

mod feed;
mod state;

use std::sync::Arc;
use std::time::Duration;

use agent_backend::calls::health::{ConnectHealth, ServiceHealth};
use agent_backend::views::{HealthQuery, ViewRequest};
use agent_backend::{Backend, Error, PermissionWatch, ReadOptions};
use bytes::Bytes;
use futures_util::FutureExt;

use self::feed::{Feed, read_changed};
use self::state::{Encoding, State};
use super::grpc::{Status, frame, refuse_enterprise};
use super::protobuf::{Payload, SubscribeRequest};
use crate::Context;

pub use self::feed::Feeds;

const SERVICE_HEALTH: i32 = 1;
const CONNECT_HEALTH: i32 = 2;
/// The wait of a blocking query to another datacenter. It bounds how long a subscription outlives a token change that
/// only that datacenter knows of.
const REMOTE_WAIT: Duration = Duration::from_secs(30);

pub(super) struct Subscription {
    /// The backend, set to the client's token.
    backend: Backend,
    query: HealthQuery,
    encoding: Encoding,
    /// The server's shared feeds; `None` for a subscription to another datacenter.
    feeds: Option<Feeds>,
    /// The feed that this subscriber has joined; `None` while it runs a blocking query of its own at another server.
    feed: Option<Feed>,
    /// Whether the client still has instances from an earlier subscription.
    resumes: bool,
    sent: Option<Arc<State>>,
}

impl Subscription {
    /// Creates the subscription of a Consul client.
    pub(super) fn of_consul(context: &Context, request: SubscribeRequest) -> Result<Self, Status> {
        let subject = request.subject.unwrap_or_default();
        let service = if subject.key.is_empty() { request.key } else { subject.key };
        let query = match request.topic {
            SERVICE_HEALTH => HealthQuery::Service(ServiceHealth::of(service)),
            CONNECT_HEALTH => HealthQuery::Connect(ConnectHealth { service, ..ConnectHealth::default() }),
            _ => return Err(Status::Unimplemented("the service mesh is not supported")),
        };
        if !subject.peer_name.is_empty() || !request.peer_name.is_empty() {
            return Err(Status::Unimplemented("cluster peering is not supported"));
        }
        refuse_enterprise(&[&subject.namespace, &subject.partition, &request.namespace, &request.partition])?;
        if query.service().is_empty() {
            return Err(Status::InvalidArgument("Key is required"));
        }
        let backend = context.backend.with_sent_token(&request.token);
        let backend = if request.datacenter.is_empty() { backend } else { backend.in_datacenter(&request.datacenter) };
        Ok(Self {
            backend,
            query,
            encoding: Encoding::Consul,
            feeds: None,
            feed: None,
            resumes: request.index != 0,
            sent: None,
        })
    }

    /// Creates the subscription of a Quorate client's view.
    pub(super) fn of_view(context: &Context, request: ViewRequest) -> Result<Self, Status> {
        if request.datacenter != context.datacenter {
            return Err(Status::FailedPrecondition("this server belongs to another datacenter"));
        }
        let backend = context.backend.with_sent_token(&request.token);
        Ok(Self {
            backend,
            query: request.query,
            encoding: Encoding::View,
            feeds: None,
            feed: None,
            resumes: false,
            sent: None,
        })
    }

    /// Admits the subscriber. The returned watch reports a change of its permissions, at which the stream must end.
    pub(super) async fn start(&mut self, feeds: &Feeds) -> Result<PermissionWatch, Status> {
        self.refuse_if_outdated()?;
        let permissions = PermissionWatch::new(&self.backend).await;
        if !self.backend.is_remote() {
            // The feed reads with the agent's permissions, so make one empty read with the client's token: it applies
            // the rate limit and refuses a bad token.
            let admitted = self.backend.call(ServiceHealth::default(), ReadOptions::STALE).await;
            admitted.map_err(|error| self.status_of(error))?;
            self.feeds = Some(feeds.clone());
        }
        Ok(permissions)
    }

    /// Waits for the frames of the next events, which may be none.
    pub(super) async fn next(&mut self) -> Result<Bytes, Status> {
        self.refuse_if_outdated()?;
        let backend = self.backend.clone();
        let is_view = self.encoding == Encoding::View;
        let read = tokio::select! {
            biased;
            () = backend.until_trailing(), if is_view => return Err(Status::Outdated),
            read = self.read() => read,
        };
        self.refuse_if_outdated()?;
        if self.feed.is_some() && self.backend.defers_to_leader() {
            // This server's state has become outdated, so discard what the feed returned. The next read goes to the
            // leader.
            return Ok(Bytes::new());
        }
        let Some(now) = read.map_err(|error| self.status_of(error))? else { return Ok(Bytes::new()) };
        let was_current = self.feed.is_some() && self.sent.as_ref().is_some_and(|sent| !sent.is_outdated());
        match self.encoding {
            Encoding::View if now.is_outdated() => return Err(Status::Outdated),
            // The state has just become outdated, and ABORTED makes a Consul client try its next server. A new
            // subscription is served even from an outdated state, because such a client has no other source.
            Encoding::Consul if now.is_outdated() && was_current => return Err(Status::Aborted),
            _ => {}
        }
        let before = self.sent.replace(Arc::clone(&now));
        let frames = now.frames_after(before.as_ref(), self.encoding)?;
        if before.is_none() && self.resumes {
            return Ok([frame(&now.event(Payload::NewSnapshotToFollow(true))), frames].concat().into());
        }
        Ok(frames)
    }

    /// Sends a Quorate client to another server if this server's state is outdated. A Consul client may have no other
    /// server to ask, and gets the leader's state instead.
    fn refuse_if_outdated(&self) -> Result<(), Status> {
        if self.encoding == Encoding::View && self.backend.defers_to_leader() { Err(Status::Outdated) } else { Ok(()) }
    }

    /// Waits for the next state of the service. Returns `None` if nothing has changed.
    async fn read(&mut self) -> Result<Option<Arc<State>>, Error> {
        if self.backend.defers_to_leader() {
            self.feed = None;
        } else if let (Some(feeds), None) = (&self.feeds, &self.feed) {
            self.feed = Some(feeds.join(&self.backend, &self.query, self.encoding)?);
        }
        let sent = self.sent.as_deref();
        let min_index = sent.map_or(0, State::index);
        let Some(feed) = &mut self.feed else {
            let options = ReadOptions { min_index, wait: REMOTE_WAIT, ..ReadOptions::STALE };
            // Do not skip a reply with an unchanged index: the other server gives a different reply at the same index
            // if the token's permissions have changed there.
            return read_changed(&self.backend, &self.query, options, None).await;
        };
        let whole = feed.next().await?;
        let token = self.backend.authorizer().boxed().await?;
        // Use the feed's state only if it is not older than the last one sent, which an earlier read with the token may
        // have fetched.
        if whole.index() >= min_index && whole.is_readable_by(&token) {
            return Ok(Some(whole));
        }
        read_changed(&self.backend, &self.query, ReadOptions::STALE, sent).await
    }

    fn status_of(&self, error: Error) -> Status {
        let has_instances = self.resumes || self.sent.is_some();
        let is_denied = matches!(error.origin(), Error::AclNotFound(_) | Error::PermissionDenied(_));
        match self.encoding {
            Encoding::View if is_denied => Status::PermissionDenied(error),
            // After any status other than ABORTED, a Consul client keeps serving the instances that it has. ABORTED
            // makes it drop them, and it learns of the denial when it subscribes again.
            Encoding::Consul if is_denied && has_instances => Status::Aborted,
            _ => error.into(),
        }
    }
}

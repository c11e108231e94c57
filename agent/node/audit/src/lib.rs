//! The audit log: two JSON lines for each request, in the form of Consul Enterprise.
//!
//! The edges call [`Audit::begin`] before they work, and complete the event with the result. No request waits for a file.

mod event;
mod rpc;
mod sink;

use std::io;
use std::sync::Arc;

use agent_backend::calls::acl::TokenRead;
use agent_backend::{Backend, ReadOptions, observe_changes};
use agent_config::audit::Settings;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use uuid::Uuid;

pub use self::event::Request;
use self::event::{Change, Event};
pub use self::rpc::{RpcResult, rpc_handler};
use self::sink::Sink;

/// nginx's status for a client that left before the response. The request may have taken effect.
const ABANDONED: u16 = 499;

/// The audit log. Clones share the sinks.
#[derive(Clone)]
pub struct Audit {
    sinks: Arc<[Sink]>,
    records_rpc: bool,
}

/// A request in progress. Writes its second line when it is dropped.
pub struct Pending {
    audit: Audit,
    event: Box<Event>,
    status: u16,
    changes: Arc<Mutex<Vec<Change>>>,
}

impl Audit {
    /// Starts the sinks. None if the audit log is off. Fails only if a thread cannot be started.
    pub fn start(settings: &Settings) -> io::Result<Option<Self>> {
        let sinks: Arc<[Sink]> = settings.sinks.iter().map(Sink::start).collect::<io::Result<_>>()?;
        Ok((!sinks.is_empty()).then_some(Self { sinks, records_rpc: settings.records_rpc }))
    }

    pub fn records_rpc(&self) -> bool {
        self.records_rpc
    }

    /// Writes the first line of a request. `caller` has the token of that request.
    pub fn begin<'a>(&'a self, caller: &'a Backend, request: Request) -> BoxFuture<'a, Pending> {
        async move {
            // A change that outlasts an outage needs its author. A read may be the one that reports the outage.
            let authorizer =
                if request.is_read() { caller.authorizer_without_hold().await } else { caller.authorizer().await };
            let event = Box::new(Event::new(authorizer.as_deref(), caller.has_access_control(), request));
            self.write(event.line(None, &[]));
            Pending { audit: self.clone(), event, status: ABANDONED, changes: Arc::default() }
        }
        .boxed()
    }

    /// The number of lines that were lost since the start.
    pub fn dropped(&self) -> u64 {
        self.sinks.iter().map(Sink::dropped).sum()
    }

    /// The number of sinks that have lost their last line.
    pub fn failing(&self) -> usize {
        self.sinks.iter().filter(|sink| sink.is_failing()).count()
    }

    /// Waits until the lines are written, but not for a disk that hangs.
    pub fn finish(&self) {
        self.sinks.iter().for_each(Sink::finish);
    }

    fn write(&self, line: String) {
        let line = Arc::from(line);
        self.sinks.iter().for_each(|sink| sink.send(&line));
    }
}

impl Pending {
    /// Runs the work of an HTTP request, and notes its changes for the second line. A request makes one or two.
    pub fn observe<'a, T: 'a>(&self, work: BoxFuture<'a, T>) -> BoxFuture<'a, T> {
        let changes = Arc::clone(&self.changes);
        let peer = self.event.request.remote_addr;
        let note = move |method, arguments: &[u8]| changes.lock().push(rpc::describe(peer, method, arguments).into());
        observe_changes(Box::new(note), work)
    }

    pub fn complete(mut self, status: u16) {
        self.status = status;
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        self.audit.write(self.event.line(Some(self.status), &self.changes.lock()));
    }
}

/// Whether `id` is the accessor of a token, and so may be logged. People mistakenly send a token's secret in its place.
pub fn is_accessor<'a>(caller: &'a Backend, id: &'a str) -> BoxFuture<'a, bool> {
    async move {
        let Ok(id) = Uuid::try_parse(id) else { return false };
        let found = caller.without_retries().call(TokenRead::Accessor(id), ReadOptions::STALE).await;
        found.is_ok_and(|reply| reply.answer.is_some())
    }
    .boxed()
}

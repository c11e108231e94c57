//! Counts requests for the list of the heaviest callers, and records those that fail, are slow or get an empty answer.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use agent_backend::traffic::{Change, Counted, Direction, Ending, Sample, Source};
use agent_backend::{Backend, Requester, SharedWatch};
use agent_runtime::clock;
use axum::body::HttpBody;
use axum::extract::Request;
use axum::http::{HeaderMap, Method, StatusCode};
use axum::response::Response;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use shared_api::self_test::Outcome;
use tokio_util::sync::CancellationToken;

use super::api::Api;
use super::attempt::{self, subject_in_path, subject_kind};
use super::conditions::EmptyAnswer;
use super::outcome::{self, Logged};
use super::request_log::RequestLog;
use crate::endpoints::table::Endpoint;
use crate::handler::params::Unread;
use crate::handler::request::ApiRequest;
use crate::transport::response_body::EstimatedBytes;

/// The most bytes that count for a request body, since a caller can announce a body that it never sends.
const BODY_BYTES_MAX: u64 = 8 << 20;
/// A blocking query counts as abandoned only if its caller hangs up after this time. A program that starts or reloads
/// may give up its queries sooner.
const ABANDONED_AFTER: Duration = Duration::from_secs(5);
/// The path of session renewals, which are PUT requests that change no state.
const RENEWAL: &str = "/v1/session/renew/";

/// Counts a request when dropped, which happens for coalesced and abandoned requests too.
pub(super) struct Tally<'a> {
    backend: &'a Backend,
    endpoint: &'static Endpoint,
    /// The method of the request. None if the endpoint has no such method.
    method: Option<&'static Method>,
    log: &'a RequestLog<'a>,
    requester: Requester,
    /// The size of the request body. None for a chunked one.
    request_bytes: Option<usize>,
    response_bytes: usize,
    kind: Kind,
    /// Whether an application has sent the request. False for a request of the console, even a relayed one.
    is_of_program: bool,
    /// The request is for another datacenter, whose ACLs this agent does not know.
    is_remote: bool,
    /// Set for a blocking query, and cancelled when its caller is gone.
    caller_gone: Option<CancellationToken>,
    unread: Option<Unread>,
    /// The status of the response. None until the response is there.
    status: Option<StatusCode>,
    outcome: Option<Outcome>,
    /// The request has failed, and its error is in the log.
    is_logged: bool,
}

enum Kind {
    /// A read request. Whether it joins the sample of requests is decided at its end, by the size of its response.
    Read(Option<Arc<dyn SharedWatch>>),
    /// A write request. Whether it joins the sample of requests is decided at its start, so that only the changes of
    /// sampled writes have to be described.
    Write(Option<Sample>, Option<Change>),
}

impl<'a> Tally<'a> {
    pub(super) fn begin(
        api: &'a Api,
        endpoint: &'static Endpoint,
        log: &'a RequestLog<'a>,
        request: &mut ApiRequest,
        is_relayed: bool,
    ) -> Self {
        let backend = &api.context.backend;
        let method = endpoint.methods.iter().find(|known| **known == request.method);
        let length = request.body.get_mut().size_hint().exact().or_else(|| request.content_length());
        let request_bytes = length.map(|bytes| bytes.min(BODY_BYTES_MAX) as usize);
        let kind = if request.method.is_safe() || endpoint.path == RENEWAL {
            Kind::Read(request.shared_watch.clone())
        } else {
            Kind::Write(sample(backend, log, Direction::Write, request_bytes.unwrap_or(0)), None)
        };
        let is_blocking = request.params.has("index") || request.params.has("hash");
        Self {
            backend,
            endpoint,
            method,
            log,
            requester: request.backend.requester(),
            request_bytes,
            response_bytes: 0,
            kind,
            is_of_program: !is_relayed && !log.is_from_console,
            is_remote: request.backend.is_remote(),
            caller_gone: is_blocking.then(|| request.stop.clone()),
            unread: request.params.unread(),
            status: None,
            outcome: None,
            is_logged: false,
        }
    }

    /// Whether this is a sampled write whose subject or size cannot be told from the request head, and so must be taken
    /// from the change that it makes.
    pub(super) fn needs_change(&self) -> bool {
        let is_sampled_write = matches!(self.kind, Kind::Write(Some(_), _));
        is_sampled_write && (self.request_bytes.is_none() || subject_kind(self.endpoint).is_none())
    }

    /// Runs the handler, and records the change that it makes if `needs_change` is true.
    pub(super) fn observe<'b>(&'b mut self, handler: BoxFuture<'b, Response>) -> BoxFuture<'b, Response> {
        let needs_change = self.needs_change();
        match &mut self.kind {
            Kind::Write(_, kept) if needs_change => async {
                let (response, change) = Change::during(handler).await;
                *kept = change;
                response
            }
            .boxed(),
            _ => handler,
        }
    }

    pub(super) fn complete(&mut self, response: &mut Response) {
        let estimate = || response.extensions().get().map_or(0, |EstimatedBytes(bytes)| *bytes);
        self.response_bytes = response.body().size_hint().exact().map_or_else(estimate, |bytes| bytes as usize);
        if let Kind::Read(Some(watch)) = &self.kind {
            watch.response_bytes().store(self.response_bytes, Relaxed);
        }
        self.status = Some(response.status());
        let ignored = self.unread.as_ref().filter(|unread| !unread.is_empty()).map(|_| Outcome::Ignored);
        self.outcome = outcome::of(self.log.method.is_safe(), self.log.path, response).or(ignored);
        self.is_logged = self.outcome.is_some() && response.extensions().get::<Logged>().is_some();
    }

    /// If a program's request has got no rows, returns the future that counts this towards a condition.
    pub(super) fn note_empty_answer(&self, response: &mut Response) -> Option<BoxFuture<'a, ()>> {
        let is_filtered = match self.outcome? {
            Outcome::Empty if self.is_of_program && !self.is_remote => false,
            Outcome::Filtered if self.is_of_program && outcome::lacks_rows(self.log.path, response) => true,
            _ => return None,
        };
        let answer = EmptyAnswer { is_filtered, is_blocking: self.caller_gone.is_some() };
        let note = || answer.note(self.backend.with_requester(&self.requester), self.log).boxed();
        answer.may_be_condition(self.log).then(note)
    }

    /// Returns how the request has ended. `None` if there is nothing to record: its error is in the log, or its caller
    /// hung up early.
    fn ending(&self) -> Option<Ending> {
        let took = clock::now().since(self.log.started);
        // A request without a response was dropped, unless it was coalesced and so has received the response of another
        // one.
        let is_dropped = self.status.is_none() && matches!(self.kind, Kind::Read(None));
        match &self.caller_gone {
            Some(gone) if is_dropped || gone.is_cancelled() => {
                (took >= ABANDONED_AFTER).then_some(Ending { outcome: Some(Outcome::Abandoned), took })
            }
            _ if self.is_logged => None,
            Some(_) => Some(Ending { outcome: self.outcome, took: Duration::ZERO }),
            None => Some(Ending { outcome: self.outcome, took }),
        }
    }

    fn note_ending(&self, sample: Option<Sample>) {
        if !self.is_of_program {
            return;
        }
        let Some(ending) = self.ending() else { return };
        // A request that ended without a response is left out of the sample of successful requests.
        let sample = if self.status.is_some() { sample } else { None };
        if sample.is_some() || ending.miss().is_some() {
            let code = || self.status.map(|status| status.as_str().to_owned()).unwrap_or_default();
            let ignored = if ending.outcome == Some(Outcome::Ignored) { self.unread.as_ref() } else { None };
            let describe = || (attempt::routed(self.endpoint, self.log, ignored), code());
            self.backend.with_requester(&self.requester).traffic().note_ending(ending, sample, &describe);
        }
    }
}

impl Drop for Tally<'_> {
    fn drop(&mut self) {
        let (sample, change) = match &mut self.kind {
            Kind::Read(watch) => {
                if let Some(watch) = watch {
                    self.response_bytes = watch.response_bytes().load(Relaxed);
                }
                (sample(self.backend, self.log, Direction::Read, self.response_bytes), None)
            }
            Kind::Write(sample, change) => (*sample, change.take()),
        };
        self.note_ending(sample);
        let Some(sample) = sample else { return };
        let request_bytes = self.request_bytes.or(change.as_ref().map(|change| change.bytes)).unwrap_or(0);
        let method = self.method.map_or("OTHER", Method::as_str);
        let is_blocking = self.caller_gone.is_some() && matches!(self.kind, Kind::Read(_));
        let end = if is_blocking { shared_api::top::BLOCKING } else { "" };
        let counted = Counted {
            operation: &format!("{method} {}{end}", self.endpoint.path.trim_end_matches('/')),
            subject: subject_in_path(self.endpoint, self.log.path).or_else(|| change?.subject),
            source: Source::Program(self.log.peer.ip()),
            bytes: request_bytes + self.response_bytes,
        };
        self.backend.with_requester(&self.requester).traffic().count(sample, counted);
    }
}

fn sample(backend: &Backend, request: &RequestLog<'_>, direction: Direction, bytes: usize) -> Option<Sample> {
    if request.is_from_console { None } else { backend.traffic().sample(direction, bytes) }
}

impl Api {
    /// Counts a request that reaches no endpoint.
    pub(super) fn count_invalid(&self, peer: SocketAddr, headers: &HeaderMap) {
        let backend = &self.context.backend;
        if !outcome::is_from_console(headers)
            && let Some(sample) = backend.traffic().sample(Direction::Read, 0)
        {
            let source = Source::Program(peer.ip());
            backend
                .traffic()
                .count_without_token(sample, Counted { operation: "invalid HTTP", subject: None, source, bytes: 0 });
        }
    }

    /// Counts a request that reaches no endpoint and is answered with `status`, such as a redirect. Also records it for
    /// the self-test.
    pub(super) fn count_unrouted(&self, peer: SocketAddr, request: &Request, status: StatusCode) {
        self.count_invalid(peer, request.headers());
        if !status.is_success() && !outcome::is_from_console(request.headers()) {
            let attempt = || attempt::unrouted(request.method(), request.uri(), peer.ip());
            self.context.backend.traffic().note_miss_without_token(&|| (attempt(), status.as_str().to_owned()));
        }
    }
}

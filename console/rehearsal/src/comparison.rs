//! Sends queries to the cluster and to the sandbox, and counts the results.
//!
//! A difference counts only if it is still there at the end: DNS may come from a follower that lags, a client caches
//! ACLs, and a token may expire between two responses.

use std::cell::{Cell, RefCell};
use std::io;
use std::time::Duration;

use console_client::inquiry::dns::endpoint::{Endpoint, encode};
use futures_util::future::LocalBoxFuture;
use futures_util::{FutureExt, StreamExt, stream};
use hickory_proto::rr::RecordType;
use serde_json::Value;
use shared_api::sandbox::Request;
use tokio::time::{Instant, sleep_until};

use crate::cluster::{Cluster, unanswered};
use crate::diff::{Diff, Shape, diff};
use crate::outcome::{Finding, Level, Outcome, Topic};
use crate::query::{Method, Query, Response};
use crate::sandbox::Sandbox;
use crate::{Error, dns, sampling};

/// The most queries in flight. They are few because the leader of a production cluster answers them.
const IN_FLIGHT_MAX: usize = 4;
/// The most differences of one topic that are reported. Further ones are only counted.
const REPORTED_MAX: u64 = 100;
/// The pause before differing queries are repeated, in which a follower can catch up.
const RECHECK_PAUSE: Duration = Duration::from_secs(1);
const ACL_CACHE_WAIT_MAX: Duration = Duration::from_secs(60);
/// After so many DNS queries without a response, no more are sent.
const DNS_FAILURES_MAX: u32 = 8;

pub(crate) struct Comparison<'a> {
    pub cluster: &'a Cluster,
    pub dns: Option<Endpoint>,
    sandbox: &'a Sandbox,
    snapshot_index: u64,
    began: Instant,
    outcome: RefCell<&'a mut Outcome>,
    suspects: RefCell<Vec<Query>>,
    dns_failures: Cell<u32>,
}

impl<'a> Comparison<'a> {
    pub(crate) fn new(
        cluster: &'a Cluster,
        sandbox: &'a Sandbox,
        snapshot_index: u64,
        outcome: &'a mut Outcome,
    ) -> Self {
        Self {
            cluster,
            dns: None,
            sandbox,
            snapshot_index,
            began: Instant::now(),
            outcome: RefCell::new(outcome),
            suspects: RefCell::default(),
            dns_failures: Cell::new(0),
        }
    }

    pub(crate) fn omit(&self, subject: &str, reason: &str, fix: &'static str) {
        self.outcome.borrow_mut().add([Finding::not_checked(subject, reason, fix)]);
    }

    /// Compares the responses to one query, and returns the body of the sandbox's response.
    pub(crate) fn one(&self, query: Query) -> LocalBoxFuture<'_, Result<Value, Error>> {
        async move {
            let Some((diff, ours)) = self.compare(&query).await? else { return Ok(Value::Null) };
            if diff.differences.is_empty() {
                self.count(&query, diff);
            } else {
                self.suspects.borrow_mut().push(query);
            }
            Ok(ours)
        }
        .boxed_local()
    }

    pub(crate) async fn all(&self, queries: Vec<Query>) -> Result<(), Error> {
        let mut results = stream::iter(queries).map(|query| self.one(query)).buffer_unordered(IN_FLIGHT_MAX);
        while results.next().await.transpose()?.is_some() {}
        Ok(())
    }

    /// Reads a path below `/v1/` from the sandbox alone.
    pub(crate) async fn restored(&self, path: String) -> Result<Value, Error> {
        Ok(self.read_sandbox(&Query::get(Topic::Operator, path, Shape::Record)).await?.body)
    }

    /// Repeats the queries that have differed.
    pub(crate) async fn finish(self) -> Result<(), Error> {
        let caught_up = Instant::now() + RECHECK_PAUSE;
        let cache_expired = self.began + self.cluster.agent.acl_cache_ttl().min(ACL_CACHE_WAIT_MAX) + RECHECK_PAUSE;
        for query in self.suspects.take() {
            let is_cached = matches!(query.method, Method::Post(_));
            sleep_until(if is_cached { cache_expired } else { caught_up }).await;
            if let Some((diff, _)) = self.compare(&query).await? {
                self.count(&query, diff);
            }
        }
        Ok(())
    }

    /// Sends a query to both sides, and returns their differences and the sandbox's body. `None` if the query was
    /// reported as not checked.
    async fn compare(&self, query: &Query) -> Result<Option<(Diff, Value)>, Error> {
        let responses = match query.method {
            Method::Dns(kind) => self.resolve(query, kind).await?,
            Method::Get | Method::Post(_) => self.read(query).await?,
        };
        let Some([live, ours]) = responses else { return Ok(None) };
        let mut diff = diff(query.shape, &live, &ours, self.snapshot_index);
        if !diff.differences.is_empty() && self.has_changed(query).await? {
            diff.count_as_changed();
        }
        let has_unknown_token = query.shape == Shape::Dns && query.token.is_none() && self.cluster.agent.has_acls();
        if has_unknown_token && !diff.differences.is_empty() && dns::is_filtered(&live, &ours) {
            let reason = "the agent's DNS returns fewer records than your token reads, and its own token is hidden";
            self.omit(&query.to_string(), reason, "");
            return Ok(None);
        }
        // A client answers questions about permissions itself, and may be unable to resolve the token. The reads with
        // that token still show whether the servers accept it.
        let is_decided_by_client = matches!(query.method, Method::Post(_)) && !self.cluster.agent.is_server();
        if is_decided_by_client && matches!(live.status, 403 | 500) && !diff.differences.is_empty() {
            self.omit(&query.to_string(), "this client cannot resolve the token", "give the address of a server first");
            return Ok(None);
        }
        Ok(Some((diff, ours.body)))
    }

    async fn has_changed(&self, query: &Query) -> Result<bool, Error> {
        for dependency in query.dependencies.iter().filter(|it| sampling::is_addressable(it.path())) {
            if dependency.has_changed(&self.cluster.get(dependency.path(), None).await?, self.snapshot_index) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn read(&self, query: &Query) -> Result<Option<[Response; 2]>, Error> {
        let skip = |reason: &str, fix| {
            self.omit(&query.target(), reason, fix);
            Ok(None)
        };
        if !sampling::is_addressable(&query.name) {
            return skip("the HTTP API does not take such a name", "");
        }
        let (live, ours) = tokio::try_join!(self.cluster.read(query), self.read_sandbox(query))?;
        if live.has_failed() {
            let status = format!("status {}", live.status);
            // These queries may fail in a healthy cluster: a prepared query with a broken template, and the CA roots
            // with `connect.enabled = false`.
            let is_optional = matches!(query.shape, Shape::Execution | Shape::CaRoots);
            return if is_optional {
                skip(&format!("the cluster answers with {status}"), "")
            } else {
                Err(unanswered(query, &status))
            };
        }
        if live.status == 403 && ours.status == 403 && query.token.is_none() {
            return skip("the agent refuses it", "use a management token, and an agent that blocks no endpoints");
        }
        if query.shape == Shape::Execution && live.body["Failovers"].as_u64() > Some(0) {
            return skip("the query fails over to another datacenter", "");
        }
        Ok(Some([live, ours]))
    }

    async fn read_sandbox(&self, query: &Query) -> Result<Response, Error> {
        let body = if let Method::Post(body) = &query.method { body.as_bytes() } else { &[] };
        let (status, body) =
            self.sandbox.call(Request::Http { target: query.target(), token: self.secret(query) }, body).await?;
        Ok(Response::new(status, 0, &body))
    }

    async fn resolve(&self, query: &Query, kind: RecordType) -> Result<Option<[Response; 2]>, Error> {
        let endpoint = if self.dns_failures.get() < DNS_FAILURES_MAX { self.dns.as_ref() } else { None };
        let Some(endpoint) = endpoint else {
            self.omit("the remaining DNS names", "too many queries have failed", "");
            return Ok(None);
        };
        let skip = |error: io::Error| {
            self.dns_failures.update(|count| count + 1);
            self.omit(&query.to_string(), &format!("the DNS query failed: {error}"), "");
        };
        let Ok(packet) = encode(&query.name, kind).map_err(skip) else { return Ok(None) };
        let Ok(live) = endpoint.exchange(&packet).await.map_err(skip) else { return Ok(None) };
        let ((), ours) = self.sandbox.call(Request::Dns { token: self.secret(query) }, &packet).await?;
        Ok(dns::decode([&live, &ours], self.cluster.agent.dns_record_limit()).map_err(skip).ok())
    }

    fn secret(&self, query: &Query) -> String {
        query.token.as_ref().unwrap_or(&self.cluster.token).secret.clone()
    }

    fn count(&self, query: &Query, diff: Diff) {
        let mut outcome = self.outcome.borrow_mut();
        let tally = outcome.compared.entry(query.topic).or_default();
        let unreported = tally.different..REPORTED_MAX;
        tally.queries += 1;
        tally.same += diff.same;
        tally.changed += diff.changed;
        tally.different += diff.differences.len() as u64;
        for (difference, _) in diff.differences.iter().zip(unreported) {
            let fix = "correct the record if compat.md explains this; otherwise report it as a bug";
            outcome.add([Finding::new(Level::Blocker, "difference", &query.to_string(), difference, fix)]);
        }
        for field in &diff.unknown_fields {
            let evidence = format!("responses would lack the field {field}");
            outcome.add([Finding::new(Level::Warning, "unknown-field", query.topic.word(), &evidence, "")]);
        }
    }
}

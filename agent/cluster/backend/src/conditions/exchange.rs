//! The tasks by which servers poll agents for their conditions, and agents report them.

use std::net::SocketAddr;
use std::sync::Arc;

use agent_gossip::Gossip;
use agent_rpc::payload;
use agent_runtime::tasks::Tasks;
use agent_runtime::{clock, conditions};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use shared_api::conditions::Kind;
use shared_events::consul_server::ConsulServer;
use tokio::sync::broadcast::error::RecvError;
use uuid::Uuid;

use super::report::{Message, Poll};
use super::table::TICK;
use super::{Collector, Report};
use crate::requests::wire::{Request, Response};
use crate::requests::{Error, NETWORK_TIME_MAX, ReadOptions};
use crate::routing::router::Router;
use crate::routing::server_pool::ServerPool;

/// The most reports that are on their way to port 8300 at once. A further one goes by gossip.
const CALLS_MAX: usize = 16;
/// In a small pool, the members' clocks are compared at every tick. The interval grows by one tick for each multiple of
/// this number of members.
const MEMBERS_PER_COMPARISON: usize = 1_000;
const DROPPED: &str = "quorate.conditions.messages_dropped";

impl Collector {
    /// Answers the polls of servers until the tasks end. A server also polls the members of the pool.
    pub(crate) fn exchange(&self, router: &Router, lan: &Gossip, tasks: &Tasks) {
        let spawn = |name, task: BoxFuture<'static, ()>| {
            tasks.spawn(name, tasks.token().run_until_cancelled_owned(task).map(drop));
        };
        spawn("condition reports", self.clone().receive(router.servers().clone(), lan.clone()).boxed());
        if router.is_server() {
            spawn("condition polls", self.clone().poll_members(lan.clone()).boxed());
        }
    }

    async fn receive(self, servers: ServerPool, lan: Gossip) {
        let mut messages = lan.direct_messages();
        let mut calls = FuturesUnordered::new();
        loop {
            let received = tokio::select! {
                received = messages.recv() => received,
                Some(()) = calls.next() => continue,
            };
            match received.as_deref().map(payload::decode_untrusted) {
                Ok(Ok(Message::Poll { server, poll })) => {
                    let may_call = calls.len() < CALLS_MAX;
                    let answering = answer(&servers, &lan, server, poll, may_call);
                    if may_call { calls.push(answering) } else { answering.await }
                }
                Ok(Ok(Message::Report(report))) => self.accept_report(report),
                Ok(Err(_)) => metrics::counter!(DROPPED).increment(1),
                Err(RecvError::Lagged(count)) => metrics::counter!(DROPPED).increment(*count),
                Err(RecvError::Closed) => return,
            }
        }
    }

    async fn poll_members(self, lan: Gossip) {
        let mut members = lan.members();
        members.mark_changed();
        for tick in 0..=usize::MAX {
            if members.has_changed().unwrap_or(false) {
                let current = Arc::clone(&members.borrow_and_update());
                self.0.lock().follow(&current, || Uuid::new_v4().as_u64_pair().1);
            }
            let ticks_per_comparison = members.borrow().len() / MEMBERS_PER_COMPARISON + 1;
            if tick % ticks_per_comparison == 0 {
                self.0.lock().compare_clocks(clock::wall());
            }
            let polls = self.0.lock().polls(clock::now(), clock::wall());
            for (to, poll) in polls {
                let message = Message::Poll { server: lan.name().to_owned(), poll };
                lan.send_direct(to, payload::encode(&message).into()).await;
            }
            tokio::time::sleep(TICK).await;
        }
    }

    /// Serves the call of [`call_with`].
    pub(crate) fn serve_report(&self, arguments: &[u8]) -> Result<Response, Error> {
        self.accept_report(payload::decode_untrusted(arguments).map_err(|error| Error::Refused(error.to_string()))?);
        Ok(Response::of_operation(0, Bytes::new(), false))
    }

    fn accept_report(&self, report: Report) {
        if !self.0.lock().accept(report, clock::now(), clock::wall()) {
            metrics::counter!(DROPPED).increment(1);
        }
    }
}

/// Answers a poll. The report goes to the address that the server has in the gossip pool, whoever has sent the
/// poll.
async fn answer(servers: &ServerPool, lan: &Gossip, server: String, poll: Poll, may_call: bool) {
    let member = {
        let members = lan.members();
        let members = members.borrow();
        members.binary_search_by(|member| member.name.cmp(&server)).ok().map(|at| members[at].clone())
    };
    let Some(server) = member.as_ref().and_then(ConsulServer::from_member) else {
        return metrics::counter!(DROPPED).increment(1);
    };
    let report = || {
        let node = lan.name().to_owned();
        Report { node, poll, now: clock::wall(), conditions: conditions::current(), omitted: 0 }.limited()
    };
    let whole = report();
    if may_call && !whole.conditions.is_empty() && call_with(servers, &whole, &server).await {
        return;
    }
    if let Ok(ip) = server.member.address.parse() {
        lan.send_direct(SocketAddr::new(ip, server.member.port), report().into_packet().into()).await;
    }
}

/// Sends a report to the RPC port of a server, and returns whether the server has answered. The result also sets or
/// clears the condition that this server is unreachable.
async fn call_with(servers: &ServerPool, report: &Report, server: &ConsulServer<'_>) -> bool {
    let Some(address) = server.rpc_socket() else { return false };
    let request = Request::call(Report::METHOD, payload::encode(report), ReadOptions::STALE);
    // The connection is closed afterwards: a fault that affects all clients would otherwise triple the connections
    // of each server.
    let outcome = servers.call_unpooled(address, request, NETWORK_TIME_MAX).await;
    match &outcome {
        Ok(()) => conditions::clear(Kind::ServerUnreachable, &server.member.name),
        Err(error) => conditions::recur(Kind::ServerUnreachable, &server.member.name, || error.to_string()),
    }
    outcome.is_ok()
}

//! Collects the conditions of all agents at each server, outside the Raft log.
//!
//! A server polls the members by gossip, so it alone sets the load, and it has evidence of a member's silence. A member
//! without conditions answers by gossip. One with conditions calls port 8300, where TLS protects the names in its
//! report; if that fails, it sends the report by gossip without them. Each server has its own table, so the conditions
//! can be read while the cluster has no leader.

mod exchange;
mod report;
mod table;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use agent_rpc::payload;
use agent_runtime::{clock, conditions};
use agent_store::Store;
use bytes::Bytes;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use shared_acl::{Authorizer, Denial};
use shared_api::conditions::{Condition, Conditions, Kind};
use shared_time::WallTime;

use self::report::shift;
use self::table::{Listing, Table};
use crate::acl::resolver::TokenReader as _;
use crate::requests::consul::{Server, unsupported};
use crate::requests::operations::{Attempted, Encoding, Operation};
use crate::requests::wire::{Request, Response};
use crate::requests::{AttemptError, Consistency, Error, ReadOptions, RequestKind, expected};
use crate::routing::route::Origin;
use crate::routing::router::Router;
use crate::server::{Handler, Invocation};

pub(crate) use self::report::Report;

/// A client that gets no answer in this time lists only its own conditions.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(3);

/// The conditions that one server has collected from all agents. On a client, the table stays empty.
#[derive(Clone, Default)]
pub(crate) struct Collector(Arc<Mutex<Table>>);

impl Collector {
    /// Creates the collector of an agent. A server answers its clients from it.
    pub(crate) fn install(router: &Router) -> Self {
        let collector = Self::default();
        router.access().node_name().clone_into(&mut collector.0.lock().own_name);
        if let Some(server) = router.local() {
            server.set_handler(collector.clone());
        }
        collector
    }

    /// Lists the conditions of the datacenter, as far as the router's token may see them.
    pub(crate) async fn list(&self, router: &Router, is_local_caller: bool) -> Result<Conditions, Error> {
        let mut list = match router.without_held_lookups().authorizer().await {
            Ok(token) if router.is_server() => self.table(Some(&token)),
            Ok(token) => read_at_server(router, &token).await,
            Err(error) if is_local_caller && (error.is_token_unresolved() || !router.knows_servers()) => {
                Conditions { error: error.to_string(), ..own_types(router.access().node_name()) }
            }
            Err(error) => return Err(error),
        };
        // An agent that withholds the names in its own conditions also withholds those of other agents.
        if conditions::are_names_withheld() {
            list.conditions.iter_mut().for_each(Condition::withhold_names);
        }
        Ok(list)
    }

    pub(crate) fn agents_by_kind(&self) -> BTreeMap<Kind, usize> {
        self.0.lock().agents_by_kind(&conditions::current())
    }

    fn table(&self, token: Option<&Authorizer>) -> Conditions {
        self.0.lock().list(conditions::current(), token)
    }
}

fn own_types(node: &str) -> Conditions {
    let mut own = Listing::new(None);
    own.add(node, conditions::current().iter(), 0);
    let mut own = own.finish();
    for condition in &mut own.conditions {
        condition.subject.clear();
        condition.evidence.clear();
    }
    Conditions { filtered: true, ..own }
}

async fn read_at_server(router: &Router, token: &Authorizer) -> Conditions {
    let node = router.access().node_name();
    let mut own = Listing::new(Some(token));
    own.add(node, conditions::current().iter(), 0);
    let own = own.finish();
    match tokio::time::timeout(ANSWER_TIME_MAX, router.perform(Origin::Client, ListConditions)).await {
        Ok(Ok(collected)) => collected.with_own(node, own),
        Ok(Err(error)) => Conditions { error: error.to_string(), ..own },
        Err(_) => Conditions { error: "no server has answered in time".to_owned(), ..own },
    }
}

/// The operation by which a client reads the table of a server.
pub(crate) struct ListConditions;

#[derive(Serialize, Deserialize)]
pub(crate) struct Collected {
    /// The time by the server's clock.
    now: WallTime,
    list: Conditions,
}

impl Collected {
    /// Returns the server's list, with the last report of the asking client replaced by that client's present
    /// conditions.
    fn with_own(self, node: &str, own: Conditions) -> Conditions {
        let Self { now, mut list } = self;
        shift(&mut list.conditions, now, clock::wall());
        list.conditions.retain(|it| it.node != node || table::SET_BY_SERVER.contains(&it.kind));
        list.conditions.extend(own.conditions);
        table::sort(&mut list.conditions);
        list
    }
}

impl ListConditions {
    /// The method name under which the operation travels as a call.
    pub(crate) const METHOD: &str = "Quorate.Conditions";

    pub(crate) fn response(collected: Collected) -> Response {
        let is_filtered = collected.list.filtered;
        let answer = payload::encode(&collected);
        Response::of_operation(0, answer, is_filtered)
    }

    fn reply(response: Response) -> Result<Collected, Error> {
        let Response::Reply { answer, .. } = response else { return Err(expected::mismatch()) };
        payload::decode(&answer).map_err(|_| expected::mismatch())
    }
}

impl Operation for ListConditions {
    type Reply = Collected;
    const ENCODING: Option<Encoding<Self>> = Some(Encoding {
        request: |_| Request::call(Self::METHOD, Bytes::new(), ReadOptions::STALE),
        reply: Self::reply,
    });

    fn kind(&self) -> RequestKind {
        RequestKind::Read(Consistency::Stale)
    }

    /// Any token may ask, because the handler filters the reply.
    fn authorize(&self, _: &Store, _: &Authorizer) -> Result<(), Denial> {
        Ok(())
    }

    async fn ask_consul(&self, _: &Server<'_>) -> Attempted<Self> {
        Err(AttemptError::Permanent(unsupported("the list of conditions")))
    }
}

impl Handler<ListConditions> for Collector {
    async fn handle(&self, _: &ListConditions, invocation: Invocation<'_>) -> Attempted<ListConditions> {
        Ok(Collected { now: clock::wall(), list: self.table(invocation.token) })
    }
}

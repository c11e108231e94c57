//! Turns the sketches into the list that a token may see, and joins the lists of several agents.

use std::net::IpAddr;
use std::time::Duration;

use agent_runtime::clock;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};
use shared_acl::{Access, Scope, TokenInfo};
use shared_api::top::{Caller, Rate, Top};
use tokio::time::{Instant, timeout_at};

use super::sketch::{Amount, Entry, Sketch};
use super::subject::may_see_tokens;
use super::{Direction, Source, grouping};
use crate::acl::identity::Identity;
use crate::requests::Error;
use crate::traffic::Traffic;

/// The most writers in a list of callers, and the most readers.
pub const ROWS_MAX: usize = 20;
/// A client asks the servers about tokens. After this time, a row names only a token that is known already.
pub(super) const RESOLUTION_TIME_MAX: Duration = Duration::from_millis(500);

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Selection {
    /// The number of rows that the caller wants, of which at most [`ROWS_MAX`] are listed.
    pub rows: usize,
    /// The `block_endpoints` of the agent that is asked.
    pub blocked: Vec<String>,
}

impl<'a> Traffic<'a> {
    /// Lists the heaviest callers of this agent, and leaves the agent's name unset. Needs `operator:read`. Leaves out
    /// the requests that the client at `without` has forwarded.
    pub fn own_top(self, selection: &'a Selection, without: Option<IpAddr>) -> BoxFuture<'a, Result<Top, Error>> {
        async move {
            let token = self.router.authorizer().await?;
            token.require_scope(Scope::Operator, Access::Read)?;
            let blocked = &selection.blocked;
            let shows_tokens = may_see_tokens(&token, blocked);
            let deadline = Instant::now() + RESOLUTION_TIME_MAX;
            let mut top = Top::default();
            for (direction, total) in [(Direction::Write, &mut top.writes), (Direction::Read, &mut top.reads)] {
                let now = clock::now();
                let window = Sketch::window(now);
                let mut entries = self.counts.sketches[direction as usize].lock().entries(now);
                entries.retain(|entry| Some(entry.label.source) != without.map(Source::Agent));
                // A common prefix would give away a part of a hidden name, so names are hidden before they are grouped.
                for Entry { label, .. } in &mut entries {
                    label.subject.take_if(|subject| !subject.is_visible(&token, blocked));
                    if !shows_tokens {
                        label.secret = None;
                    }
                }
                top.seconds = window.as_secs();
                *total = rate(Amount::of(&entries), window);
                for row in heaviest(grouping::rows(&entries), selection.rows.min(ROWS_MAX)) {
                    let token = self.describe_token(row.label.secret.as_deref(), deadline).await;
                    top.rows.push(caller(row, direction, token, window));
                }
            }
            Ok(top)
        }
        .boxed()
    }

    pub(super) async fn describe_token(&self, secret: Option<&str>, deadline: Instant) -> Option<TokenInfo> {
        let holder = self.router.with_identity(Identity::sent(secret?, None));
        timeout_at(deadline, holder.authorizer().boxed()).await.ok()?.ok()?.token().cloned()
    }
}

/// Adds the list of an agent to that of the datacenter.
pub fn merge(top: &mut Top, agent: &str, own: Top) {
    let weight = |Caller { rate, .. }: &Caller| {
        Amount { requests: rate.requests_per_second, bytes: rate.bytes_per_second }.weight()
    };
    top.agents.push(agent.to_owned());
    top.seconds = top.seconds.max(own.seconds);
    for (total, part) in [(&mut top.writes, own.writes), (&mut top.reads, own.reads)] {
        total.requests_per_second += part.requests_per_second;
        total.bytes_per_second += part.bytes_per_second;
    }
    for row in own.rows {
        let at = top.rows.partition_point(|other| weight(other) >= weight(&row));
        top.rows.insert(at, Caller { agent: agent.to_owned(), ..row });
    }
    let mut counts = [0; 2];
    top.rows.retain(|row| {
        let count = &mut counts[usize::from(row.is_write)];
        *count += 1;
        *count <= ROWS_MAX
    });
}

pub(super) fn heaviest(rows: Vec<Entry>, limit: usize) -> Vec<Entry> {
    let mut kept: Vec<Entry> = Vec::new();
    for row in rows {
        kept.insert(kept.partition_point(|other| other.amount.weight() >= row.amount.weight()), row);
        kept.truncate(limit);
    }
    kept
}

fn caller(Entry { label, amount }: Entry, direction: Direction, token: Option<TokenInfo>, window: Duration) -> Caller {
    let (Source::Program(address) | Source::Agent(address)) = label.source;
    let (accessor_id, token_description) = token.map(|it| (it.accessor, it.description)).unwrap_or_default();
    Caller {
        is_write: direction == Direction::Write,
        operation: label.operation.into(),
        subject: label.subject.map(|subject| subject.text()).unwrap_or_default(),
        agent: String::new(),
        address: address.to_canonical().to_string(),
        accessor_id,
        token_description,
        rate: rate(amount, window),
    }
}

fn rate(amount: Amount, window: Duration) -> Rate {
    let seconds = window.as_secs_f64();
    Rate { requests_per_second: amount.requests / seconds, bytes_per_second: amount.bytes / seconds }
}

//! Joins the pool of another agent, in two push/pulls.
//!
//! The first, the *preflight*, merges nothing on either side. It lets both sides find out whether they belong to the
//! same cluster and are different nodes, because Consul's agents would accept anyone. Its state is the sender as a
//! suspect of incarnation 0, on which no pool acts.

use std::net::SocketAddr;

use super::admission::{Exchange, Rejection};
use super::codec::{Alive, State};
use super::identity::Conflict;
use super::member::{to_meta, to_tags};
use super::push_pull::DialPurpose;
use super::stream::{self, PushPull};
use super::{OperationId, Output, PushPullError, Swim, VERSIONS};

/// Marks the preflight of an operator's join. No member has this tag.
const OPERATOR_TAG: &str = "by_operator";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Join {
    pub(super) id: OperationId,
    pub(super) to: SocketAddr,
    pub(super) cause: JoinCause,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JoinCause {
    /// The address is that of a member of the last run.
    Rejoin,
    /// `retry_join`, which may be repeated for days.
    Configured,
    Operator,
}

/// The occasion of a push/pull that a peer has opened.
pub(super) fn classify_request(theirs: &PushPull<'_>) -> Exchange {
    match &theirs.members[..] {
        _ if theirs.join => Exchange::TheirJoin,
        [(sender, State::Suspect)] if sender.incarnation == 0 => {
            Exchange::TheirPreflight { is_by_operator: to_tags(sender.meta).contains_key(OPERATOR_TAG) }
        }
        _ => Exchange::AntiEntropy,
    }
}

impl Swim {
    pub(super) fn start_join(&mut self, join: Join, out: &mut Output) {
        if let Some(Conflict::Copy(name)) = self.choice.conflict.clone() {
            if join.cause != JoinCause::Operator {
                return self.finish_dial(DialPurpose::Preflight(join), Err(Rejection::Original { name }.into()), out);
            }
            self.choice.conflict = None;
        }
        if join.cause == JoinCause::Configured {
            self.choice.join_addresses.configured.get_or_insert_default().entry(join.to).or_default();
        }
        if self.admission.policy.is_none() || join.to == self.config.address {
            return self.send_join(join, out);
        }
        let mut tags = self.config.tags.clone();
        if join.cause == JoinCause::Operator {
            tags.insert(OPERATOR_TAG.to_owned(), String::new());
        }
        let meta = to_meta(&tags);
        let own =
            Alive { incarnation: 0, node: &self.me, address: self.config.address, meta: &meta, versions: VERSIONS };
        let bytes = stream::push_pull(false, std::iter::once((own, State::Suspect)), &[]);
        let purpose = DialPurpose::Preflight(join);
        if !self.dial(join.to, bytes, self.config.timing.tcp_timeout, purpose, out) {
            self.finish_dial(purpose, Err(PushPullError::Busy), out);
        }
    }

    /// Returns the response to a peer's preflight, whose check had this `outcome`.
    pub(super) fn answer_preflight(&self, outcome: Result<(), Rejection>) -> Vec<u8> {
        match outcome {
            // A client that rejects the peer answers with an error instead of its state. It may list no live server, so
            // the peer could not tell from that state that the clusters differ.
            Err(rejection) if !self.is_server() && !self.choice.may_follow_soon() => {
                stream::error(&rejection.to_string())
            }
            _ => self.local_state(false),
        }
    }

    pub(super) fn send_join(&mut self, join: Join, out: &mut Output) {
        let purpose = DialPurpose::Join { id: join.id };
        if !self.dial_push_pull(join.to, true, purpose, out) {
            self.finish_dial(purpose, Err(PushPullError::Busy), out);
        }
    }
}

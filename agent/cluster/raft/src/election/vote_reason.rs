//! PURE: why a voter refused its vote: as text for people, and as an [`Objection`] where the candidate acts on it.

use openraft::raft::{VoteRequest, VoteResponse};
use serde::{Deserialize, Serialize};

use crate::types::{Config, LogId, ServerId, consul_index_of};

const NOT_IN_CONFIGURATION: &str = "the candidate is not in the configuration";
const DUPLICATE_ID: &str = "another server with the candidate's node ID is alive";

/// A voter's objection to the candidate itself, whatever its term and log. The names of the variants are on the
/// wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Objection {
    /// The voter's configuration does not have the candidate.
    NotInConfiguration,
    /// Another server with the candidate's node ID is alive.
    DuplicateId,
}

/// Why a vote was refused; empty when it was granted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct VoteReason {
    pub(crate) text: String,
    pub(crate) objection: Option<Objection>,
}

impl VoteReason {
    pub(crate) fn duplicate_id() -> Self {
        Self { text: DUPLICATE_ID.to_owned(), objection: Some(Objection::DuplicateId) }
    }

    /// The reason for openraft's answer, found by applying openraft's rules in their order. Being absent from the
    /// configuration is no ground for openraft to refuse a vote, but if such a candidate is refused, the reason says
    /// that first.
    pub(crate) fn of_response(
        request: &VoteRequest<Config>,
        response: &VoteResponse<Config>,
        is_unknown: bool,
        name_of: impl Fn(ServerId) -> String,
    ) -> Self {
        if response.vote_granted {
            return Self::default();
        }
        let rule = broken_rule(request, response, name_of);
        if is_unknown {
            let objection = Some(Objection::NotInConfiguration);
            Self { text: format!("{NOT_IN_CONFIGURATION}, and {rule}"), objection }
        } else {
            rule.into()
        }
    }
}

impl From<String> for VoteReason {
    fn from(text: String) -> Self {
        Self { text, objection: None }
    }
}

fn broken_rule(
    request: &VoteRequest<Config>,
    response: &VoteResponse<Config>,
    name_of: impl Fn(ServerId) -> String,
) -> String {
    let asked = &request.vote.leader_id;
    let vote = &response.vote.leader_id;
    let last_index = |id: &Option<LogId>| consul_index_of(id.as_ref());
    if vote.term > asked.term {
        return format!("it is in term {} already", vote.term);
    }
    if vote.term == asked.term && vote.voted_for != asked.voted_for {
        return format!("it voted for {} in term {}", name_of(vote.voted_for), vote.term);
    }
    if response.last_log_id > request.last_log_id {
        let voter = last_index(&response.last_log_id);
        let candidate = last_index(&request.last_log_id);
        return format!("its log is ahead: it ends at {voter}, the candidate's at {candidate}");
    }
    if response.vote.committed {
        return format!("it still hears its leader {} of term {}", name_of(vote.voted_for), vote.term);
    }
    format!("its vote is for {} in term {}", vote.voted_for, vote.term)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Vote;

    #[test]
    fn the_objection_to_the_candidate_precedes_the_broken_rule() {
        let request = VoteRequest::<Config>::new(Vote::new(3, ServerId(2)), None);
        let response = |granted| VoteResponse::new(Vote::new_committed(3, ServerId(1)), None, granted);
        let check = |granted, is_unknown, text: &str, objection| {
            let reason = VoteReason::of_response(&request, &response(granted), is_unknown, |_| "one".to_owned());
            assert_eq!((reason.text.as_str(), reason.objection), (text, objection));
        };
        check(false, false, "it voted for one in term 3", None);
        let text = "the candidate is not in the configuration, and it voted for one in term 3";
        check(false, true, text, Some(Objection::NotInConfiguration));
        check(true, true, "", None);
    }
}

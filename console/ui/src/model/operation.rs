//! Progress of operations that were started here: request, response, observed effect. An operation ends with what
//! members and Raft show, not with the response.

use std::borrow::Cow;
use std::collections::VecDeque;

use shared_cluster::change_request::ChangeRequest;
use shared_cluster::mark::Mark;
use shared_cluster::operation::OperationKind;
use shared_cluster::service_impact::{ServiceImpact, ServiceLoss};
use shared_i18n::t;
use shared_time::WallTime;

use crate::model::Model;
use crate::subjects::actions::AnyAction;

/// The most targets of one batch. Each part may need a login to its host.
pub(crate) const PARTS_MAX: usize = 32;

/// The most operations that are kept. The oldest are dropped first.
const KEPT_MAX: usize = 2 * PARTS_MAX;
const STEPS_MAX: usize = 16;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    pub at: WallTime,
    pub mark: Mark,
    pub text: String,
}

impl Step {
    /// The text to draw. Texts that [`Operation::has`] looks for are stored in English.
    pub fn translated(&self) -> Cow<'_, str> {
        match self.text.as_str() {
            "removed from Raft" => t!("removed from Raft").into(),
            "no leader: an election is running" => t!("no leader: an election is running").into(),
            text => match text.strip_prefix("status ") {
                Some(word) => t!("status {word}", word).into(),
                None => text.into(),
            },
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct Operation {
    pub id: u64,
    pub action: AnyAction,
    /// The affected member; for a join, the address.
    pub subject: String,
    pub request: ChangeRequest,
    /// Address of the agent that received the request.
    pub agent_address: String,
    pub started: WallTime,
    /// Time of a successful response.
    pub accepted: Option<WallTime>,
    pub steps: Vec<Step>,
    pub finished: Option<WallTime>,
    /// Set while the operation waits for the one with the previous ID, and is not sent yet. It has the circumstances
    /// for which the sequence was confirmed.
    pub(crate) queued: Option<Consent>,
}

/// The circumstances for which a sequence of operations was confirmed.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Consent {
    pub(crate) datacenter: Option<String>,
    pub(crate) may_lose_quorum: bool,
    pub(crate) is_severe: bool,
    /// The services for which the operator has accepted the loss of their last healthy instance.
    pub(crate) outages: Vec<String>,
}

impl Consent {
    pub(crate) fn accept(&mut self, impact: &ServiceImpact) {
        self.is_severe = impact.is_severe();
        self.outages = outages(impact).map(|loss| loss.service.clone()).collect();
    }

    pub(crate) fn covers(&self, impact: &ServiceImpact) -> bool {
        let has_new_outage = outages(impact).any(|loss| !self.outages.contains(&loss.service));
        !has_new_outage && (self.is_severe || !impact.is_severe())
    }
}

fn outages(impact: &ServiceImpact) -> impl Iterator<Item = &ServiceLoss> {
    impact.services.iter().filter(|loss| loss.healthy > 0 && loss.healthy_after == 0)
}

impl Operation {
    pub fn last(&self) -> Option<&Step> {
        self.steps.last()
    }

    /// Whether this step was recorded before.
    pub fn has(&self, text: &str) -> bool {
        self.steps.iter().any(|step| step.text == text)
    }

    pub fn step(&mut self, at: WallTime, mark: Mark, text: String) {
        if self.steps.len() < STEPS_MAX {
            // Insert the step by its time, because an observed change can be older than the response.
            let index = self.steps.partition_point(|step| step.at <= at);
            self.steps.insert(index, Step { at, mark, text });
        }
    }

    /// Finishes the operation with this result.
    pub fn end(&mut self, at: WallTime, mark: Mark, text: String) {
        let at = self.last().map_or(at, |last| at.max(last.at));
        self.steps.truncate(STEPS_MAX - 1);
        self.step(at, mark, text);
        self.finished = Some(at);
    }

    /// The name of the operation with its subject, such as `force-leave srv-3`.
    pub fn title(&self) -> String {
        let subject = &self.subject;
        match &self.request {
            ChangeRequest::Join { .. } => t!("join {subject}", subject),
            ChangeRequest::Leave { .. } => t!("leave of {subject}", subject),
            ChangeRequest::ForceLeave { .. } if self.kind() == OperationKind::Prune => t!("prune {subject}", subject),
            ChangeRequest::ForceLeave { .. } => t!("force-leave {subject}", subject),
            ChangeRequest::Transfer { .. } => t!("leadership transfer").to_owned(),
            ChangeRequest::RemovePeer { .. } => t!("removal of {subject} from Raft", subject),
            ChangeRequest::Maintain { service, enable, .. } => {
                let instance = service.as_ref().map(|service| t!("{service} on {node}", service, node = subject));
                let what = instance.as_ref().unwrap_or(subject);
                if *enable { t!("maintenance of {what}", what) } else { t!("end of maintenance of {what}", what) }
            }
            ChangeRequest::EnableHistory { .. } => t!("history of {subject}", subject),
            ChangeRequest::WriteKey { .. } => t!("write of {subject}", subject),
            ChangeRequest::DeleteKey { .. } | ChangeRequest::DeleteFolder { .. } | ChangeRequest::EndSession { .. } => {
                t!("deletion of {subject}", subject)
            }
        }
    }

    pub fn kind(&self) -> OperationKind {
        self.action.get().kind()
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Operations {
    rows: VecDeque<Operation>,
    next_id: u64,
}

impl Model {
    pub(crate) fn begin_operation(&mut self, operation: Operation) {
        self.operations.begin(operation);
        let removes =
            |kind| matches!(kind, OperationKind::ForceLeave | OperationKind::Prune | OperationKind::RemovePeer);
        let removals = self.operations.iter().filter(|operation| removes(operation.kind()));
        self.cluster.removed_here = removals.map(|operation| operation.subject.clone()).collect();
    }
}

impl Operations {
    pub fn next_id(&self) -> u64 {
        self.next_id
    }

    fn begin(&mut self, operation: Operation) {
        self.next_id = operation.id + 1;
        if self.rows.len() >= KEPT_MAX {
            self.rows.pop_front();
        }
        self.rows.push_back(operation);
    }

    pub fn find(&self, id: u64) -> Option<&Operation> {
        self.rows.iter().find(|operation| operation.id == id)
    }

    pub fn find_mut(&mut self, id: u64) -> Option<&mut Operation> {
        self.rows.iter_mut().find(|operation| operation.id == id)
    }

    /// The newest operation that is not waiting for its turn in a sequence.
    pub fn newest(&self) -> Option<&Operation> {
        self.rows.iter().rfind(|operation| operation.queued.is_none())
    }

    pub fn iter(&self) -> impl Iterator<Item = &Operation> {
        self.rows.iter()
    }

    /// IDs of the operations that are sent and unfinished.
    pub fn open(&self) -> impl Iterator<Item = u64> {
        self.rows
            .iter()
            .filter(|operation| operation.finished.is_none() && operation.queued.is_none())
            .map(|operation| operation.id)
    }
}

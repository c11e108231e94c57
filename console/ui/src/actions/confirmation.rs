//! The two forms of confirmation: one key, or typed words. An action only states its [`Stakes`]. The stakes and the
//! action's forecast decide which form the dialog asks for.

use shared_cluster::impact::QuorumImpact;
use shared_cluster::operation::{self, LOSE_QUORUM, OperationKind, Target};
use shared_events::Pool;

use super::DialogAction;
use super::forecast::Forecast;
use crate::model::Model;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Confirmation {
    /// The operator presses the key `y`, because the effect is small.
    Key,
    /// The operator must type these words in full, because the effect is grave.
    Words(String),
}

impl Confirmation {
    pub(crate) fn of(model: &Model, action: &dyn DialogAction) -> Self {
        let forecast = action.change(model).and_then(|change| model.forecast_of(&change));
        let Stakes { name, is_grave, .. } = action.stakes(model);
        if is_grave || forecast.is_some_and(Forecast::is_severe) { Self::Words(name) } else { Self::Key }
    }

    pub(crate) fn loses_quorum(&self) -> bool {
        matches!(self, Self::Words(words) if words == LOSE_QUORUM)
    }

    pub(crate) fn is_stronger_than(&self, other: &Self) -> bool {
        let strength = |it: &Self| (*it != Self::Key, it.loses_quorum());
        strength(self) > strength(other)
    }
}

/// The effect of an action, as far as it is known without a forecast.
pub(crate) struct Stakes {
    /// The name or count that the operator types if the effect is grave, or its forecast severe.
    name: String,
    pub(crate) is_grave: bool,
    /// A count that also confirms the action when it is typed, whichever form the dialog asks for.
    pub(crate) count: Option<String>,
}

impl Stakes {
    pub(crate) fn named(name: impl Into<String>) -> Self {
        Self { name: name.into(), is_grave: false, count: None }
    }

    /// Also accepts this count as the typed confirmation. Release 0.4.0 asked for the count of the lost keys, and that
    /// input keeps working.
    pub(crate) fn or_count(self, count: usize) -> Self {
        Self { count: (count > 0).then(|| count.to_string()), ..self }
    }

    pub(crate) fn grave_if(self, is_grave: bool) -> Self {
        Self { is_grave, ..self }
    }

    /// The stakes of removing a member, by the rule that the web UI follows too.
    pub(crate) fn of_removal(model: &Model, kind: OperationKind, name: &str, impact: Option<&QuorumImpact>) -> Self {
        let is_server = model.cluster.members.find(Pool::Lan, name).is_some_and(|member| member.is_server());
        let target = Target { name, is_server, impact, has_leader: model.cluster.raft.has_leader() };
        match operation::Confirmation::required(kind, target) {
            operation::Confirmation::Words(words) => Self::named(words).grave_if(true),
            operation::Confirmation::Enter | operation::Confirmation::Yes => Self::named(name),
        }
    }
}

//! The two forms of confirmation: one key, or typed words. An action only states its [`Stakes`]. The stakes and the
//! action's forecast decide which form the dialog asks for.

use shared_api::catalog::Node;
use shared_cluster::node_change::{NodeChange, NodeFacts};
use shared_cluster::operation::{self, LOSE_QUORUM};
use shared_cluster::server::ServerRow;

use super::{DialogAction, distinct_part};
use crate::messages::forecast::Forecast;
use crate::model::Model;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Confirmation {
    /// The operator presses the key `y`, because the effect is small.
    Key,
    /// The operator must type these words, because the effect is grave.
    Words(String),
}

impl Confirmation {
    pub(crate) fn of(model: &Model, action: &dyn DialogAction) -> Self {
        let forecast = action.change(model).and_then(|change| model.forecast_of(&change));
        let stakes = action.stakes(model);
        let needs_words = stakes.is_grave || forecast.is_some_and(Forecast::is_severe);
        if needs_words { Self::Words(stakes.words(model)) } else { Self::Key }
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
    pub(crate) name: String,
    /// Set if a part of the name that no other object of this kind has is enough.
    among: Option<Among>,
    pub(crate) is_grave: bool,
    /// A count that also confirms the action when it is typed, whichever form the dialog asks for.
    pub(crate) count: Option<String>,
}

#[derive(Clone, Copy)]
enum Among {
    Nodes,
    Services,
}

impl Stakes {
    pub(crate) fn named(name: impl Into<String>) -> Self {
        Self { name: name.into(), among: None, is_grave: false, count: None }
    }

    pub(crate) fn of_node(name: &str) -> Self {
        Self { among: Some(Among::Nodes), ..Self::named(name) }
    }

    pub(crate) fn of_service(name: &str) -> Self {
        Self { among: Some(Among::Services), ..Self::named(name) }
    }

    /// The text that the dialog asks for.
    fn words(&self, model: &Model) -> String {
        let names: Vec<&str> = match self.among {
            None => return self.name.clone(),
            Some(Among::Nodes) => node_names(model),
            Some(Among::Services) => model.cluster.services.names().collect(),
        };
        distinct_part::of(&self.name, &names).to_owned()
    }

    /// Also accepts this count as the typed confirmation.
    pub(crate) fn or_count(self, count: usize) -> Self {
        Self { count: (count > 0).then(|| count.to_string()), ..self }
    }

    pub(crate) fn grave_if(self, is_grave: bool) -> Self {
        Self { is_grave, ..self }
    }

    /// The stakes of a change of one node, by the rule that the web UI follows too.
    pub(crate) fn of_change(change: &NodeChange, node: &NodeFacts<'_>) -> Self {
        let name = node.name;
        match change.confirmation(node, false) {
            operation::Confirmation::Words(words) if words == LOSE_QUORUM => Self::named(words).grave_if(true),
            operation::Confirmation::Words(_) => Self::of_node(name).grave_if(true),
            operation::Confirmation::Enter | operation::Confirmation::Yes => Self::of_node(name),
        }
    }
}

/// The names of the members, and of the servers and catalog nodes, which need not be members.
fn node_names(model: &Model) -> Vec<&str> {
    let members = model.cluster.members.lan().map(|member| member.state.name.as_str());
    let servers = model.cluster.servers.iter().map(ServerRow::name);
    let in_catalog = model.cluster.resources.rows::<Node>().iter().map(|node| node.node.as_str());
    members.chain(servers).chain(in_catalog).collect()
}

//! The way to a node's own agent, for requests that affect the agent that receives them.

use shared_api::address::{self, ADDRESS_DEFAULT};
use shared_cluster::change_request::{ChangeRequest, quoted};
use shared_cluster::mark::Mark;
use shared_cluster::shell::Shell;
use shared_events::Pool;
use shared_i18n::t;

use super::{Delivery, Plan};
use crate::change_request::{AddressProbe, ProbeResult, proxy_refusal};
use crate::connection::{AgentKind, Destination, Identity, Route};
use crate::model::Model;
use crate::model::dialog::Field;
use crate::text_field::TextField;
use crate::view::dialog::{DialogView, Line};

pub(crate) const ADDRESS: Field = Field::Text("address");

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct OwnAgent {
    pub(crate) node: String,
    datacenter: Option<String>,
    /// The HTTP address of the node's agent, which the operator can edit.
    pub(crate) address: TextField,
    pub(crate) probe_result: Option<ProbeResult>,
}

impl OwnAgent {
    pub(crate) fn of(model: &Model, node: String) -> Self {
        let (address, identity) = node_agent_address(model, &node);
        Self {
            node,
            datacenter: model.cluster.datacenter.clone(),
            address: TextField::short(address),
            probe_result: identity.map(ProbeResult::Agent),
        }
    }

    /// Whether the probe has shown that the address belongs to the selected node.
    pub(crate) fn is_verified(&self) -> bool {
        let Some(ProbeResult::Agent(found)) = &self.probe_result else { return false };
        found.node == self.node && self.datacenter.as_ref().is_none_or(|datacenter| *datacenter == found.datacenter)
    }

    pub(crate) fn is_refuted(&self) -> bool {
        self.probe_result.is_some() && !self.is_verified()
    }

    /// The result of the address probe in one line, for a dialog that lists several nodes.
    pub(crate) fn summary(&self, view: &DialogView<'_>) -> (Mark, String) {
        let address = self.address.value();
        match &self.probe_result {
            _ if self.is_verified() => (Mark::Good, t!("its agent answers at {address}", address)),
            None if view.withholds_token() => (Mark::Unknown, t!("{address} is not checked yet", address)),
            None => (Mark::Unknown, t!("checking {full} ...", full = address)),
            Some(ProbeResult::Unreachable(error)) => (Mark::Failed, format!("{address} {}", error.text())),
            Some(ProbeResult::Proxy) => (Mark::Failed, proxy_refusal(&self.node)),
            Some(_) => (Mark::Failed, t!("{address} is not the agent of {node}", address, node = self.node)),
        }
    }

    pub(crate) fn probe(&self) -> Option<AddressProbe> {
        let address = self.address.value();
        (!address.is_empty()).then(|| AddressProbe::Agent { address: address.to_owned(), node: self.node.clone() })
    }

    pub(crate) fn plan(&self, model: &Model, request: ChangeRequest) -> Plan {
        let address = Some(self.address.value().to_owned()).filter(|address| *address != agent_address(model));
        let to = Destination { agent: model.cluster.active, address };
        Plan::Send(Delivery { to, node: Some(self.node.clone()), requests: vec![request] })
    }

    pub(crate) fn command(&self, model: &Model, request: &ChangeRequest) -> Option<String> {
        command_at(model, &self.node, self.address.value(), self.is_refuted(), |shell| request.shell(shell))
    }

    /// The dialog's lines with the address of the node's own agent, and whether that agent answers there. No other
    /// agent can make the change.
    ///
    /// `consequence` is appended if another agent answers, and `alternative` if none does.
    pub(crate) fn lines(&self, view: &DialogView<'_>, consequence: &str, alternative: &str) -> Vec<Line> {
        let node = &self.node;
        let address = self.address.value();
        let mut lines = vec![view.field(t!("HTTP address of its agent"), &self.address, ADDRESS)];
        lines.extend(match &self.probe_result {
            None if view.withholds_token() => view.marked(Mark::Unknown, &t!("{address} is not checked yet", address)),
            None => vec![vec![view.faint(t!("  checking which agent answers ..."))]],
            Some(ProbeResult::Agent(_)) if self.is_verified() => {
                view.marked(Mark::Good, &t!("{node}'s own agent answers", node))
            }
            Some(ProbeResult::Agent(found)) => {
                let found =
                    if found.node == *node { format!("{node}.{}", found.datacenter) } else { found.node.clone() };
                let text = t!(
                    "{found} answers, not {node}{consequence}. Enter the address of {node}'s agent",
                    found,
                    node,
                    consequence
                );
                view.marked(Mark::Failed, &text)
            }
            Some(ProbeResult::Unreachable(error)) => {
                let text = t!(
                    "{address} {error}. Enter another address (tab){alternative}",
                    address,
                    error = error.text(),
                    alternative
                );
                view.marked(Mark::Failed, &text)
            }
            Some(ProbeResult::Proxy) => view.marked(Mark::Failed, &proxy_refusal(node)),
            Some(ProbeResult::Ports(_) | ProbeResult::Each(_) | ProbeResult::Withheld(_) | ProbeResult::Trusted) => {
                Vec::new()
            }
        });
        lines
    }
}

/// The shell command for a node's own agent. Unlike the dialog, the command cannot check who answers, so it names an
/// address only if that cannot lead to another agent.
pub(crate) fn command_at(
    model: &Model,
    node: &str,
    given: &str,
    is_refuted: bool,
    command: impl Fn(Shell<'_>) -> Option<String>,
) -> Option<String> {
    let shell = |address: &str| command(Shell { program: model.cluster.program(), address });
    let host = model.cluster.members.find(Pool::Lan, node).map_or("HOST", |member| member.state.address.as_str());
    let is_usable = !is_refuted && !address::is_ssh(given);
    match model.cluster.agents.iter().find(|agent| agent.address == given) {
        Some(agent) if is_usable && agent.route == Route::Direct => shell(given),
        Some(agent) if is_usable && agent.kind == Some(AgentKind::Quorate) => shell(&address::with_node(given, node)),
        None if is_usable && given == node_agent_address(model, node).0 => shell(given),
        _ => Some(format!("ssh {} {}", quoted(host), quoted(&shell(ADDRESS_DEFAULT)?))),
    }
}

/// HTTP address of the active agent, as entered.
pub(crate) fn agent_address(model: &Model) -> &str {
    model.cluster.agent().map_or("", |agent| agent.address.as_str())
}

/// The expected HTTP address of a node's agent: that of a connected agent or of a balancer in front of it, or else the
/// node's address with the port of the active agent. The identity is returned too if the agent is known to listen there
/// itself, and gets the token.
pub(crate) fn node_agent_address(model: &Model, node: &str) -> (String, Option<Identity>) {
    let own = model.cluster.agents.iter().filter(|agent| agent.is_node(node) && agent.can_be_used());
    if let Some(agent) = own.min_by_key(|agent| agent.route != Route::Direct) {
        let needs_probe = agent.route != Route::Direct || !agent.gets_token();
        return (agent.address.clone(), if needs_probe { None } else { agent.identity.clone() });
    }
    let member = model.cluster.members.find(Pool::Lan, node);
    let is_server = |node: &str| model.cluster.members.find(Pool::Lan, node).is_some_and(|member| member.is_server());
    // A balancer that leads to one server is assumed to lead to all, because the samples may have missed some.
    let is_like = |other: &String| other == node || (is_server(other) && is_server(node));
    if let Some(Route::Balancer(nodes)) = model.cluster.agent().map(|agent| &agent.route)
        && nodes.iter().any(is_like)
    {
        return (agent_address(model).to_owned(), None);
    }
    let host = member.map(|member| member.state.address.as_str()).unwrap_or_default();
    (address::at_host(agent_address(model), host), None)
}

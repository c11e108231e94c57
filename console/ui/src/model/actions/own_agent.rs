//! A dialog's search for a node's own agent, for requests that affect the agent that receives them.

use shared_api::address::{self, ADDRESS_DEFAULT};
use shared_cluster::change_request::{ChangeRequest, quoted};
use shared_cluster::mark::Mark;
use shared_cluster::shell::Shell;
use shared_i18n::t;

use super::dialog_view::{DialogView, Line};
use super::{Delivery, Plan};
use crate::messages::connection::{AgentKind, Destination, Route};
use crate::messages::node_agent::{Attempt, NodeAgent, Purpose, Reached, Way};
use crate::model::dialog::Field;
use crate::model::offer::{self, Offer};
use crate::model::{Model, node_agent};
use crate::text::text_field::TextField;

pub(crate) const ADDRESS: Field = Field::Text("HTTP address");

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct OwnAgent {
    target: NodeAgent,
    search: Search,
    /// The field for another address. It appears when no way has worked.
    field: Option<AddressField>,
}

#[derive(Clone, Debug, PartialEq)]
enum Search {
    Due,
    Running,
    Ended(Reached),
}

#[derive(Clone, Debug, PartialEq)]
struct AddressField {
    input: TextField,
    /// The text of `input` when the last search began or ended.
    tried: String,
    /// Whether the operator has changed the text, which then replaces the console's own ways.
    is_typed: bool,
}

impl OwnAgent {
    pub(crate) fn of(model: &Model, node: &str) -> Self {
        let certain = node_agent::connected(model, node).filter(|it| it.route == Route::Direct && it.gets_token());
        let search = certain.map_or(Search::Due, |agent| Search::Ended(Ok(agent.address.clone())));
        Self { target: NodeAgent::of(model, node, Purpose::Change), search, field: None }
    }

    pub(crate) fn node(&self) -> &str {
        &self.target.node
    }

    /// The address at which the node's agent has answered.
    pub(crate) fn address(&self) -> Option<&str> {
        if let Search::Ended(Ok(address)) = &self.search { Some(address) } else { None }
    }

    pub(crate) fn is_due(&self) -> bool {
        self.search == Search::Due
    }

    /// Returns the agent to search for, unless the search already has a result.
    pub(crate) fn begin_search(&mut self) -> Option<NodeAgent> {
        if matches!(self.search, Search::Ended(_)) {
            return None;
        }
        self.search = Search::Running;
        Some(self.target.clone())
    }

    pub(crate) fn target(&self) -> &NodeAgent {
        &self.target
    }

    pub(crate) fn set_result(&mut self, model: &Model, result: Reached) {
        if let Err(attempts) = &result
            && self.field.is_none()
            && offer::question(model, attempts).is_none()
        {
            let suggested = attempts.iter().find(|attempt| attempt.is_withheld()).or(attempts.last());
            let tried = suggested.map(|attempt| attempt.address.clone()).unwrap_or_default();
            self.field = Some(AddressField { input: TextField::short(tried.clone()), tried, is_typed: false });
        }
        if result.is_ok() && !self.is_typed() {
            self.field = None;
        }
        self.search = Search::Ended(result);
    }

    pub(crate) fn retry(&mut self) {
        if self.address().is_none() {
            self.search = Search::Due;
        }
    }

    pub(crate) fn has_field(&self) -> bool {
        self.field.is_some()
    }

    pub(crate) fn is_typed(&self) -> bool {
        self.field.as_ref().is_some_and(|field| field.is_typed)
    }

    pub(crate) fn field_mut(&mut self) -> Option<&mut TextField> {
        Some(&mut self.field.as_mut()?.input)
    }

    /// Searches at the typed address if that has changed. No consent covers it, because each unfinished address is
    /// another host's.
    pub(crate) fn follow_field(&mut self) {
        if let Some(field) = self.field.as_mut().filter(|field| field.input.value() != field.tried) {
            field.is_typed = true;
            self.search_at_field(false);
        }
    }

    /// Allows the token and a login at the address in the field.
    pub(crate) fn accept(&mut self) {
        self.search_at_field(true);
    }

    fn search_at_field(&mut self, is_accepted: bool) {
        let Some(field) = &mut self.field else { return };
        field.input.value().clone_into(&mut field.tried);
        let way = Way { address: field.tried.clone(), is_accepted };
        self.target.accepts_proof = false;
        self.target.ways = Vec::from_iter((!way.address.is_empty()).then_some(way));
        self.search = Search::Due;
    }

    /// `shows_field` is unset in a dialog with several agents.
    pub(crate) fn offer(&self, model: &Model, shows_field: bool) -> Option<Offer> {
        let attempts = self.attempts();
        let Some(field) = &self.field else { return offer::question(model, attempts) };
        let is_withheld = attempts.iter().any(|attempt| attempt.is_withheld() && attempt.address == field.tried);
        if is_withheld && shows_field { Some(Offer::Accept(field.tried.clone())) } else { offer::login(attempts) }
    }

    fn attempts(&self) -> &[Attempt] {
        if let Search::Ended(Err(attempts)) = &self.search { attempts } else { &[] }
    }

    pub(crate) fn plan(&self, model: &Model, requests: Vec<ChangeRequest>) -> Option<Plan> {
        let address = Some(self.address()?.to_owned()).filter(|address| address != agent_address(model));
        let to = Destination { agent: model.cluster.active, address };
        Some(Plan::Send(Delivery { to, node: Some(self.node().to_owned()), requests }))
    }

    /// The shell command for the node's own agent. Unlike the dialog, a command cannot check who answers, so it names
    /// an address only if that cannot lead to another agent. Otherwise it runs on the node's host.
    pub(crate) fn command(&self, model: &Model, command: impl Fn(Shell<'_>) -> Option<String>) -> Option<String> {
        let shell = |address: &str| command(Shell { program: model.cluster.program(), address });
        let Some(address) = self.address() else {
            let host = node_agent::host(model, self.node()).unwrap_or("HOST");
            let remote = shell(ADDRESS_DEFAULT)?;
            if !model.cluster.has_access_control() {
                return Some(format!("ssh {host} {}", quoted(&remote)));
            }
            // The token travels by standard input, because other users can read the arguments of a process.
            let remote = quoted(&format!("CONSUL_HTTP_TOKEN=$(cat) {remote}"));
            return Some(format!("printenv CONSUL_HTTP_TOKEN | ssh {host} {remote}"));
        };
        let is_indirect = model.cluster.agents.iter().any(|it| it.address == address && it.route != Route::Direct);
        let may_be_proxy = is_indirect || (self.is_typed() && !address::is_ssh(address));
        let takes_node_names = model.cluster.agent()?.kind == Some(AgentKind::Quorate);
        if may_be_proxy && takes_node_names { shell(&address::with_node(address, self.node())) } else { shell(address) }
    }

    /// The state of the search, and the address field if there is one.
    pub(crate) fn lines(&self, view: &DialogView<'_>) -> Vec<Line> {
        let field = self.field.iter().map(|field| view.field(t!("HTTP address of its agent"), &field.input, ADDRESS));
        field.chain(self.state().iter().flat_map(|(mark, text)| view.marked(*mark, text))).collect()
    }

    /// The state of the search, in a dialog that lists several targets by their labels.
    pub(crate) fn labelled_lines(&self, view: &DialogView<'_>, label: &str) -> Vec<Line> {
        self.state().iter().flat_map(|(mark, text)| view.marked(*mark, &format!("{label}: {text}"))).collect()
    }

    fn state(&self) -> Vec<(Mark, String)> {
        let node = self.node();
        if let Some(address) = self.address() {
            return vec![(Mark::Good, t!("its own agent answers at {address}", address))];
        }
        if !matches!(self.search, Search::Ended(_)) {
            return vec![(Mark::Unknown, t!("looking for its own agent ...").to_owned())];
        }
        let tried = self.attempts().iter().filter(|attempt| !attempt.is_withheld());
        let mut state: Vec<_> = tried.map(|it| (Mark::Failed, it.error.text(&it.address, node))).collect();
        if state.is_empty() {
            state.push((Mark::Unknown, t!("its own agent is not asked without your consent").to_owned()));
        }
        state
    }
}

/// HTTP address of the active agent, as entered.
pub(crate) fn agent_address(model: &Model) -> &str {
    model.cluster.agent().map_or("", |agent| agent.address.as_str())
}

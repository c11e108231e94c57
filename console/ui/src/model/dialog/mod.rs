//! State of the dialog that confirms a change to the cluster: its fields, its target and the required confirmation.
//! The required confirmation is re-evaluated while the dialog is open.

pub mod key_values;
pub mod maintenance;
pub mod raft_servers;
pub mod restore;
pub mod tasks;

use maintenance::ServiceInstance;
use serde::{Deserialize, Serialize};
use shared_api::address::{self, ADDRESS_DEFAULT};
use shared_cluster::change_request::{ChangeRequest, join_addresses, quoted};
use shared_cluster::impact::{self, QuorumImpact};
use shared_cluster::member::status_word;
use shared_cluster::operation::{Confirmation, LOSE_QUORUM, OperationKind, Target, Task};
use shared_events::{MemberStatus, Pool};
use shared_text::t;
use shared_time::WallTime;

use super::Model;
use super::operation::Operation;
use super::panes::Pane;
use crate::change_request::{AddressProbe, ProbeResult};
use crate::connection::{AgentKind, Destination, Identity, Route};
use crate::job::InstanceAt;
use crate::msg::Screen;

/// Maximum length of a text field in bytes; longer input is ignored.
const TEXT_MAX: usize = 200;
/// The same for the addresses of a join, and the text of a task.
const ADDRESSES_TEXT_MAX: usize = 1_000;
/// Confirmations within this time after a change of the dialog are ignored, because the user cannot have read it.
/// The keys may have been meant for the screen below, pasted text for another window.
const UNREAD_US: i64 = 300_000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Field {
    Address,
    Pool,
    Prune,
    #[default]
    Cancel,
    Do,
    Target,
    Scope,
    Reason,
}

/// Result of inserting text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InsertResult {
    Accepted,
    /// No text field has the focus.
    NoTextField,
    TooLong,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Dialog {
    pub kind: OperationKind,
    /// Time when the dialog opened, changed its question, or received a letter that it does not understand.
    pub unread_since: WallTime,
    /// Datacenter in which the dialog was opened, if known.
    pub datacenter: Option<String>,
    /// The affected member; empty for a join.
    pub subject: String,
    /// Pool to join.
    pub pool: Pool,
    /// Addresses to join, or HTTP address of the agent that receives the request.
    pub address: String,
    /// Result of probing the current address.
    pub probe_result: Option<ProbeResult>,
    /// Force-leave: also remove the member from the list.
    pub prune: bool,
    /// Index of the key to delete, as it was on screen when the dialog opened.
    pub key_index: u64,
    /// Raft ID of the server to remove.
    pub server: String,
    /// Raft ID of the new leader; `None` lets the current leader choose.
    pub target: Option<String>,
    /// Service instance on the selected row. Maintenance affects it unless `is_whole_node` is set.
    pub service: Option<ServiceInstance>,
    pub is_whole_node: bool,
    /// The instances to deregister, as they were chosen when the dialog opened.
    pub instances: Vec<InstanceAt>,
    /// It shows the steps of [`Model::task`].
    pub shows_task: bool,
    /// Turns maintenance mode on, not off.
    pub enables: bool,
    pub reason: String,
    /// Why the request cannot be sent, as of the last refresh.
    pub blocked_reason: Option<String>,
    /// Confirmation words typed so far.
    pub typed_confirmation: String,
    pub focus: Field,
    /// Required confirmation, as of the last refresh.
    pub confirmation: Confirmation,
    /// The required confirmation became stronger while the dialog was open.
    pub is_worse: bool,
    /// The started operation whose progress the dialog shows. A join has one for each address, with consecutive IDs.
    pub operation_id: Option<u64>,
}

impl Dialog {
    pub fn new(kind: OperationKind, subject: String) -> Self {
        let focus = match kind {
            OperationKind::Join | OperationKind::CreateKey => Field::Address,
            OperationKind::Task(task) if tasks::words(task).1.is_some() => Field::Address,
            OperationKind::Transfer | OperationKind::WriteKey => Field::Do,
            _ => Field::Cancel,
        };
        Self {
            kind,
            unread_since: WallTime::default(),
            datacenter: None,
            subject,
            pool: Pool::Lan,
            address: String::new(),
            probe_result: None,
            prune: kind == OperationKind::Prune,
            key_index: 0,
            server: String::new(),
            target: None,
            service: None,
            is_whole_node: false,
            instances: Vec::new(),
            shows_task: false,
            enables: true,
            reason: String::new(),
            blocked_reason: None,
            typed_confirmation: String::new(),
            focus,
            confirmation: Confirmation::Enter,
            is_worse: false,
            operation_id: None,
        }
    }

    /// Fields in tab order.
    fn fields(&self) -> &'static [Field] {
        match self.kind {
            OperationKind::Join => &[Field::Address, Field::Pool, Field::Cancel, Field::Do],
            OperationKind::Leave => &[Field::Address, Field::Cancel, Field::Do],
            OperationKind::ForceLeave => &[Field::Prune, Field::Cancel, Field::Do],
            OperationKind::Maintain => match (self.service.is_some(), self.enables) {
                (true, true) => &[Field::Scope, Field::Reason, Field::Address, Field::Cancel, Field::Do],
                (true, false) => &[Field::Scope, Field::Address, Field::Cancel, Field::Do],
                (false, true) => &[Field::Reason, Field::Address, Field::Cancel, Field::Do],
                (false, false) => &[Field::Address, Field::Cancel, Field::Do],
            },
            OperationKind::Transfer => &[Field::Target, Field::Cancel, Field::Do],
            OperationKind::CreateKey => &[Field::Address, Field::Cancel, Field::Do],
            OperationKind::Task(task) if tasks::words(task).1.is_some() => &[Field::Address, Field::Cancel, Field::Do],
            OperationKind::Prune
            | OperationKind::RemovePeer
            | OperationKind::WriteKey
            | OperationKind::DeleteKey
            | OperationKind::Task(_) => &[Field::Cancel, Field::Do],
        }
    }

    pub fn move_focus(&mut self, by: isize) {
        let fields = self.fields();
        let at = fields.iter().position(|field| *field == self.focus).unwrap_or(0);
        let step = by + isize::try_from(fields.len()).unwrap_or(1);
        self.focus = fields[at.saturating_add_signed(step) % fields.len()];
    }

    /// Why a confirmation should be rejected once, although the dialog is unlocked.
    pub fn rejection(&self, model: &Model) -> Option<String> {
        if let Some(dc) = self.datacenter.as_ref().filter(|dc| model.datacenter.as_ref() != Some(dc)) {
            let text = t!("this dialog was opened in {dc}, but the active agent is now in another datacenter", dc);
            return Some(text);
        }
        // Ignore clocks that were set back.
        let is_unread = (0..UNREAD_US).contains(&(model.now.micros() - self.unread_since.micros()));
        is_unread.then(|| t!("the dialog has just changed: read it and press again").to_owned())
    }

    /// Maintenance has a reason field, which also receives letters typed in other fields.
    pub fn takes_reason(&self) -> bool {
        self.kind == OperationKind::Maintain && self.enables
    }

    /// The text field that receives letters, if any.
    pub fn text_field(&mut self) -> Option<&mut String> {
        match (self.focus, &self.confirmation) {
            (Field::Address, _) => Some(&mut self.address),
            (Field::Reason, _) => Some(&mut self.reason),
            (_, Confirmation::Words(_)) => Some(&mut self.typed_confirmation),
            _ => None,
        }
    }

    /// Inserts text into the focused text field, or nothing if it does not fit.
    pub fn insert(&mut self, more: &str) -> InsertResult {
        if self.takes_reason() && self.focus != Field::Address {
            self.focus = Field::Reason;
        }
        let most = if matches!(self.kind, OperationKind::Join | OperationKind::Task(_)) {
            ADDRESSES_TEXT_MAX
        } else {
            TEXT_MAX
        };
        match self.text_field() {
            None => InsertResult::NoTextField,
            Some(text) if text.len() + more.len() > most => InsertResult::TooLong,
            Some(text) => {
                text.push_str(more);
                InsertResult::Accepted
            }
        }
    }

    /// The required confirmation was given and the target is valid. With [`Confirmation::Yes`], the key `y` itself
    /// sends the request.
    pub fn is_unlocked(&self) -> bool {
        let is_confirmed = match &self.confirmation {
            Confirmation::Enter | Confirmation::Yes => true,
            Confirmation::Words(words) => self.typed_confirmation.trim() == words,
        };
        is_confirmed && self.has_valid_target()
    }

    /// The target is known and can be changed now.
    pub fn has_valid_target(&self) -> bool {
        match self.kind {
            OperationKind::Join => !self.join_addresses().is_empty(),
            // Leave and maintenance affect the agent that receives the request.
            OperationKind::Leave | OperationKind::Maintain => {
                self.is_target_verified() && self.blocked_reason.is_none()
            }
            _ => self.blocked_reason.is_none(),
        }
    }

    /// The addresses to join; none if one of them is invalid.
    pub fn join_addresses(&self) -> Vec<&str> {
        join_addresses(&self.address).unwrap_or_default()
    }

    /// The operations that this dialog has started.
    pub fn operations<'a>(&self, model: &'a Model) -> impl Iterator<Item = &'a Operation> + use<'a> {
        let count = if self.kind == OperationKind::Join { self.join_addresses().len() } else { 1 };
        let ids = self.operation_id.into_iter().flat_map(move |first| (first..).take(count));
        ids.filter_map(|id| model.operations.find(id))
    }

    /// The probed address belongs to the selected node.
    pub fn is_target_verified(&self) -> bool {
        let Some(ProbeResult::Agent(found)) = &self.probe_result else { return false };
        found.node == self.subject && self.datacenter.as_ref().is_none_or(|datacenter| *datacenter == found.datacenter)
    }

    /// An ssh address is probed only when it is complete: its beginning may be that of another host.
    pub fn is_typing_login(&self) -> bool {
        self.focus == Field::Address && address::is_ssh(self.address.trim())
    }

    /// The probe for the current address.
    pub fn probe(&self) -> Option<AddressProbe> {
        let address = self.address.trim();
        if address.is_empty() || self.operation_id.is_some() || self.is_typing_login() {
            return None;
        }
        match self.kind {
            OperationKind::Join => {
                let addresses: Vec<String> =
                    self.join_addresses().into_iter().map(|address| gossip_address(address, self.pool)).collect();
                (!addresses.is_empty()).then_some(AddressProbe::Gossip { addresses })
            }
            OperationKind::Leave | OperationKind::Maintain => {
                Some(AddressProbe::Agent { address: address.to_owned(), node: self.subject.clone() })
            }
            _ => None,
        }
    }

    /// Effect on the quorum, if the operation removes a server.
    pub fn cost(&self, model: &Model) -> Option<QuorumImpact> {
        match self.kind {
            OperationKind::Join
            | OperationKind::Transfer
            | OperationKind::Maintain
            | OperationKind::CreateKey
            | OperationKind::WriteKey
            | OperationKind::DeleteKey
            | OperationKind::Task(_) => None,
            OperationKind::RemovePeer => impact::leaving(&model.servers, &self.server, true),
            OperationKind::Leave => impact::leaving(&model.servers, &self.subject, false),
            OperationKind::ForceLeave | OperationKind::Prune => impact::leaving(&model.servers, &self.subject, true),
        }
    }

    /// Confirmation required by the current state of the cluster.
    pub fn required_confirmation(&self, model: &Model) -> Confirmation {
        if matches!(self.kind, OperationKind::Task(task) if task.is_restore()) {
            return model.keys.restore.confirmation();
        }
        if self.instances.len() > 1 {
            return Confirmation::Words(self.instances.len().to_string());
        }
        let member = model.members.find(Pool::Lan, &self.subject);
        let impact = self.cost(model);
        let target = Target {
            name: &self.subject,
            is_server: member.is_some_and(|member| member.is_server()),
            impact: impact.as_ref(),
            has_leader: model.raft.has_leader(),
        };
        Confirmation::required(self.kind, target)
    }

    /// Selects the next candidate for the leadership. The first choice is none.
    pub fn next_target(&mut self, model: &Model) {
        let ids: Vec<&str> = raft_servers::transfer_targets(model).map(|row| row.id.as_str()).collect();
        let at = self.target.as_deref().and_then(|target| ids.iter().position(|id| *id == target));
        let next = at.map_or(0, |at| at + 1);
        self.target = ids.get(next).map(|id| (*id).to_owned());
    }

    /// Re-evaluates what blocks the operation and required confirmation. A changed question must be read again.
    pub fn refresh(&mut self, model: &Model) {
        self.blocked_reason = match self.kind {
            // The request itself changes this state.
            OperationKind::Maintain if self.operation_id.is_some() => None,
            OperationKind::Maintain => maintenance::blocked_reason(model, self),
            OperationKind::Leave | OperationKind::ForceLeave | OperationKind::Prune => {
                unavailable_reason(model, self.kind, &self.subject)
            }
            OperationKind::Join | OperationKind::Transfer | OperationKind::RemovePeer => {
                raft_servers::blocked_reason(self, model)
            }
            OperationKind::CreateKey | OperationKind::WriteKey | OperationKind::DeleteKey => {
                key_values::blocked_reason(self, model)
            }
            OperationKind::Task(task) => tasks::blocked_reason(model, self, task),
        };
        if self.operation_id.is_some() {
            return;
        }
        let leader = model.raft.leader_name().unwrap_or_default();
        if self.kind == OperationKind::Transfer && self.subject != leader {
            leader.clone_into(&mut self.subject);
            self.unread_since = model.now;
        }
        let confirmation = self.required_confirmation(model);
        if self.confirmation != confirmation {
            self.unread_since = model.now;
            self.require(confirmation);
        }
    }

    /// Sets the required confirmation. A stronger one clears the input.
    fn require(&mut self, confirmation: Confirmation) {
        let had = std::mem::replace(&mut self.confirmation, confirmation);
        if had != Confirmation::Enter {
            self.is_worse = self.confirmation.level() > had.level();
            self.typed_confirmation.clear();
            self.focus = Field::Cancel;
        }
    }

    /// The requests and their destination: one request, or one for each address to join.
    pub fn requests(&self, model: &Model) -> (Destination, Vec<ChangeRequest>) {
        let active = Destination { agent: model.active, address: None };
        let (to, request) = match self.kind {
            OperationKind::Join => {
                let join = |address: &str| ChangeRequest::Join { address: address.into(), wan: self.pool == Pool::Wan };
                return (active, self.join_addresses().into_iter().map(join).collect());
            }
            OperationKind::Leave => {
                let lose_quorum = self.confirmation == Confirmation::Words(LOSE_QUORUM.to_owned());
                (self.node_agent(model), ChangeRequest::Leave { lose_quorum })
            }
            OperationKind::Maintain => {
                let service = maintenance::scope(self).map(|service| service.id.clone());
                let enable = self.enables;
                let reason = self.reason.trim().to_owned();
                (self.node_agent(model), ChangeRequest::Maintain { service, enable, reason })
            }
            OperationKind::ForceLeave | OperationKind::Prune => {
                (active, ChangeRequest::ForceLeave { node: self.subject.clone(), prune: self.prune })
            }
            OperationKind::Transfer => (active, ChangeRequest::Transfer { to: self.target.clone() }),
            OperationKind::RemovePeer => (active, ChangeRequest::RemovePeer { id: self.server.clone() }),
            OperationKind::CreateKey | OperationKind::WriteKey | OperationKind::DeleteKey => {
                (active, key_values::request(self, model))
            }
            OperationKind::Task(_) => return (active, Vec::new()),
        };
        (to, vec![request])
    }

    /// The node whose own agent must receive the requests, if not any agent will do.
    pub fn recipient<'a>(&'a self, model: &'a Model) -> Option<&'a str> {
        match self.kind {
            OperationKind::Leave | OperationKind::Maintain => Some(&self.subject),
            OperationKind::Join => Some(model.agent_node()),
            _ => None,
        }
    }

    /// The shell command for a request. It checks nothing, so it has only an address that cannot lead to another agent.
    pub fn command(&self, model: &Model, to: &Destination, request: &ChangeRequest) -> String {
        let shell = |address: &str| request.shell(model.program(), address);
        let given = to.address.as_deref().unwrap_or(agent_address(model));
        let Some(node) = self.recipient(model) else { return shell(given) };
        let host = model.members.find(Pool::Lan, node).map_or("HOST", |member| member.state.address.as_str());
        let is_refuted = self.kind != OperationKind::Join && self.probe_result.is_some() && !self.is_target_verified();
        let is_usable = !is_refuted && !address::is_ssh(given);
        match model.agents.iter().find(|agent| agent.address == given) {
            Some(agent) if is_usable && agent.route == Route::Direct => shell(given),
            Some(agent) if is_usable && agent.kind == Some(AgentKind::Quorate) => {
                shell(&address::with_node(given, node))
            }
            None if is_usable && given == node_agent_address(model, node).0 => shell(given),
            _ => format!("ssh {} {}", quoted(host), quoted(&shell(ADDRESS_DEFAULT))),
        }
    }

    /// The agent at the entered address.
    fn node_agent(&self, model: &Model) -> Destination {
        let address = Some(self.address.trim().to_owned()).filter(|address| *address != agent_address(model));
        Destination { agent: model.active, address }
    }
}

/// HTTP address of the active agent, as entered.
pub fn agent_address(model: &Model) -> &str {
    model.agent().map_or("", |agent| agent.address.as_str())
}

/// Adds the default gossip port if the address has none.
pub fn gossip_address(address: &str, pool: Pool) -> String {
    let port = if pool == Pool::Wan { 8302 } else { 8301 };
    let is_bare_v6 = address.matches(':').count() > 1 && !address.starts_with('[');
    let is_portless = if address.starts_with('[') { address.ends_with(']') } else { !address.contains(':') };
    match () {
        () if is_bare_v6 => format!("[{address}]:{port}"),
        () if is_portless => format!("{address}:{port}"),
        () => address.to_owned(),
    }
}

/// Expected HTTP address of a node's agent: that of a connected agent, of a balancer before it, or else the node's
/// address with the port of the active agent. With the identity, if the agent is known to listen there itself.
pub fn node_agent_address(model: &Model, node: &str) -> (String, Option<Identity>) {
    let own = model.agents.iter().filter(|agent| agent.is_node(node) && agent.can_be_used());
    if let Some(agent) = own.min_by_key(|agent| agent.route != Route::Direct) {
        return (agent.address.clone(), agent.identity.clone().filter(|_| agent.route == Route::Direct));
    }
    let member = model.members.find(Pool::Lan, node);
    let is_server = |node: &str| model.members.find(Pool::Lan, node).is_some_and(|member| member.is_server());
    // The samples may have missed one of the servers.
    let is_like = |other: &String| other == node || (is_server(other) && is_server(node));
    if let Some(Route::Balancer(nodes)) = model.agent().map(|agent| &agent.route)
        && nodes.iter().any(is_like)
    {
        return (agent_address(model).to_owned(), None);
    }
    let host = member.map(|member| member.state.address.as_str()).unwrap_or_default();
    (address::at_host(agent_address(model), host), None)
}

/// Why the agent in use cannot take this operation, if it cannot.
pub fn route_refusal(model: &Model, kind: OperationKind) -> Option<String> {
    use OperationKind::{ForceLeave, Join, Leave, Maintain, Prune, Transfer};
    let Some(agent) = model.agent() else {
        return Some(t!("no cluster: --addr compares with one, and restores into it").to_owned());
    };
    // The addresses of its members may mean other hosts here, even with the same names.
    let needs_local_agent =
        matches!(kind, Join | Leave | Maintain | ForceLeave | Prune | Transfer | OperationKind::Task(Task::Deregister));
    if agent.is_remote() && needs_local_agent {
        return Some(t!("this needs an agent of that datacenter: give its address with --addr").to_owned());
    }
    let is_uncertain = agent.route != Route::Direct && agent.kind == Some(AgentKind::HashiCorp);
    let text = t!("a proxy may lead a join to any agent: use a node's own address or ssh://");
    (kind == Join && is_uncertain).then(|| text.to_owned())
}

/// Why an operation is unavailable for this member, if it is.
pub fn unavailable_reason(model: &Model, kind: OperationKind, name: &str) -> Option<String> {
    let Some(member) = model.members.find(Pool::Lan, name) else {
        return Some(t!("{name} is not a member", name));
    };
    let status = member.state.status;
    let word = status_word(status);
    match (kind, status) {
        _ if kind.applies_to(status) => None,
        (OperationKind::Leave, _) => Some(t!("{name} is {word}: only a running agent can leave", name, word)),
        (OperationKind::ForceLeave, MemberStatus::Left) => {
            Some(t!("{name} has already left: P removes it from the list", name))
        }
        (OperationKind::ForceLeave, _) => {
            Some(t!("{name} is {word}: force-leave is for failed members, use L", name, word))
        }
        (OperationKind::Prune, _) => {
            Some(t!("{name} is {word}: only failed or left members can be pruned", name, word))
        }
        _ => None,
    }
}

/// Name of the pinned node, or of the member on the selected row.
pub fn selected_member(model: &Model) -> Option<String> {
    match model.pane() {
        _ if model.pinned_node.is_some() => model.pinned_node.clone(),
        Pane::Members => model.members.selected().map(|member| member.state.name.clone()),
        Pane::Servers | Pane::Replication => {
            model.servers.get(model.raft.table.selected()?).map(|row| row.node.clone()).filter(|node| !node.is_empty())
        }
        Pane::Compare => {
            model.compare.other.map(|agent| model.node_of(agent).to_owned()).filter(|node| !node.is_empty())
        }
        Pane::Suspicions | Pane::RoundTrips => model.network.nodes.get(model.network.list.selected_index()?).cloned(),
        Pane::Attention => model.attention.selected()?.member.clone(),
        Pane::Checks => model.checks.selected().map(|check| check.node.clone()),
        Pane::Instances => model.instances.selected().map(|row| row.node.clone()),
        Pane::Sessions => model.access.selected_session(Pane::Sessions).map(|session| session.node.clone()),
        Pane::Versions | Pane::Backup | Pane::Diff => None,
        Pane::Findings | Pane::Metrics | Pane::Tokens | Pane::Policies | Pane::AuthMethods => None,
        Pane::Elections | Pane::Events | Pane::RecentEvents | Pane::Services | Pane::Keys | Pane::Value => None,
    }
}

/// Whether an operation is available for the selected row. The footer lists only those.
pub fn is_applicable(model: &Model, kind: OperationKind) -> bool {
    if kind == OperationKind::Join {
        return true;
    }
    if let OperationKind::Task(task) = kind {
        return tasks::subject(model, task).is_ok();
    }
    if kind == OperationKind::Maintain {
        return maintenance::target(model)
            .is_some_and(|(node, _)| maintenance::unavailable_reason(model, &node).is_none());
    }
    if matches!(kind, OperationKind::Transfer | OperationKind::RemovePeer) {
        return model.screen == Screen::Raft && raft_servers::unavailable_reason(model, kind).is_none();
    }
    if matches!(kind, OperationKind::CreateKey | OperationKind::WriteKey | OperationKind::DeleteKey) {
        return kind == OperationKind::CreateKey || model.keys.value.is_some();
    }
    let Some(name) = selected_member(model) else { return false };
    let is_lan = model.members.pool == Pool::Lan || model.pane() != Pane::Members;
    is_lan && unavailable_reason(model, kind, &name).is_none()
}

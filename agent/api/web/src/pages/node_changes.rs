//! The dialogs that change a node: leave, force-leave, prune, maintenance, leadership, removal from Raft. Sentences,
//! impact and confirmation are those of the console.

use agent_backend::calls::operator::AutopilotGet;
use maud::{Html, html};
use shared_cluster::change_request::ChangeRequest;
use shared_cluster::impact::{self, QuorumImpact};
use shared_cluster::mark::Mark;
use shared_cluster::member::is_server;
use shared_cluster::operation::{Confirmation, LOSE_QUORUM, OperationKind, Target};
use shared_cluster::server::ServerRole;
use shared_cluster::service_impact::{Disruption, ServiceImpact};
use shared_cluster::shell::Shell;
use shared_cluster::wording;
use shared_cluster::wording::consequences::{self, Lead, Sentence};
use shared_i18n::t;
use shared_lists::health::maintenance_id;

use super::node_record::{Node, applies};
use super::service_impact;
use crate::change;
use crate::cluster::Cluster;
use crate::elements::{first_line, glyph, marked, shown, text};
use crate::form::{Fields, Form, Input, Refusal, hidden};
use crate::notices::Notice;
use crate::request::{Drawn, PageRequest, PageResult, Scene, View};

/// A change that the page of a node offers.
pub(super) struct Change {
    pub(super) kind: OperationKind,
    /// The key that triggers the same change in the console.
    pub(super) key: &'static str,
    pub(super) title: fn() -> &'static str,
    /// The last path segment of the change's URL.
    pub(super) path: &'static str,
}

pub(super) const CHANGES: &[Change] = &[
    Change { kind: OperationKind::Maintain, key: "M", title: || t!("Maintenance"), path: "maintenance" },
    Change { kind: OperationKind::Transfer, key: "T", title: || t!("Transfer leadership"), path: "transfer" },
    Change { kind: OperationKind::Leave, key: "L", title: || t!("Leave"), path: "leave" },
    Change { kind: OperationKind::ForceLeave, key: "X", title: || t!("Force-leave"), path: "force-leave" },
    Change { kind: OperationKind::Prune, key: "P", title: || t!("Prune"), path: "prune" },
    Change { kind: OperationKind::RemovePeer, key: "R", title: || t!("Remove from Raft"), path: "remove-peer" },
];

pub(super) fn find(path: &str) -> Option<&'static Change> {
    CHANGES.iter().find(|change| change.path == path)
}

/// Whether the change makes sense for the node now.
pub(super) fn is_offered(cluster: &Cluster, node: &Node, kind: OperationKind) -> bool {
    let server = cluster.servers.iter().find(|server| server.in_raft && server.node == node.name);
    match kind {
        OperationKind::Transfer => {
            server.is_some_and(|it| it.vote == Some(true) && it.up != Some(false) && it.role != ServerRole::Leader)
        }
        // Removal is offered only for a server that is not known to be up, because a running server would be added
        // again.
        OperationKind::RemovePeer => server.is_some_and(|server| server.up != Some(true)),
        kind => applies(node, kind),
    }
}

/// A dialog with the current facts about its change. A submitted form is checked against these same facts.
struct Dialog {
    change: &'static Change,
    node: Node,
    impact: Option<QuorumImpact>,
    /// The effect on services; `None` for a change that takes no instance out of service.
    service_impact: Option<ServiceImpact>,
    confirmation: Confirmation,
    /// Whether autopilot removes servers that stay down. None if that is unknown, or for other changes than leave.
    removes_dead: Option<bool>,
    /// The service instance whose maintenance mode changes. `None` means the whole node.
    service: Option<String>,
    /// Turns maintenance mode on, not off.
    enables: bool,
    fields: Fields,
}

pub(super) async fn page(request: PageRequest, node: Node, change: &'static Change) -> PageResult {
    // Without the state of the servers, the dialog would call the loss of a voter harmless.
    if change.kind != OperationKind::Maintain && node.member.as_ref().is_some_and(is_server) {
        request.reader.require_servers()?;
    }
    let form = Form::new(&request);
    let fields = form.returned().cloned().unwrap_or_default();
    let mut dialog = Dialog::new(&request, node, change, fields);
    if change.kind == OperationKind::Leave
        && let Ok(Some(autopilot)) = request.reader.read(AutopilotGet).await
    {
        dialog.removes_dead = Some(autopilot.fields.cleanup_dead_servers);
    }
    if let Some(disruption) = dialog.disruption() {
        let impact = service_impact::of_node(&request, disruption).await;
        let words = match &dialog.service {
            Some(service) if change.kind == OperationKind::Maintain => service,
            _ => &dialog.node.name,
        };
        dialog.confirmation = dialog.confirmation.or_words_if(impact.is_severe(), words);
        dialog.service_impact = Some(impact);
    }
    let is_possible = dialog.is_possible(&request);
    let is_in_maintenance = dialog.node.is_in_maintenance(&maintenance_id(dialog.service.as_deref()));
    let state = (is_possible, change.kind == OperationKind::Maintain && is_in_maintenance);
    let form = form.based_on(state).confirmed_by(dialog.confirmation.clone());
    if form.submitted()?.is_some() {
        if !is_possible {
            return Err(Refusal::Conflict.into());
        }
        let name = &dialog.node.name;
        let warning = change::send(&request, &dialog.request(&request.cluster)).await?.warning;
        if change.kind == OperationKind::Leave && warning.is_none() {
            return left(name.clone());
        }
        let mark = if warning.is_some() { Mark::Warning } else { Mark::Good };
        let text = warning.unwrap_or_else(|| request.say(|| t!("{change}: done", change = (change.title)())));
        return Ok(request.done(&request.links.node(name), Notice { mark, text }));
    }
    let draw = move |scene: &Scene<'_>| Drawn {
        title: format!("{}: {}", (change.title)(), dialog.node.name),
        content: dialog.draw(scene, &form),
    };
    View::new(draw).reply()
}

/// Returns the page that is shown after this agent has left the cluster, just before it stops.
fn left(name: String) -> PageResult {
    let draw = move |_: &Scene<'_>| {
        let text = t!("{name} has left the cluster, and its agent stops. Open the pages of another agent.", name);
        Drawn { title: name, content: html! { h1 { (t!("Left")) } p #left data-kept { (marked(Mark::Quiet, &text)) } } }
    };
    View::new(draw).reply()
}

impl Dialog {
    fn new(request: &PageRequest, node: Node, change: &'static Change, fields: Fields) -> Self {
        let cluster = &request.cluster;
        let is_forced = change.kind != OperationKind::Leave;
        let costs = matches!(
            change.kind,
            OperationKind::Leave | OperationKind::ForceLeave | OperationKind::Prune | OperationKind::RemovePeer
        );
        let impact = if costs { impact::leaving(&cluster.servers, &node.name, is_forced) } else { None };
        let target = Target {
            name: &node.name,
            is_server: node.member.as_ref().is_some_and(is_server),
            impact: impact.as_ref(),
            has_leader: cluster.raft.has_leader(),
        };
        let confirmation = Confirmation::required(change.kind, target);
        let service = request.query.iter().find(|(name, _)| name == "service").map(|(_, id)| id.clone());
        // The form carries whether it enables or disables maintenance, so that submitting it twice does not undo the
        // change.
        let enables = match fields.get("enable") {
            Some(value) => value == "true",
            None => !node.is_in_maintenance(&maintenance_id(service.as_deref())),
        };
        Self { change, impact, service_impact: None, confirmation, removes_dead: None, service, enables, fields, node }
    }

    fn disruption(&self) -> Option<Disruption> {
        let node = self.node.name.clone();
        match (self.change.kind, self.service.clone()) {
            (OperationKind::Leave | OperationKind::ForceLeave | OperationKind::Prune, _) => {
                Some(Disruption::NodeLoss(node))
            }
            (OperationKind::Maintain, Some(id)) if self.enables => Some(Disruption::InstanceMaintenance { node, id }),
            (OperationKind::Maintain, None) if self.enables => Some(Disruption::NodeMaintenance(node)),
            _ => None,
        }
    }

    /// Whether the node's own agent must make the change. Leave and maintenance act on the agent that receives the
    /// request.
    fn is_of_own_agent(&self) -> bool {
        matches!(self.change.kind, OperationKind::Leave | OperationKind::Maintain)
    }

    fn is_possible(&self, request: &PageRequest) -> bool {
        let is_here = !self.is_of_own_agent() || self.node.name == request.cluster.node_name;
        is_here && is_offered(&request.cluster, &self.node, self.change.kind)
    }

    fn request(&self, cluster: &Cluster) -> ChangeRequest {
        let node = self.node.name.clone();
        let id = || cluster.servers.iter().find(|server| server.node == node).map(|server| server.id.clone());
        match self.change.kind {
            OperationKind::Leave => {
                ChangeRequest::Leave { lose_quorum: self.confirmation == Confirmation::Words(LOSE_QUORUM.to_owned()) }
            }
            OperationKind::ForceLeave => ChangeRequest::ForceLeave { node, prune: self.fields.get("prune").is_some() },
            OperationKind::Prune => ChangeRequest::ForceLeave { node, prune: true },
            OperationKind::Transfer => ChangeRequest::Transfer { to: id() },
            OperationKind::RemovePeer => ChangeRequest::RemovePeer { id: id().unwrap_or_default() },
            _ => ChangeRequest::Maintain {
                service: self.service.clone(),
                enable: self.enables,
                reason: self.fields.text("reason").to_owned(),
            },
        }
    }

    fn draw(&self, scene: &Scene<'_>, form: &Form) -> Html {
        let name = &self.node.name;
        let cluster = scene.cluster;
        let is_here = name == &cluster.node_name;
        let back = scene.links.node(name);
        let is_possible = is_offered(cluster, &self.node, self.change.kind);
        let is_elsewhere = self.is_of_own_agent() && !is_here;
        let effects = html! {
            div .dialog {
                @if !is_possible { p { (marked(Mark::Failed, t!("This is not possible in its current state."))) } }
                @if self.change.kind == OperationKind::Leave {
                    p { (t!("It leaves {cluster}, and its agent process stops.", cluster = scene.links.datacenter)) }
                }
                (sentences(&self.before(scene)))
                @if let Some(impact) = &self.impact {
                    (impact_table(name, self.change.kind, impact))
                    (sentences(consequences::safer(impact).as_slice()))
                }
                @if let Some(impact) = &self.service_impact { (change::effects(|named_max| impact.lines(named_max))) }
                (sentences(&self.after(cluster)))
                @if let Some(command) = self.request(cluster).shell(Shell { program: "agent", address: &self.address(scene) }) {
                    p { span .faint { (t!("command")) } " " code { (text(&command)) } }
                }
                @if !is_possible {
                    p { a .button href=(back) { (t!("Back")) } }
                } @else if is_elsewhere {
                    p {
                        (marked(Mark::Warning, &t!("Only {name}'s own agent can do this. Run the command on its host, or open its page:", name = text(name)))) " "
                        a href=(self.own_page(scene)) { (self.address(scene)) }
                    }
                    p { a .button href=(back) { (t!("Back")) } }
                }
            }
        };
        html! {
            h1 { ((self.change.title)()) " " (text(name)) }
            @if !is_possible || is_elsewhere { (effects) }
            // The effects of maintenance depend on whether the form begins or ends it, so they must stay with it.
            @else if self.change.kind == OperationKind::Maintain { (self.form(form, &effects, &back)) }
            @else { (effects) (self.form(form, &html! {}, &back)) }
        }
    }

    fn form(&self, form: &Form, effects: &Html, back: &str) -> Html {
        let action = match self.change.kind {
            OperationKind::Maintain if self.enables => t!("Enable"),
            OperationKind::Maintain => t!("Disable"),
            _ => (self.change.title)(),
        };
        let content = html! {
            (effects)
            @if self.change.kind == OperationKind::Maintain {
                (hidden("enable", &self.enables.to_string()))
                @let id = maintenance_id(self.service.as_deref());
                @let check = self.node.record.iter().flat_map(|record| &record.checks).find(|check| check.fields.id == id);
                @if let Some(check) = check { p { (marked(Mark::Suspect, &wording::maintenance(&first_line(&check.fields.notes)))) } }
                @if self.enables { (form.input(Input { name: "reason", title: t!("Reason"), ..Input::default() })) }
            }
            @if self.change.kind == OperationKind::ForceLeave {
                label {
                    input type="checkbox" name="prune" value="1" checked[self.fields.get("prune").is_some()];
                    " " (t!("also prune: forget {node} now instead of listing it as left", node = shown(&self.node.name)))
                }
            }
        };
        form.draw(&content, &change::buttons(action, back))
    }

    /// The effect of the change on the quorum.
    fn before(&self, scene: &Scene<'_>) -> Vec<Sentence> {
        match self.change.kind {
            OperationKind::Maintain | OperationKind::Transfer => Vec::new(),
            _ => consequences::quorum(&self.node.name, &scene.links.datacenter, self.impact.as_ref()),
        }
    }

    fn after(&self, cluster: &Cluster) -> Vec<Sentence> {
        let name = &self.node.name;
        let has_leader = cluster.raft.leader_info().is_some();
        let server = cluster.servers.iter().find(|server| server.node == *name);
        match self.change.kind {
            OperationKind::Leave => consequences::leave(self.impact.is_some(), self.removes_dead),
            OperationKind::ForceLeave => consequences::force_leave(has_leader),
            OperationKind::Prune => consequences::prune(name, has_leader),
            OperationKind::RemovePeer => {
                consequences::remove_peer(name, server.and_then(|server| server.up), has_leader)
            }
            OperationKind::Transfer => consequences::successor(server)
                .into_iter()
                .chain([consequences::transfer(cluster.last_outage_ms())])
                .collect(),
            _ => consequences::maintenance(name, self.service.as_deref(), self.enables),
        }
    }

    /// Returns the HTTP address of the agent that makes the change. It assumes this agent's port, and has `https://` if
    /// that port serves TLS.
    fn address(&self, scene: &Scene<'_>) -> String {
        let member = if self.is_of_own_agent() { self.node.member.as_ref() } else { None };
        let own = scene.cluster.member(&scene.cluster.node_name);
        let host = member.or(own).map_or("127.0.0.1", |member| &member.address);
        let address = shared_go::addr::host_port(host, scene.port);
        if scene.is_https { format!("https://{address}") } else { address }
    }

    fn own_page(&self, scene: &Scene<'_>) -> String {
        let scheme = if scene.is_https { "" } else { "http://" };
        let page = scene.links.page(&["nodes", &self.node.name, self.change.path]);
        let query =
            self.service.as_ref().map(|id| format!("?service={}", shared_go::url::query(id))).unwrap_or_default();
        format!("{scheme}{}{page}{query}", self.address(scene))
    }
}

pub(super) fn sentences(sentences: &[Sentence]) -> Html {
    html! {
        @for Sentence { lead, text: words } in sentences {
            p { @match lead {
                Lead::Mark(mark) => (marked(*mark, words)),
                Lead::Label(label) => { span .faint { (label) } " " (text(words)) },
            } }
        }
    }
}

/// The quorum now, after the change, and after a safer alternative.
fn impact_table(node: &str, kind: OperationKind, impact: &QuorumImpact) -> Html {
    let columns = consequences::quorum_columns(node, kind, impact);
    html! {
        table {
            thead { tr { td {} @for (title, _) in &columns { th scope="col" { (text(title)) } } } }
            tbody {
                tr { th scope="row" { (t!("voters")) } @for (_, quorum) in &columns { td {
                    (quorum.voters) " "
                    @for _ in 0..quorum.up.min(7) { (glyph(Mark::Good)) }
                    @for _ in 0..quorum.unseen.min(7) { (glyph(Mark::Unknown)) }
                    @for _ in 0..quorum.voters.saturating_sub(quorum.up + quorum.unseen).min(7) { (glyph(Mark::Failed)) }
                } } }
                tr { th scope="row" { (t!("needed / up")) } @for (_, quorum) in &columns { td { (quorum.need()) " / " (quorum.up) } } }
                tr { th scope="row" { (t!("can lose")) } @for (_, quorum) in &columns { td {
                    @if quorum.is_met() { (quorum.spare()) } @else { (marked(Mark::Failed, t!("no quorum"))) }
                } } }
            }
        }
    }
}

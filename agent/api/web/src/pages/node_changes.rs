//! The dialogs that change a node: leave, force-leave, prune, maintenance, leadership, removal from Raft. They draw what
//! [`NodeChange`] decides, as the console's dialogs do.

use agent_backend::calls::health::NodeChecks;
use agent_backend::calls::operator::AutopilotGet;
use maud::{Html, html};
use shared_cluster::impact::QuorumImpact;
use shared_cluster::mark::Mark;
use shared_cluster::member::is_server;
use shared_cluster::node_change::{Instance, Maintenance, NodeChange, NodeFacts};
use shared_cluster::operation::OperationKind;
use shared_cluster::service_impact::ServiceImpact;
use shared_cluster::shell::Shell;
use shared_cluster::wording::consequences::{self, Lead, Sentence};
use shared_events::consul_server;
use shared_i18n::t;
use shared_lists::health::maintenance_id;

use super::node_record::Node;
use super::service_impact;
use crate::change;
use crate::cluster::Cluster;
use crate::elements::{glyph, marked, shown, text};
use crate::form::{Fields, Form, Input, Refusal, hidden};
use crate::links::query;
use crate::notices::Notice;
use crate::request::{Drawn, PageRequest, PageResult, Scene, View};

/// A change that the page of a node offers.
pub(super) struct Change {
    kind: OperationKind,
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

impl Change {
    pub(super) fn is_offered(&self, cluster: &Cluster, node: &Node) -> bool {
        self.of(node, None, &Fields::default()).obstacle(&node.facts(cluster)).is_none()
    }

    /// The change that a form with these fields asks for. `service` is the ID of the instance that the URL names.
    fn of(&self, node: &Node, service: Option<&str>, fields: &Fields) -> NodeChange {
        match self.kind {
            OperationKind::Leave => NodeChange::Leave,
            OperationKind::ForceLeave => NodeChange::ForceLeave { prune: fields.get("prune").is_some() },
            OperationKind::Prune => NodeChange::Prune,
            OperationKind::Transfer => NodeChange::Transfer,
            OperationKind::RemovePeer => NodeChange::RemovePeer,
            _ => {
                let is_on = node.maintenance_check(service).is_some();
                NodeChange::Maintain(Maintenance {
                    instance: service
                        .map(|id| Instance { id: id.to_owned(), service: node.service_name(id).to_owned() }),
                    is_on,
                    // A returned form keeps its intent, whatever another user has done since it was drawn.
                    enables: fields.get("enable").map_or(!is_on, |enables| enables == "true"),
                    reason: fields.text("reason").to_owned(),
                })
            }
        }
    }
}

/// A dialog with the current facts about its change. A submitted form is checked against these same facts.
struct Dialog {
    row: &'static Change,
    change: NodeChange,
    node: Node,
    /// The effect on services; `None` for a change that takes no instance out of service.
    service_impact: Option<ServiceImpact>,
    /// Whether autopilot removes servers that stay down. None if that is unknown, or for other changes than leave.
    removes_dead: Option<bool>,
}

pub(super) async fn page(request: PageRequest, node: Node, row: &'static Change) -> PageResult {
    // Without the state of the servers, the dialog would call the loss of a voter harmless.
    if row.kind != OperationKind::Maintain && node.member.as_ref().is_some_and(is_server) {
        request.reader.require_servers()?;
    }
    let form = Form::new(&request);
    let dialog = Dialog::read(&request, node, row, &form.returned().cloned().unwrap_or_default()).await;
    let facts = dialog.facts(&request.cluster);
    let is_possible = dialog.change.obstacle(&facts).is_none() && !dialog.is_elsewhere(&request.cluster);
    let is_severe = dialog.service_impact.as_ref().is_some_and(ServiceImpact::is_severe);
    let state = (is_possible, dialog.maintenance().map(|maintenance| maintenance.is_on));
    let form = form.based_on(state).confirmed_by(dialog.change.confirmation(&facts, is_severe));
    if form.submitted()?.is_some() {
        return if is_possible { dialog.send(&request).await } else { Err(Refusal::Conflict.into()) };
    }
    let draw = move |scene: &Scene<'_>| Drawn {
        title: format!("{}: {}", (row.title)(), dialog.node.name),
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

/// Whether the leader's catalog has the change. An agent accepts maintenance also while it reaches no leader.
async fn is_in_catalog(request: &PageRequest, node: &str, maintenance: &Maintenance) -> bool {
    let call = NodeChecks { node: node.to_owned() };
    let id = maintenance_id(maintenance.instance.as_ref().map(|instance| instance.id.as_str()));
    let checks = request.reader.read_current(call.clone()).await;
    let is_written = checks.is_ok_and(|checks| checks.iter().any(|it| it.fields.id == id) == maintenance.enables);
    if is_written {
        request.reader.settle(call).await;
    }
    is_written
}

impl Dialog {
    async fn read(request: &PageRequest, node: Node, row: &'static Change, fields: &Fields) -> Self {
        let service = request.query.iter().find(|(name, _)| name == "service").map(|(_, id)| id.as_str());
        let change = row.of(&node, service, fields);
        let autopilot = match change {
            NodeChange::Leave => request.reader.read(AutopilotGet).await.ok().flatten(),
            _ => None,
        };
        let service_impact = match change.disruption(&node.name) {
            Some(disruption) => Some(service_impact::of_node(request, disruption).await),
            None => None,
        };
        let removes_dead = autopilot.map(|autopilot| autopilot.fields.cleanup_dead_servers);
        Self { row, change, node, service_impact, removes_dead }
    }

    fn facts<'a>(&'a self, cluster: &'a Cluster) -> NodeFacts<'a> {
        let last_outage_ms = cluster.last_outage_ms();
        NodeFacts { removes_dead: self.removes_dead, last_outage_ms, ..self.node.facts(cluster) }
    }

    fn maintenance(&self) -> Option<&Maintenance> {
        if let NodeChange::Maintain(maintenance) = &self.change { Some(maintenance) } else { None }
    }

    /// The ID of the service instance whose maintenance mode changes.
    fn service(&self) -> Option<&str> {
        Some(&self.maintenance()?.instance.as_ref()?.id)
    }

    /// Whether only another agent than this one can make the change.
    fn is_elsewhere(&self, cluster: &Cluster) -> bool {
        self.change.needs_own_agent() && self.node.name != cluster.node_name
    }

    /// Makes the change, and leads to the page that shows its result.
    async fn send(&self, request: &PageRequest) -> PageResult {
        let name = &self.node.name;
        let change = self.row.title;
        let mut warning = change::send(request, &self.change.request(&self.facts(&request.cluster))).await?.warning;
        if self.change == NodeChange::Leave && warning.is_none() {
            return left(name.clone());
        }
        if let Some(maintenance) = self.maintenance()
            && !is_in_catalog(request, name, maintenance).await
        {
            let text = || t!("{change}: the agent has accepted it, but no leader has confirmed it", change = change());
            warning = Some(request.say(text));
        }
        let mark = if warning.is_some() { Mark::Warning } else { Mark::Good };
        let text = warning.unwrap_or_else(|| request.say(|| t!("{change}: done", change = change())));
        let page = if self.change.prunes() { request.links.page(&["nodes"]) } else { request.links.node(name) };
        Ok(request.done(&page, Notice::new(mark, text)))
    }

    fn draw(&self, scene: &Scene<'_>, form: &Form) -> Html {
        let name = &self.node.name;
        let back = scene.links.node(name);
        let effects = self.effects(scene);
        let back_button = html! { p { a .button href=(back) { (t!("Back")) } } };
        html! {
            h1 { ((self.row.title)()) " " (text(name)) }
            @if let Some(obstacle) = self.change.obstacle(&self.facts(scene.cluster)) {
                div .dialog { p { (marked(Mark::Failed, &obstacle.to_string())) } (self.present_maintenance()) (back_button) }
            } @else if self.is_elsewhere(scene.cluster) {
                div .dialog { (effects) (self.way_to_own_agent(scene)) (back_button) }
            } @else if self.maintenance().is_some() {
                // The effects of maintenance depend on whether the form begins or ends it, so they must stay with it.
                (self.form(form, &effects, &back))
            } @else {
                div .dialog { (effects) }
                (self.form(form, &html! {}, &back))
            }
        }
    }

    fn effects(&self, scene: &Scene<'_>) -> Html {
        let name = &self.node.name;
        let cluster = &scene.links.datacenter;
        let facts = self.facts(scene.cluster);
        let impact = self.change.impact(&facts);
        let command = self.change.request(&facts).shell(Shell { program: "agent", address: &self.address(scene) });
        html! {
            (self.present_maintenance())
            @if self.change == NodeChange::Leave { p { (t!("It leaves {cluster}, and its agent process stops.", cluster)) } }
            @if self.change.removes_peer() { (sentences(&consequences::quorum(name, cluster, impact.as_ref()))) }
            @if let Some(impact) = &impact {
                (impact_table(name, self.row.kind, impact))
                (sentences(consequences::safer(impact).as_slice()))
            }
            @if let Some(impact) = &self.service_impact { (change::effects(|named_max| impact.lines(named_max))) }
            (sentences(&self.change.sentences(&facts)))
            @if let Some(command) = command { p { span .faint { (t!("command")) } " " code { (text(&command)) } } }
        }
    }

    /// The reason of the maintenance that the dialog is about, if that is on.
    fn present_maintenance(&self) -> Html {
        let line = self.maintenance().and_then(|_| self.node.maintenance_line(self.service()));
        html! { @if let Some(line) = line { p { (line) } } }
    }

    fn form(&self, form: &Form, effects: &Html, back: &str) -> Html {
        let action = match self.maintenance() {
            Some(Maintenance { enables: true, .. }) => t!("Enable"),
            Some(_) => t!("Disable"),
            None => (self.row.title)(),
        };
        let content = html! {
            (effects)
            @if let Some(Maintenance { enables, .. }) = self.maintenance() {
                (hidden("enable", &enables.to_string()))
                @if *enables { (form.input(Input { name: "reason", title: t!("Reason"), ..Input::default() })) }
            }
            @if let NodeChange::ForceLeave { prune } = self.change {
                label {
                    input type="checkbox" name="prune" value="1" checked[prune];
                    " " (t!("also prune: forget {node} now instead of listing it as left", node = shown(&self.node.name)))
                }
            }
        };
        form.draw(&content, &change::buttons(action, back))
    }

    /// Says where the change can be made. A Consul agent has no page for it.
    fn way_to_own_agent(&self, scene: &Scene<'_>) -> Html {
        let name = text(&self.node.name);
        let has_page = self.node.member.as_ref().is_some_and(|member| consul_server::is_quorate(&member.tags));
        html! {
            p {
                @if has_page {
                    (marked(Mark::Warning, &t!("Only {name}'s own agent can do this. Run the command on its host, or open its page:", name))) " "
                    a href=(self.own_page(scene)) { (self.address(scene)) }
                } @else {
                    (marked(Mark::Warning, &t!("Only {name}'s own agent can do this. Run the command on its host.", name)))
                }
            }
        }
    }

    /// Returns the HTTP address of the agent that makes the change. It assumes this agent's port, and has `https://` if
    /// that port serves TLS.
    fn address(&self, scene: &Scene<'_>) -> String {
        let member = if self.change.needs_own_agent() { self.node.member.as_ref() } else { None };
        let own = scene.cluster.member(&scene.cluster.node_name);
        let host = member.or(own).map_or("127.0.0.1", |member| &member.address);
        let address = shared_go::addr::host_port(host, scene.port);
        if scene.is_https { format!("https://{address}") } else { address }
    }

    fn own_page(&self, scene: &Scene<'_>) -> String {
        let scheme = if scene.is_https { "" } else { "http://" };
        let page = scene.links.page(&["nodes", &self.node.name, self.row.path]);
        format!("{scheme}{}{page}{}", self.address(scene), query([("service", self.service().unwrap_or_default())]))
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

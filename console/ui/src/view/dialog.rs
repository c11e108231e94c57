//! The dialogs that ask for confirmation before a change to the cluster, and then show its progress.
//!
//! The impact is above and the confirmation below, where it stays visible in small terminals.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use shared_cluster::change_request::{ChangeRequest, join_addresses, quoted};
use shared_cluster::impact::QuorumImpact;
use shared_cluster::mark::Mark;
use shared_cluster::member::status_word;
use shared_cluster::operation::{Confirmation, LOSE_QUORUM, OperationKind};
use shared_cluster::quorum::Quorum;
use shared_cluster::wording::consequences::{self, Lead, Sentence};
use shared_events::{MemberStatus, Pool};
use shared_text::{format, t};

use super::Scene;
use super::popup::{Popup, WIDTH_MAX};
use crate::change_request::{OpenPort, ProbeResult, proxy_refusal};
use crate::model::dialog::{Dialog, Field, agent_address, gossip_address, tasks};
use crate::model::members::Member;
use crate::model::operation::{Operation, Step};
use crate::text_width;
use crate::theme::Part;
use crate::widget::{Piece, piece};

/// Width of the labels, and of the columns in the table of quorums.
const LABEL_WIDTH: usize = 14;
const COLUMN_WIDTH: usize = 20;
/// The node's name gets at least this width in the title.
const NAME_WIDTH_MIN: usize = 16;
/// Width of the pool selection beside the address.
const POOLS_WIDTH: usize = 26;

pub(super) type Line = Vec<Piece<'static>>;

pub(super) fn draw(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let Some(dialog) = &scene.model.dialog else { return };
    let operations: Vec<&Operation> = dialog.operations(scene.model).collect();
    let view = DialogView { scene, dialog, columns: usize::from(area.width.min(WIDTH_MAX)).saturating_sub(4) };
    let (lines, footer, hint) = if let Some(run) = scene.model.task.as_ref().filter(|_| dialog.shows_task) {
        let (lines, footer) = view.task_progress(run);
        (lines, footer, "")
    } else if operations.is_empty() {
        (view.lines(), view.footer(), t!("tab next field"))
    } else {
        (view.progress_of_all(&operations), vec![view.close()], t!("continues when closed"))
    };
    // Shows why a key was refused: in small terminals the dialog covers the status line.
    let remark = scene
        .model
        .status_message
        .as_ref()
        .map(|remark| text_width::fit(&remark.text, view.columns.saturating_sub(2), scene.ellipsis()));
    let hint = remark.as_deref().unwrap_or(hint);
    Popup { title: view.title(), lines: &lines, footer: &footer, hint }.draw(scene, area, buf);
}

/// The open dialog. `maintenance` and `raft_dialogs` add the contents of further dialogs.
pub(super) struct DialogView<'a> {
    pub(super) scene: Scene<'a>,
    pub(super) dialog: &'a Dialog,
    pub(super) columns: usize,
}

impl DialogView<'_> {
    pub(super) fn text(&self, text: impl Into<String>) -> Piece<'static> {
        piece(text.into(), self.scene.theme.part(Part::Text))
    }

    pub(super) fn faint(&self, text: impl Into<String>) -> Piece<'static> {
        piece(text.into(), self.scene.theme.part(Part::Faint))
    }

    /// `● text`, wrapped with a hanging indent.
    pub(super) fn marked(&self, mark: Mark, text: &str) -> Vec<Line> {
        let theme = self.scene.theme;
        let parts = text_width::wrap(text, self.columns.saturating_sub(2));
        let line = |(at, part): (usize, String)| {
            let lead = if at == 0 { format!("{} ", theme.glyph(mark)) } else { "  ".to_owned() };
            vec![piece(lead, theme.mark(mark)), self.text(part)]
        };
        parts.into_iter().enumerate().map(line).collect()
    }

    /// `label text`, wrapped with a hanging indent.
    pub(super) fn labelled(&self, label: &str, text: &str) -> Vec<Line> {
        let parts = text_width::wrap(text, self.columns.saturating_sub(9));
        let line = |(at, part): (usize, String)| {
            vec![self.faint(padded(if at == 0 { label } else { "" }, 9)), self.text(part)]
        };
        parts.into_iter().enumerate().map(line).collect()
    }

    pub(super) fn sentences(&self, sentences: &[Sentence]) -> Vec<Line> {
        let lines = |sentence: &Sentence| match sentence.lead {
            Lead::Mark(mark) => self.marked(mark, &sentence.text),
            Lead::Label(label) => self.labelled(label, &sentence.text),
        };
        sentences.iter().flat_map(lines).collect()
    }

    fn title(&self) -> Line {
        let model = self.scene.model;
        let dialog = self.dialog;
        let subject = &dialog.subject;
        let since = |member: &Member| {
            let age = member.since.map(|at| format::age_whole(model.now.micros_since(at)));
            let status = status_word(member.state.status);
            match (age, member.state.status) {
                (Some(age), MemberStatus::Alive) => t!("{status} for {age}", status, age),
                (Some(age), _) => t!("{status} {age} ago", status, age),
                (None, _) => status.to_owned(),
            }
        };
        let member = model.members.find(Pool::Lan, subject);
        let is = member.map_or(t!("no longer listed").to_owned(), since);
        let cluster = model.datacenter.as_deref().unwrap_or(t!("the cluster"));
        let (head, what, rest) = match dialog.kind {
            OperationKind::Join => {
                let node = model.agent_node();
                let address = agent_address(model);
                (t!("Join"), String::new(), t!("through {node}, {address}", node, address))
            }
            OperationKind::Leave => {
                (t!("Leave"), subject.clone(), t!(": it leaves {cluster} and its agent process STOPS", cluster))
            }
            OperationKind::ForceLeave => (t!("Force-leave"), subject.clone(), t!(": {is}", is)),
            OperationKind::Prune => (t!("Prune"), subject.clone(), t!(": {is}", is)),
            OperationKind::Transfer => (t!("Transfer leadership"), String::new(), self.current_leader()),
            OperationKind::Maintain => {
                let way = if dialog.enables { t!(": into maintenance") } else { t!(": out of maintenance") };
                (t!("Maintenance"), self.maintenance_target(), way.to_owned())
            }
            OperationKind::RemovePeer => (t!("Remove from Raft"), subject.clone(), t!(": {is}", is)),
            OperationKind::CreateKey => (t!("New key"), String::new(), String::new()),
            OperationKind::WriteKey => (t!("Write"), subject.clone(), String::new()),
            OperationKind::DeleteKey => (t!("Delete"), subject.clone(), String::new()),
            OperationKind::Task(task) => (tasks::words(task).0, subject.clone(), String::new()),
        };
        // The description of the change is never cut, only the name.
        let room = self.columns.saturating_sub(text_width::of(head) + text_width::of(&rest) + 5);
        let what = text_width::fit(&what, room.max(NAME_WIDTH_MIN), self.scene.ellipsis());
        vec![piece(head, self.scene.theme.part(Part::Strong)), self.text(format!("   {what}{rest}"))]
    }

    fn lines(&self) -> Vec<Line> {
        let mut lines = match self.dialog.kind {
            OperationKind::Join => self.join(),
            OperationKind::Leave => self.leave(),
            OperationKind::ForceLeave | OperationKind::Prune => self.removal_from_pool(),
            OperationKind::Transfer => self.transfer(),
            OperationKind::RemovePeer => self.removal(),
            OperationKind::Maintain => self.maintenance(),
            OperationKind::CreateKey | OperationKind::WriteKey | OperationKind::DeleteKey => self.key_change(),
            OperationKind::Task(task) => self.task(task),
        };
        lines.push(Vec::new());
        let program = self.scene.model.program();
        if let OperationKind::Task(task) = self.dialog.kind {
            let command = tasks::shell(task, program, &self.dialog.subject, self.dialog.address.trim());
            lines.extend(command.iter().flat_map(|command| self.labelled(t!("command"), command)));
            return lines;
        }
        let (to, requests) = self.dialog.requests(self.scene.model);
        // A join without an address yet shows the start of its command.
        let no_address = ChangeRequest::Join { address: String::new(), wan: self.dialog.pool == Pool::Wan };
        let mut command = self.dialog.command(self.scene.model, &to, requests.first().unwrap_or(&no_address));
        for request in requests.iter().skip(1) {
            if let ChangeRequest::Join { address, .. } = request {
                command = format!("{command} {}", quoted(address));
            }
        }
        lines.extend(self.labelled(t!("command"), &command));
        lines
    }

    pub(super) fn field(&self, label: &str, value: &str, field: Field) -> Line {
        let theme = self.scene.theme;
        let is_here = self.dialog.focus == field;
        let cursor = if is_here { theme.lines().cursor } else { "" };
        let part = if is_here { Part::Strong } else { Part::Text };
        let reserved = if self.dialog.kind == OperationKind::Join { POOLS_WIDTH } else { 0 };
        let room = self.columns.saturating_sub(text_width::of(label) + 3 + reserved);
        let value = text_width::tail(value, room, self.scene.ellipsis()).into_owned();
        vec![self.faint(format!("{label}  ")), piece(value, theme.part(part)), self.text(cursor)]
    }

    /// The content of a radio button.
    pub(super) fn radio(&self, is_chosen: bool) -> &'static str {
        match (is_chosen, self.scene.theme.is_ascii()) {
            (false, _) => " ",
            (true, true) => "x",
            (true, false) => "•",
        }
    }

    fn join(&self) -> Vec<Line> {
        let dialog = self.dialog;
        let theme = self.scene.theme;
        let mut first = self.field(t!("Address"), &dialog.address, Field::Address);
        let is_here = dialog.focus == Field::Pool;
        let chosen = |pool: Pool, word: &str| {
            let dot = self.radio(dialog.pool == pool);
            let part = if is_here && dialog.pool == pool { Part::Selected } else { Part::Text };
            piece(format!("({dot}) {word}"), theme.part(part))
        };
        let used: usize = first.iter().map(|(text, _)| text_width::of(text)).sum();
        first.push(self.text(" ".repeat(38usize.saturating_sub(used).max(3))));
        first.extend([self.faint(t!("pool  ")), chosen(Pool::Lan, "LAN"), self.text("   "), chosen(Pool::Wan, "WAN")]);
        let mut lines = vec![first, Vec::new()];
        match join_addresses(&dialog.address) {
            Err(error) => lines.extend(self.marked(Mark::Failed, &error.text())),
            Ok(addresses) if addresses.is_empty() => {
                lines.push(vec![self.faint(t!("addresses with blanks between, each host or host:port"))]);
            }
            Ok(addresses) => {
                lines
                    .extend(addresses.into_iter().enumerate().flat_map(|(at, address)| self.join_address(at, address)));
            }
        }
        lines
    }

    /// Whether the address at this position can be reached, and whether a member has it.
    fn join_address(&self, at: usize, address: &str) -> Vec<Line> {
        let model = self.scene.model;
        let dialog = self.dialog;
        let mut lines = Vec::new();
        let full = gossip_address(address, dialog.pool);
        let default_port_note = if full == address {
            String::new()
        } else {
            let port = full.rsplit(':').next().unwrap_or_default();
            t!(" (port {port} is the default; 8500 is for HTTP)", port)
        };
        let probed = if let Some(ProbeResult::Ports(ports)) = &dialog.probe_result { ports.get(at) } else { None };
        match probed {
            None => lines.push(vec![self.faint(t!("checking {full} ...", full))]),
            Some(Ok(OpenPort { address, took_us })) => {
                let took = format::rtt(*took_us);
                let note = default_port_note;
                let text = t!("{address} accepts connections, in {took}{note}", address, took, note);
                lines.extend(self.marked(Mark::Good, &text));
            }
            Some(Err(error)) => {
                let note = default_port_note;
                let text = t!("{full} {error}, as seen from this console{note}", full, error = error.text(), note);
                lines.extend(self.marked(Mark::Warning, &text));
            }
        }
        let host = full.rsplit_once(':').map_or("", |(host, _)| host.trim_matches(['[', ']']));
        let known = model.members.of(dialog.pool).filter(|m| m.state.address == host || m.node() == host);
        // Several members can have had this address. Prefers one that is alive.
        let known = known.min_by_key(|m| m.state.status);
        let (mark, text) = match known {
            Some(member) => {
                let name = &member.state.name;
                let status = member.state.status;
                let is_here = matches!(status, MemberStatus::Alive | MemberStatus::Suspect);
                let mark = if is_here { Mark::Warning } else { Mark::Quiet };
                let status = status_word(status);
                (mark, t!("a member with this address already exists: {name}, {status}", name, status))
            }
            None => (Mark::Good, t!("no member has this address").to_owned()),
        };
        lines.extend(self.marked(mark, &text));
        lines
    }

    fn leave(&self) -> Vec<Line> {
        let model = self.scene.model;
        let dialog = self.dialog;
        let mut lines = self.impact(dialog.cost(model).as_ref());
        if let Some(why) = &dialog.blocked_reason {
            lines.extend(self.marked(Mark::Failed, why));
            return lines;
        }
        lines.extend(self.own_agent(t!(", and would leave instead"), t!(", or run the command below on its host")));
        lines.push(Vec::new());
        let removes_dead = model.raft.autopilot_limits.map(|limits| limits.removes_dead);
        lines.extend(self.sentences(&consequences::leave(dialog.cost(model).is_some(), removes_dead)));
        lines
    }

    /// The address of the node's own agent, and whether that agent answers there. Only it can make the change.
    ///
    /// `consequence` continues the sentence that another agent answers, `alternative` the one that none does.
    pub(super) fn own_agent(&self, consequence: &str, alternative: &str) -> Vec<Line> {
        let node = &self.dialog.subject;
        let address = &self.dialog.address;
        let mut lines = vec![self.field(t!("HTTP address of its agent"), address, Field::Address)];
        lines.extend(match &self.dialog.probe_result {
            None if self.dialog.is_typing_login() => vec![vec![self.faint(t!("  tab logs in there"))]],
            None => vec![vec![self.faint(t!("  checking which agent answers ..."))]],
            Some(ProbeResult::Agent(_)) if self.dialog.is_target_verified() => {
                self.marked(Mark::Good, &t!("{node}'s own agent answers", node))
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
                self.marked(Mark::Failed, &text)
            }
            Some(ProbeResult::Unreachable(error)) => {
                let text = t!(
                    "{address} {error}. Enter another address (tab){alternative}",
                    address,
                    error = error.text(),
                    alternative
                );
                self.marked(Mark::Failed, &text)
            }
            Some(ProbeResult::Proxy) => self.marked(Mark::Failed, &proxy_refusal(node)),
            Some(ProbeResult::Ports(_)) => Vec::new(),
        });
        lines
    }

    fn removal_from_pool(&self) -> Vec<Line> {
        let model = self.scene.model;
        let dialog = self.dialog;
        let theme = self.scene.theme;
        let node = &dialog.subject;
        let mut lines = self.impact(dialog.cost(model).as_ref());
        if let Some(why) = &dialog.blocked_reason {
            lines.extend(self.marked(Mark::Failed, why));
            return lines;
        }
        if dialog.kind == OperationKind::ForceLeave {
            let mark = if dialog.prune { "x" } else { " " };
            let part = if dialog.focus == Field::Prune { Part::Selected } else { Part::Text };
            let text = t!("also prune: forget {node} now instead of listing it as left", node);
            for (at, words) in text_width::wrap(&text, self.columns.saturating_sub(4)).into_iter().enumerate() {
                let mark = if at == 0 { piece(format!("[{mark}]"), theme.part(part)) } else { self.text("   ") };
                lines.push(vec![mark, self.text(format!(" {words}"))]);
            }
            lines.push(Vec::new());
        }
        let has_leader = model.raft.leader_info().is_some();
        lines.extend(self.sentences(&match dialog.kind {
            OperationKind::ForceLeave => consequences::force_leave(has_leader),
            _ => consequences::prune(node, has_leader),
        }));
        lines
    }

    /// The impact on the quorum.
    pub(super) fn impact(&self, impact: Option<&QuorumImpact>) -> Vec<Line> {
        let model = self.scene.model;
        let theme = self.scene.theme;
        let node = &self.dialog.subject;
        let cluster = model.datacenter.as_deref().unwrap_or(t!("the cluster"));
        let sentences = consequences::quorum(node, cluster, impact);
        let Some(impact) = impact else {
            let mut lines = self.sentences(&sentences);
            lines.push(Vec::new());
            return lines;
        };
        let mut lines = Vec::new();
        if self.dialog.is_worse {
            let text = t!("The impact got worse while this dialog was open: confirm it again.");
            lines.extend(self.marked(Mark::Failed, text));
        }
        for sentence in &sentences {
            if sentence.lead == Lead::Mark(Mark::Failed) {
                let text = format!("{} {}", theme.glyph(Mark::Failed), sentence.text);
                let parts = text_width::wrap(&text, self.columns).into_iter();
                lines.extend(parts.map(|part| vec![piece(part, theme.part(Part::Alarm))]));
            } else {
                lines.extend(self.sentences(std::slice::from_ref(sentence)));
            }
        }
        if !lines.is_empty() {
            lines.push(Vec::new());
        }
        lines.extend(self.table(impact));
        lines.push(Vec::new());
        lines.extend(self.sentences(consequences::safer(impact).as_slice()));
        lines
    }

    /// The quorum now, after the change, and after a safer alternative if there is room.
    fn table(&self, impact: &QuorumImpact) -> Vec<Line> {
        let mut columns = consequences::quorum_columns(&self.dialog.subject, self.dialog.kind, impact);
        columns.truncate((self.columns.saturating_sub(LABEL_WIDTH) / COLUMN_WIDTH).max(1));
        let row = |label: &str, cell: &dyn Fn(&Quorum) -> Line| {
            let mut line = vec![self.faint(padded(label, LABEL_WIDTH))];
            for (_, quorum) in &columns {
                let cell = cell(quorum);
                let used: usize = cell.iter().map(|(text, _)| text_width::of(text)).sum();
                line.extend(cell);
                line.push(self.text(" ".repeat(COLUMN_WIDTH.saturating_sub(used))));
            }
            line
        };
        let mut head = vec![self.faint(" ".repeat(LABEL_WIDTH))];
        for (text, _) in &columns {
            let text = text_width::fit(text, COLUMN_WIDTH - 1, self.scene.ellipsis()).into_owned();
            let pad = " ".repeat(COLUMN_WIDTH.saturating_sub(text_width::of(&text)));
            head.push(self.faint(format!("{text}{pad}")));
        }
        vec![
            head,
            row(t!("voters"), &|quorum| self.voters(quorum)),
            row(t!("needs / up"), &|quorum| vec![self.text(format!("{} / {}", quorum.need(), quorum.up))]),
            row(t!("can lose"), &|quorum| self.spare_voters(quorum)),
        ]
    }

    /// `3  ● ● ✖`
    fn voters(&self, quorum: &Quorum) -> Line {
        let theme = self.scene.theme;
        let mut line = vec![self.text(format!("{}  ", quorum.voters))];
        let down = quorum.voters.saturating_sub(quorum.up + quorum.unseen);
        for (count, mark) in [(quorum.up, Mark::Good), (quorum.unseen, Mark::Unknown), (down, Mark::Failed)] {
            // The number in front covers larger clusters.
            for _ in 0..count.min(5) {
                line.push(piece(format!("{} ", theme.glyph(mark)), theme.mark(mark)));
            }
        }
        line
    }

    fn spare_voters(&self, quorum: &Quorum) -> Line {
        let theme = self.scene.theme;
        if quorum.is_met() {
            vec![self.text(quorum.spare().to_string())]
        } else {
            let text = format!("{} {}", theme.glyph(Mark::Failed), t!("no quorum"));
            vec![piece(text, theme.mark(Mark::Failed))]
        }
    }

    /// The text to type for confirmation, and the buttons.
    fn footer(&self) -> Vec<Line> {
        let dialog = self.dialog;
        let theme = self.scene.theme;
        let mut footer = vec![Vec::new()];
        if let Confirmation::Words(words) = &dialog.confirmation {
            let style = if words == LOSE_QUORUM { theme.part(Part::Alarm) } else { theme.part(Part::Strong) };
            footer.push(vec![
                self.faint(t!("type  ")),
                piece(words.clone(), style),
                self.faint(t!("  to confirm:  ")),
                piece(dialog.typed_confirmation.clone(), theme.part(Part::Strong)),
                self.text(if dialog.focus == Field::Address { "" } else { theme.lines().cursor }),
            ]);
        }
        let word = match dialog.kind {
            OperationKind::Join => t!("Join"),
            OperationKind::Leave => t!("Leave"),
            OperationKind::ForceLeave => t!("Force-leave"),
            OperationKind::Prune => t!("Prune"),
            OperationKind::Transfer => t!("Transfer"),
            OperationKind::RemovePeer => t!("Remove"),
            OperationKind::Maintain if dialog.enables => t!("Enable"),
            OperationKind::Maintain => t!("Disable"),
            OperationKind::CreateKey => t!("Edit"),
            OperationKind::WriteKey => t!("Write"),
            OperationKind::DeleteKey => t!("Delete"),
            OperationKind::Task(task) => tasks::words(task).2,
        };
        let label = match (&dialog.confirmation, dialog.is_unlocked()) {
            (_, false) => t!("{word} (locked)", word),
            (Confirmation::Yes, true) => format!("{word}  y"),
            (_, true) => format!("{word}  enter"),
        };
        let button = |text: &str, field: Field| {
            let part = if dialog.focus == field { Part::Selected } else { Part::Text };
            piece(format!("[ {text} ]"), theme.part(part))
        };
        let buttons = [button(t!("Cancel  esc"), Field::Cancel), self.text("    "), button(&label, Field::Do)];
        let used: usize = buttons.iter().map(|(text, _)| text_width::of(text)).sum();
        let mut line = vec![self.text(" ".repeat(self.columns.saturating_sub(used)))];
        line.extend(buttons);
        footer.push(line);
        footer
    }

    /// Several joins get a line each, with their last step, so that no failure is scrolled out of sight.
    fn progress_of_all(&self, operations: &[&Operation]) -> Vec<Line> {
        if let [operation] = operations {
            return self.progress(operation);
        }
        let last = |operation: &&Operation| {
            let step = operation.last()?;
            Some(self.marked(step.mark, &format!("{}: {}", operation.subject, step.translated())))
        };
        operations.iter().filter_map(last).flatten().collect()
    }

    pub(super) fn steps(&self, steps: &[Step]) -> Vec<Line> {
        let model = self.scene.model;
        let theme = self.scene.theme;
        let mut lines = Vec::new();
        for step in steps {
            let at = format::clock_millis(step.at, model.setup.utc_offset_s);
            let parts = text_width::wrap(&step.translated(), self.columns.saturating_sub(15));
            for (row, part) in parts.into_iter().enumerate() {
                let lead = if row == 0 { format!("{at} ") } else { " ".repeat(13) };
                let glyph = if row == 0 { theme.glyph(step.mark) } else { " " };
                lines.push(vec![self.faint(lead), piece(glyph, theme.mark(step.mark)), self.text(format!(" {part}"))]);
            }
        }
        lines
    }

    /// The progress of the operation.
    fn progress(&self, operation: &Operation) -> Vec<Line> {
        let model = self.scene.model;
        let mut lines = self.steps(&operation.steps);
        if operation.finished.is_none() {
            let age = format::age_whole(model.now.micros_since(operation.started));
            let text = match operation.accepted {
                Some(_) => t!("waiting for the result, {age}", age),
                None => t!("waiting for the response, {age}", age),
            };
            lines.push(vec![self.faint(format!("{:13}{text}", ""))]);
        }
        lines
    }

    pub(super) fn close(&self) -> Line {
        let text = t!("[ Close  esc ]");
        let pad = " ".repeat(self.columns.saturating_sub(text_width::of(text)));
        vec![self.text(pad), piece(text, self.scene.theme.part(Part::Selected))]
    }
}

/// The text with blanks up to this width. Format strings count characters, not columns.
fn padded(text: &str, columns: usize) -> String {
    format!("{text}{}", " ".repeat(columns.saturating_sub(text_width::of(text))))
}

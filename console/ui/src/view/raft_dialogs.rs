//! The dialogs that transfer the leadership and remove a server from Raft.

use shared_cluster::election::OutageDuration;
use shared_cluster::mark::Mark;
use shared_cluster::wording::consequences;
use shared_text::{format, t};

use super::dialog::{DialogView, Line};
use crate::model::dialog::raft_servers;
use crate::text_width;
use crate::theme::Part;
use crate::widget::{Piece, piece};

impl DialogView<'_> {
    /// `from srv-1, which leads term 41 for 3h12m`
    pub(super) fn current_leader(&self) -> String {
        let raft = &self.scene.model.raft;
        // The request names the leader of that moment.
        if self.dialog.operation_id.is_some() {
            return t!("from {leader}", leader = self.dialog.subject);
        }
        let Some(name) = raft.leader_name() else { return t!("no server leads now").to_owned() };
        let term = raft.term.map_or(String::new(), |term| t!(" term {term}", term));
        let since = raft.leader_info().and_then(|leader_info| leader_info.since);
        let age = since.map(|at| format::age_whole(self.scene.model.now.micros_since(at)));
        let since = age.map_or(String::new(), |age| t!(" for {age}", age));
        t!("from {name}, which leads{term}{since}", name, term, since)
    }

    pub(super) fn transfer(&self) -> Vec<Line> {
        let model = self.scene.model;
        let dialog = self.dialog;
        let mut lines = self.candidates();
        lines.push(Vec::new());
        if let Some(why) = &dialog.blocked_reason {
            lines.extend(self.marked(Mark::Failed, why));
        } else if let Some(row) = dialog.target.as_deref().and_then(|id| raft_servers::find(model, id)) {
            lines.extend(self.sentences(&consequences::successor(Some(row))));
        } else {
            lines.extend(self.sentences(&consequences::successor(None)));
        }
        let last_gap = match model.raft.last_outage {
            Some(OutageDuration::Millis(ms)) => Some(ms),
            Some(OutageDuration::Unknown) | None => None,
        };
        lines.extend(self.sentences(&[consequences::transfer(last_gap)]));
        if let Some(version) = raft_servers::version_without_transfer(model) {
            let text = t!("Consul {version} cannot transfer the leadership: that needs 1.15 or later", version);
            lines.extend(self.marked(Mark::Warning, &text));
        }
        lines
    }

    /// `to   (•) newest log   ( ) srv-2   ( ) srv-3`, wrapped.
    fn candidates(&self) -> Vec<Line> {
        let model = self.scene.model;
        let dialog = self.dialog;
        let servers = raft_servers::transfer_targets(model).map(|row| (Some(row.id.as_str()), row.name()));
        let all = std::iter::once((None, t!("newest log"))).chain(servers);
        let is_here = dialog.focus == crate::model::dialog::Field::Target;
        let mut lines: Vec<Line> = vec![vec![self.faint(t!("to  "))]];
        let mut used = 4;
        for (id, name) in all {
            let is_chosen = dialog.target.as_deref() == id;
            let text = format!("({}) {}", self.radio(is_chosen), format::clean(name));
            let width = text_width::of(&text) + 3;
            if used + width > self.columns && used > 4 {
                lines.push(vec![self.faint("    ")]);
                used = 4;
            }
            used += width;
            let part = if is_here && is_chosen { Part::Selected } else { Part::Text };
            let last = lines.len() - 1;
            lines[last].extend::<[Piece<'static>; 2]>([piece(text, self.scene.theme.part(part)), self.text("   ")]);
        }
        lines
    }

    pub(super) fn removal(&self) -> Vec<Line> {
        let model = self.scene.model;
        let dialog = self.dialog;
        let name = &dialog.subject;
        let mut lines = self.impact(dialog.cost(model).as_ref());
        if let Some(why) = &dialog.blocked_reason {
            lines.extend(self.marked(Mark::Failed, why));
            return lines;
        }
        let up = raft_servers::find(model, &dialog.server).and_then(|row| row.up);
        let has_leader = model.raft.leader_info().is_some();
        lines.extend(self.sentences(&consequences::remove_peer(name, up, has_leader)));
        lines
    }
}

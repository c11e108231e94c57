//! The effect of an action on the quorum, in sentences and as a table.

use shared_cluster::impact::QuorumImpact;
use shared_cluster::mark::Mark;
use shared_cluster::operation::OperationKind;
use shared_cluster::quorum::Quorum;
use shared_cluster::wording::consequences::{self, marked};
use shared_i18n::t;

use crate::model::actions::dialog_view::{Body, DialogView, Line, padded};
use crate::text::text_width;
use crate::widget::piece;

/// Width of the labels, and of the columns in the table of quorums.
const LABEL_WIDTH: usize = 14;
const COLUMN_WIDTH: usize = 20;

impl DialogView<'_> {
    /// The impact on the quorum of an action that removes `subject`.
    pub(crate) fn impact(&self, subject: &str, kind: OperationKind, impact: Option<&QuorumImpact>) -> Body {
        let model = self.scene.model;
        // If the leader is among the removed servers, the sentences name the leader instead of `subject`, which may
        // stand for several servers.
        let node = match model.cluster.raft.leader_name() {
            Some(leader) if impact.is_some_and(|impact| impact.leads) => leader,
            _ => subject,
        };
        let cluster = model.cluster.datacenter.as_deref().unwrap_or(t!("the cluster"));
        let mut effects = consequences::quorum(node, cluster, impact);
        let Some(impact) = impact else { return Body { details: self.sentences(&effects), ..Body::default() } };
        if !impact.is_lost && model.cluster.raft.has_leader() {
            effects.insert(
                0,
                match impact.after.spare() {
                    0 => marked(Mark::Warning, t!("the quorum holds, but no further server may fail")),
                    count => marked(Mark::Good, t!("the quorum holds, and can lose {count}", count)),
                },
            );
        }
        let mut evidence = self.table(subject, kind, impact);
        evidence.push(Line::new());
        evidence.extend(self.sentences(consequences::safer(impact).as_slice()));
        Body { effects, evidence, ..Body::default() }
    }

    /// The quorum now, after the change, and after a safer alternative if there is room.
    fn table(&self, subject: &str, kind: OperationKind, impact: &QuorumImpact) -> Vec<Line> {
        let mut columns = consequences::quorum_columns(subject, kind, impact);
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
            row(t!("needed / up"), &|quorum| vec![self.text(format!("{} / {}", quorum.need(), quorum.up))]),
            row(t!("can lose"), &|quorum| self.spare_voters(quorum)),
        ]
    }

    /// The number of voters with a mark for each, such as `3  ● ● ✖`.
    fn voters(&self, quorum: &Quorum) -> Line {
        let theme = self.scene.theme;
        let mut line = vec![self.text(format!("{}  ", quorum.voters))];
        let down = quorum.voters.saturating_sub(quorum.up + quorum.unseen);
        for (count, mark) in [(quorum.up, Mark::Good), (quorum.unseen, Mark::Unknown), (down, Mark::Failed)] {
            // Draw at most five marks of a kind. For larger clusters, the number in front has the count.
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
}

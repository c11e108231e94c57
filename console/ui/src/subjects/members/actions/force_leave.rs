//! Marks a failed member as left.

use shared_cluster::change_request::ChangeRequest;
use shared_cluster::impact::{self, QuorumImpact};
use shared_cluster::mark::Mark;
use shared_cluster::operation::OperationKind;
use shared_cluster::wording::consequences;
use shared_text::t;

use super::departure::Departure;
use crate::actions::target::{lan_member, member_status, unavailable_reason};
use crate::actions::{Definition, DialogAction, Opening, Plan, Title};
use crate::model::Model;
use crate::model::dialog::Field;
use crate::model::operation::Operation;
use crate::text_width;
use crate::theme::Part;
use crate::view::dialog::{DialogView, Line};
use crate::widget::piece;

pub(crate) const DEFINITION: Definition = Definition {
    needs_local_agent: true,
    usage: |program, node| Some(format!("{program} force-leave {}", node.unwrap_or("NODE"))),
    ..Definition::new(|| t!("Force-leave"), open)
};

#[derive(Clone, Debug, PartialEq)]
pub struct ForceLeave {
    node: String,
    /// Also removes the member from the list.
    prune: bool,
    departure: Departure,
}

fn open(model: &Model) -> Result<Opening, String> {
    let node = lan_member(model, OperationKind::ForceLeave)?;
    Ok(ForceLeave { node, prune: false, departure: Departure::default() }.into())
}

impl DialogAction for ForceLeave {
    fn kind(&self) -> OperationKind {
        OperationKind::ForceLeave
    }

    fn subject(&self) -> &str {
        &self.node
    }

    fn title(&self, model: &Model) -> Title {
        member_status(model, &self.node)
    }

    fn fields(&self) -> Vec<Field> {
        vec![Field::Checkbox]
    }

    fn next_choice(&mut self, _model: &Model) {
        self.prune = !self.prune;
    }

    fn blocked_reason(&self, model: &Model) -> Option<String> {
        unavailable_reason(model, self.kind(), &self.node)
    }

    fn impact(&self, model: &Model) -> Option<QuorumImpact> {
        impact::leaving(&model.cluster.servers, &self.node, true)
    }

    fn lines(&self, view: &DialogView<'_>) -> Vec<Line> {
        let model = view.model();
        let theme = view.theme();
        let node = &self.node;
        let mut lines = view.impact(self);
        if let Some(why) = view.blocked_reason() {
            lines.extend(view.marked(Mark::Failed, why));
            return lines;
        }
        let mark = if self.prune { "x" } else { " " };
        let part = if view.has_focus(Field::Checkbox) { Part::Selected } else { Part::Text };
        let text = t!("also prune: forget {node} now instead of listing it as left", node);
        for (at, words) in text_width::wrap(&text, view.columns.saturating_sub(4)).into_iter().enumerate() {
            let mark = if at == 0 { piece(format!("[{mark}]"), theme.part(part)) } else { view.text("   ") };
            lines.push(vec![mark, view.text(format!(" {words}"))]);
        }
        lines.push(Vec::new());
        let has_leader = model.cluster.raft.leader_info().is_some();
        lines.extend(view.sentences(&consequences::force_leave(has_leader)));
        lines
    }

    fn plan(&self, model: &Model) -> Option<Plan> {
        Some(Plan::request(model, ChangeRequest::ForceLeave { node: self.node.clone(), prune: self.prune }))
    }

    fn begin(&mut self, model: &mut Model) {
        self.departure = Departure::of(model, &self.node);
    }

    fn operation_title(&self, _operation: &Operation) -> String {
        t!("force-leave {subject}", subject = self.node)
    }

    fn follow(&mut self, model: &mut Model, operation: &mut Operation) {
        self.departure.follow(model, operation);
    }
}

//! The maintenance dialog, for a service instance or a whole node.

use shared_cluster::mark::Mark;
use shared_cluster::wording::consequences;
use shared_text::t;

use super::dialog::{DialogView, Line};
use crate::model::dialog::Field;
use crate::model::dialog::maintenance::{self, ServiceInstance};
use crate::theme::Part;
use crate::widget::piece;

impl DialogView<'_> {
    /// `web on web-1`
    pub(super) fn maintenance_target(&self) -> String {
        let node = &self.dialog.subject;
        let of = |service: &ServiceInstance| t!("{service} on {node}", service = service.name, node);
        maintenance::scope(self.dialog).map_or(node.clone(), of)
    }

    pub(super) fn maintenance(&self) -> Vec<Line> {
        let dialog = self.dialog;
        let theme = self.scene.theme;
        let node = &dialog.subject;
        let mut lines = Vec::new();
        if let Some(service) = &dialog.service {
            let is_here = dialog.focus == Field::Scope;
            let choice = |is_chosen: bool, text: String| {
                let part = if is_here && is_chosen { Part::Selected } else { Part::Text };
                piece(format!("({}) {text}", self.radio(is_chosen)), theme.part(part))
            };
            let name = if service.id == service.name {
                service.name.clone()
            } else {
                format!("{} ({})", service.name, service.id)
            };
            let instance = choice(!dialog.is_whole_node, t!("instance {name}", name));
            let whole = choice(dialog.is_whole_node, t!("all of {node}", node));
            lines.push(vec![self.faint(t!("scope  ")), instance, self.text("   "), whole]);
        }
        if dialog.enables {
            lines.push(self.field(t!("reason"), &dialog.reason, Field::Reason));
        }
        lines.push(Vec::new());
        if let Some(why) = &dialog.blocked_reason {
            lines.extend(self.marked(Mark::Failed, why));
        } else {
            let service = maintenance::scope(dialog).map(|service| service.name.as_str());
            lines.extend(self.sentences(&consequences::maintenance(node, service, dialog.enables)));
        }
        lines.push(Vec::new());
        lines.extend(self.own_agent("", ""));
        lines
    }
}

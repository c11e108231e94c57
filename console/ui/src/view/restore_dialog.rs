//! The preview in the dialog of a restore.

use shared_api::kv_history::Action;
use shared_cluster::mark::Mark;
use shared_text::{format, t};

use super::dialog::{DialogView, Line};
use crate::restore::{Method, Preview};

/// Keys named for each kind of change. Those that lose a value need more attention.
const LOST_KEYS_MAX: usize = 200;
const CREATED_KEYS_MAX: usize = 5;

impl DialogView<'_> {
    pub(super) fn restore(&self, preview: &Preview) -> Vec<Line> {
        let plan = &preview.plan;
        let count = |count: usize| format::count(count as u64);
        let summary = t!(
            "Keys to create: {created}, to overwrite: {updated}, to delete: {deleted}.",
            created = count(plan.created),
            updated = count(plan.updated),
            deleted = count(plan.deleted)
        );
        let mut lines = self.marked(if plan.total() > plan.created { Mark::Warning } else { Mark::Good }, &summary);
        lines.extend(self.restore_notes(preview).iter().flat_map(|(mark, text)| self.marked(*mark, text)));
        lines.push(Vec::new());
        for (action, sign, total, most) in [
            (Action::Delete, "-", plan.deleted, LOST_KEYS_MAX),
            (Action::Update, "~", plan.updated, LOST_KEYS_MAX),
            (Action::Create, "+", plan.created, CREATED_KEYS_MAX),
        ] {
            let named: Vec<_> = plan.changes.iter().filter(|change| change.action == action).take(most).collect();
            lines.extend(named.iter().map(|change| vec![self.text(format!("{sign} {}", change.key))]));
            if total > named.len() {
                lines.push(vec![self.faint(t!("{sign} and {count} more", sign, count = count(total - named.len())))]);
            }
        }
        if let Method::History { to_index } = preview.method {
            let flags = format!("-index={to_index} -preview-index={}", plan.preview_index);
            lines.push(Vec::new());
            lines
                .extend(self.labelled(t!("command"), &format!("agent kv restore {flags}{}", preview.keys.arguments())));
        }
        lines
    }

    fn restore_notes(&self, preview: &Preview) -> Vec<(Mark, String)> {
        let kept = match preview.method {
            Method::History { to_index } => {
                let text = t!(
                    "Undoes all changes here after index {to_index} in one write, unless a key changes before you confirm.",
                    to_index
                );
                return vec![(Mark::Good, text)];
            }
            Method::Writes { kept, .. } => kept,
        };
        let text = t!("Writes in batches, and stops at a key that has changed since this preview.");
        let mut notes = vec![(Mark::Good, text.to_owned())];
        if preview.plan.updated > 0 {
            let text = t!("Without a history, overwritten values are lost: O on Keys saves them first.");
            notes.push((Mark::Warning, text.to_owned()));
        }
        if kept > 0 {
            notes.push((Mark::Quiet, t!("Keys that the backup lacks are kept: {kept}.", kept)));
        }
        let model = self.scene.model;
        let there = model.keys.browser.backup.as_ref().map_or("", |backup| &backup.datacenter);
        if let Some(here) = model.datacenter.as_deref().filter(|here| !there.is_empty() && *here != there) {
            notes.push((Mark::Warning, t!("The backup is of {there}, and this cluster is {here}.", there, here)));
        }
        notes
    }
}

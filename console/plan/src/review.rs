//! The review of a step that writes the value of a key.

use shared_i18n::t;
use shared_values::review::Change;
use shared_values::secret::Hidden;

use crate::Step;
use crate::object::{Content, has_plain_path};

impl Step {
    /// `None` unless the step writes a known value.
    pub fn change(&self) -> Option<Change<'_>> {
        let before = self.before.as_ref().and_then(|stored| bytes(&stored.content));
        Some(Change { key: &self.name.text, before, after: bytes(self.after.as_ref()?)? })
    }

    /// Returns the remarks on the value, each with whether it is a warning. With `reveals`, a text may quote a secret.
    pub fn remarks(&self, reveals: bool) -> Vec<(bool, String)> {
        let Some(change) = self.change() else { return Vec::new() };
        let remarks = change.remarks();
        let hidden = if reveals || remarks.is_empty() { Hidden::Nothing } else { change.hidden() };
        let mut remarks: Vec<_> = remarks.iter().map(|remark| (remark.is_warning, remark.shown(hidden))).collect();
        if self.before.is_none() && !has_plain_path(change.key) {
            let text = t!("no URL can name this key, so the kv commands can neither read nor delete it");
            remarks.push((true, text.to_owned()));
        }
        remarks
    }
}

fn bytes(content: &Content) -> Option<&[u8]> {
    if let Content::Value { bytes, .. } = content { Some(bytes) } else { None }
}

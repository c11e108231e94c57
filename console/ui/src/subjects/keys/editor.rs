//! A key's value as a document for the editor.

use crate::cluster::keys::Draft;
use crate::model::actions::document::Document;

pub(crate) fn document(draft: &Draft) -> Document {
    let name = draft.key.rsplit('/').next().unwrap_or_default().to_owned();
    Document { name, text: draft.text.clone(), is_edited: draft.text != draft.original }
}

pub(crate) fn set_text(draft: &mut Draft, mut text: String) {
    // Remove the final newline that editors add, unless the original value had one.
    if !draft.original.ends_with('\n') && text.ends_with('\n') {
        text.pop();
    }
    draft.text = text;
    draft.warnings = draft.change().remarks();
    draft.warnings.retain(|remark| remark.is_warning);
}

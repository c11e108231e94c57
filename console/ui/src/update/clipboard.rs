//! Text for the clipboard: `y` copies the selected row, `Y` an equivalent shell command, or a report about an
//! election or the shown events.

use crate::messages::CopyFormat;
use crate::model::Model;
use crate::model::kind::json;
use crate::model::place::Overlay;
use crate::subjects::elections::kind::ELECTIONS;
use crate::subjects::elections::post_mortem;
use crate::subjects::events::kind::EVENTS;
use crate::subjects::events::markdown::markdown;

/// The text to copy for the selected row; `None` if the row has none in this format.
pub(super) fn text(model: &Model, format: CopyFormat) -> Option<String> {
    if let Some(form) = model.form() {
        return form.action.get().command(model);
    }
    let kind = model.focused();
    match format {
        CopyFormat::Row if model.place.overlay == Overlay::Json => json::text(model),
        CopyFormat::Row => {
            let values = (kind.row)(model)?;
            Some(values.into_iter().filter(|value| !value.is_empty()).collect::<Vec<_>>().join("  "))
        }
        CopyFormat::Command if kind == &ELECTIONS => {
            Some(post_mortem::markdown(model, model.cluster.raft.elections.selected()?))
        }
        CopyFormat::Command if kind == &EVENTS => markdown(model),
        CopyFormat::Command => {
            let (subcommand, flags) = (kind.command)(model)?;
            model.cluster.shell().command(subcommand, &flags)
        }
    }
}

//! Text for the clipboard: `y` copies the selected row, `Y` an equivalent shell command, or a report about an
//! election.

use shared_cluster::change_request::quoted;

use super::panes;
use crate::actions::own_agent;
use crate::model::Model;
use crate::model::panes::Pane;
use crate::msg::CopyFormat;
use crate::subjects::elections::post_mortem;

/// `None` if the selected row has no such text.
pub(super) fn text(model: &Model, format: CopyFormat) -> Option<String> {
    let handler = panes::handler(model.pane());
    match format {
        CopyFormat::Row => {
            let values = (handler.row)(model)?;
            Some(values.into_iter().filter(|value| !value.is_empty()).collect::<Vec<_>>().join("  "))
        }
        CopyFormat::Command if model.pane() == Pane::Elections => {
            Some(post_mortem::markdown(model, model.raft.elections.selected()?))
        }
        CopyFormat::Command => {
            let (subcommand, flags) = (handler.command)(model)?;
            let program = model.program();
            let address = quoted(own_agent::agent_address(model));
            Some(format!("{program} {subcommand} -http-addr={address}{flags}"))
        }
    }
}

//! The part of the model that may contain values, secrets or the names of keys. The history never copies it.

use super::dialog::Dialog;
use super::task::TaskRun;
use crate::actions::forecast::Reading;
use crate::kind::detail::Field;
use crate::lookup::Lookup;
use crate::subjects::answer::state::Inquiry;
use crate::subjects::changes::state::Changes;
use crate::subjects::events::node_log::NodeLog;
use crate::subjects::keys::state::KeyValues;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Private {
    pub keys: KeyValues,
    pub changes: Changes,
    pub node_log: NodeLog,
    pub inquiry: Inquiry,
    /// The lookup for the open overlay, and its result once that has arrived.
    pub lookup: Option<(Lookup, Option<Vec<Field>>)>,
    /// The last task. It is private because its undo holds the value of a key.
    pub task: Option<TaskRun>,
    pub forecast: Option<Reading>,
    /// The open dialog. It may hold the preview of a restore, or the secret of a new token.
    pub dialog: Option<Dialog>,
    /// The result with which a dialog has closed itself, until the next key.
    pub success: Option<String>,
}

//! The operator's activity: the open dialog, its forecast and the last task. The history never copies it.

use super::actions::forecast::Reading;
use super::dialog::Dialog;
use super::task::TaskRun;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Activity {
    /// The last task. Its undo holds the value of a key.
    pub task: Option<TaskRun>,
    pub forecast: Option<Reading>,
    /// The open dialog. It may hold the preview of a restore, or the secret of a new token.
    pub dialog: Option<Dialog>,
    /// The result with which a dialog has closed itself, until the next key.
    pub success: Option<String>,
}

//! The last question and its answer. Never part of the history or of a recording: both may have parts of values.

use shared_cluster::inquiry::Question;
use shared_time::WallTime;

use crate::messages::answer::{Answer, AnswerRow, Subject};
use crate::messages::lookup::Lookup;
use crate::table::table_state::TableState;

/// The identity of a row. Its cells are not enough, since two objects can look alike.
pub(crate) type RowKey = ([String; 3], Subject);

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Inquiry {
    /// The command as in the palette: `dns web`.
    pub(crate) text: String,
    /// The answer with the time of its arrival. An error is an answer without rows.
    pub(crate) answer: Option<(WallTime, Answer)>,
    pub(crate) table: TableState<RowKey>,
}

impl Inquiry {
    /// The request for the answer, until that has arrived.
    pub(crate) fn pending(&self) -> Option<Lookup> {
        if self.answer.is_some() {
            return None;
        }
        let (name, argument) = self.text.split_once(' ')?;
        Some(Lookup::Question { question: Question::named(name)?, argument: argument.to_owned() })
    }

    /// Returns whether this answer was awaited.
    pub(crate) fn answered(&mut self, at: WallTime, lookup: &Lookup, answer: Answer) -> bool {
        let is_awaited = self.pending().as_ref() == Some(lookup);
        if is_awaited {
            self.answer = Some((at, answer));
            self.table.invalidate();
        }
        is_awaited
    }

    pub(crate) fn ask_again(&mut self) {
        self.answer = None;
        self.table.invalidate();
    }

    pub(crate) fn rows(&self) -> &[AnswerRow] {
        self.answer.as_ref().map_or(&[], |(_, answer)| &answer.rows)
    }
}

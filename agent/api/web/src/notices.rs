//! The results of changes, shown on the page that follows a change. The URL holds only a result's random number, so
//! that nobody can craft a link that makes a page show a text.

use std::collections::VecDeque;

use parking_lot::Mutex;
use rand::Rng;
use rand::rand_core::UnwrapErr;
use rand::rngs::SysRng;
use shared_cluster::mark::Mark;

/// How many results are kept. A few are enough, since the browser fetches a result within seconds.
const NOTICES_MAX: usize = 100;

/// A message about the result of a change, in the user's language.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Notice {
    pub(super) mark: Mark,
    pub(super) text: String,
    /// The address of the dialog that undoes the change.
    pub(super) undo: Option<String>,
}

impl Notice {
    pub(super) fn new(mark: Mark, text: String) -> Self {
        Self { mark, text, undo: None }
    }
}

#[derive(Default)]
pub(super) struct Notices(Mutex<VecDeque<(String, Notice)>>);

impl Notices {
    /// Keeps a notice and returns its number.
    pub(super) fn add(&self, notice: Notice) -> String {
        let number = format!("{:016x}", UnwrapErr(SysRng).next_u64());
        let mut kept = self.0.lock();
        if kept.len() == NOTICES_MAX {
            kept.pop_front();
        }
        kept.push_back((number.clone(), notice));
        number
    }

    pub(super) fn find(&self, number: &str) -> Option<Notice> {
        self.0.lock().iter().find(|(known, _)| known == number).map(|(_, notice)| notice.clone())
    }
}

//! Gives each write of this agent the ID by which the state recognises a repetition.

use agent_runtime::clock;
use agent_store::command::WriteId;
use parking_lot::Mutex;
use uuid::Uuid;

/// The last ID of each writer of this agent that has no write in progress.
#[derive(Default)]
pub(crate) struct WriteIds {
    idle: Mutex<Vec<WriteId>>,
}

/// A writer with its write in progress. It becomes idle again when this is dropped.
pub(super) struct Writer<'a> {
    /// None once the writer is retired.
    ids: Option<&'a WriteIds>,
    pub(super) id: WriteId,
}

impl WriteIds {
    pub(super) fn next(&self) -> Writer<'_> {
        let idle = self.idle.lock().pop();
        let last = idle.unwrap_or_else(|| {
            let (high, low) = Uuid::new_v4().as_u64_pair();
            WriteId { writer: high ^ low, number: 0 }
        });
        // A machine that resumes from a snapshot of its memory must not use a number again, so numbers follow the clock.
        let number = clock::wall().micros().unsigned_abs().max(last.number + 1);
        Writer { ids: Some(self), id: WriteId { number, ..last } }
    }
}

impl Writer<'_> {
    pub(super) fn retire(mut self) {
        self.ids = None;
    }
}

impl Drop for Writer<'_> {
    fn drop(&mut self) {
        if let Some(ids) = self.ids {
            ids.idle.lock().push(self.id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn concurrent_writes_have_their_own_writers_and_later_ones_reuse_them() {
        let ids = WriteIds::default();
        let first = ids.next();
        let concurrent = ids.next().id;
        assert_ne!(first.id.writer, concurrent.writer);

        let later = ids.next();
        assert!(later.id.writer == concurrent.writer && later.id.number > concurrent.number);
        later.retire();
        assert!(![first.id.writer, concurrent.writer].contains(&ids.next().id.writer));
    }
}

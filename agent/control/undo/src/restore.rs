//! Restores keys, on any agent: from their history if that knows the point, and else from the trash.
//!
//! The keys of the trash travel through this agent into the log. The servers stage them, and one command creates all.

use std::collections::BTreeMap;

use agent_backend::operations::trash::Detail;
use agent_backend::{Backend, Consistency, Error, ReadOptions};
use agent_store::PieceWriter;
use agent_store::command::{Command, RestoreCommand};
use agent_store::history::{DeletedKey, Found, HistoryCommand, HistoryError, RestoreTarget, Sources, Undelete};
use agent_store::restore::RestoreError;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use shared_api::kv_history::{Action, RestorePlan};
use shared_api::trash::Report;
use uuid::Uuid;

use crate::UndoError;
use crate::search::{Basis, Search};
use crate::segment::KEY_BYTES;
use crate::survey::Survey;

/// The size of one entry of the log, as for the restore of a snapshot.
const PIECE_BYTES: usize = 1 << 20;
/// The memory of a key's name in a restore, beside its bytes.
const NAME_BYTES: u64 = 96;
/// The names may take the memory divided by this.
const PARTS_OF_MEMORY: u64 = 4;

/// Previews a restore. `of_history` is the servers' answer for `target`, which was read with this consistency.
pub fn preview<'a>(
    backend: &'a Backend,
    target: &'a RestoreTarget,
    of_history: Result<RestorePlan, HistoryError>,
    consistency: Consistency,
) -> BoxFuture<'a, Result<RestorePlan, UndoError>> {
    async move {
        let refusal = match of_history {
            Err(refusal) if refusal.leaves_it_to_trash() => refusal,
            decided => return Ok(decided?),
        };
        let Some(basis) = usable(backend, target, consistency).await? else { return Err(refusal.into()) };
        let mut undo = Undo::begin(backend, basis, target, refusal, Detail::Names).await?;
        while undo.next().await?.is_some() {}
        let report = undo.report()?;
        let missing = undo.names.iter().filter(|(_, name)| !name.exists);
        let plan = RestorePlan::new(basis.index, missing.map(|(key, _)| (Action::Create, key.as_str())));
        Ok(RestorePlan { from_trash: true, existing: undo.existing(), trash: Some(report.into()), ..plan })
    }
    .boxed()
}

/// Restores keys in one write. Refused if one of them has changed after `preview_index`.
pub fn restore(
    backend: &Backend,
    target: RestoreTarget,
    preview_index: Option<u64>,
) -> BoxFuture<'_, Result<RestorePlan, UndoError>> {
    async move {
        if let Some(basis) = usable(backend, &target, Consistency::Default).await?
            && let Err(refusal) = backend.call(target.clone(), ReadOptions::default()).await?.answer
            && refusal.leaves_it_to_trash()
        {
            let undo = Undo::begin(backend, basis, &target, refusal, Detail::Values).await?;
            let mut stage = Stage::default();
            let restored = undo.write(&mut stage, preview_index).await;
            if let Some(id) = stage.id.filter(|_| restored.is_err()) {
                // A failed abort is harmless, because the servers drop the pieces after some time anyway.
                let _ = backend.write(Command::Restore(RestoreCommand::Abort { id })).await;
            }
            return restored;
        }
        let command = HistoryCommand::Restore { target, preview_index, sources: Sources::default() };
        backend.apply(command).await?.ok_or(UndoError::Mismatch)
    }
    .boxed()
}

/// The ledger, if the trash is on and the token may use it.
async fn usable(
    backend: &Backend,
    target: &RestoreTarget,
    consistency: Consistency,
) -> Result<Option<Basis>, UndoError> {
    match Basis::read(backend, consistency).await?.filter(|basis| basis.is_readable) {
        Some(basis) if basis.extent.is_off && target.point.is_none() => Err(UndoError::Off),
        basis => Ok(basis.filter(|basis| !basis.extent.is_off)),
    }
}

/// Reads the keys of the deletions that a restore has chosen.
struct Undo<'a> {
    backend: &'a Backend,
    target: &'a RestoreTarget,
    survey: Survey,
    search: Search<'a>,
    /// The search of the later deletions that stay. They have the last values of the keys that were written again.
    later: Option<Search<'a>>,
    /// The servers that the survey has missed.
    unreachable: Vec<String>,
    names: BTreeMap<String, Name>,
    name_bytes_left: u64,
}

struct Name {
    /// The deletion whose value counts so far.
    number: u64,
    exists: bool,
}

impl<'a> Undo<'a> {
    /// Fails with `refusal`, that of the history, if the trash knows that these keys were not deleted.
    async fn begin(
        backend: &'a Backend,
        basis: Basis,
        target: &'a RestoreTarget,
        refusal: HistoryError,
        detail: Detail,
    ) -> Result<Self, UndoError> {
        let RestoreTarget { keys, point } = target;
        let mut summaries = Search::new(backend, &basis, basis.request(keys, *point, Detail::Summary));
        let mut found = Vec::new();
        while let Some(page) = summaries.next().await? {
            found.extend(page);
        }
        found.extend(summaries.lost.values().cloned());
        found.sort_by_key(|found| found.head.number);
        let survey = Survey::new(keys, *point, found, summaries.gaps());
        let unreachable = summaries.unreachable();
        if survey.chosen.iter().all(|found| found.is_lost) {
            return Err(survey.report(unreachable).missing.map_or(refusal.into(), |it| UndoError::Lost(it.into())));
        }
        let mut search = Search::new(backend, &basis, basis.request(keys, None, detail));
        let kept = survey.chosen.iter().filter(|found| !found.is_lost);
        search.unsettled = kept.map(|found| found.head.number..found.head.number + 1).collect();
        let mut later = Search::new(backend, &basis, basis.request(keys, None, detail));
        later.unsettled = survey.later_others().map(|number| number..number + 1).collect();
        let later = (detail == Detail::Values && !later.unsettled.is_empty()).then_some(later);
        let name_bytes_left = shared_files::memory::usable_bytes().unwrap_or(u64::MAX) / PARTS_OF_MEMORY;
        Ok(Self { backend, target, survey, search, later, unreachable, names: BTreeMap::new(), name_bytes_left })
    }

    /// Returns the next keys. One that comes again replaces the first.
    async fn next(&mut self) -> Result<Option<Vec<DeletedKey>>, UndoError> {
        let Some(page) = self.search.next().await? else { return self.next_later().await };
        let mut oldest = Vec::new();
        for Found { head, keys, .. } in page {
            for deleted in keys {
                match self.names.get(&deleted.key) {
                    Some(name) if name.number <= head.number => continue,
                    Some(_) => {}
                    None => {
                        let left = self.name_bytes_left.checked_sub(NAME_BYTES + deleted.key.len() as u64);
                        self.name_bytes_left = left.ok_or(UndoError::TooManyToRestore)?;
                    }
                }
                let name = Name { number: head.number, exists: deleted.exists_since.is_some() };
                self.names.insert(deleted.key.clone(), name);
                oldest.push(deleted);
            }
        }
        Ok(Some(oldest))
    }

    async fn next_later(&mut self) -> Result<Option<Vec<DeletedKey>>, UndoError> {
        let Some(later) = &mut self.later else { return Ok(None) };
        let Some(page) = later.next().await? else { return Ok(None) };
        let mut newest = Vec::new();
        for Found { head, keys, .. } in page {
            for deleted in keys {
                if let Some(name) = self.names.get_mut(&deleted.key).filter(|name| name.number < head.number) {
                    name.number = head.number;
                    newest.push(deleted);
                }
            }
        }
        Ok(Some(newest))
    }

    fn existing(&self) -> usize {
        self.names.values().filter(|name| name.exists).count()
    }

    /// Also counts as lost what a server has dropped, or failed to give, since the survey.
    fn report(&mut self) -> Result<Report, UndoError> {
        for found in &mut self.survey.chosen {
            found.is_lost |= self.search.unsettled.contains(&found.head.number);
        }
        let mut unreachable = [std::mem::take(&mut self.unreachable), self.search.unreachable()].concat();
        unreachable.sort();
        unreachable.dedup();
        match self.survey.report(unreachable) {
            Report { missing: Some(missing), .. } if self.names.is_empty() => Err(UndoError::Lost(missing.into())),
            report => Ok(report),
        }
    }

    async fn write(mut self, stage: &mut Stage, preview_index: Option<u64>) -> Result<RestorePlan, UndoError> {
        let is_after_preview = |index| preview_index.is_some_and(|preview| index > preview);
        if self.survey.chosen.iter().any(|found| is_after_preview(found.head.at.index)) {
            return Err(HistoryError::Changed(self.target.keys.name().to_owned()).into());
        }
        while let Some(keys) = self.next().await? {
            for deleted in keys {
                match deleted.exists_since {
                    Some(index) if is_after_preview(index) => return Err(HistoryError::Changed(deleted.key).into()),
                    Some(_) => {}
                    None => stage.add(self.backend, deleted).await?,
                }
            }
        }
        let report = self.report()?;
        let keys = self.target.keys.clone();
        let undelete = Undelete { keys, staged: stage.id, rest: std::mem::take(&mut stage.keys), preview_index };
        let plan = self.backend.apply(HistoryCommand::Undelete(undelete)).await?.ok_or(UndoError::Mismatch)?;
        Ok(RestorePlan { existing: plan.existing + self.existing(), trash: Some(report.into()), ..plan })
    }
}

/// The keys of a restore on their way into the log.
#[derive(Default)]
struct Stage {
    /// The ID of the servers' staged state, once the keys exceed one piece.
    id: Option<Uuid>,
    pieces: u32,
    keys: Vec<DeletedKey>,
    bytes: usize,
}

impl Stage {
    async fn add(&mut self, backend: &Backend, deleted: DeletedKey) -> Result<(), UndoError> {
        let bytes = KEY_BYTES + deleted.key.len() + deleted.value.len();
        if self.bytes + bytes > PIECE_BYTES && !self.keys.is_empty() {
            self.send(backend).boxed().await?;
        }
        self.bytes += bytes;
        self.keys.push(deleted);
        Ok(())
    }

    async fn send(&mut self, backend: &Backend) -> Result<(), UndoError> {
        let id = *self.id.get_or_insert_with(Uuid::new_v4);
        if self.pieces == 0 {
            backend.write(Command::Restore(RestoreCommand::BeginKeys { id })).await?;
        }
        let mut piece = PieceWriter::default();
        self.keys.drain(..).for_each(|deleted| piece.key(&deleted.into()));
        let step = RestoreCommand::Piece { id, number: self.pieces, records: piece.take() };
        match backend.write(Command::Restore(step)).await {
            // The servers' own text advises to restore a snapshot.
            Err(error) if matches!(error.origin(), Error::Refused(text) if *text == RestoreError::Replaced.to_string()) =>
            {
                return Err(HistoryError::Displaced.into());
            }
            written => written?,
        };
        self.pieces += 1;
        self.bytes = 0;
        Ok(())
    }
}

//! Searches the trash of all servers, on any agent. It asks the nearest server, and the others only for what that one
//! lacks.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::Duration;

use agent_backend::calls::trash::ReadLedger;
use agent_backend::operations::trash::{Cursor, Detail, Page, SearchTrash};
use agent_backend::{Backend, Consistency, Error, ReadOptions};
use agent_runtime::clock;
use agent_store::history::{Extent, Found, LogPosition, Point, Selection};
use rangemap::RangeSet;
use shared_api::trash::ServerTrash;
use uuid::Uuid;

/// How long a server is asked again while it writes its files. Gigabytes are written in this time.
const WRITING_TIME_MAX: Duration = Duration::from_secs(120);

/// The ledger at the beginning of a request.
#[derive(Clone, Copy)]
pub(crate) struct Basis {
    pub(crate) extent: Extent,
    /// The index of the last change of keys.
    pub(crate) index: u64,
    pub(crate) is_readable: bool,
}

/// Deletions that no server has a record of.
pub(crate) struct Gap {
    pub(crate) numbers: Range<u64>,
    /// The position of the last one, or a later position.
    pub(crate) end: LogPosition,
    /// They have expired or were erased, so no server is asked for them.
    pub(crate) is_gone: bool,
}

pub(crate) struct Search<'a> {
    backend: &'a Backend,
    extent: Extent,
    request: SearchTrash,
    /// The servers that are yet to be asked, with their names.
    servers: VecDeque<(Uuid, String)>,
    /// The deletions that may be selected, and whose keys no server has given in full.
    pub(crate) unsettled: RangeSet<u64>,
    /// The unsettled deletions for which some server has a head.
    pub(crate) lost: BTreeMap<u64, Found>,
    gap_ends: BTreeMap<u64, LogPosition>,
    /// That of the first server that has answered.
    pub(crate) usage: Option<ServerTrash>,
    failures: Vec<(String, Error)>,
}

impl Gap {
    pub(crate) fn count(&self) -> u64 {
        self.numbers.end - self.numbers.start
    }
}

impl Basis {
    /// `None` if the servers keep no trash in files.
    pub(crate) async fn read(backend: &Backend, consistency: Consistency) -> Result<Option<Self>, Error> {
        match backend.call(ReadLedger, ReadOptions { consistency, ..ReadOptions::default() }).await {
            Ok(reply) => {
                Ok(reply.answer.map(|it| Self { extent: it.extent, index: reply.index, is_readable: it.is_readable }))
            }
            // Consul's servers, and those of an earlier release, refuse the call.
            Err(error) if matches!(error.origin(), Error::Refused(_)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    pub(crate) fn request(&self, keys: &Selection, after: Option<Point>, detail: Detail) -> SearchTrash {
        let keys = keys.clone();
        SearchTrash {
            server: None,
            index: self.index,
            keys,
            after,
            detail,
            numbers: Vec::new(),
            from: Cursor::default(),
        }
    }
}

impl<'a> Search<'a> {
    /// Searches all deletions.
    pub(crate) fn new(backend: &'a Backend, basis: &Basis, request: SearchTrash) -> Self {
        let Extent { count, last, .. } = basis.extent;
        Self {
            backend,
            extent: basis.extent,
            request,
            servers: backend.servers_by_preference().into(),
            unsettled: (count > 0).then_some(1..count + 1).into_iter().collect(),
            lost: BTreeMap::new(),
            gap_ends: BTreeMap::from([(count, last)]),
            usage: None,
            failures: Vec::new(),
        }
    }

    /// Returns the deletions of the next page that have their keys. A deletion may come in several parts, and a part
    /// twice if a server fails. Fails only if no server answers.
    pub(crate) async fn next(&mut self) -> Result<Option<Vec<Found>>, Error> {
        while let Some((id, name)) = self.servers.front().cloned() {
            if self.request.server != Some(id) {
                let may_be_kept = self.after_point(&self.unsettled).filter(|gap| !gap.is_gone);
                self.request.numbers = may_be_kept.map(|it| it.numbers).collect();
                self.request.server = Some(id);
                self.request.from = Cursor::default();
                if self.request.numbers.is_empty() && self.usage.is_some() {
                    break;
                }
            }
            match ask(self.backend, &self.request).await {
                Ok(page) => return Ok(Some(self.take(page))),
                Err(error) => {
                    self.failures.push((name, error));
                    self.servers.pop_front();
                }
            }
        }
        match self.usage {
            Some(_) => Ok(None),
            None => Err(self.failures.drain(..).next().map_or(Error::NoServers, |(_, error)| error)),
        }
    }

    /// The deletions after the point of the search that no server has a record of.
    pub(crate) fn gaps(&self) -> Vec<Gap> {
        let mut unknown = self.unsettled.clone();
        self.lost.keys().for_each(|number| unknown.remove(*number..number + 1));
        self.after_point(&unknown).collect()
    }

    /// The servers that were needed and have not answered, each with the reason.
    pub(crate) fn unreachable(&self) -> Vec<String> {
        let failed = self.failures.iter().map(|(name, error)| format!("{name}: {}", error.origin()));
        failed.chain(self.backend.failed_servers().into_iter().map(|name| format!("{name}: it has failed"))).collect()
    }

    fn after_point(&self, numbers: &RangeSet<u64>) -> impl Iterator<Item = Gap> {
        let gap = |numbers: &Range<u64>| {
            let end = self.gap_ends.range(numbers.end - 1..).next().map_or(self.extent.last, |(_, end)| *end);
            Gap { numbers: numbers.clone(), end, is_gone: self.extent.is_gone(numbers.end - 1, end) }
        };
        numbers.iter().map(gap).filter(|gap| self.request.after.is_none_or(|point| !point.includes(gap.end)))
    }

    fn take(&mut self, Page { usage, found, settled, gap_ends, next }: Page) -> Vec<Found> {
        self.usage.get_or_insert(usage);
        self.gap_ends.extend(gap_ends);
        let (lost, kept): (Vec<_>, Vec<_>) = found.into_iter().partition(|found| found.is_lost);
        self.lost.extend(lost.into_iter().map(|found| (found.head.number, found)));
        for numbers in settled.into_iter().filter(|numbers| !numbers.is_empty()) {
            self.lost.extract_if(numbers.clone(), |_, _| true).for_each(drop);
            self.unsettled.remove(numbers);
        }
        match next {
            Some(cursor) => self.request.from = cursor,
            None => drop(self.servers.pop_front()),
        }
        kept
    }
}

/// Asks one server for a page, and waits while it writes its files.
pub(crate) async fn ask(backend: &Backend, request: &SearchTrash) -> Result<Page, Error> {
    let until = clock::now() + WRITING_TIME_MAX;
    while clock::now() < until {
        if let Some(page) = backend.perform(request.clone()).await? {
            return Ok(page);
        }
    }
    Err(Error::Unreachable("it is still writing its trash".to_owned()))
}

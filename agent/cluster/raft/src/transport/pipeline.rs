//! Replicates to one follower without waiting for the answer to each batch.
//!
//! A request without entries is a commit notice. While writes follow each other, it is held back for a moment, since
//! the next batch carries the commit index too. That of a lone write goes at once, since readers at the follower wait.

use std::collections::VecDeque;
use std::time::Duration;

use agent_runtime::clock;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream, FuturesOrdered};
use futures_util::{FutureExt, StreamExt};
use openraft::raft::{AppendEntriesRequest, AppendResult};
use shared_time::Moment;

use super::client::{PeerClient, RpcError, split_batch};
use crate::storage::log::LogStore;
use crate::types::{Config, LogId};

/// With this many entries in flight, further ones wait and form a larger batch, since each batch costs the follower a
/// sync.
const ENTRIES_IN_FLIGHT_MAX: usize = 8;
/// With this many bytes in flight, further batches wait. On a slow link, queueing behind more would use up their
/// timeout.
const BYTES_IN_FLIGHT_MAX: u32 = 64 << 10;
/// How long a commit notice waits for a batch to replace it. Timers round it up to the next millisecond.
const NOTICE_LINGER: Duration = Duration::from_micros(500);
/// Writes follow each other if a batch comes within this time after the answer to the previous one.
const WRITE_GAP_MAX: Duration = Duration::from_millis(2);

type Request = AppendEntriesRequest<Config>;
pub(super) type Acknowledgement = Result<AppendResult<Config>, RpcError>;

/// A request whose answer is outstanding.
struct InFlight {
    last: Option<LogId>,
    entries: usize,
    bytes: u32,
    /// Whether the success of this request is withheld from openraft, because a later commit notice, a request without
    /// entries, ends at the same entry. openraft would take the success for the answer to that notice too, and so for
    /// proof of a later contact, on which consistent reads rely.
    is_success_withheld: bool,
}

struct Pipeline<'c> {
    client: &'c PeerClient,
    log: &'c LogStore,
    requests: BoxStream<'static, Request>,
    takes_requests: bool,
    /// The commit notice that is held back, with the time at which it is due.
    notice: Option<(Request, Moment)>,
    /// The time at which a batch was last answered.
    answered_at: Option<Moment>,
    /// Whether the last batch came within [`WRITE_GAP_MAX`].
    is_busy: bool,
    in_flight: VecDeque<InFlight>,
    /// The awaited answers, in the order of `in_flight`.
    answers: FuturesOrdered<BoxFuture<'c, Acknowledgement>>,
}

/// Sends the requests and yields their answers. The stream ends after the first answer that is no full success;
/// openraft then starts another.
pub(super) fn run<'c>(
    client: &'c PeerClient,
    log: &'c LogStore,
    requests: BoxStream<'static, Request>,
) -> BoxStream<'c, Acknowledgement> {
    let pipeline = Box::new(Pipeline {
        client,
        log,
        requests,
        takes_requests: true,
        notice: None,
        answered_at: None,
        is_busy: false,
        in_flight: VecDeque::new(),
        answers: FuturesOrdered::new(),
    });
    stream::unfold(pipeline, |mut pipeline| async move { Some((pipeline.next().await?, pipeline)) }).boxed()
}

impl Pipeline<'_> {
    async fn next(&mut self) -> Option<Acknowledgement> {
        loop {
            let notice_in = self.send_due_notice();
            let has_room = self.takes_requests && !self.is_full();
            let next_request = async {
                // The next request is taken only once the log has further entries. Otherwise it would be a commit
                // notice without entries, and the success of the batch in flight would have to be withheld.
                if let Some(latest) = self.in_flight.back() {
                    self.log.until_after(latest.last).await;
                }
                self.requests.next().await
            };
            let linger = async { tokio::time::sleep(notice_in.unwrap_or_default()).await };
            tokio::select! {
                biased;
                Some(answer) = self.answers.next() => {
                    if let Some(acknowledgement) = self.acknowledge(answer) {
                        return Some(acknowledgement);
                    }
                }
                request = next_request, if has_room => match request {
                    Some(notice) if notice.entries.is_empty() => self.hold(notice),
                    Some(batch) => self.send(batch),
                    None => self.takes_requests = false,
                },
                () = linger, if notice_in.is_some() => {}
                else => return None,
            }
        }
    }

    fn is_full(&self) -> bool {
        let bytes: u32 = self.in_flight.iter().map(|request| request.bytes).sum();
        self.entries_in_flight() >= ENTRIES_IN_FLIGHT_MAX || bytes >= BYTES_IN_FLIGHT_MAX
    }

    fn entries_in_flight(&self) -> usize {
        self.in_flight.iter().map(|request| request.entries).sum()
    }

    fn hold(&mut self, notice: Request) {
        for earlier in &mut self.in_flight {
            earlier.is_success_withheld |= earlier.last == notice.prev_log_id;
        }
        let linger = if self.is_busy { NOTICE_LINGER } else { Duration::ZERO };
        let due = self.notice.as_ref().map_or_else(|| clock::now() + linger, |(_, due)| *due);
        self.notice = Some((notice, due));
    }

    /// Sends the held commit notice if it is due. Otherwise returns the time left, if the notice waits for nothing
    /// else.
    fn send_due_notice(&mut self) -> Option<Duration> {
        // A commit notice waits until no batch is in flight. If it overtook a batch, the follower would lack the entry
        // that the notice refers to, and would conclude that it has lost that entry.
        if !self.in_flight.is_empty() {
            return None;
        }
        let (_, due) = self.notice.as_ref()?;
        let left = due.since(clock::now());
        if self.takes_requests && !left.is_zero() {
            return Some(left);
        }
        let (notice, _) = self.notice.take()?;
        self.send(notice);
        None
    }

    fn send(&mut self, request: Request) {
        self.notice = None;
        let (entries, bytes) = split_batch(&request.entries);
        // Only a part of the entries fits into this message, so openraft's next request would leave a hole.
        if entries < request.entries.len() {
            self.takes_requests = false;
        }
        let follows_batch = self.entries_in_flight() > 0;
        if entries > 0 {
            self.is_busy = follows_batch || self.answered_at.is_some_and(|at| clock::now().since(at) < WRITE_GAP_MAX);
        }
        let last = request.last_log_id();
        self.in_flight.push_back(InFlight { last, entries, bytes, is_success_withheld: false });
        self.answers.push_back(self.client.append(request, follows_batch).boxed());
    }

    fn acknowledge(&mut self, answer: Acknowledgement) -> Option<Acknowledgement> {
        let InFlight { last, entries, is_success_withheld, .. } = self.in_flight.pop_front()?;
        if entries > 0 {
            self.answered_at = Some(clock::now());
        }
        if matches!(answer, Ok(Ok(matched)) if matched == last) {
            return (!is_success_withheld).then_some(answer);
        }
        self.takes_requests = false;
        self.notice = None;
        self.answers = FuturesOrdered::new();
        Some(answer)
    }
}

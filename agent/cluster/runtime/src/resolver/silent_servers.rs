//! Remembers which DNS servers are silent, so that they are asked last.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::time::Duration;

use parking_lot::Mutex;
use shared_time::Moment;

use crate::clock;

/// A server is silent after this many time-outs, one after the other, without any answer. One may be due to its
/// question.
const SILENT_AFTER: u32 = 2;
/// How often a query asks a silent server in its own turn, to find out whether it is back.
const PROBE_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub struct SilentServers {
    records: Mutex<HashMap<SocketAddr, TrackRecord>>,
}

#[derive(Debug, Default)]
struct TrackRecord {
    /// The time-outs since the last answer.
    timeouts: u32,
    /// The time of the last answer or counted time-out.
    noted_at: Moment,
    /// The last time at which the server was asked in its own turn, or has timed out.
    turn_at: Moment,
}

impl SilentServers {
    /// Lets `ask_in_turn` ask these servers, the silent ones last.
    ///
    /// The first server may know private names that the others deny, and may only have seemed silent. So it still gets
    /// the last word on a denial, if it answers.
    pub async fn ask<T, E, F: Future<Output = Result<T, E>>>(
        &self,
        mut servers: Vec<SocketAddr>,
        ask_in_turn: impl Fn(Vec<SocketAddr>) -> F,
        is_denial: impl Fn(&T) -> bool,
    ) -> Result<T, E> {
        let first = servers.first().copied();
        self.move_last(&mut servers);
        let overtaken = first.filter(|first| servers.first() != Some(first));
        let response = ask_in_turn(servers).await?;
        match overtaken {
            Some(first) if is_denial(&response) => Ok(ask_in_turn(vec![first]).await.unwrap_or(response)),
            _ => Ok(response),
        }
    }

    fn move_last(&self, servers: &mut [SocketAddr]) {
        let now = clock::now();
        let mut records = self.records.lock();
        servers.sort_by_cached_key(|server| {
            let record = records.entry(*server).or_default();
            let is_last = record.timeouts >= SILENT_AFTER && now.since(record.turn_at) < PROBE_INTERVAL;
            if !is_last {
                record.turn_at = now;
            }
            is_last
        });
    }

    pub fn note_exchange(&self, server: SocketAddr, began: Moment, has_timed_out: bool) {
        let now = clock::now();
        let mut records = self.records.lock();
        let record = records.entry(server).or_default();
        if !has_timed_out {
            *record = TrackRecord { timeouts: 0, noted_at: now, turn_at: now };
        } else if began >= record.noted_at {
            *record = TrackRecord { timeouts: record.timeouts.saturating_add(1), noted_at: now, turn_at: now };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_server_that_seemed_silent_is_asked_last_and_may_overrule_a_denial() {
        let [private, public] = [1, 2].map(|port| SocketAddr::from(([127, 0, 0, 1], port)));
        let silent = SilentServers::default();
        for _ in 0..SILENT_AFTER {
            silent.note_exchange(private, clock::now(), true);
        }
        let answering = |servers: Vec<SocketAddr>| std::future::ready(Ok::<_, ()>(servers[0]));
        assert_eq!(silent.ask(vec![private, public], answering, |_| false).await, Ok(public));
        assert_eq!(silent.ask(vec![private, public], answering, |_| true).await, Ok(private));
        let only_public = |servers: Vec<_>| std::future::ready(servers.into_iter().find(|it| *it == public).ok_or(()));
        assert_eq!(silent.ask(vec![private, public], only_public, |_| true).await, Ok(public));
    }
}

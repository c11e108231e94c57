//! Coalesces the lookups of one name, without tying later callers to a lookup that is stuck.
//!
//! A name has at most two lookups in progress, and the first answer goes to all callers:
//!
//! - The first lookup outlives its callers. If those give up before a name server's time is over, nobody else would
//!   notice that it is silent.
//! - A caller that joins gets a new lookup too, since the first may wait for a lost packet. The new lookup replaces that
//!   of the previous caller, which in the C library keeps its thread until it ends.

use std::collections::HashMap;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::sleep;

use super::{Answer, LookupError, c_library};
use crate::scope::PerAgent;
use crate::tasks::Tasks;

/// The least time between two lookups of a name. It is below the shortest interval of a check.
const REPEAT_INTERVAL: Duration = Duration::from_millis(500);

static FLIGHTS: PerAgent<Mutex<HashMap<String, Flight>>> = PerAgent::new(Mutex::default);
static LOOKUPS: PerAgent<Tasks> = PerAgent::new(Tasks::new);

type Resolve = fn(&str) -> BoxFuture<'_, Answer>;

/// The lookups in progress for one name.
struct Flight {
    answer: watch::Receiver<Option<Answer>>,
    joined: Arc<Notify>,
}

/// Removes a flight when dropped, also with its runtime.
struct FlightGuard {
    host: String,
}

impl Drop for FlightGuard {
    fn drop(&mut self) {
        FLIGHTS.lock().remove(&self.host);
    }
}

pub(super) async fn lookup(host: &str, resolve: Resolve) -> Answer {
    let mut flight = join_flight(host, resolve);
    let answer = flight.wait_for(Option::is_some).await;
    answer.ok().and_then(|it| it.clone()).unwrap_or(Err(LookupError::ServerFailure))
}

fn join_flight(host: &str, resolve: Resolve) -> watch::Receiver<Option<Answer>> {
    let mut flights = FLIGHTS.lock();
    if let Some(flight) = flights.get(host) {
        flight.joined.notify_one();
        return flight.answer.clone();
    }
    let (sender, answer) = watch::channel(None);
    let joined = Arc::new(Notify::new());
    flights.insert(host.to_owned(), Flight { answer: answer.clone(), joined: Arc::clone(&joined) });
    drop(flights);
    let guard = FlightGuard { host: host.to_owned() };
    LOOKUPS.spawn("lookup", async move {
        let answer = tokio::select! {
            biased;
            answer = resolve(&guard.host) => answer,
            answer = repeat(&guard.host, resolve, &joined) => answer,
        };
        drop(guard);
        sender.send_replace(Some(answer));
    });
    answer
}

/// Starts a lookup for the callers that have joined since the last one, until one such lookup ends.
async fn repeat(host: &str, resolve: Resolve, joined: &Notify) -> Answer {
    let mut latest: BoxFuture<'_, Answer> = pending().boxed();
    loop {
        let is_due = async {
            sleep(REPEAT_INTERVAL).await;
            joined.notified().await;
            c_library::has_spare_threads()
        };
        tokio::select! {
            biased;
            answer = &mut latest => return answer,
            is_due = is_due => if is_due {
                latest = resolve(host);
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use futures_util::future::join_all;
    use tokio::time::timeout;

    use super::*;
    use crate::scope::Scope;

    const SECOND: Duration = Duration::from_secs(1);

    #[derive(Default)]
    struct Network {
        is_down: bool,
        lookups_total: usize,
        /// Each lookup in progress holds a clone.
        sockets: Arc<()>,
    }

    static NETWORK: PerAgent<Mutex<Network>> = PerAgent::new(Mutex::default);

    /// Answers after 100 ms, or times out after 30 s if the network was down at its start.
    fn resolve(_: &str) -> BoxFuture<'_, Answer> {
        let mut network = NETWORK.lock();
        network.lookups_total += 1;
        let is_lost = network.is_down;
        let socket = Arc::clone(&network.sockets);
        Box::pin(async move {
            sleep(if is_lost { 30 * SECOND } else { SECOND / 10 }).await;
            drop(socket);
            if is_lost { Err(LookupError::Timeout) } else { Ok(vec![SocketAddr::from(([192, 0, 2, 1], 0))]) }
        })
    }

    fn in_progress() -> usize {
        Arc::strong_count(&NETWORK.lock().sockets) - 1
    }

    async fn passes_within_a_second() -> bool {
        matches!(timeout(SECOND, lookup("db", resolve)).await, Ok(Ok(_)))
    }

    #[tokio::test(start_paused = true)]
    async fn simultaneous_callers_share_one_lookup() {
        Scope::enter_new();
        assert!(!join_all((0..100).map(|_| passes_within_a_second())).await.contains(&false));
        assert_eq!(NETWORK.lock().lookups_total, 1);
    }

    #[tokio::test(start_paused = true)]
    async fn the_first_caller_after_an_outage_succeeds_and_releases_those_who_wait() {
        Scope::enter_new();
        for failures in 1..20 {
            NETWORK.lock().is_down = true;
            let impatient = async {
                for _ in 0..failures {
                    assert!(!passes_within_a_second().await);
                    assert!(in_progress() <= 2);
                }
                NETWORK.lock().is_down = false;
                assert!(passes_within_a_second().await);
            };
            let (patient, ()) = tokio::join!(lookup("db", resolve), impatient);
            assert!(patient.is_ok());
            assert_eq!(in_progress(), 0);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_abandoned_lookup_runs_to_its_end_and_is_not_repeated() {
        Scope::enter_new();
        NETWORK.lock().is_down = true;
        assert!(!passes_within_a_second().await);
        sleep(28 * SECOND).await;
        assert_eq!(in_progress(), 1);
        sleep(2 * SECOND).await;
        assert_eq!(in_progress(), 0);
        assert_eq!(NETWORK.lock().lookups_total, 1);
    }
}

//! Lookups by `getaddrinfo`, for hosts whose names come from other sources than the hosts file and DNS.
//!
//! That call cannot be cancelled, and may block for long, so each has a thread that no other work shares.

use std::env;
use std::sync::Arc;
use std::time::Duration;

use dns_lookup::{AddrInfoHints, LookupErrorKind, SockType};
use tokio::sync::{Semaphore, oneshot};

use super::{Answer, LookupError, report};
use crate::clock;
use crate::limits::RESOLVER_THREADS;
use crate::scope::{self, PerAgent};

/// A lookup that fails after this time has met a silent name server. It is the shortest timeout of `resolv.conf`.
const SILENCE_MIN: Duration = Duration::from_secs(1);
/// These variables change how the C library resolves names.
const VARIABLES: [&str; 3] = ["LOCALDOMAIN", "RES_OPTIONS", "HOSTALIASES"];
/// No lookup is repeated while this many threads are busy, so that the names of a dead zone do not take them all.
const BUSY_THREADS: usize = 64;

static THREADS: PerAgent<Arc<Semaphore>> = PerAgent::new(|| Arc::new(Semaphore::new(RESOLVER_THREADS.max())));

/// Whether the files in `/etc` do not tell how this process resolves names.
pub(super) fn is_required() -> bool {
    cfg!(not(target_os = "linux")) || VARIABLES.iter().any(|name| env::var_os(name).is_some())
}

pub(super) fn has_spare_threads() -> bool {
    RESOLVER_THREADS.max() - THREADS.available_permits() < BUSY_THREADS
}

pub(super) async fn lookup(host: &str) -> Answer {
    if THREADS.available_permits() == 0 {
        metrics::counter!("quorate.resolver.over_limit").increment(1);
        RESOLVER_THREADS.reached();
    }
    let permit = Arc::clone(&THREADS).acquire_owned().await;
    let (sender, answer) = oneshot::channel();
    let host = host.to_owned();
    let call = move || {
        drop(sender.send(getaddrinfo(&host)));
        // The thread outlives a lookup that is dropped.
        drop(permit);
    };
    scope::spawn_thread("resolver", call).map_err(|_| LookupError::ServerFailure)?;
    answer.await.unwrap_or(Err(LookupError::ServerFailure))
}

pub(super) fn getaddrinfo(host: &str) -> Answer {
    let began = clock::now();
    let hints = AddrInfoHints { socktype: SockType::Stream.into(), ..AddrInfoHints::default() };
    let found: Vec<_> = match dns_lookup::getaddrinfo(Some(host), None, Some(hints)) {
        Ok(found) => found.flatten().map(|it| it.sockaddr).collect(),
        Err(error) if matches!(error.kind(), LookupErrorKind::Again | LookupErrorKind::Fail) => {
            let is_silent = clock::now().since(began) >= SILENCE_MIN;
            let error = if is_silent { LookupError::Timeout } else { LookupError::ServerFailure };
            report(|| format!("lookup {host}: {error}"));
            return Err(error);
        }
        Err(_) => Vec::new(),
    };
    if found.is_empty() { Err(LookupError::NoSuchHost) } else { Ok(found) }
}

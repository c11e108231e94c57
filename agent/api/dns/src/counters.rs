//! Counters of the DNS interface.

use std::sync::atomic::{AtomicU64, Ordering};

/// The DNS interface's totals since the agent started. Each except `questions` also has a metric `quorate.dns.…`.
#[derive(Debug, Default)]
pub struct Counters {
    pub(super) questions: AtomicU64,
    pub(super) refused: AtomicU64,
    pub(super) failed: AtomicU64,
    pub(super) udp_dropped: AtomicU64,
    pub(super) tcp_dropped: AtomicU64,
    pub(super) tcp_incomplete: AtomicU64,
    pub(super) tls_failed: AtomicU64,
    pub(super) recursed: AtomicU64,
    pub(super) recursor_dropped: AtomicU64,
    pub(super) recursor_unrelated: AtomicU64,
    pub(super) recursor_loops: AtomicU64,
}

impl Counters {
    pub fn questions(&self) -> u64 {
        self.questions.load(Ordering::Relaxed)
    }

    /// Packets that are no valid query. Responses with the code REFUSED are not counted.
    pub fn refused(&self) -> u64 {
        self.refused.load(Ordering::Relaxed)
    }

    /// Responses with SERVFAIL.
    pub fn failed(&self) -> u64 {
        self.failed.load(Ordering::Relaxed)
    }

    /// UDP queries that were dropped because too many were in flight.
    pub fn udp_dropped(&self) -> u64 {
        self.udp_dropped.load(Ordering::Relaxed)
    }

    /// Connections closed at once because too many were open.
    pub fn tcp_dropped(&self) -> u64 {
        self.tcp_dropped.load(Ordering::Relaxed)
    }

    /// Connections that ended, or timed out, within a message.
    pub fn tcp_incomplete(&self) -> u64 {
        self.tcp_incomplete.load(Ordering::Relaxed)
    }

    /// Connections to an encrypted port that did not complete the TLS handshake in time.
    pub fn tls_failed(&self) -> u64 {
        self.tls_failed.load(Ordering::Relaxed)
    }

    /// Queries sent to recursors. One that is sent to several of them counts once.
    pub fn recursed(&self) -> u64 {
        self.recursed.load(Ordering::Relaxed)
    }

    /// Queries for recursors that failed at once because too many were in flight.
    pub fn recursor_dropped(&self) -> u64 {
        self.recursor_dropped.load(Ordering::Relaxed)
    }

    /// Packets on a recursor's socket that did not answer its query.
    pub fn recursor_unrelated(&self) -> u64 {
        self.recursor_unrelated.load(Ordering::Relaxed)
    }

    /// Queries to a recursor that came back to this agent.
    pub fn recursor_loops(&self) -> u64 {
        self.recursor_loops.load(Ordering::Relaxed)
    }

    pub(super) fn count(&self, counter: &AtomicU64, metric: &'static str) {
        counter.fetch_add(1, Ordering::Relaxed);
        metrics::counter!(metric).increment(1);
    }
}

//! The signals that control a running agent.

use std::io;

use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use tokio::signal::unix::{SignalKind, signal};

/// Subscribes to the signals of one kind. It is called on the agent's runtime.
pub type Subscribe<'a> = &'a dyn Fn(SignalKind) -> io::Result<BoxStream<'static, ()>>;

/// Subscribes to the signals of this process.
pub fn of_process(kind: SignalKind) -> io::Result<BoxStream<'static, ()>> {
    let mut signal = signal(kind)?;
    Ok(stream::poll_fn(move |context| signal.poll_recv(context)).boxed())
}

pub(super) struct Signals {
    pub interrupt: BoxStream<'static, ()>,
    pub terminate: BoxStream<'static, ()>,
    pub hangup: BoxStream<'static, ()>,
    pub user_defined1: BoxStream<'static, ()>,
}

impl Signals {
    pub(super) fn listen(subscribe: Subscribe) -> io::Result<Self> {
        // Consul ignores SIGUSR2. Tokio's handler stays installed after the stream is dropped, so the signal is ignored
        // here too.
        drop(subscribe(SignalKind::user_defined2())?);
        Ok(Self {
            interrupt: subscribe(SignalKind::interrupt())?,
            terminate: subscribe(SignalKind::terminate())?,
            hangup: subscribe(SignalKind::hangup())?,
            user_defined1: subscribe(SignalKind::user_defined1())?,
        })
    }

    /// Waits for SIGINT or SIGTERM.
    pub(super) async fn any(&mut self) {
        tokio::select! {
            _ = self.interrupt.next() => {}
            _ = self.terminate.next() => {}
        }
    }
}

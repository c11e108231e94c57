//! Runs futures on the calling thread, for code without a screen.

use std::io;
use std::pin::{Pin, pin};

use tokio::runtime::{Builder, EnterGuard, Runtime};

/// A tokio runtime whose scheduler is compiled once, not for each type of future.
#[derive(Debug)]
pub struct Executor(Runtime);

#[derive(Debug, thiserror::Error)]
#[error("start the runtime")]
pub struct StartError(#[from] io::Error);

impl Executor {
    pub fn new() -> Result<Self, StartError> {
        Ok(Self(Builder::new_current_thread().enable_all().build()?))
    }

    pub fn block_on<T>(&self, future: impl Future<Output = T>) -> T {
        let mut future = pin!(future);
        let mut output = None;
        self.complete(pin!(async { output = Some(future.as_mut().await) }));
        // `complete` returns only after the block has stored the output.
        output.expect("the future has completed")
    }

    /// Lets the caller spawn tasks. They run during [`Self::block_on`].
    pub fn enter(&self) -> EnterGuard<'_> {
        self.0.enter()
    }

    fn complete(&self, future: Pin<&mut (dyn Future<Output = ()> + '_)>) {
        self.0.block_on(future);
    }
}

//! Takes large computations off the runtime's workers, where one would hold up every small request and Raft's
//! heartbeats: a busy worker may also be the one that polls the sockets.
//!
//! The caller gives a weight: about the bytes of JSON that could be rendered in the same time. Light work runs in
//! place.

use std::time::Duration;

use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::Semaphore;

use crate::limits::LARGE_READS;
use crate::scope::PerAgent;
use crate::turns::{Stalled, Turns};

/// The heaviest work that runs in place: about a millisecond. A change of threads takes a tenth of that.
const LIGHT_WEIGHT_MAX: usize = 512 << 10;
/// How long [`free_shared`] waits before it drops a value. Short requests that share the value end within this time.
const FREE_DELAY: Duration = Duration::from_millis(100);

/// Work that cannot wait gets this many threads for each core. Beyond them it runs in place.
const URGENT_THREADS_PER_CORE: usize = 4;

/// One permit for each core to run heavy work. More threads than cores would only take time from the workers.
static PERMITS: PerAgent<Turns> = PerAgent::new(|| Turns::new(&LARGE_READS));
static URGENT_PERMITS: PerAgent<Semaphore> =
    PerAgent::new(|| Semaphore::new(LARGE_READS.max() * URGENT_THREADS_PER_CORE));

/// Runs the first step of a read. Heavy work waits until a core is free of other heavy work, and is refused if that
/// work stalls.
pub async fn try_run<T>(weight: usize, work: impl FnOnce() -> T) -> Result<T, Stalled> {
    if !is_heavy(weight) {
        return Ok(work());
    }
    let _permit = PERMITS.take(1).await.inspect_err(|_| metrics::counter!("quorate.rpc.reads_refused").increment(1))?;
    Ok(off_worker(work))
}

/// Like [`try_run`], but runs the work anyway when the wait for a core times out. For a request that has already been
/// admitted or has changed the state.
pub async fn run<T>(weight: usize, work: impl FnOnce() -> T) -> T {
    if !is_heavy(weight) {
        return work();
    }
    match PERMITS.take(1).await {
        Ok(_permit) => off_worker(work),
        Err(Stalled) => run_now(weight, work),
    }
}

/// Runs work that must not wait for other requests.
pub fn run_now<T>(weight: usize, work: impl FnOnce() -> T) -> T {
    if !is_heavy(weight) {
        return work();
    }
    let Ok(_permit) = URGENT_PERMITS.try_acquire() else {
        metrics::counter!("quorate.runtime.heavy_work_in_place").increment(1);
        return work();
    };
    off_worker(work)
}

/// Drops a value that short requests may still share. A heavy one is dropped after them, on another thread.
pub fn free_shared(weight: usize, value: impl Send + 'static) {
    free_after(FREE_DELAY, weight, value);
}

/// A value that is dropped on another thread if it is heavy.
pub struct Heavy<T: Default + Send + 'static> {
    pub weight: usize,
    pub value: T,
}

impl<T: Default + Send + 'static> Drop for Heavy<T> {
    fn drop(&mut self) {
        free_after(Duration::ZERO, self.weight, std::mem::take(&mut self.value));
    }
}

fn is_heavy(weight: usize) -> bool {
    weight > LIGHT_WEIGHT_MAX
}

/// Hands this worker's other tasks to a new thread, and does the work.
fn off_worker<T>(work: impl FnOnce() -> T) -> T {
    /// Runs the work off the worker. The function has no type parameters, so that tokio's part is compiled once.
    fn call(work: &mut dyn FnMut()) {
        let has_workers = Handle::try_current().is_ok_and(|it| it.runtime_flavor() == RuntimeFlavor::MultiThread);
        if has_workers { tokio::task::block_in_place(work) } else { work() }
    }

    let mut work = Some(work);
    let mut result = None;
    call(&mut || result = work.take().map(|work| work()));
    // Both branches of `call` run the closure once.
    result.expect("the work was called")
}

fn free_after(delay: Duration, weight: usize, value: impl Send + 'static) {
    if is_heavy(weight)
        && let Ok(runtime) = Handle::try_current()
    {
        runtime.spawn_blocking(move || {
            std::thread::sleep(delay);
            drop(value);
        });
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::thread::ThreadId;

    use super::*;
    use crate::scope::Scope;
    use crate::tasks::Tasks;

    const LIMIT: Duration = Duration::from_secs(20);

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn other_tasks_run_while_heavy_work_occupies_the_only_worker() {
        Scope::enter_new();
        let tasks = Tasks::new();
        let (sender, receiver) = tokio::sync::oneshot::channel();
        let others = tasks.clone();
        tasks.spawn("heavy", async move {
            let work = move || {
                let (signal, signalled) = mpsc::channel();
                others.spawn("light", async move { signal.send(()).unwrap() });
                signalled.recv_timeout(LIMIT)
            };
            sender.send(try_run(usize::MAX, work).await).unwrap();
        });
        assert_eq!(receiver.await.unwrap(), Ok(Ok(())));
    }

    #[tokio::test(start_paused = true)]
    async fn with_all_cores_taken_a_read_is_refused_and_other_work_runs() {
        Scope::enter_new();
        let _taken = PERMITS.take(usize::MAX).await.unwrap();
        let began = tokio::time::Instant::now();
        assert_eq!(try_run(LIGHT_WEIGHT_MAX, || began.elapsed()).await, Ok(Duration::ZERO));
        assert_eq!(try_run(usize::MAX, || ()).await, Err(Stalled));
        assert_eq!(run(usize::MAX, || began.elapsed()).await, crate::turns::STALL_TIME_MAX * 2);
    }

    #[tokio::test]
    async fn urgent_work_takes_a_permit_and_runs_without_one_too() {
        Scope::enter_new();
        let all = LARGE_READS.max() * URGENT_THREADS_PER_CORE;
        assert_eq!(run_now(usize::MAX, || URGENT_PERMITS.available_permits()), all - 1);
        let _taken = URGENT_PERMITS.try_acquire_many(all as u32).unwrap();
        assert_eq!(run_now(usize::MAX, || URGENT_PERMITS.available_permits()), 0);
    }

    #[tokio::test]
    async fn only_a_heavy_value_is_freed_on_another_thread() {
        struct Reporter(mpsc::Sender<ThreadId>);
        impl Drop for Reporter {
            fn drop(&mut self) {
                self.0.send(std::thread::current().id()).unwrap();
            }
        }
        for (weight, is_freed_here) in [(LIGHT_WEIGHT_MAX, true), (LIGHT_WEIGHT_MAX + 1, false)] {
            let (sender, freed_by) = mpsc::channel();
            drop(Heavy { weight, value: Some(Reporter(sender)) });
            assert_eq!(freed_by.recv_timeout(LIMIT).unwrap() == std::thread::current().id(), is_freed_here);
        }
    }
}

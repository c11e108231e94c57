//! Threads, futexes and sleeps.

use std::ptr;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use libc::{
    EAGAIN, ETIMEDOUT, FUTEX_CMD_MASK, FUTEX_PRIVATE_FLAG, FUTEX_WAIT, FUTEX_WAIT_BITSET, FUTEX_WAKE, SYS_futex,
    SYS_getrandom, c_int, c_long, c_void, clockid_t, cpu_set_t, pid_t, pthread_attr_t, pthread_t, timespec,
};

use super::duration;
use super::environment::{UPTIME_AT_START, fill_randomly};
use crate::chaos::{preemption_point, resume_preempted};
use crate::kernel::{self, Result};
use crate::scheduler::{self, Gate, Wait};

/// The time that a yield takes, so that a loop of yields lets the clock advance.
const YIELD_TIME: Duration = Duration::from_micros(1);

type Routine = extern "C" fn(*mut c_void) -> *mut c_void;

struct Start {
    gate: Gate,
    routine: Routine,
    argument: *mut c_void,
}

/// Ends the simulated thread when it is dropped.
struct ThreadExit;

impl Drop for ThreadExit {
    fn drop(&mut self) {
        scheduler::exit_thread();
    }
}

thread_local! {
    /// Registered first, and so dropped last: the destructors of the program's thread-locals are still simulated.
    static THREAD_EXIT: ThreadExit = const { ThreadExit };
}

extern "C" fn start_thread(start: *mut c_void) -> *mut c_void {
    let Start { gate, routine, argument } = unsafe { start.cast::<Start>().read() };
    pass_gate(gate);
    THREAD_EXIT.with(|_| ());
    kernel::set_simulated(true);
    routine(argument)
}

/// Lets the thread of this gate run.
pub(crate) fn open_gate(gate: Gate) {
    gate.store(1, Ordering::Release);
    real_futex(gate, FUTEX_WAKE, 1);
}

/// Sleeps until the gate is open, and closes it again.
pub(crate) fn pass_gate(gate: Gate) {
    while gate.swap(0, Ordering::Acquire) == 0 {
        real_futex(gate, FUTEX_WAIT, 0);
    }
}

fn real_futex(word: &AtomicU32, operation: c_int, value: u32) {
    let number = SYS_futex;
    let word = word.as_ptr();
    let operation = operation | FUTEX_PRIVATE_FLAG;
    let timeout = ptr::null();
    unsafe {
        real!(syscall(number: c_long, word: *mut u32, operation: c_int, value: u32, timeout: *const timespec) -> c_long)
    };
}

unsafe fn futex(word: usize, operation: c_int, value: u32, timeout: *const timespec) -> Result<c_long> {
    let deadline = match operation & FUTEX_CMD_MASK {
        FUTEX_WAKE => {
            let woken = kernel::with(|kernel| kernel.scheduler.wake(Wait::Futex(word), value as usize));
            if woken > 0 {
                preemption_point();
            }
            return Ok(woken as c_long);
        }
        FUTEX_WAIT => unsafe { timeout.as_ref() }.map(|time| scheduler::deadline_in(duration(time))),
        FUTEX_WAIT_BITSET => unsafe { timeout.as_ref() }.map(|time| duration(time).saturating_sub(UPTIME_AT_START)),
        other => panic!("the futex operation {other} is not simulated"),
    };
    if unsafe { (word as *const u32).read() } != value {
        return Err(EAGAIN);
    }
    if scheduler::block(Wait::Futex(word), deadline) { Ok(0) } else { Err(ETIMEDOUT) }
}

replace! {
    fn pthread_create(
        handle: *mut pthread_t, attributes: *const pthread_attr_t, routine: Routine, argument: *mut c_void
    ) -> c_int {
        let (thread, gate) = kernel::with(|kernel| kernel.scheduler.add_thread());
        let argument = Box::into_raw(Box::new(Start { gate, routine, argument })).cast();
        let routine: Routine = start_thread;
        let error = real!(pthread_create(
            handle: *mut pthread_t, attributes: *const pthread_attr_t, routine: Routine, argument: *mut c_void
        ) -> c_int);
        assert_eq!(error, 0, "start a real thread");
        kernel::with(|kernel| kernel.scheduler.threads[thread].handle = Some(*handle));
        Ok(0)
    }

    fn pthread_join(handle: pthread_t, result: *mut *mut c_void) -> c_int {
        // The search is backwards, because the C library reuses the handles of threads that have ended.
        let running = kernel::with(|kernel| {
            let threads = &kernel.scheduler.threads;
            threads.iter().rposition(|thread| thread.handle == Some(handle)).filter(|id| !threads[*id].has_ended)
        });
        if let Some(thread) = running {
            scheduler::block(Wait::ThreadEnd(thread), None);
        }
        Ok(real!(pthread_join(handle: pthread_t, result: *mut *mut c_void) -> c_int))
    }

    fn syscall(number: c_long, a: usize, b: usize, c: usize, d: usize, e: usize, f: usize) -> c_long
    where (number == SYS_futex || number == SYS_getrandom) {
        if number == SYS_futex {
            futex(a, b as c_int, c as u32, d as *const timespec)
        } else {
            Ok(fill_randomly(a as *mut c_void, b) as c_long)
        }
    }

    fn sched_yield() -> c_int {
        resume_preempted();
        scheduler::sleep(YIELD_TIME);
        Ok(0)
    }

    fn nanosleep(time: *const timespec, remaining: *mut timespec) -> c_int {
        scheduler::sleep(duration(&*time));
        Ok(0)
    }

    fn clock_nanosleep(clock: clockid_t, flags: c_int, time: *const timespec, remaining: *mut timespec) -> c_int {
        assert_eq!(flags, 0, "a sleep until an absolute time is not simulated");
        scheduler::sleep(duration(&*time));
        Ok(0)
    }

    // Each host has one core, so that the number of threads does not depend on the real machine.
    fn sched_getaffinity(process: pid_t, size: usize, cores: *mut cpu_set_t) -> c_int {
        cores.cast::<u8>().write_bytes(0, size);
        libc::CPU_SET(0, &mut *cores);
        Ok(0)
    }
}

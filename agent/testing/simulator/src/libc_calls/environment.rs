//! Clocks, random numbers, the process ID, the terminal and environment variables.

use std::ffi::CStr;
use std::time::Duration;

use libc::{CLOCK_REALTIME, CLOCK_REALTIME_COARSE, c_char, c_int, c_uint, c_void, clockid_t, pid_t, timespec};
use rand::Rng;

use crate::kernel;

/// The monotonic clock at the start, which leaves programs room to subtract from it.
pub(super) const UPTIME_AT_START: Duration = Duration::from_secs(1_000_000);
/// The wall clock at the start: 2027-01-15.
const WALL_TIME_AT_START: Duration = Duration::from_secs(1_800_000_000);
/// The time that reading a clock takes, so that a loop which waits for the clock ends.
const CLOCK_READ_TIME: Duration = Duration::from_micros(1);
const FIRST_PROCESS_ID: pid_t = 1_000;

pub(super) unsafe fn fill_randomly(buffer: *mut c_void, length: usize) -> usize {
    if length > 0 {
        let buffer = unsafe { std::slice::from_raw_parts_mut(buffer.cast(), length) };
        kernel::with(|kernel| kernel.rng.fill_bytes(buffer));
    }
    length
}

fn read_clock(is_wall: bool) -> Duration {
    kernel::with(|kernel| {
        kernel.now += CLOCK_READ_TIME;
        if !is_wall {
            return UPTIME_AT_START + kernel.now;
        }
        let host = kernel.scheduler.current().host;
        let error_ms = kernel.host(host).clock_error_ms;
        let error = Duration::from_millis(error_ms.unsigned_abs());
        let wall = WALL_TIME_AT_START + kernel.now;
        if error_ms < 0 { wall - error } else { wall + error }
    })
}

replace! {
    fn clock_gettime(clock: clockid_t, time: *mut timespec) -> c_int {
        let now = read_clock(matches!(clock, CLOCK_REALTIME | CLOCK_REALTIME_COARSE));
        time.write(timespec { tv_sec: now.as_secs() as _, tv_nsec: now.subsec_nanos().into() });
        Ok(0)
    }

    fn getrandom(buffer: *mut c_void, length: usize, flags: c_uint) -> isize {
        Ok(fill_randomly(buffer, length) as isize)
    }

    fn isatty(fd: c_int) -> c_int {
        // A process has a terminal if it was started with the variable `TERM`.
        Ok(c_int::from(fd == 0 && kernel::with(|kernel| kernel.process().variable(c"TERM").is_some())))
    }

    fn getpid() -> pid_t {
        Ok(FIRST_PROCESS_ID + kernel::with(|kernel| kernel.scheduler.current().process.0) as pid_t)
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn getenv(name: *const c_char) -> *const c_char {
    let own = || kernel::with(|kernel| kernel.process().variable(unsafe { CStr::from_ptr(name) }).map(CStr::as_ptr));
    let found = kernel::is_simulated().then(own).flatten();
    found.unwrap_or_else(|| unsafe { real!(getenv(name: *const c_char) -> *const c_char) })
}

//! The functions of the C library that a simulation replaces. The linker prefers these definitions to the library's,
//! also for the calls of the standard library and of every dependency.
//!
//! Each function translates between C's types and the kernel's. Its pointers are valid as its manual page demands: that
//! is the safety argument for all `unsafe` in this folder. Variadic functions are defined with fixed parameters, which
//! Linux's calling conventions permit.

/// Calls the C library's own function.
macro_rules! real {
    ($name:ident($($argument:ident: $kind:ty),*) -> $result:ty) => {{
        use std::sync::atomic::{AtomicPtr, Ordering};
        // A `OnceLock` could call the function that is being looked up.
        static ADDRESS: AtomicPtr<libc::c_void> = AtomicPtr::new(std::ptr::null_mut());
        let mut address = ADDRESS.load(Ordering::Relaxed);
        if address.is_null() {
            address = libc::dlsym(libc::RTLD_NEXT, concat!(stringify!($name), "\0").as_ptr().cast());
            ADDRESS.store(address, Ordering::Relaxed);
        }
        std::mem::transmute::<*mut libc::c_void, unsafe extern "C" fn($($kind),*) -> $result>(address)($($argument),*)
    }};
}

/// Defines functions of the C library. A body runs on a simulated thread if its condition holds, and gives the result
/// or an `errno`. It reaches the library's function through [`real!`].
macro_rules! replace {
    ($(fn $name:ident($($argument:ident: $kind:ty),*) -> $result:ty $(where ($condition:expr))? $body:block)*) => {$(
        #[unsafe(no_mangle)]
        #[allow(unused_variables, reason = "the signature is the C library's")]
        unsafe extern "C" fn $name($($argument: $kind),*) -> $result {
            unsafe {
                if !(crate::kernel::is_simulated() $(&& $condition)?) {
                    return real!($name($($argument: $kind),*) -> $result);
                }
                crate::libc_calls::with_errno(|| $body)
            }
        }
    )*};
}

pub(crate) mod addresses;
mod environment;
pub(crate) mod files;
mod polling;
mod sockets;
pub(crate) mod threads;

use std::time::Duration;

use libc::c_int;

use crate::descriptors::FIRST_FD;
use crate::kernel::Result;

/// Returns the result of a call, or sets `errno` and returns -1.
fn with_errno<T: From<i8>>(call: impl FnOnce() -> Result<T>) -> T {
    call().unwrap_or_else(|errno| {
        unsafe { *libc::__errno_location() = errno };
        T::from(-1)
    })
}

/// Whether the simulation has issued this descriptor.
fn is_virtual(fd: c_int) -> bool {
    fd >= FIRST_FD
}

fn duration(time: &libc::timespec) -> Duration {
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

/// Prepares the real process for a simulation: it ends with its parent, and after `limit` of real time.
pub(crate) fn limit_real_process(limit: Duration) {
    unsafe {
        libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL);
        libc::alarm(limit.as_secs() as u32);
    }
}

/// Ends the real process without the destructors, which could wait for threads that never run again.
pub(crate) fn exit_real_process(code: c_int) -> ! {
    unsafe { libc::_exit(code) }
}

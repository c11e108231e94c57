//! epoll, eventfd and poll.

use std::time::Duration;

use libc::{EPOLL_CTL_DEL, EPOLLET, c_int, c_short, c_uint, epoll_event, nfds_t, pollfd};

use super::is_virtual;
use crate::descriptors::{Epoll, Interest, Object};
use crate::kernel;
use crate::scheduler::{self, Wait};

/// Converts a time-out in milliseconds, which is negative for no limit.
fn deadline(timeout_ms: c_int) -> Option<Duration> {
    u64::try_from(timeout_ms).ok().map(|ms| scheduler::deadline_in(Duration::from_millis(ms)))
}

replace! {
    fn eventfd(count: c_uint, flags: c_int) -> c_int {
        Ok(kernel::with(|kernel| kernel.open(Object::EventFd(count.into()))))
    }

    fn epoll_create1(flags: c_int) -> c_int {
        Ok(kernel::with(|kernel| kernel.open(Object::Epoll(Epoll::default()))))
    }

    fn epoll_ctl(epoll: c_int, operation: c_int, fd: c_int, event: *mut epoll_event) -> c_int
    where (is_virtual(epoll)) {
        // A real descriptor never becomes ready. That suits the socket on which each tokio runtime receives signals.
        if !is_virtual(fd) {
            let mut status: libc::stat = std::mem::zeroed();
            let is_socket = libc::fstat(fd, &raw mut status) == 0 && status.st_mode & libc::S_IFMT == libc::S_IFSOCK;
            assert!(is_socket, "a simulation cannot wait for a child process: remove simulate!() from the test");
            return Ok(0);
        }
        let wanted = || Interest { events: (*event).events as c_int, token: (*event).u64 };
        let interest = (operation != EPOLL_CTL_DEL).then(wanted);
        assert!(interest.is_none_or(|it| it.events & EPOLLET != 0), "level-triggered epoll is not simulated");
        kernel::with(|kernel| kernel.set_interest(kernel.object_id(epoll)?, kernel.object_id(fd)?, interest))?;
        Ok(0)
    }

    fn epoll_wait(epoll: c_int, events: *mut epoll_event, count_max: c_int, timeout_ms: c_int) -> c_int
    where (is_virtual(epoll)) {
        let id = kernel::with(|kernel| kernel.object_id(epoll))?;
        let deadline = deadline(timeout_ms);
        loop {
            let found = kernel::with(|kernel| kernel.take_events(id, count_max as usize))?;
            for (at, ready) in found.iter().enumerate() {
                events.add(at).write(epoll_event { events: ready.events as u32, u64: ready.token });
            }
            if !found.is_empty() || !scheduler::block(Wait::Object(id), deadline) {
                return Ok(found.len() as c_int);
            }
        }
    }

    fn poll(polled: *mut pollfd, count: nfds_t, timeout_ms: c_int) -> c_int
    where (count > 0 && is_virtual((*polled).fd)) {
        assert_eq!(count, 1, "a poll of several sockets is not simulated");
        let polled = &mut *polled;
        let id = kernel::with(|kernel| kernel.object_id(polled.fd))?;
        let deadline = deadline(timeout_ms);
        loop {
            // The events of poll have the same bits as those of epoll.
            polled.revents = kernel::with(|kernel| kernel.readiness(id, polled.events.into())) as c_short;
            if polled.revents != 0 || !scheduler::block(Wait::Object(id), deadline) {
                return Ok((polled.revents != 0).into());
            }
        }
    }
}

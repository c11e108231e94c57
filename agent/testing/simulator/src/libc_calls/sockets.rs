//! The calls for TCP and UDP sockets. Sockets of other families are real.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use libc::{
    AF_INET, AF_INET6, EAGAIN, EFAULT, EINPROGRESS, ENOTCONN, MSG_DONTWAIT, MSG_PEEK, SHUT_RD, SHUT_WR, SO_ERROR,
    SO_RCVTIMEO, SO_SNDTIMEO, SOCK_CLOEXEC, SOCK_DGRAM, SOCK_NONBLOCK, SOL_SOCKET, c_int, c_void, msghdr, sockaddr,
    socklen_t, timeval,
};

use super::files::{bytes, bytes_mut, first_buffer, gather};
use super::{addresses, is_virtual};
use crate::chaos::preemption_point;
use crate::descriptors::{Object, ObjectId};
use crate::kernel::{self, Kernel, Result};
use crate::network::{Protocol, Socket, State};
use crate::scheduler::{self, Wait};

fn on_socket<T>(fd: c_int, act: impl FnOnce(&mut Kernel, ObjectId) -> Result<T>) -> Result<T> {
    kernel::with(|kernel| act(kernel, kernel.object_id(fd)?))
}

/// Repeats an attempt that gives `EAGAIN` whenever the socket changes, until the time in the option `timeout` has
/// passed.
fn blocking<T>(
    fd: c_int,
    flags: c_int,
    timeout: c_int,
    mut attempt: impl FnMut(&mut Kernel, ObjectId) -> Result<T>,
) -> Result<T> {
    let (id, may_block, limit) = on_socket(fd, |kernel, id| {
        let socket = kernel.socket(id)?;
        Ok((id, !socket.is_nonblocking && flags & MSG_DONTWAIT == 0, time_limit(socket, timeout)))
    })?;
    let deadline = limit.map(scheduler::deadline_in);
    loop {
        match kernel::with(|kernel| attempt(kernel, id)) {
            Err(EAGAIN) if may_block && scheduler::block(Wait::Object(id), deadline) => {}
            result => return result,
        }
    }
}

fn time_limit(socket: &Socket, option: c_int) -> Option<Duration> {
    let bytes = socket.options.get(&(SOL_SOCKET, option)).filter(|bytes| bytes.len() == size_of::<timeval>())?;
    let time = unsafe { bytes.as_ptr().cast::<timeval>().read_unaligned() };
    Some(Duration::new(time.tv_sec as u64, time.tv_usec as u32 * 1_000)).filter(|limit| !limit.is_zero())
}

pub(super) fn send_to(fd: c_int, bytes: &[u8], flags: c_int, to: Option<SocketAddr>) -> Result<isize> {
    let sent = blocking(fd, flags, SO_SNDTIMEO, |kernel, id| match kernel.socket(id)?.protocol() {
        Protocol::Tcp => kernel.send_stream(id, bytes),
        Protocol::Udp => kernel.send_datagram(id, to, bytes),
    });
    preemption_point();
    sent.map(|length| length as isize)
}

/// Returns the number of received bytes, and their sender.
pub(super) fn receive(fd: c_int, into: &mut [u8], flags: c_int) -> Result<(isize, SocketAddr)> {
    blocking(fd, flags, SO_RCVTIMEO, |kernel, id| {
        let socket = kernel.socket(id)?;
        let Socket { is_v6, peer, .. } = *socket;
        let (length, from) = match socket.protocol() {
            Protocol::Tcp => (kernel.receive_stream(id, into, flags & MSG_PEEK != 0)?, peer.ok_or(ENOTCONN)?),
            Protocol::Udp => kernel.receive_datagram(id, into)?,
        };
        Ok((length as isize, addresses::in_family(from, is_v6)))
    })
}

fn connect_to(fd: c_int, to: SocketAddr) -> Result<c_int> {
    if on_socket(fd, |kernel, id| Ok(kernel.socket(id)?.protocol()))? == Protocol::Udp {
        return on_socket(fd, |kernel, id| {
            let local = kernel.source(id, to)?;
            let socket = kernel.socket(id)?;
            socket.local = local;
            socket.peer = Some(to);
            Ok(0)
        });
    }
    on_socket(fd, |kernel, id| kernel.connect(id, to))?;
    let handshake = blocking(fd, 0, SO_SNDTIMEO, |kernel, id| {
        if kernel.connection(id)?.is_established() {
            return Ok(0);
        }
        Err(kernel.socket(id)?.error.take().unwrap_or(EAGAIN))
    });
    handshake.map_err(|error| if error == EAGAIN { EINPROGRESS } else { error })
}

fn peer_of(kernel: &mut Kernel, id: ObjectId) -> Result<SocketAddr> {
    let socket = kernel.socket(id)?;
    let is_connecting = matches!(&socket.state, State::Connection(connection) if !connection.is_established());
    let peer = socket.peer.filter(|_| !is_connecting).ok_or(ENOTCONN)?;
    Ok(addresses::in_family(peer, socket.is_v6))
}

replace! {
    fn socket(family: c_int, kind: c_int, protocol: c_int) -> c_int where (matches!(family, AF_INET | AF_INET6)) {
        let is_udp = kind & !(SOCK_NONBLOCK | SOCK_CLOEXEC) == SOCK_DGRAM;
        let state = if is_udp { State::Datagrams(VecDeque::new()) } else { State::New };
        Ok(kernel::with(|kernel| {
            let socket = Socket::new(kernel.scheduler.current().host, family == AF_INET6, state);
            kernel.open(Object::Socket(Box::new(Socket { is_nonblocking: kind & SOCK_NONBLOCK != 0, ..socket })))
        }))
    }

    fn bind(fd: c_int, address: *const sockaddr, length: socklen_t) -> c_int where (is_virtual(fd)) {
        let address = addresses::read(address).ok_or(EFAULT)?;
        on_socket(fd, |kernel, id| kernel.bind(id, address)).map(|()| 0)
    }

    fn listen(fd: c_int, backlog: c_int) -> c_int where (is_virtual(fd)) {
        on_socket(fd, Kernel::listen).map(|()| 0)
    }

    fn accept4(fd: c_int, address: *mut sockaddr, length: *mut socklen_t, flags: c_int) -> c_int
    where (is_virtual(fd)) {
        blocking(fd, 0, SO_RCVTIMEO, |kernel, listener| {
            let id = kernel.accept(listener)?;
            kernel.socket(id)?.is_nonblocking = flags & SOCK_NONBLOCK != 0;
            addresses::write(peer_of(kernel, id)?, address, length);
            Ok(kernel.add_descriptor(id))
        })
    }

    fn connect(fd: c_int, address: *const sockaddr, length: socklen_t) -> c_int where (is_virtual(fd)) {
        connect_to(fd, addresses::read(address).ok_or(EFAULT)?)
    }

    fn shutdown(fd: c_int, how: c_int) -> c_int where (is_virtual(fd)) {
        on_socket(fd, |kernel, id| kernel.shut_down(id, how != SHUT_WR, how != SHUT_RD)).map(|()| 0)
    }

    fn getsockname(fd: c_int, address: *mut sockaddr, length: *mut socklen_t) -> c_int where (is_virtual(fd)) {
        let local = on_socket(fd, |kernel, id| kernel.socket(id).map(|it| addresses::in_family(it.local, it.is_v6)))?;
        addresses::write(local, address, length);
        Ok(0)
    }

    fn getpeername(fd: c_int, address: *mut sockaddr, length: *mut socklen_t) -> c_int where (is_virtual(fd)) {
        addresses::write(on_socket(fd, peer_of)?, address, length);
        Ok(0)
    }

    fn setsockopt(fd: c_int, level: c_int, name: c_int, value: *const c_void, length: socklen_t) -> c_int
    where (is_virtual(fd)) {
        on_socket(fd, |kernel, id| {
            kernel.socket(id)?.options.insert((level, name), bytes(value, length as usize).to_vec());
            kernel.arm_keepalive(id).map(|()| 0)
        })
    }

    fn getsockopt(fd: c_int, level: c_int, name: c_int, value: *mut c_void, length: *mut socklen_t) -> c_int
    where (is_virtual(fd)) {
        on_socket(fd, |kernel, id| {
            let socket = kernel.socket(id)?;
            if (level, name) == (SOL_SOCKET, SO_ERROR) {
                addresses::write_value(socket.error.take().unwrap_or(0), value.cast(), length);
                return Ok(0);
            }
            let set = socket.options.get(&(level, name)).into_iter().flatten().copied().chain(std::iter::repeat(0));
            bytes_mut(value, *length as usize).iter_mut().zip(set).for_each(|(into, byte)| *into = byte);
            Ok(0)
        })
    }

    fn send(fd: c_int, buffer: *const c_void, length: usize, flags: c_int) -> isize where (is_virtual(fd)) {
        send_to(fd, bytes(buffer, length), flags, None)
    }

    fn sendto(
        fd: c_int, buffer: *const c_void, length: usize, flags: c_int, to: *const sockaddr, to_length: socklen_t
    ) -> isize where (is_virtual(fd)) {
        send_to(fd, bytes(buffer, length), flags, addresses::read(to))
    }

    fn sendmsg(fd: c_int, message: *const msghdr, flags: c_int) -> isize where (is_virtual(fd)) {
        let message = &*message;
        send_to(fd, &gather(message.msg_iov, message.msg_iovlen), flags, addresses::read(message.msg_name.cast()))
    }

    fn recv(fd: c_int, buffer: *mut c_void, length: usize, flags: c_int) -> isize where (is_virtual(fd)) {
        receive(fd, bytes_mut(buffer, length), flags).map(|(received, _)| received)
    }

    fn recvfrom(
        fd: c_int, buffer: *mut c_void, length: usize, flags: c_int, from: *mut sockaddr, from_length: *mut socklen_t
    ) -> isize where (is_virtual(fd)) {
        let (received, sender) = receive(fd, bytes_mut(buffer, length), flags)?;
        addresses::write(sender, from, from_length);
        Ok(received)
    }

    fn recvmsg(fd: c_int, message: *mut msghdr, flags: c_int) -> isize where (is_virtual(fd)) {
        let message = &mut *message;
        let (received, sender) = receive(fd, first_buffer(message.msg_iov, message.msg_iovlen), flags)?;
        addresses::write(sender, message.msg_name.cast(), &raw mut message.msg_namelen);
        message.msg_controllen = 0;
        message.msg_flags = 0;
        Ok(received)
    }
}

//! TCP as programs see it: ordered streams with flow control, retransmissions, resets, keepalives and time-outs.
//!
//! A segment is delivered and acknowledged in one step, so it needs both directions of its link. There is no congestion
//! control, and no `TIME_WAIT`.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use libc::{
    EAGAIN, ECONNREFUSED, ECONNRESET, EINVAL, ENOTCONN, EPIPE, EPOLLHUP, EPOLLIN, EPOLLOUT, EPOLLRDHUP, ETIMEDOUT,
    IPPROTO_TCP, SO_KEEPALIVE, SO_LINGER, SOL_SOCKET, TCP_KEEPCNT, TCP_KEEPIDLE, TCP_KEEPINTVL, TCP_USER_TIMEOUT,
    c_int,
};

use crate::descriptors::{Object, ObjectId};
use crate::host::Host;
use crate::kernel::{Kernel, Result};
use crate::network::{Link, Protocol, Socket, State};
use crate::scheduler::{Event, EventKey};

/// The size of the send buffer, and of the receive buffer.
const BUFFER_BYTES: usize = 1 << 20;

// The timers are Linux's defaults.
const SYN_RETRANSMISSION: Duration = Duration::from_secs(1);
const RETRANSMISSION: Duration = Duration::from_millis(200);
const RETRANSMISSION_MAX: Duration = Duration::from_secs(120);
const SYN_TIMEOUT: Duration = Duration::from_secs(127);
const DATA_TIMEOUT: Duration = Duration::from_secs(924);
const KEEPALIVE_IDLE_SECONDS: u32 = 7_200;
const KEEPALIVE_INTERVAL_SECONDS: u32 = 75;
const KEEPALIVE_PROBES: u32 = 9;

#[derive(Hash)]
enum Segment {
    Syn,
    Data(Vec<u8>),
    Keepalive,
    Fin,
    Reset,
}

#[derive(Default)]
pub(crate) struct Connection {
    /// The socket at the other end, once the handshake is done.
    remote: Option<ObjectId>,
    /// The unacknowledged segments, each with the earliest time of its arrival.
    outgoing: VecDeque<(Duration, Segment)>,
    outgoing_bytes: usize,
    transmission: Option<EventKey>,
    /// The time of the first failed attempt at the oldest segment, and the number of such attempts.
    stalled: Option<(Duration, u32)>,
    keepalive: Option<EventKey>,
    incoming: VecDeque<u8>,
    has_sent_fin: bool,
    has_received_fin: bool,
    /// The connection was refused, reset or has timed out.
    has_failed: bool,
    /// The last descriptor was closed. The socket remains until its segments are delivered.
    is_closed: bool,
}

impl Connection {
    pub(crate) fn is_established(&self) -> bool {
        self.remote.is_some()
    }

    pub(crate) fn readiness(&self) -> c_int {
        let is_at_end = self.has_received_fin || self.has_failed;
        let events = [
            (EPOLLIN, !self.incoming.is_empty() || is_at_end),
            (EPOLLOUT, self.has_failed || (self.is_established() && self.outgoing_bytes < BUFFER_BYTES)),
            (EPOLLRDHUP, is_at_end),
            (EPOLLHUP, self.has_failed || (self.has_received_fin && self.has_sent_fin)),
        ];
        events.iter().filter(|(_, holds)| *holds).map(|(event, _)| event).sum()
    }
}

/// The result of one attempt to deliver a segment.
enum Delivery {
    Done,
    /// The segment was lost, or the receiver has no room.
    Stalled,
    Reset,
}

impl Kernel {
    pub(crate) fn connection(&mut self, id: ObjectId) -> Result<&mut Connection> {
        match &mut self.socket(id)?.state {
            State::Connection(connection) => Ok(connection),
            _ => Err(ENOTCONN),
        }
    }

    pub(crate) fn listen(&mut self, id: ObjectId) -> Result<()> {
        // Binding again finds a listener that has taken the port since the first time.
        let local = self.socket(id)?.local;
        self.bind(id, local)?;
        self.socket(id)?.state = State::Listening(VecDeque::new());
        self.claim_port(id)
    }

    pub(crate) fn accept(&mut self, id: ObjectId) -> Result<ObjectId> {
        let State::Listening(backlog) = &mut self.socket(id)?.state else { return Err(EINVAL) };
        backlog.pop_front().ok_or(EAGAIN)
    }

    /// Begins the handshake.
    pub(crate) fn connect(&mut self, id: ObjectId, to: SocketAddr) -> Result<()> {
        let local = self.source(id, to)?;
        let socket = self.socket(id)?;
        socket.local = local;
        socket.peer = Some(to);
        socket.state = State::Connection(Connection::default());
        self.enqueue(id, Segment::Syn)
    }

    pub(crate) fn send_stream(&mut self, id: ObjectId, bytes: &[u8]) -> Result<usize> {
        if let Some(error) = self.socket(id)?.error.take() {
            return Err(error);
        }
        let connection = self.connection(id)?;
        if connection.has_failed || connection.has_sent_fin {
            return Err(EPIPE);
        }
        let room = if connection.is_established() { BUFFER_BYTES - connection.outgoing_bytes } else { 0 };
        if room == 0 {
            return Err(EAGAIN);
        }
        let taken = &bytes[..bytes.len().min(room)];
        connection.outgoing_bytes += taken.len();
        self.enqueue(id, Segment::Data(taken.to_vec()))?;
        Ok(taken.len())
    }

    pub(crate) fn receive_stream(&mut self, id: ObjectId, into: &mut [u8], peeks: bool) -> Result<usize> {
        let Socket { state: State::Connection(connection), error, .. } = self.socket(id)? else { return Err(ENOTCONN) };
        if connection.incoming.is_empty() && !connection.has_received_fin {
            return match error.take() {
                Some(error) => Err(error),
                None if connection.has_failed => Ok(0),
                None => Err(EAGAIN),
            };
        }
        let was_full = connection.incoming.len() >= BUFFER_BYTES;
        let length = connection.incoming.len().min(into.len());
        into[..length].copy_from_slice(&connection.incoming.make_contiguous()[..length]);
        if !peeks {
            connection.incoming.drain(..length);
        }
        if was_full && let Some(sender) = connection.remote {
            self.transmit(sender);
        }
        Ok(length)
    }

    pub(crate) fn shut_down(&mut self, id: ObjectId, ends_reads: bool, ends_writes: bool) -> Result<()> {
        let connection = self.connection(id)?;
        if connection.has_failed {
            return Err(ENOTCONN);
        }
        connection.has_received_fin |= ends_reads;
        if ends_writes && !std::mem::replace(&mut connection.has_sent_fin, true) {
            self.enqueue(id, Segment::Fin)?;
        }
        self.notify(id);
        Ok(())
    }

    pub(crate) fn close_connection(&mut self, id: ObjectId) -> Result<()> {
        // The only use of `SO_LINGER` is a time of zero, which asks for a reset.
        let wants_reset = self.socket(id)?.option(SOL_SOCKET, SO_LINGER).is_some();
        let connection = self.connection(id)?;
        connection.is_closed = true;
        if connection.has_failed || !connection.is_established() {
            self.fail(id, ECONNRESET);
        } else if wants_reset || !connection.incoming.is_empty() {
            self.abort(id);
        } else {
            self.shut_down(id, true, true)?;
            self.transmit(id);
        }
        Ok(())
    }

    /// Closes a connection with a reset. Segments that are on their way still arrive; stalled ones are discarded.
    pub(crate) fn abort(&mut self, id: ObjectId) {
        let Ok(connection) = self.connection(id) else { return };
        connection.is_closed = true;
        if connection.stalled.is_some() {
            connection.outgoing.clear();
            connection.outgoing_bytes = 0;
        }
        if connection.has_failed {
            self.fail(id, ECONNRESET);
        } else {
            self.enqueue(id, Segment::Reset).expect("a connection");
        }
    }

    /// Ends the connections of a host without sending anything.
    pub(crate) fn forget_connections_of(&mut self, host: Host) {
        let is_of_host = |object: &Object| matches!(object, Object::Socket(socket) if socket.host == host);
        let sockets = self.descriptors.objects.iter().filter(|(_, object)| is_of_host(object));
        for id in sockets.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.fail(id, ECONNRESET);
        }
    }

    fn fail(&mut self, id: ObjectId, error: c_int) {
        let Ok(Socket { state: State::Connection(connection), error: pending, .. }) = self.socket(id) else { return };
        *pending = Some(error);
        connection.has_failed = true;
        connection.outgoing.clear();
        connection.outgoing_bytes = 0;
        let timers = [connection.transmission.take(), connection.keepalive.take()];
        if connection.is_closed {
            self.descriptors.objects.remove(&id);
        }
        timers.into_iter().for_each(|timer| self.scheduler.cancel(timer));
        self.notify(id);
    }

    /// Returns the host of the peer, and the links to it and back.
    fn route(&mut self, id: ObjectId) -> Option<(Host, [Link; 2])> {
        let Socket { host, peer, .. } = *self.socket(id).ok()?;
        let destination = self.destination(host, peer?.ip())?;
        Some((destination, [self.link(host, destination), self.link(destination, host)]))
    }

    fn enqueue(&mut self, id: ObjectId, segment: Segment) -> Result<()> {
        self.record((id, &segment));
        let [there, back] = self.route(id).map(|(_, links)| links).unwrap_or_default();
        let mut arrival = self.now + self.delay(there);
        if matches!(segment, Segment::Syn) {
            arrival += self.delay(back);
        }
        let connection = self.connection(id)?;
        connection.outgoing.push_back((arrival, segment));
        if connection.transmission.is_none() {
            self.transmit_at(id, arrival)?;
        }
        Ok(())
    }

    fn transmit_at(&mut self, id: ObjectId, at: Duration) -> Result<()> {
        let key = self.scheduler.schedule(at, Event::Transmit(id));
        self.connection(id)?.transmission = Some(key);
        Ok(())
    }

    /// Delivers the segments that are due, in order.
    pub(crate) fn transmit(&mut self, id: ObjectId) {
        // The only error is that the socket is gone, which leaves nothing to do.
        let _ = self.try_transmit(id);
    }

    fn try_transmit(&mut self, id: ObjectId) -> Result<()> {
        let scheduled = self.connection(id)?.transmission.take();
        self.scheduler.cancel(scheduled);
        while let Some((arrival, segment)) = self.connection(id)?.outgoing.pop_front() {
            if arrival > self.now {
                self.connection(id)?.outgoing.push_front((arrival, segment));
                return self.transmit_at(id, arrival);
            }
            match self.deliver(id, &segment)? {
                Delivery::Done => self.acknowledge(id, &segment)?,
                Delivery::Stalled => return self.retransmit_later(id, segment),
                Delivery::Reset if matches!(segment, Segment::Syn) => self.fail(id, ECONNREFUSED),
                Delivery::Reset => self.fail(id, ECONNRESET),
            }
        }
        if self.connection(id)?.is_closed {
            self.fail(id, ECONNRESET);
        }
        Ok(())
    }

    fn deliver(&mut self, id: ObjectId, segment: &Segment) -> Result<Delivery> {
        let Some((destination, [there, back])) = self.route(id) else { return Ok(Delivery::Stalled) };
        if back.is_cut || self.loses(there) {
            return Ok(Delivery::Stalled);
        }
        if let Some(reject) = there.reject {
            let is_reset = reject.resets_tcp || matches!(segment, Segment::Syn);
            return Ok(if is_reset { Delivery::Reset } else { Delivery::Stalled });
        }
        if back.reject.is_some() {
            return Ok(Delivery::Stalled);
        }
        let Some(remote) = self.connection(id)?.remote else {
            return if there.resets { Ok(Delivery::Reset) } else { self.handshake(id, destination) };
        };
        if there.resets || matches!(segment, Segment::Reset) {
            self.fail(remote, ECONNRESET);
            return Ok(Delivery::Reset);
        }
        let receiver = self.connection(remote).ok().filter(|it| !it.has_failed && !it.is_closed);
        match (receiver, segment) {
            // A peer that has closed first still acknowledges the end of the stream.
            (None, Segment::Fin) => return Ok(Delivery::Done),
            (None, _) => return Ok(Delivery::Reset),
            (Some(receiver), Segment::Data(_)) if receiver.incoming.len() >= BUFFER_BYTES => {
                return Ok(Delivery::Stalled);
            }
            (Some(receiver), Segment::Data(bytes)) => receiver.incoming.extend(bytes),
            (Some(receiver), Segment::Fin) => receiver.has_received_fin = true,
            (Some(_), _) => return Ok(Delivery::Done),
        }
        self.notify(remote);
        Ok(Delivery::Done)
    }

    fn handshake(&mut self, id: ObjectId, destination: Host) -> Result<Delivery> {
        let Socket { host, local: from, peer, .. } = *self.socket(id)?;
        let to = peer.ok_or(ENOTCONN)?;
        let is_rejected = host != destination && self.host(destination).rejected_tcp_ports.contains(&to.port());
        let Some(listener_id) = self.bound_socket(destination, Protocol::Tcp, to).filter(|_| !is_rejected) else {
            return Ok(Delivery::Reset);
        };
        let listener = self.socket(listener_id)?;
        let state = State::Connection(Connection { remote: Some(id), ..Connection::default() });
        let options = listener.options.clone();
        let accepted =
            Socket { local: to, peer: Some(from), options, ..Socket::new(destination, listener.is_v6, state) };
        let accepted = self.add_object(Object::Socket(Box::new(accepted)));
        if let State::Listening(backlog) = &mut self.socket(listener_id)?.state {
            backlog.push_back(accepted);
        }
        self.connection(id)?.remote = Some(accepted);
        self.notify(listener_id);
        self.notify(id);
        self.arm_keepalive(accepted)?;
        Ok(Delivery::Done)
    }

    fn acknowledge(&mut self, id: ObjectId, segment: &Segment) -> Result<()> {
        let connection = self.connection(id)?;
        connection.stalled = None;
        if let Segment::Data(bytes) = segment {
            let was_full = connection.outgoing_bytes == BUFFER_BYTES;
            connection.outgoing_bytes -= bytes.len();
            if was_full {
                self.notify(id);
            }
        }
        self.arm_keepalive(id)
    }

    fn retransmit_later(&mut self, id: ObjectId, segment: Segment) -> Result<()> {
        let now = self.now;
        let socket = self.socket(id)?;
        let interval = socket.option(IPPROTO_TCP, TCP_KEEPINTVL).unwrap_or(KEEPALIVE_INTERVAL_SECONDS);
        let probes = socket.option(IPPROTO_TCP, TCP_KEEPCNT).unwrap_or(KEEPALIVE_PROBES);
        let (first_pause, default_timeout) = match segment {
            Segment::Syn => (SYN_RETRANSMISSION, SYN_TIMEOUT),
            Segment::Keepalive => (RETRANSMISSION, Duration::from_secs(interval.into()) * probes),
            _ => (RETRANSMISSION, DATA_TIMEOUT),
        };
        let user_timeout = socket.option(IPPROTO_TCP, TCP_USER_TIMEOUT).map(|ms| Duration::from_millis(ms.into()));
        let connection = self.connection(id)?;
        let (since, attempts) = connection.stalled.unwrap_or((now, 0));
        let deadline = since + user_timeout.unwrap_or(default_timeout);
        if now >= deadline {
            self.fail(id, ETIMEDOUT);
            return Ok(());
        }
        connection.stalled = Some((since, attempts + 1));
        connection.outgoing.push_front((now, segment));
        let pause = first_pause.saturating_mul(2_u32.saturating_pow(attempts)).min(RETRANSMISSION_MAX);
        self.transmit_at(id, deadline.min(now + pause))
    }

    /// Starts the idle time of a connection anew, if it has keepalives.
    pub(crate) fn arm_keepalive(&mut self, id: ObjectId) -> Result<()> {
        let socket = self.socket(id)?;
        let idle = socket.option(IPPROTO_TCP, TCP_KEEPIDLE).unwrap_or(KEEPALIVE_IDLE_SECONDS);
        if socket.option(SOL_SOCKET, SO_KEEPALIVE).is_some() && matches!(socket.state, State::Connection(_)) {
            let key = self.scheduler.schedule(self.now + Duration::from_secs(idle.into()), Event::Keepalive(id));
            let replaced = self.connection(id)?.keepalive.replace(key);
            self.scheduler.cancel(replaced);
        }
        Ok(())
    }

    pub(crate) fn send_keepalive(&mut self, id: ObjectId) {
        if self.connection(id).is_ok_and(|it| it.outgoing.is_empty() && !it.has_failed) {
            self.enqueue(id, Segment::Keepalive).expect("a connection");
        }
    }
}

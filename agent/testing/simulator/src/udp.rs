//! UDP: packets that may be lost, duplicated and reordered.

use std::net::SocketAddr;

use libc::{EAGAIN, ECONNREFUSED, EDESTADDRREQ, EMSGSIZE, ENOTCONN, EPERM};
use rand::RngExt;

use crate::descriptors::ObjectId;
use crate::host::Host;
use crate::kernel::{Kernel, Result};
use crate::network::{Chain, Protocol, Socket, State};
use crate::scheduler::Event;

const PAYLOAD_BYTES_MAX: usize = 65_507;
/// The packets that wait at one socket. Further ones are dropped.
const RECEIVED_MAX: usize = 1_024;

#[derive(Clone)]
pub(crate) struct Datagram {
    sender: ObjectId,
    from: SocketAddr,
    to: SocketAddr,
    destination: Host,
    is_rejected: bool,
    payload: Vec<u8>,
}

impl Kernel {
    pub(crate) fn send_datagram(&mut self, id: ObjectId, to: Option<SocketAddr>, payload: &[u8]) -> Result<usize> {
        let Socket { host, peer, .. } = *self.socket(id)?;
        let to = to.or(peer).ok_or(EDESTADDRREQ)?;
        if payload.len() > PAYLOAD_BYTES_MAX {
            return Err(EMSGSIZE);
        }
        let from = self.source(id, to)?;
        self.record((from, to, payload));
        let Some(destination) = self.destination(host, to.ip()) else { return Ok(payload.len()) };
        let link = self.link(host, destination);
        if link.reject.is_some_and(|reject| reject.chain == Chain::Output) {
            self.report_port_unreachable(id, to);
            return Err(EPERM);
        }
        let is_rejected = link.reject.is_some();
        let copies = if self.loses(link) { 0 } else { 1 + usize::from(self.rng.random_bool(link.duplication)) };
        for _ in 0..copies {
            let arrival = self.now + self.delay(link);
            let datagram = Datagram { sender: id, from, to, destination, is_rejected, payload: payload.to_vec() };
            self.scheduler.schedule(arrival, Event::Datagram(datagram));
        }
        Ok(payload.len())
    }

    pub(crate) fn deliver_datagram(&mut self, datagram: Datagram) {
        let Datagram { sender, from, to, destination, is_rejected, payload } = datagram;
        let Some(receiver) = self.bound_socket(destination, Protocol::Udp, to).filter(|_| !is_rejected) else {
            return self.report_port_unreachable(sender, to);
        };
        if let Ok(Socket { state: State::Datagrams(received), peer, .. }) = self.socket(receiver)
            && peer.is_none_or(|peer| peer == from)
            && received.len() < RECEIVED_MAX
        {
            received.push_back((from, payload));
            self.notify(receiver);
        }
    }

    /// Only a connected socket learns of ICMP's "port unreachable".
    fn report_port_unreachable(&mut self, sender: ObjectId, to: SocketAddr) {
        if let Ok(socket) = self.socket(sender)
            && socket.peer == Some(to)
        {
            socket.error = Some(ECONNREFUSED);
            self.notify(sender);
        }
    }

    pub(crate) fn receive_datagram(&mut self, id: ObjectId, into: &mut [u8]) -> Result<(usize, SocketAddr)> {
        let Socket { state: State::Datagrams(received), error, .. } = self.socket(id)? else { return Err(ENOTCONN) };
        let (from, payload) = received.pop_front().ok_or_else(|| error.take().unwrap_or(EAGAIN))?;
        let length = payload.len().min(into.len());
        into[..length].copy_from_slice(&payload[..length]);
        Ok((length, from))
    }
}

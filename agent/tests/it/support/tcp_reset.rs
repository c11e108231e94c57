//! Builds the packets with which a firewall resets a TCP connection. Pure.

use std::collections::BTreeMap;

const IP_HEADER_BYTES: usize = 20;
const TCP_HEADER_BYTES: u8 = 20;
const TCP: u8 = 6;
const FIN: u8 = 0x01;
const SYN: u8 = 0x02;
const RST: u8 = 0x04;
const ACK: u8 = 0x10;

/// The last packet of each open connection in one direction, by its ports. It is kept because an idle connection sends
/// no packet from which a reset could be built.
#[derive(Default)]
pub(super) struct Connections(BTreeMap<Vec<u8>, Vec<u8>>);

impl Connections {
    pub(super) fn track(&mut self, packet: &[u8]) {
        let Some(flags) = tcp_flags(packet) else { return };
        let ports = &packet[IP_HEADER_BYTES..][..4];
        if flags & (FIN | RST) != 0 {
            self.0.remove(ports);
        } else if let Some(last) = self.0.get_mut(ports) {
            packet.clone_into(last);
        } else if flags & SYN != 0 {
            self.0.insert(ports.to_vec(), packet.to_vec());
        }
    }

    pub(super) fn into_resets(self) -> impl Iterator<Item = Resets> {
        self.0.into_values().filter_map(|packet| resets(&packet))
    }
}

pub(super) struct Resets {
    pub(super) to_sender: Vec<u8>,
    pub(super) to_receiver: Vec<u8>,
}

/// Returns the TCP resets to deliver to both ends in place of an IPv4 packet without options. Returns `None` if the
/// packet is not TCP, or is a reset itself.
pub(super) fn resets(packet: &[u8]) -> Option<Resets> {
    let flags = tcp_flags(packet).filter(|flags| flags & RST == 0)?;
    let (ip, tcp) = packet.split_at(IP_HEADER_BYTES);
    let sender = Endpoint { address: &ip[12..16], port: &tcp[0..2] };
    let receiver = Endpoint { address: &ip[16..20], port: &tcp[2..4] };
    let sequence = u32::from_be_bytes(tcp[4..8].try_into().ok()?);
    let acknowledged = u32::from_be_bytes(tcp[8..12].try_into().ok()?);
    // A connection is refused only by a reset that acknowledges its SYN.
    let next_sequence = sequence.wrapping_add(u32::from(flags & SYN != 0));
    Some(Resets {
        to_sender: reset(&receiver, &sender, acknowledged, next_sequence),
        to_receiver: reset(&sender, &receiver, sequence, acknowledged),
    })
}

fn tcp_flags(packet: &[u8]) -> Option<u8> {
    let flags = *packet.get(IP_HEADER_BYTES + 13)?;
    (packet[9] == TCP).then_some(flags)
}

struct Endpoint<'a> {
    address: &'a [u8],
    port: &'a [u8],
}

fn reset(from: &Endpoint<'_>, to: &Endpoint<'_>, sequence: u32, acknowledged: u32) -> Vec<u8> {
    // Version 4, 40 bytes in all, a time to live of 64.
    let mut ip = [&[0x45, 0, 0, 40, 0, 0, 0, 0, 64, TCP, 0, 0][..], from.address, to.address].concat();
    let ip_checksum = checksum(&ip);
    ip[10..12].copy_from_slice(&ip_checksum);

    let mut tcp = [from.port, to.port, &sequence.to_be_bytes(), &acknowledged.to_be_bytes()].concat();
    tcp.extend([(TCP_HEADER_BYTES / 4) << 4, RST | ACK]);
    tcp.resize(TCP_HEADER_BYTES.into(), 0);
    let tcp_checksum = checksum(&[from.address, to.address, &[0, TCP, 0, TCP_HEADER_BYTES], &tcp].concat());
    tcp[16..18].copy_from_slice(&tcp_checksum);
    [ip, tcp].concat()
}

/// The Internet checksum (RFC 1071) of an even number of bytes.
fn checksum(bytes: &[u8]) -> [u8; 2] {
    let words = bytes.chunks(2).map(|pair| u16::from_be_bytes([pair[0], pair[1]]));
    let sum = words.fold(0_u16, |sum, word| {
        let (sum, carries) = sum.overflowing_add(word);
        sum + u16::from(carries)
    });
    (!sum).to_be_bytes()
}

//! Reads routes and links by `rtnetlink(7)`. `/proc/net/route` shows a multipath route as a plain one, and
//! `/sys/class/net` may belong to another network namespace.

use std::collections::BTreeMap;
use std::os::fd::AsRawFd;

use nix::libc::{
    AF_INET, AF_UNSPEC, IFLA_ADDRESS, IFLA_IFNAME, IFLA_MTU, NLM_F_DUMP, NLM_F_REQUEST, NLMSG_MIN_TYPE, RT_TABLE_MAIN,
    RTA_GATEWAY, RTA_MULTIPATH, RTA_OIF, RTM_GETLINK, RTM_GETROUTE, RTN_UNICAST,
};
use nix::sys::socket::{AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, recv, send, socket};

use crate::{DefaultRoute, Link};

const RTA_NH_ID: u16 = 30;
/// The sizes of `nlmsghdr`, `rtmsg`, `ifinfomsg` and `rtattr`.
const MESSAGE_HEADER: usize = 16;
const ROUTE_HEADER: usize = 12;
const LINK_HEADER: usize = 16;
const ATTRIBUTE_HEADER: usize = 4;
/// The kernel puts at most 32 KiB into one datagram of a dump.
const DATAGRAM_BYTES_MAX: usize = 32 << 10;

/// Returns the default routes of the main table with their interfaces, the lowest metric first.
pub(super) fn default_routes() -> Option<Vec<(u32, DefaultRoute)>> {
    dump(&dump_request(RTM_GETROUTE, AF_INET, ROUTE_HEADER), parse_default_route)
}

/// Returns the links by their names.
pub(super) fn links() -> Option<BTreeMap<String, Link>> {
    dump(&dump_request(RTM_GETLINK, AF_UNSPEC, LINK_HEADER), parse_link).map(BTreeMap::from_iter)
}

/// Sends the request, and returns the results of `parse` for the messages of the answer.
fn dump<T>(request: &[u8], parse: fn(&[u8]) -> Option<T>) -> Option<Vec<T>> {
    let protocol = SockProtocol::NetlinkRoute;
    let socket = socket(AddressFamily::Netlink, SockType::Raw, SockFlag::SOCK_CLOEXEC, protocol).ok()?;
    send(socket.as_raw_fd(), request, MsgFlags::empty()).ok()?;
    let mut found = Vec::new();
    let mut datagram = vec![0; DATAGRAM_BYTES_MAX];
    loop {
        // The kernel writes each datagram before it is asked for, so there is nothing to wait for.
        let length = recv(socket.as_raw_fd(), &mut datagram, MsgFlags::MSG_DONTWAIT).ok()?;
        let mut messages = &datagram[..length];
        while !messages.is_empty() {
            let length = u32_at(messages, 0)? as usize;
            // The lower types mark the end of the dump, or an error.
            if i32::from(u16_at(messages, 4)?) < NLMSG_MIN_TYPE {
                return Some(found);
            }
            found.extend(parse(messages.get(MESSAGE_HEADER..length)?));
            messages = after(messages, length);
        }
    }
}

fn dump_request(kind: u16, family: i32, header_bytes: usize) -> Vec<u8> {
    let mut request = vec![0; MESSAGE_HEADER + header_bytes];
    let length = request.len() as u32;
    request[..4].copy_from_slice(&length.to_ne_bytes());
    request[4..6].copy_from_slice(&kind.to_ne_bytes());
    request[6..8].copy_from_slice(&((NLM_F_REQUEST | NLM_F_DUMP) as u16).to_ne_bytes());
    request[MESSAGE_HEADER] = family as u8;
    request
}

fn parse_default_route(route: &[u8]) -> Option<(u32, DefaultRoute)> {
    let (header, attributes) = route.split_first_chunk::<ROUTE_HEADER>()?;
    let [_, prefix, _, type_of_service, table, _, _, kind, ..] = *header;
    if (prefix, table, kind) != (0, RT_TABLE_MAIN, RTN_UNICAST) {
        return None;
    }
    let has = |wanted| attribute(attributes, wanted).is_some();
    let is_plain = has(RTA_GATEWAY) && !has(RTA_NH_ID) && type_of_service == 0;
    let interface = match attribute(attributes, RTA_MULTIPATH) {
        // The first `rtnexthop` has its interface after a length, flags and a weight.
        Some(paths) => u32_at(paths, 4)?,
        None => u32_at(attribute(attributes, RTA_OIF)?, 0)?,
    };
    Some((interface, if is_plain { DefaultRoute::Plain } else { DefaultRoute::Other }))
}

fn parse_link(link: &[u8]) -> Option<(String, Link)> {
    let attributes = link.get(LINK_HEADER..)?;
    let name = String::from_utf8_lossy(attribute(attributes, IFLA_IFNAME)?).trim_end_matches('\0').to_owned();
    // Consul: neither zeros nor the IP address that a tunnel reports here count as a hardware address.
    let is_hardware = |bytes: &&[u8]| !matches!(bytes.len(), 4 | 16) && bytes.iter().any(|byte| *byte != 0);
    let bytes = attribute(attributes, IFLA_ADDRESS).filter(is_hardware).unwrap_or_default();
    let hardware_address = bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().join(":");
    let mtu = u32_at(attribute(attributes, IFLA_MTU)?, 0)?;
    Some((name, Link { index: u32_at(link, 4)?, mtu, hardware_address }))
}

fn attribute(mut attributes: &[u8], wanted: u16) -> Option<&[u8]> {
    loop {
        let length = usize::from(u16_at(attributes, 0)?);
        let value = attributes.get(ATTRIBUTE_HEADER..length)?;
        if u16_at(attributes, 2)? == wanted {
            return Some(value);
        }
        attributes = after(attributes, length);
    }
}

/// Skips a message or an attribute, with its padding.
fn after(bytes: &[u8], length: usize) -> &[u8] {
    bytes.get(length.next_multiple_of(4)..).unwrap_or_default()
}

fn u16_at(bytes: &[u8], at: usize) -> Option<u16> {
    bytes.get(at..)?.first_chunk().copied().map(u16::from_ne_bytes)
}

fn u32_at(bytes: &[u8], at: usize) -> Option<u32> {
    bytes.get(at..)?.first_chunk().copied().map(u32::from_ne_bytes)
}

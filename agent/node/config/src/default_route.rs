//! Finds the interface of this host's IPv4 default route, for address templates.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DefaultRoute {
    /// Consul: only a route that `ip route` prints as `default via GATEWAY dev NAME` decides which address comes first.
    Plain,
    /// A route with several paths, a next-hop object, a type of service, or no IPv4 gateway.
    Other,
}

/// Returns the index of the interface with the first plain default route, or else with the first other one.
#[cfg(target_os = "linux")]
pub(super) fn find() -> Option<(u32, DefaultRoute)> {
    netlink::default_routes()?.into_iter().min_by_key(|(_, kind)| *kind != DefaultRoute::Plain)
}

/// Returns the index of the interface that BSD's `route get` names.
#[cfg(not(target_os = "linux"))]
pub(super) fn find() -> Option<(u32, DefaultRoute)> {
    let route = std::process::Command::new("/sbin/route").args(["-n", "get", "default"]).output().ok()?;
    let route = String::from_utf8_lossy(&route.stdout);
    let index = nix::net::if_::if_nametoindex(parse_route_get(&route)?).ok()?;
    Some((index, DefaultRoute::Plain))
}

#[cfg(any(test, not(target_os = "linux")))]
fn parse_route_get(route: &str) -> Option<&str> {
    route.lines().find_map(|line| line.trim().strip_prefix("interface: "))
}

/// Reads routes by `rtnetlink(7)`, because `/proc/net/route` shows a multipath route as a plain one.
#[cfg(target_os = "linux")]
mod netlink {
    use std::os::fd::AsRawFd;

    use nix::libc::{
        AF_INET, NLM_F_DUMP, NLM_F_REQUEST, RT_TABLE_MAIN, RTA_GATEWAY, RTA_MULTIPATH, RTA_OIF, RTM_GETROUTE,
        RTM_NEWROUTE, RTN_UNICAST,
    };
    use nix::sys::socket::{AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, recv, send, socket};

    use super::DefaultRoute;

    const RTA_NH_ID: u16 = 30;
    /// The sizes of `nlmsghdr`, `rtmsg` and `rtattr`.
    const MESSAGE_HEADER: usize = 16;
    const ROUTE_HEADER: usize = 12;
    const ATTRIBUTE_HEADER: usize = 4;
    /// The kernel puts at most 32 KiB into one datagram of a dump.
    const DATAGRAM_BYTES_MAX: usize = 32 << 10;

    /// Returns the default routes of the main table with their interfaces, the lowest metric first.
    pub(super) fn default_routes() -> Option<Vec<(u32, DefaultRoute)>> {
        let protocol = SockProtocol::NetlinkRoute;
        let socket = socket(AddressFamily::Netlink, SockType::Raw, SockFlag::SOCK_CLOEXEC, protocol).ok()?;
        send(socket.as_raw_fd(), &dump_request(), MsgFlags::empty()).ok()?;
        let mut routes = Vec::new();
        let mut datagram = vec![0; DATAGRAM_BYTES_MAX];
        loop {
            // The kernel writes each datagram before it is asked for, so there is nothing to wait for.
            let length = recv(socket.as_raw_fd(), &mut datagram, MsgFlags::MSG_DONTWAIT).ok()?;
            let mut messages = &datagram[..length];
            while !messages.is_empty() {
                let length = u32_at(messages, 0)? as usize;
                if u16_at(messages, 4)? != RTM_NEWROUTE {
                    return Some(routes);
                }
                routes.extend(parse_default_route(messages.get(MESSAGE_HEADER..length)?));
                messages = after(messages, length);
            }
        }
    }

    fn dump_request() -> [u8; MESSAGE_HEADER + ROUTE_HEADER] {
        let mut request = [0; MESSAGE_HEADER + ROUTE_HEADER];
        let length = request.len() as u32;
        request[..4].copy_from_slice(&length.to_ne_bytes());
        request[4..6].copy_from_slice(&RTM_GETROUTE.to_ne_bytes());
        request[6..8].copy_from_slice(&((NLM_F_REQUEST | NLM_F_DUMP) as u16).to_ne_bytes());
        request[MESSAGE_HEADER] = AF_INET as u8;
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
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn route_get_names_the_interface() {
        assert_eq!(parse_route_get("    gateway: 192.168.1.1\n  interface: en0\n      flags: <UP>\n"), Some("en0"));
        assert_eq!(parse_route_get(""), None);
    }
}

//! Selects, sorts and changes lists of interfaces, and formats their attributes.
//!
//! Each entry is one address of an interface, as in go-sockaddr.

use std::cmp::Ordering;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::IpNet;
use regex_lite::Regex;

use super::error::FunctionError;
use crate::{Host, Interface};

/// Special-purpose networks. Consul includes all of 2001::/16, though RFC 6890 only reserves 2001::/23.
const RFC_6890: &str = "0.0.0.0/8 10.0.0.0/8 100.64.0.0/10 127.0.0.0/8 169.254.0.0/16 172.16.0.0/12 192.0.0.0/24 \
                        192.0.2.0/24 192.88.99.0/24 192.168.0.0/16 198.18.0.0/15 198.51.100.0/24 203.0.113.0/24 \
                        240.0.0.0/4 ::1/128 ::/128 64:ff9b::/96 ::ffff:0:0/96 100::/64 2001::/16 2002::/16 fc00::/7 \
                        fe80::/10";

/// The special-purpose networks that routers do not forward.
const NOT_FORWARDED: &str = "0.0.0.0/8 127.0.0.0/8 169.254.0.0/16 192.0.0.0/24 192.0.2.0/24 198.51.100.0/24 \
                             203.0.113.0/24 240.0.0.0/4 ::1/128 ::/128 ::ffff:0:0/96 2001:db8::/32 2001:10::/28 \
                             fe80::/10";

const RFC_3330: &str = "0.0.0.0/8 10.0.0.0/8 127.0.0.0/8 169.254.0.0/16 172.16.0.0/12 192.0.2.0/24 192.88.99.0/24 \
                        192.168.0.0/16 198.18.0.0/15 224.0.0.0/4 240.0.0.0/4";

/// The networks of each RFC for `include "rfc"`. Consul: they are go-sockaddr's even where the RFC has others, and the
/// last number is no RFC.
const RFCS: &[(&str, &str)] = &[
    ("919", "255.255.255.255/32"),
    ("1112", "224.0.0.0/4"),
    ("1122", "0.0.0.0/8 127.0.0.0/8"),
    ("1918", "10.0.0.0/8 172.16.0.0/12 192.168.0.0/16"),
    ("2544", "198.18.0.0/15"),
    ("2765", "::ffff:0:0/96"),
    ("2928", "2001::/16"),
    ("3056", "2002::/16"),
    ("3068", "192.88.99.0/24 2002:c058:6301::/120"),
    ("3171", "224.0.0.0/4"),
    ("3330", RFC_3330),
    ("3849", "2001:db8::/32"),
    ("3927", "169.254.0.0/16"),
    ("4038", "::ffff:0:0/96"),
    ("4193", "fc00::/7"),
    ("4291", "::/96 ::ffff:0:0/96 fe80::/10 fec0::/10 ff00::/8"),
    ("4380", "2001::/32"),
    ("4773", "2001::/23"),
    ("4843", "2001:10::/28"),
    ("5180", "2001:200::/48"),
    ("5735", "192.0.2.0/24 198.18.0.0/15 198.51.100.0/24 203.0.113.0/24"),
    ("5737", "192.0.2.0/24 198.51.100.0/24 203.0.113.0/24"),
    ("6052", "64:ff9b::/96"),
    ("6333", "192.0.0.0/29"),
    ("6598", "100.64.0.0/10"),
    ("6666", "100::/64"),
    ("6890", RFC_6890),
    ("7335", "192.0.0.0/29"),
    ("4294967295", NOT_FORWARDED),
];

/// Interface flags of `netdevice(7)`, in the order in which `attr "flags"` prints them.
const FLAGS: &[(&str, u32)] =
    &[("up", 0x1), ("loopback", 0x8), ("broadcast", 0x2), ("point-to-point", 0x10), ("multicast", MULTICAST)];
const MULTICAST: u32 = if cfg!(target_os = "macos") { 0x8000 } else { 0x1000 };

fn is_in(blocks: &str, addr: IpAddr) -> bool {
    blocks.split(' ').flat_map(str::parse::<IpNet>).any(|block| block.contains(&addr))
}

pub(super) fn is_forwardable(addr: IpAddr) -> bool {
    !is_in(NOT_FORWARDED, addr)
}

/// The addresses of the interface with the default route, even with one that Consul does not recognise and fails for.
pub(super) fn default(host: &Host) -> Vec<Interface> {
    host.interfaces.iter().filter(|one| one.default_route.is_some()).cloned().collect()
}

pub(super) fn private(host: &Host) -> Vec<Interface> {
    up(by_range(host, true))
}

pub(super) fn public(host: &Host) -> Vec<Interface> {
    up(by_range(host, false))
}

/// Keeps the interfaces that are up, and sorts the interface of the default route first. Consul does this for
/// `GetPrivateInterfaces`, but not for `GetPrivateIPs`.
fn up(mut list: Vec<Interface>) -> Vec<Interface> {
    list.retain(Interface::is_up);
    list.sort_by_key(|one| !one.is_preferred());
    list
}

/// Returns the host's forwardable addresses that are private or, without `is_private`, those that are public. The
/// widest network comes first.
pub(super) fn by_range(host: &Host, is_private: bool) -> Vec<Interface> {
    let wanted = |one: &&Interface| is_forwardable(one.addr) && is_in(RFC_6890, one.addr) == is_private;
    widest_first(host.interfaces.iter().filter(wanted).cloned().collect())
}

/// Interfaces whose name matches the pattern. The widest network comes first.
pub(super) fn named(pattern: &str, host: &Host) -> Result<Vec<Interface>, FunctionError> {
    let matches = matcher("name", pattern)?;
    Ok(widest_first(host.interfaces.iter().filter(|one| matches(one)).cloned().collect()))
}

/// Sorts IPv4 before IPv6, and shorter prefixes first.
fn widest_first(mut list: Vec<Interface>) -> Vec<Interface> {
    list.sort_by_key(|one| (one.addr.is_ipv6(), one.prefix));
    list
}

/// Sorts by criteria such as `default,-type,size`.
pub(super) fn sort(mut list: Vec<Interface>, by: &str) -> Result<Vec<Interface>, FunctionError> {
    let mut criteria = Vec::new();
    for text in by.split(',') {
        let criterion = text.trim().to_lowercase();
        let (is_descending, name) = match criterion.strip_prefix('-') {
            Some(name) => (true, name),
            None => (false, criterion.strip_prefix('+').unwrap_or(&criterion)),
        };
        let compare: fn(&Interface, &Interface) -> Ordering = match name {
            // Addresses and prefix lengths are only comparable within one address family.
            "address" => |a, b| a.addr.cmp(&b.addr),
            "size" => |a, b| a.prefix.cmp(&b.prefix),
            "default" => |a, b| b.is_preferred().cmp(&a.is_preferred()),
            "name" => |a, b| a.name.cmp(&b.name),
            "port" => |_, _| Ordering::Equal,
            "private" => |a, b| is_in(RFC_6890, b.addr).cmp(&is_in(RFC_6890, a.addr)),
            "type" => |a, b| a.addr.is_ipv6().cmp(&b.addr.is_ipv6()),
            _ => return Err(FunctionError::UnknownSortType(text.to_owned())),
        };
        criteria.push((matches!(name, "address" | "size"), is_descending, compare));
    }
    list.sort_by(|a, b| {
        let each = criteria.iter().map(|(within_family, is_descending, compare)| {
            let order = compare(a, b);
            let order = if *is_descending { order.reverse() } else { order };
            let family = a.addr.is_ipv6().cmp(&b.addr.is_ipv6());
            if *within_family { family.then(order) } else { order }
        });
        each.fold(Ordering::Equal, Ordering::then)
    });
    Ok(list)
}

type Matcher = Box<dyn Fn(&Interface) -> bool>;

/// Returns the filter for `include` and `exclude`. `|` separates several values, of which one has to match.
pub(super) fn matcher(selector: &str, value: &str) -> Result<Matcher, FunctionError> {
    let each = || value.split('|').map(str::trim);
    match &*selector.to_lowercase() {
        kind @ ("name" | "address") => {
            let is_name = kind == "name";
            let pattern = Regex::new(value).map_err(|cause| FunctionError::InvalidPattern {
                selector: kind.to_owned(),
                pattern: value.to_owned(),
                cause,
            })?;
            Ok(Box::new(
                move |one| if is_name { pattern.is_match(&one.name) } else { pattern.is_match(&one.addr.to_string()) },
            ))
        }
        "flag" | "flags" => {
            let mut bits = 0;
            let mut scopes = Vec::new();
            for name in each().map(str::to_lowercase) {
                match FLAGS.iter().find(|(known, _)| *known == name) {
                    Some((_, bit)) => bits |= bit,
                    None if SCOPES.contains(&&*name) => scopes.push(name),
                    None => return Err(FunctionError::UnknownFlag(name)),
                }
            }
            // Consul: an interface matches if it has all requested interface flags, or if its address has one of the
            // requested [`SCOPES`].
            let has = move |one: &Interface| bits != 0 && one.flags & bits == bits;
            Ok(Box::new(move |one| has(one) || scopes.iter().any(|scope| is_of_scope(one, scope))))
        }
        "network" => {
            let single = |text: &str| text.parse::<IpAddr>().ok().map(IpNet::from);
            let block = |text: &str| text.parse::<IpNet>().ok().or_else(|| single(text));
            let blocks: Result<Vec<_>, _> =
                each().map(|text| block(text).ok_or_else(|| FunctionError::InvalidNetwork(text.to_owned()))).collect();
            let blocks = blocks?;
            Ok(Box::new(move |one| blocks.iter().any(|block| block.contains(&one.addr))))
        }
        "port" => {
            let is_any = value == "0";
            Ok(Box::new(move |_| is_any))
        }
        "rfc" | "rfcs" => {
            let known = |text: &str| RFCS.iter().find(|(number, _)| *number == text).map(|(_, blocks)| *blocks);
            let lists: Result<Vec<_>, _> =
                each().map(|text| known(text).ok_or_else(|| FunctionError::UnknownRfc(text.to_owned()))).collect();
            let lists = lists?;
            Ok(Box::new(move |one| lists.iter().any(|blocks| is_in(blocks, one.addr))))
        }
        "size" => {
            let prefix: u8 = value.parse().map_err(|_| FunctionError::InvalidSize(value.to_owned()))?;
            Ok(Box::new(move |one| one.prefix == prefix))
        }
        "type" => {
            let types: Vec<String> = each().map(str::to_lowercase).collect();
            if let Some(unknown) = types.iter().find(|one| !matches!(&***one, "ip" | "ipv4" | "ipv6" | "unix")) {
                return Err(FunctionError::UnknownType(unknown.clone()));
            }
            Ok(Box::new(move |one| types.iter().any(|name| name == "ip" || *name == family(one).to_lowercase())))
        }
        _ => Err(FunctionError::UnknownSelector(selector.to_owned())),
    }
}

pub(super) fn family(one: &Interface) -> &'static str {
    if one.addr.is_ipv4() { "IPv4" } else { "IPv6" }
}

/// The values of the selector `flags` that are not interface flags of the kernel: properties of the address, and
/// `down`.
const SCOPES: &[&str] = &[
    "down",
    "forwardable",
    "global unicast",
    "interface-local multicast",
    "link-local multicast",
    "link-local unicast",
    "unspecified",
];

fn is_of_scope(one: &Interface, scope: &str) -> bool {
    let is_link_local = match one.addr {
        IpAddr::V4(addr) => addr.is_link_local(),
        IpAddr::V6(addr) => addr.is_unicast_link_local(),
    };
    match scope {
        "down" => !one.is_up(),
        "forwardable" => is_forwardable(one.addr),
        "global unicast" => {
            let is_local = one.addr.is_loopback() || one.addr.is_multicast() || one.addr.is_unspecified();
            !(is_local || is_link_local || one.addr == Ipv4Addr::BROADCAST)
        }
        "link-local unicast" => is_link_local,
        "unspecified" => one.addr.is_unspecified(),
        // Interfaces have no multicast addresses.
        _ => false,
    }
}

/// An address as a number, for arithmetic on both families.
#[derive(Clone, Copy)]
struct Bits {
    value: u128,
    width: u32,
}

impl Bits {
    fn of(addr: IpAddr) -> Bits {
        match addr {
            IpAddr::V4(addr) => Bits { value: addr.to_bits().into(), width: 32 },
            IpAddr::V6(addr) => Bits { value: addr.to_bits(), width: 128 },
        }
    }

    fn at(self, value: u128) -> IpAddr {
        match self.width {
            32 => Ipv4Addr::from_bits(value as u32).into(),
            _ => Ipv6Addr::from_bits(value).into(),
        }
    }

    /// The mask of the bits after a prefix.
    fn host_mask(self, prefix: u8) -> u128 {
        let count = self.width.saturating_sub(prefix.into());
        1_u128.checked_shl(count).map_or(u128::MAX, |end| end - 1)
    }
}

/// Implements the template function `math`. The operation `address` adds `value` to the address, `network` counts from
/// the first or last address of its network, and `mask` applies a prefix length.
pub(super) fn math(one: &mut Interface, operation: &str, value: &str) -> Result<(), FunctionError> {
    let bits = Bits::of(one.addr);
    let hosts = bits.host_mask(one.prefix);
    let by = || {
        let is_signed = value.starts_with(['+', '-']);
        let number = if is_signed { value.parse::<i64>().ok() } else { None };
        number.ok_or_else(|| FunctionError::NotSigned { operation: operation.to_owned(), value: value.to_owned() })
    };
    one.addr = match operation {
        "address" => bits.at(bits.value.wrapping_add_signed(by()?.into()) & bits.host_mask(0)),
        "network" => bits.at((bits.value & !hosts) | (0_u128.wrapping_add_signed(by()?.into()) & hosts)),
        "mask" => {
            let prefix: u8 =
                value.parse().ok().filter(|n| u32::from(*n) <= bits.width).ok_or(FunctionError::InvalidMask)?;
            let network = bits.at(bits.value & !bits.host_mask(prefix));
            one.prefix = one.prefix.min(prefix);
            network
        }
        _ => return Err(FunctionError::UnknownOperation(operation.to_owned())),
    };
    Ok(())
}

/// Formats the address with its prefix length, unless its network has no other address.
pub(super) fn with_prefix(one: &Interface) -> String {
    let is_alone = Bits::of(one.addr).host_mask(one.prefix) == 0;
    if is_alone { one.addr.to_string() } else { format!("{}/{}", one.addr, one.prefix) }
}

/// Formats the flags as Go does, which writes `pointtopoint` without the hyphens of the selector.
pub(super) fn flags(one: &Interface) -> String {
    let set = FLAGS.iter().filter(|(_, bit)| one.flags & bit != 0).map(|(name, _)| name.replace('-', ""));
    set.collect::<Vec<_>>().join("|")
}

/// Formats one attribute.
pub(super) fn attribute(one: &Interface, name: &str) -> Result<String, FunctionError> {
    let bits = Bits::of(one.addr);
    let hosts = bits.host_mask(one.prefix);
    let first = bits.value & !hosts;
    let last = bits.value | hosts;
    // Hosts cannot use the first and the last address of an IPv4 network.
    let ends = u128::from(bits.width == 32 && hosts > 1);
    Ok(match &*name.to_lowercase() {
        "address" | "host" => one.addr.to_string(),
        "name" => one.name.clone(),
        "string" => with_prefix(one),
        "type" => family(one).to_owned(),
        "flags" => flags(one),
        "binary" => format!("{:01$b}", bits.value, bits.width as usize),
        "hex" => format!("{:01$x}", bits.value, bits.width as usize / 4),
        "octets" => {
            let octets = bits.value.to_be_bytes().map(|octet| octet.to_string());
            octets[octets.len() - bits.width as usize / 8..].join(" ")
        }
        "uint32" if one.addr.is_ipv4() => bits.value.to_string(),
        "uint128" if one.addr.is_ipv6() => bits.value.to_string(),
        "network" => bits.at(first).to_string(),
        "broadcast" if one.addr.is_ipv4() => bits.at(last).to_string(),
        "first_usable" => bits.at(first + ends).to_string(),
        "last_usable" => bits.at(last - ends).to_string(),
        "netmask" => bits.at(!hosts & bits.host_mask(0)).to_string(),
        "mask_bits" => one.prefix.to_string(),
        "size" => hosts.saturating_add(1).to_string(),
        "port" => "0".to_owned(),
        _ => return Err(FunctionError::UnknownAttribute(name.to_owned())),
    })
}

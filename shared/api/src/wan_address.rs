//! The choice of the WAN address among the tagged addresses of a node or service.

use std::net::Ipv6Addr;

/// The tags of WAN addresses, each with its counterpart for the LAN.
pub const WAN: (&str, &str) = ("wan", "lan");
const WAN_IPV4: (&str, &str) = ("wan_ipv4", "lan_ipv4");
const WAN_IPV6: (&str, &str) = ("wan_ipv6", "lan_ipv6");

/// Chooses the tag with the WAN address of a node or service whose address is `own`.
///
/// An agent fills the WAN tags that nobody has set with copies of LAN addresses, so a tag that is no copy wins. Among
/// those, the tag of the address's IP family overrides `wan`, and that of the other family comes last.
pub fn wan_tag<'a>(own: &'a str, tagged: impl Fn(&str) -> Option<&'a str>) -> Option<&'static str> {
    let address = |tag: &str| tagged(tag).filter(|address| !address.is_empty());
    let is_ipv6 = address(WAN.0).unwrap_or(own).parse::<Ipv6Addr>().is_ok();
    let order = if is_ipv6 { [WAN_IPV6, WAN, WAN_IPV4] } else { [WAN_IPV4, WAN, WAN_IPV6] };
    let is_no_copy = |&(wan, lan): &(&str, &str)| address(wan).is_some_and(|it| it != own && Some(it) != address(lan));
    let (tag, _) = order.into_iter().find(is_no_copy).unwrap_or(WAN);
    address(tag).and(Some(tag))
}

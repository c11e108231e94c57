//! PURE: parses the name of a query into the lookup that it stands for.
//!
//! Names are Consul's (`web.service.consul`, `web1.node.dc1.consul`), RFC 2782's (`_web._tcp.service.consul`), or in
//! the reverse trees `in-addr.arpa` and `ip6.arpa`.

use std::net::{IpAddr, Ipv6Addr};

use hex::FromHex;
use hickory_proto::rr::RecordType;

use super::domain::{Label, Name};

/// The zones that this agent is authoritative for.
#[derive(Clone, Debug)]
pub(super) struct Zone {
    /// The labels of the domain in lower case.
    domain: Vec<String>,
    alt_domain: Option<Vec<String>>,
    /// The domain as text: `consul.`
    text: String,
    alt_text: String,
    datacenter: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Lookup {
    /// The SOA record of the domain, for any name in it.
    StartOfAuthority,
    /// The NS records of the domain, for any name in it.
    NameServers,
    /// AXFR, which is not implemented.
    ZoneTransfer,
    Service {
        service: String,
        tag: Option<String>,
        /// The name of one of the service's ports, if the query selects one.
        port: Option<String>,
        datacenter: String,
    },
    Node {
        node: String,
        datacenter: String,
    },
    /// `0a000001.addr.dc1.consul`, a name that contains its answer.
    Address(IpAddr),
    /// A prepared query, by its name or ID.
    PreparedQuery {
        name: String,
        datacenter: String,
    },
    /// A service of the mesh. These are not supported, so none exist.
    Unsupported {
        datacenter: String,
    },
    /// A reverse lookup below `in-addr.arpa` or `ip6.arpa`. `None` if the name does not spell a complete IP address.
    Reverse(Option<IpAddr>),
    /// A name in the domain that has no meaning.
    Invalid,
    /// A name outside the domains.
    OutsideZone,
}

impl Zone {
    pub(super) fn new(domain: &str, alt_domain: Option<&str>, datacenter: &str) -> Self {
        let domain = labels(domain);
        let alt_domain = alt_domain.map(labels).filter(|labels| !labels.is_empty());
        let text = |labels: &[String]| labels.iter().map(|label| format!("{label}.")).collect();
        Self {
            text: text(&domain),
            alt_text: text(alt_domain.as_deref().unwrap_or_default()),
            domain,
            alt_domain,
            datacenter: datacenter.to_owned(),
        }
    }

    /// Returns the domain for the names in the answer to `name`, with its final dot. That is `alt_domain` for a query
    /// in it, and otherwise the main domain.
    pub(super) fn domain_of(&self, name: &Name) -> &str {
        let Some(alt_domain) = &self.alt_domain else { return &self.text };
        let name = name.to_lowercase();
        let labels = name.labels_as_text();
        let is_alternative = self.strip_domain(&labels).is_some_and(|rest| labels[rest.len()..].iter().eq(alt_domain));
        if is_alternative { &self.alt_text } else { &self.text }
    }

    /// The name of a service in the main domain. None if DNS cannot express it.
    pub(super) fn service_name(&self, service: &str) -> Option<Name> {
        Name::from_parts(&[service, "service", &self.text])
    }

    /// The part of a name before the domain, with a final dot, as logs show it.
    pub(super) fn subdomain(&self, name: &Name) -> String {
        let name = name.to_lowercase();
        self.strip_domain(&name.labels_as_text()).map_or_else(String::new, |rest| rest.join(".") + ".")
    }

    /// Whether a name found in the catalog is in one of the domains.
    pub(super) fn contains(&self, text: &str) -> bool {
        Name::from_parts(&[text]).is_some_and(|name| self.is_subdomain(&name))
    }

    /// Whether a name is below one of the domains.
    pub(super) fn is_subdomain(&self, name: &Name) -> bool {
        let name = name.to_lowercase();
        self.strip_domain(&name.labels_as_text()).is_some_and(|rest| !rest.is_empty())
    }

    pub(super) fn parse(&self, name: &Name, record_type: RecordType) -> Lookup {
        let name = name.to_lowercase();
        let labels = name.labels_as_text();
        let Some(rest) = self.strip_domain(&labels) else {
            let under_arpa = labels.last().is_some_and(|label| label == "arpa");
            return if under_arpa { Lookup::Reverse(reverse_address(&labels)) } else { Lookup::OutsideZone };
        };
        match record_type {
            RecordType::SOA => Lookup::StartOfAuthority,
            RecordType::NS => Lookup::NameServers,
            RecordType::AXFR => Lookup::ZoneTransfer,
            _ => self.parse_subdomain(rest, record_type).unwrap_or(Lookup::Invalid),
        }
    }

    /// Whether only recursors can answer for this name.
    pub(super) fn is_outside(&self, name: &Name) -> bool {
        matches!(self.parse(name, RecordType::SOA), Lookup::OutsideZone)
    }

    /// Whether other names may end in this one. It then exists even without records (RFC 8020): resolvers that
    /// minimise their queries ask for it first, and stop at NXDOMAIN.
    pub(super) fn has_names_below(&self, name: &Name, datacenter: &str) -> bool {
        let name = name.to_lowercase();
        let labels = name.labels_as_text();
        let Some(rest) = self.strip_domain(&labels) else { return is_reverse_network(&labels) };
        let rest: Vec<&str> = rest.iter().map(|label| &**label).collect();
        let mut rest = rest.strip_suffix(&[datacenter]).unwrap_or(&rest);
        for pair in [[datacenter, "dc"], ["default", "ap"], ["default", "ns"]] {
            rest = rest.strip_suffix(&pair).unwrap_or(rest);
        }
        match *rest {
            [] | ["service" | "node" | "addr" | "query" | "dc" | "ap" | "ns" | "port"] => true,
            [_, "port"] | ["service", _, "port"] => true,
            // These are the endings of RFC 2782 names such as `_web._tcp.service`. If the keyword `service` or `query`
            // is omitted, only SRV queries resolve the complete name.
            [tag] | [tag, "service" | "query"] if tag.starts_with('_') => true,
            [service, tag] => service.starts_with('_') && tag.starts_with('_'),
            _ => false,
        }
    }

    /// The label that has the place of a datacenter in this name, if the name would have names below it there.
    pub(super) fn enclosing_datacenter(&self, name: &Name) -> Option<String> {
        let lower = name.to_lowercase();
        let labels = lower.labels_as_text();
        let datacenter = match self.strip_domain(&labels)? {
            [.., datacenter, keyword] if keyword == "dc" => datacenter,
            labels => labels.last()?,
        };
        self.has_names_below(name, datacenter).then(|| datacenter.to_string())
    }

    /// Returns the labels of a name that precede the DNS domain. If both `domain` and `alt_domain` match, the longer
    /// one is removed.
    fn strip_domain<'a, 'n>(&self, labels: &'a [Label<'n>]) -> Option<&'a [Label<'n>]> {
        let before = |domain: &[String]| {
            let (rest, end) = labels.split_at_checked(labels.len().checked_sub(domain.len())?)?;
            end.iter().eq(domain).then_some(rest)
        };
        let main = before(&self.domain);
        let alt = self.alt_domain.as_deref().and_then(before);
        match (main, alt) {
            (Some(main), Some(alt)) => Some(if alt.len() < main.len() { alt } else { main }),
            (main, alt) => main.or(alt),
        }
    }

    fn parse_subdomain(&self, labels: &[Label<'_>], record_type: RecordType) -> Option<Lookup> {
        // Look for `.service.NAME.port` before looking for keywords, because a port's name may itself be a keyword.
        let names_port = |at: &usize| {
            matches!(&labels[*at..], [service, _, port, rest @ ..]
            if service == "service" && port == "port" && !rest.iter().any(|label| is_keyword(label)))
        };
        if let Some(at) = (1..labels.len()).find(names_port) {
            return self.service(&labels[..at], &labels[at + 1..]);
        }
        // Consul: the last keyword decides, so a node may be named `service.web`.
        let at = labels
            .iter()
            .rposition(|label| is_keyword(label) || (record_type == RecordType::SRV && label.starts_with('_')))?;
        if !is_keyword(&labels[at]) {
            // Consul: an SRV query for an RFC 2782 name may omit the keyword `service`.
            return self.service(&labels[..=at], &labels[at + 1..]);
        }
        let parts = &labels[..at];
        let suffixes = &labels[at + 1..];
        if parts.is_empty() {
            return None;
        }
        match &*labels[at] {
            "service" => self.service(parts, suffixes),
            "node" => Some(Lookup::Node { node: parts.join("."), datacenter: self.datacenter(suffixes)? }),
            "addr" => address(parts),
            "query" => Some(Lookup::PreparedQuery { name: query_name(parts), datacenter: self.datacenter(suffixes)? }),
            // The remaining keywords, `connect` and `ingress`, name services of the mesh.
            _ => Some(Lookup::Unsupported { datacenter: self.datacenter(suffixes)? }),
        }
    }

    fn service(&self, parts: &[Label<'_>], suffixes: &[Label<'_>]) -> Option<Lookup> {
        let (port, suffixes) = match suffixes {
            [name, keyword, rest @ ..] if keyword == "port" => (Some(name.to_string()), rest),
            _ => (None, suffixes),
        };
        let datacenter = self.datacenter(suffixes)?;
        if let [service, tag] = parts
            && let (Some(service), Some(tag)) = (service.strip_prefix('_'), tag.strip_prefix('_'))
        {
            // Consul: `_tcp` and an empty tag do not filter.
            let tag = Some(tag).filter(|tag| !matches!(*tag, "tcp" | "")).map(str::to_owned);
            return Some(Lookup::Service { service: service.to_owned(), tag, port, datacenter });
        }
        let (service, tag) = parts.split_last()?;
        let tag = Some(tag.join(".")).filter(|tag| !tag.is_empty());
        Some(Lookup::Service { service: service.to_string(), tag, port, datacenter })
    }

    /// The datacenter named by the labels after the keyword, or the agent's. None if they name anything else.
    fn datacenter(&self, suffixes: &[Label<'_>]) -> Option<String> {
        match suffixes {
            [] => Some(self.datacenter.clone()),
            [datacenter] => Some(datacenter.to_string()),
            [datacenter, keyword] if keyword == "dc" => Some(datacenter.to_string()),
            [name, keyword, rest @ ..] if name == "default" && (keyword == "ns" || keyword == "ap") => {
                self.datacenter(rest)
            }
            _ => None,
        }
    }
}

/// The name of a prepared query, also in the form of RFC 2782: `_name._tcp`.
fn query_name(parts: &[Label<'_>]) -> String {
    match parts {
        [name @ .., protocol] if protocol.starts_with('_') && name.first().is_some_and(|it| it.starts_with('_')) => {
            name.join(".")[1..].to_owned()
        }
        _ => parts.join("."),
    }
}

fn is_keyword(label: &str) -> bool {
    matches!(label, "service" | "connect" | "ingress" | "node" | "query" | "addr")
}

/// The labels of a configured domain, in lower case.
fn labels(text: &str) -> Vec<String> {
    let name = Name::from_parts(&[text]).map_or_else(Name::root, |name| name.to_lowercase());
    name.labels_as_text().into_iter().map(Label::into_owned).collect()
}

/// Parses a name below `addr`, which has its IP address in hexadecimal. Consul ignores the labels after `addr`, since
/// nothing is looked up.
fn address(parts: &[Label<'_>]) -> Option<Lookup> {
    let [digits] = parts else { return None };
    let ip = match digits.len() / 2 {
        4 => IpAddr::from(<[u8; 4]>::from_hex(digits.as_bytes()).ok()?),
        16 => IpAddr::from(<[u8; 16]>::from_hex(digits.as_bytes()).ok()?),
        _ => return None,
    };
    Some(Lookup::Address(ip))
}

/// Whether a name under `arpa` is the start of addresses in a reverse tree, as `0.10.in-addr.arpa` is.
fn is_reverse_network(labels: &[Label<'_>]) -> bool {
    let [digits @ .., tree, _] = labels else { return true };
    match &**tree {
        "in-addr" => digits.len() < 4 && digits.iter().all(|label| label.parse::<u8>().is_ok()),
        "ip6" => digits.len() < 32 && digits.iter().all(|label| label.len() == 1),
        _ => false,
    }
}

/// The address that a reverse name stands for.
fn reverse_address(labels: &[Label<'_>]) -> Option<IpAddr> {
    let (tree, digits) = labels.split_last()?.1.split_last()?;
    match &**tree {
        "in-addr" => {
            let mut octets = [0; 4];
            if digits.len() != octets.len() {
                return None;
            }
            for (octet, label) in octets.iter_mut().zip(digits.iter().rev()) {
                *octet = label.parse().ok()?;
                // Consul compares the text, so `01` matches no address.
                if octet.to_string() != **label {
                    return None;
                }
            }
            Some(IpAddr::from(octets))
        }
        "ip6" => {
            if digits.len() != 32 || digits.iter().any(|label| label.len() != 1) {
                return None;
            }
            let digits: String = digits.iter().rev().map(|label| &**label).collect();
            let ip = Ipv6Addr::from(<[u8; 16]>::from_hex(digits).ok()?);
            // A mapped IPv4 address has its name in `in-addr.arpa`.
            ip.to_ipv4_mapped().is_none().then_some(IpAddr::V6(ip))
        }
        _ => None,
    }
}

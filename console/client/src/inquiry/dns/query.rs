//! Parses the name that an operator types into a DNS query, and into the catalog lookup that the name stands for.

use hickory_proto::rr::{Name, RecordType};
use shared_cluster::inquiry::Question;

use crate::base::inquiry_error::InquiryError;

const KEYWORDS: [&str; 3] = ["service", "node", "query"];

#[derive(Debug)]
pub(super) struct Query {
    /// The queried name in lower case, with its final dot.
    pub(super) name: String,
    pub(super) kind: RecordType,
    pub(super) lookup: Lookup,
    pub(super) datacenter: Option<String>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Lookup {
    Service { service: String, tag: Option<String> },
    Node(String),
    PreparedQuery(String),
    Other,
}

impl Query {
    /// Completes `web` and `web.service` with the datacenter and the first domain. An IP address is looked up in
    /// reverse.
    pub(super) fn parse(argument: &str, domains: &[&str], datacenter: Option<&str>) -> Result<Self, InquiryError> {
        let usage = || InquiryError::Usage(Question::Dns);
        let (typed, kind) = match argument.split_whitespace().collect::<Vec<_>>()[..] {
            [name] if name.starts_with('_') => (name, RecordType::SRV),
            [name] => (name, RecordType::A),
            [name, kind] if kind.bytes().all(|byte| byte.is_ascii_alphanumeric()) => {
                (name, kind.to_ascii_uppercase().parse().map_err(|_| usage())?)
            }
            _ => return Err(usage()),
        };
        if let Ok(ip) = typed.parse::<std::net::IpAddr>() {
            return Ok(Self {
                name: Name::from(ip).to_ascii(),
                kind: RecordType::PTR,
                lookup: Lookup::Other,
                datacenter: None,
            });
        }
        let lower = typed.to_ascii_lowercase();
        let mut labels: Vec<&str> = lower.split_terminator('.').collect();
        if !lower.contains('.') {
            labels.push("service");
        }
        if labels.last().is_some_and(|last| KEYWORDS.contains(last)) {
            labels.extend(datacenter.iter().chain(domains.first()));
        }
        let name = labels.join(".") + ".";
        if labels.contains(&"") || Name::from_ascii(&name).is_err() {
            return Err(InquiryError::InvalidDnsName(typed.to_owned()));
        }
        let subdomain = domains.iter().filter_map(|it| name.strip_suffix(&format!(".{it}."))).min_by_key(|it| it.len());
        let (lookup, datacenter) = subdomain.and_then(meaning).unwrap_or((Lookup::Other, None));
        Ok(Self { name, kind, lookup, datacenter })
    }
}

/// Parses the labels before the domain into a lookup and its datacenter. Consul: the last keyword, such as `service`,
/// decides.
fn meaning(subdomain: &str) -> Option<(Lookup, Option<String>)> {
    let labels: Vec<&str> = subdomain.split('.').collect();
    let at = labels.iter().rposition(|label| KEYWORDS.contains(label))?;
    let datacenter = match labels[at + 1..] {
        [] => None,
        [name] | [name, "dc"] => Some(name.to_owned()),
        _ => return None,
    };
    let service = |name: &str, tag: &str| Lookup::Service {
        service: name.to_owned(),
        tag: (!tag.is_empty()).then(|| tag.to_owned()),
    };
    let lookup = match (labels[at], &labels[..at]) {
        (_, []) => return None,
        ("node", parts) => Lookup::Node(parts.join(".")),
        ("query", [name, "_tcp"]) => Lookup::PreparedQuery(name.strip_prefix('_')?.to_owned()),
        ("query", parts) => Lookup::PreparedQuery(parts.join(".")),
        // A name in the form of RFC 2782 has the tag in place of the protocol, and `_tcp` stands for no tag.
        (_, [name, "_tcp"]) => service(name.strip_prefix('_')?, ""),
        (_, [name, tag]) if name.starts_with('_') && tag.starts_with('_') => service(&name[1..], &tag[1..]),
        (_, [tag @ .., name]) => service(name, &tag.join(".")),
    };
    Some((lookup, datacenter))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_completed_and_understood() {
        let web = |tag: Option<&str>| Lookup::Service { service: "web".into(), tag: tag.map(Into::into) };
        for (typed, asked, lookup, datacenter) in [
            ("Web", "web.service.consul. A", web(None), None),
            ("v1.2.web.service srv", "v1.2.web.service.consul. SRV", web(Some("v1.2")), None),
            ("_web._v1.service.dc2.consul.", "_web._v1.service.dc2.consul. SRV", web(Some("v1")), Some("dc2")),
            ("a.b.node.dc2.dc.corp.test", "a.b.node.dc2.dc.corp.test. A", Lookup::Node("a.b".into()), Some("dc2")),
            ("near.query", "near.query.consul. A", Lookup::PreparedQuery("near".into()), None),
            ("web.services.consul", "web.services.consul. A", Lookup::Other, None),
            ("10.0.0.1", "1.0.0.10.in-addr.arpa. PTR", Lookup::Other, None),
        ] {
            let query = Query::parse(typed, &["consul", "corp.test"], None).unwrap();
            assert_eq!(format!("{} {}", query.name, query.kind), asked);
            assert_eq!((query.lookup, query.datacenter.as_deref()), (lookup, datacenter));
        }
        for invalid in ["", "a..b", "wéb", "web X?", "web A A", &"a".repeat(64)] {
            assert!(Query::parse(invalid, &["consul"], None).is_err(), "{invalid}");
        }
    }
}

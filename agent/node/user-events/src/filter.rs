//! PURE: the filters of a user event: regular expressions on the node's name, its services and their tags.

use agent_filter::regex;
use regex_lite::Regex;

use super::payload::ConsulEvent;

/// The part of a service that filters look at.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Service {
    pub id: String,
    pub tags: Vec<String>,
}

/// A filter that is not a regular expression.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct InvalidFilter {
    /// Which filter is invalid: `node`, `service` or `tag`.
    pub which: &'static str,
    pub filter: String,
    pub reason: regex::Error,
}

pub fn compile(which: &'static str, filter: &str) -> Result<Regex, InvalidFilter> {
    regex::compile(filter).map_err(|reason| InvalidFilter { which, filter: filter.to_owned(), reason })
}

/// Whether all filters of the event match this node. The service filter and the tag filter must match the same service.
pub fn matches_node(event: &ConsulEvent, node: &str, services: &[Service]) -> Result<bool, InvalidFilter> {
    if !event.node_filter.is_empty() && !compile("node", &event.node_filter)?.is_match(node) {
        return Ok(false);
    }
    if event.service_filter.is_empty() {
        return Ok(true);
    }
    let service = compile("service", &event.service_filter)?;
    let tag = match event.tag_filter.as_str() {
        "" => None,
        filter => Some(compile("tag", filter)?),
    };
    let has_tag = |tags: &[String]| tag.as_ref().is_none_or(|tag| tags.iter().any(|one| tag.is_match(one)));
    Ok(services.iter().any(|one| service.is_match(&one.id) && has_tag(&one.tags)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(node: &str, service: &str, tag: &str, expected: Option<bool>) {
        let event = ConsulEvent {
            node_filter: node.to_owned(),
            service_filter: service.to_owned(),
            tag_filter: tag.to_owned(),
            ..ConsulEvent::default()
        };
        let services = [
            Service { id: "web-1".to_owned(), tags: vec!["v1".to_owned(), "blue".to_owned()] },
            Service { id: "db".to_owned(), tags: Vec::new() },
        ];
        assert_eq!(matches_node(&event, "alpha", &services).ok(), expected, "{node:?} {service:?} {tag:?}");
    }

    #[test]
    fn all_filters_must_match() {
        check("", "", "", Some(true));
        check("^al", "", "", Some(true));
        check("^be", "", "", Some(false));
        check("", "web", "", Some(true));
        check("", "^mail$", "", Some(false));
        check("", "web", "v[12]", Some(true));
        check("", "db", "v1", Some(false));
        check("beta", "web", "v1", Some(false));
        check("[", "", "", None);
        check("", "[", "", None);
        check("", "web", "[", None);
    }
}

//! PURE: validates prepared queries, and turns a template into the query for one name.

use regex_lite::Regex;

use super::interpolation::{self, Variables, interpolate};
use crate::config::metadata_error;
use crate::filter::regex;
use crate::store::command::{PreparedQueryFields, QueriedService, QueryTemplate, Secret};

/// The only type of template.
const NAME_PREFIX_MATCH: &str = "name_prefix_match";

/// Returns the reason why a query cannot be stored, in Consul's words and order.
pub fn validate(query: &PreparedQueryFields) -> Result<(), String> {
    let invalid = |reason: String| Err(format!("Invalid prepared query: {reason}"));
    if query.name.is_empty() && query.session.is_none() && !query.is_template() {
        return invalid("Must be bound to a session".to_owned());
    }
    if query.token == Secret::HIDDEN {
        let reason = "it looks like a query definition with a redacted token was submitted";
        return invalid(format!("Bad Token '{}', {reason}", query.token));
    }
    if query.service.service.is_empty() {
        return invalid("Must provide a Service name to query".to_owned());
    }
    if query.service.nearest_n < 0 {
        return invalid(format!("Bad NearestN '{}', must be >= 0", query.service.nearest_n));
    }
    if let Some(reason) = query.service.node_meta.as_ref().and_then(metadata_error) {
        return invalid(reason);
    }
    match shared::duration::parse_signed(&query.dns_ttl) {
        _ if query.dns_ttl.is_empty() => {}
        Ok(_) if query.dns_ttl.starts_with('-') => {
            let nanoseconds = shared::duration::parse(&query.dns_ttl[1..]).map_or(0, |ttl| ttl.as_nanos());
            if nanoseconds > 0 {
                return invalid(format!("DNS TTL '-{nanoseconds}', must be >=0"));
            }
        }
        Ok(_) => {}
        Err(error) => return invalid(format!("Bad DNS TTL '{}': {error}", query.dns_ttl)),
    }
    if query.is_template() {
        render(query, &query.name).map_err(|reason| format!("failed compiling template: {reason}"))?;
    }
    Ok(())
}

/// The query that a template stands for when `name` is asked for.
pub(super) fn render(query: &PreparedQueryFields, name: &str) -> Result<PreparedQueryFields, String> {
    let QueryTemplate { kind, regexp, remove_empty_tags } = &query.template;
    if kind != NAME_PREFIX_MATCH {
        return Err(format!("Bad Template.Type '{kind}'"));
    }
    let pattern = if regexp.is_empty() { None } else { Some(compile(regexp)?) };
    let groups = pattern.as_ref().and_then(|pattern| pattern.captures(name));
    let groups = groups.iter().flat_map(|groups| groups.iter()).map(|group| group.map_or("", |group| group.as_str()));
    let variables = Variables {
        full: name,
        prefix: &query.name,
        // Names are compared without regard to case, so that only the length of the prefix counts.
        suffix: name.get(query.name.len()..).unwrap_or_default(),
        groups: groups.collect(),
    };
    let mut rendered = query.clone();
    for_each_text(&mut rendered.service, &mut |place, text| {
        let result = interpolate(text, &variables).map_err(|error| match &error {
            interpolation::Error::Syntax(_) => format!("Bad format '{text}' in Service{place}: {error}"),
            interpolation::Error::Evaluation(..) => format!("Bad evaluation for '{text}' in Service{place}: {error}"),
        });
        *text = result?;
        Ok(())
    })?;
    if *remove_empty_tags && let Some(tags) = &mut rendered.service.tags {
        tags.retain(|tag| !tag.is_empty());
    }
    Ok(rendered)
}

fn compile(regexp: &str) -> Result<Regex, String> {
    regex::compile(regexp).map_err(|reason| format!("Bad Regexp: {reason}"))
}

/// Calls `change` for every text of the query that may have expressions, with its place.
fn for_each_text(
    service: &mut QueriedService,
    change: &mut dyn FnMut(&str, &mut String) -> Result<(), String>,
) -> Result<(), String> {
    let QueriedService { service, datacenters, ignore_check_ids, near, tags, node_meta, service_meta, .. } = service;
    change(".Service", service)?;
    for (name, list) in [(".Failover.Datacenters", datacenters), (".IgnoreCheckIDs", ignore_check_ids)] {
        for (at, text) in list.iter_mut().flatten().enumerate() {
            change(&format!("{name}[{at}]"), text)?;
        }
    }
    change(".Near", near)?;
    for (at, text) in tags.iter_mut().flatten().enumerate() {
        change(&format!(".Tags[{at}]"), text)?;
    }
    for (name, map) in [(".NodeMeta", node_meta), (".ServiceMeta", service_meta)] {
        for (key, text) in map.iter_mut().flatten() {
            change(&format!("{name}[{key}]"), text)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn query(name: &str, service: &str) -> PreparedQueryFields {
        let service = QueriedService { service: service.to_owned(), ..QueriedService::default() };
        PreparedQueryFields { name: name.to_owned(), service, ..PreparedQueryFields::default() }
    }

    fn template(name: &str, regexp: &str, service: &str) -> PreparedQueryFields {
        let template =
            QueryTemplate { kind: NAME_PREFIX_MATCH.to_owned(), regexp: regexp.to_owned(), remove_empty_tags: false };
        PreparedQueryFields { template, ..query(name, service) }
    }

    #[test]
    fn template_is_applied_to_the_name() {
        let check = |query: &PreparedQueryFields, name: &str, expected: &str| {
            let rendered = render(query, name).map(|query| query.service.service);
            assert_eq!(rendered, Ok(expected.to_owned()), "{name}");
        };
        let geo = template("geo-", "^geo-(.*?)-([^-]+?)$", "${match(1)}|${match(2)}|${name.prefix}|${name.suffix}");
        check(&geo, "geo-web-main", "web|main|geo-|web-main");
        check(&geo, "geo-web", "||geo-|web");
        // Names are compared in any case, regular expressions are not.
        check(&geo, "GEO-web-main", "||geo-|web-main");
        check(&template("ab", "", "${match(0)}|${name.suffix}"), "ABé", "|é");
    }

    #[test]
    fn every_text_of_the_service_may_have_expressions() {
        let list = |texts: &[&str]| Some(texts.iter().map(|text| (*text).to_owned()).collect::<Vec<_>>());
        let meta = |value: &str| Some([("k".to_owned(), value.to_owned())].into());
        let mut query = template("a-", "", "${name.suffix}");
        query.template.remove_empty_tags = true;
        query.service.datacenters = list(&["${name.suffix}"]);
        query.service.ignore_check_ids = list(&["x${name.suffix}"]);
        query.service.near = "${name.full}".to_owned();
        query.service.tags = list(&["", "${match(1)}", "${name.prefix}"]);
        query.service.node_meta = meta("${name.full}");
        query.service.service_meta = meta("$${name.full}");
        let expected = QueriedService {
            service: "b".to_owned(),
            datacenters: list(&["b"]),
            ignore_check_ids: list(&["xb"]),
            near: "a-b".to_owned(),
            tags: list(&["a-"]),
            node_meta: meta("a-b"),
            service_meta: meta("${name.full}"),
            ..QueriedService::default()
        };
        assert_eq!(render(&query, "a-b").map(|query| query.service), Ok(expected));
    }

    #[test]
    fn invalid_queries_are_refused_with_consuls_reason() {
        let check = |change: &dyn Fn(&mut PreparedQueryFields), expected: &str| {
            let mut query = query("web", "web");
            change(&mut query);
            assert_eq!(validate(&query), Err(expected.to_owned()));
        };
        assert_eq!(validate(&query("web", "web")), Ok(()));
        assert_eq!(validate(&template("", "", "web")), Ok(()));
        check(&|query| query.name.clear(), "Invalid prepared query: Must be bound to a session");
        check(
            &|query| query.token = Secret::HIDDEN.to_owned(),
            "Invalid prepared query: Bad Token '<hidden>', it looks like a query definition with a redacted token was submitted",
        );
        check(&|query| query.service.service.clear(), "Invalid prepared query: Must provide a Service name to query");
        check(&|query| query.service.nearest_n = -1, "Invalid prepared query: Bad NearestN '-1', must be >= 0");
        for (ttl, reason) in [
            ("soon", "Bad DNS TTL 'soon': time: invalid duration \"soon\""),
            ("10", "Bad DNS TTL '10': time: missing unit in duration \"10\""),
            ("-1ms", "DNS TTL '-1000000', must be >=0"),
        ] {
            check(&|query| query.dns_ttl = ttl.to_owned(), &format!("Invalid prepared query: {reason}"));
        }
        check(
            &|query| query.service.node_meta = Some([("a b".to_owned(), "c".to_owned())].into()),
            "Invalid prepared query: Couldn't load metadata pair ('a b', 'c'): Key contains invalid characters",
        );
        check(&|query| query.template.kind = "nope".to_owned(), "failed compiling template: Bad Template.Type 'nope'");
        check(
            &|query| *query = template("web", "(", "web"),
            "failed compiling template: Bad Regexp: error parsing regexp: missing closing ): `(`",
        );
        check(
            &|query| *query = template("web", "", "${nope"),
            "failed compiling template: Bad format '${nope' in Service.Service: parse error: syntax error",
        );
        check(
            &|query| {
                *query = template("web", "", "web");
                query.service.tags = Some(vec!["a".to_owned(), "${nope}".to_owned()]);
            },
            "failed compiling template: Bad evaluation for '${nope}' in Service.Tags[1]: 1:3: unknown variable accessed: nope",
        );
    }
}

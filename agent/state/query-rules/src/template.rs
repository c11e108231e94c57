//! PURE: turns a template into the query for one name.

use agent_filter::regex;
use agent_store::command::PreparedQueryFields;
use regex_lite::Regex;
use shared_api::prepared_query::{QueryTemplate, ServiceQuery};

use super::interpolation::{self, Variables, interpolate};

/// The only type of template.
const NAME_PREFIX_MATCH: &str = "name_prefix_match";

/// The longest name that a template is applied to. A regular expression takes time for each of its bytes.
const NAME_BYTES_MAX: usize = 1_024;
/// The most bytes that all expressions together may add to a template.
const EXPANSION_BYTES_MAX: usize = 64 << 10;

/// Why a template cannot be applied, in Consul's words. `place` is the path of a text within `Service`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TemplateError {
    #[error("Bad Template.Type '{0}'")]
    Type(String),
    #[error("the name has {0} bytes, the limit for templates is {NAME_BYTES_MAX}")]
    NameTooLong(usize),
    #[error("Bad Regexp: {0}")]
    Regexp(String),
    #[error("the expressions expand beyond the limit of {EXPANSION_BYTES_MAX} bytes in Service{place}")]
    TooLong { place: String },
    #[error("Bad format '{text}' in Service{place}: {reason}")]
    Syntax { text: String, place: String, reason: String },
    #[error("Bad evaluation for '{text}' in Service{place}: {reason}")]
    Evaluation { text: String, place: String, reason: String },
}

/// The query that a template stands for when `name` is asked for.
pub fn render(query: &PreparedQueryFields, name: &str) -> Result<PreparedQueryFields, TemplateError> {
    let QueryTemplate { kind, regexp, remove_empty_tags } = &query.template;
    if kind != NAME_PREFIX_MATCH {
        return Err(TemplateError::Type(kind.clone()));
    }
    if name.len() > NAME_BYTES_MAX {
        return Err(TemplateError::NameTooLong(name.len()));
    }
    let pattern = if regexp.is_empty() { None } else { Some(compile(regexp)?) };
    let groups = pattern.as_ref().and_then(|pattern| pattern.captures(name));
    let groups = groups.iter().flat_map(|groups| groups.iter()).map(|group| group.map_or("", |group| group.as_str()));
    let variables = Variables {
        full: name,
        prefix: &query.name,
        // Cut the prefix off by its length: the name may have it in another letter case.
        suffix: name.get(query.name.len()..).unwrap_or_default(),
        groups: groups.collect(),
    };
    let mut rendered = query.clone();
    let mut room = EXPANSION_BYTES_MAX;
    for_each_text(&mut rendered.service, &mut |place, text| {
        *text = interpolate(text, &variables, &mut room).map_err(|error| {
            let text = text.clone();
            let place = place.to_owned();
            let reason = error.to_string();
            match error {
                interpolation::Error::TooLong => TemplateError::TooLong { place },
                interpolation::Error::Syntax(_) => TemplateError::Syntax { text, place, reason },
                interpolation::Error::Evaluation(..) => TemplateError::Evaluation { text, place, reason },
            }
        })?;
        Ok(())
    })?;
    if *remove_empty_tags && let Some(tags) = &mut rendered.service.tags {
        tags.retain(|tag| !tag.is_empty());
    }
    Ok(rendered)
}

fn compile(regexp: &str) -> Result<Regex, TemplateError> {
    regex::compile_with_groups(regexp).map_err(|reason| TemplateError::Regexp(reason.to_string()))
}

/// Calls `change` for every text of the query that may have expressions, with its place.
fn for_each_text(
    service: &mut ServiceQuery,
    change: &mut dyn FnMut(&str, &mut String) -> Result<(), TemplateError>,
) -> Result<(), TemplateError> {
    let ServiceQuery { service, failover, ignore_check_ids, near, tags, node_meta, service_meta, .. } = service;
    change(".Service", service)?;
    for (name, list) in [(".Failover.Datacenters", &mut failover.datacenters), (".IgnoreCheckIDs", ignore_check_ids)] {
        for (at, text) in list.iter_mut().flatten().enumerate() {
            change(&format!("{name}[{at}]"), text)?;
        }
    }
    for (at, target) in failover.targets.iter_mut().enumerate() {
        change(&format!(".Failover.Targets[{at}].Datacenter"), &mut target.datacenter)?;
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
    use shared_api::prepared_query::QueryFailover;

    use super::*;

    fn query(name: &str, service: &str) -> PreparedQueryFields {
        let service = ServiceQuery { service: service.to_owned(), ..ServiceQuery::default() };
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
        // The template's name matches in any letter case, but its regular expression is case-sensitive.
        check(&geo, "GEO-web-main", "||geo-|web-main");
        check(&template("ab", "", "${match(0)}|${name.suffix}"), "ABé", "|é");
    }

    #[test]
    fn every_text_of_the_service_may_have_expressions() {
        let list = |texts: &[&str]| Some(texts.iter().map(|text| (*text).to_owned()).collect::<Vec<_>>());
        let meta = |value: &str| Some([("k".to_owned(), value.to_owned())].into());
        let mut query = template("a-", "", "${name.suffix}");
        query.template.remove_empty_tags = true;
        query.service.failover.datacenters = list(&["${name.suffix}"]);
        query.service.ignore_check_ids = list(&["x${name.suffix}"]);
        query.service.near = "${name.full}".to_owned();
        query.service.tags = list(&["", "${match(1)}", "${name.prefix}"]);
        query.service.node_meta = meta("${name.full}");
        query.service.service_meta = meta("$${name.full}");
        let expected = ServiceQuery {
            service: "b".to_owned(),
            failover: QueryFailover { nearest_n: 0, datacenters: list(&["b"]), targets: Vec::new() },
            ignore_check_ids: list(&["xb"]),
            near: "a-b".to_owned(),
            tags: list(&["a-"]),
            node_meta: meta("a-b"),
            service_meta: meta("${name.full}"),
            ..ServiceQuery::default()
        };
        assert_eq!(render(&query, "a-b").map(|query| query.service), Ok(expected));
    }

    #[test]
    fn the_expansion_of_a_template_is_limited() {
        let name = "n".repeat(NAME_BYTES_MAX);
        let mut query = template(&name, "", &"${name.full}".repeat(64));
        assert!(render(&query, &name).is_ok());
        query.service.tags = Some(vec!["${name.full}".to_owned()]);
        let expected = "the expressions expand beyond the limit of 65536 bytes in Service.Tags[0]";
        assert_eq!(render(&query, &name).expect_err("too large").to_string(), expected);
        let expected = "the name has 1025 bytes, the limit for templates is 1024";
        assert_eq!(render(&template("", "", "web"), &format!("{name}n")).expect_err("too large").to_string(), expected);
        let expected = "Bad Regexp: error parsing regexp: more than 64 groups";
        assert_eq!(render(&template("", &"()".repeat(65), "web"), "a").expect_err("too large").to_string(), expected);
    }
}

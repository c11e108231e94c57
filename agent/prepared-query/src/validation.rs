//! PURE: validates prepared queries.

use agent_backend::query_rules::render;
use agent_config::metadata_filter_error;
use agent_store::command::{PreparedQueryFields, Secret};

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
    if let Some(reason) = query.service.node_meta.as_ref().and_then(metadata_filter_error) {
        return invalid(reason.to_string());
    }
    match shared_go::duration::parse_signed(&query.dns_ttl) {
        _ if query.dns_ttl.is_empty() => {}
        Ok(_) if query.dns_ttl.starts_with('-') => {
            let nanoseconds = shared_go::duration::parse(&query.dns_ttl[1..]).map_or(0, |ttl| ttl.as_nanos());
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

#[cfg(test)]
mod tests {
    use agent_store::command::{QueriedService, QueryTemplate};

    use super::*;

    fn query(name: &str, service: &str) -> PreparedQueryFields {
        let service = QueriedService { service: service.to_owned(), ..QueriedService::default() };
        PreparedQueryFields { name: name.to_owned(), service, ..PreparedQueryFields::default() }
    }

    fn template(name: &str, regexp: &str, service: &str) -> PreparedQueryFields {
        let template =
            QueryTemplate { kind: "name_prefix_match".to_owned(), regexp: regexp.to_owned(), remove_empty_tags: false };
        PreparedQueryFields { template, ..query(name, service) }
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

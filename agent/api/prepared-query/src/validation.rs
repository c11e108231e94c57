//! Validates the prepared query of a request.

use std::time::Duration;

use agent_backend::Backend;
use agent_backend::id::{self, IdFault};
use agent_config::{MetadataError, metadata_filter_error};
use agent_query_rules::{TemplateError, render};
use agent_store::command::{PreparedQueryFields, Secret};
use shared_acl::{Access, Resource};
use shared_api::prepared_query::PreparedQuery;
use shared_go::duration;
use uuid::Uuid;

/// Why a query cannot be stored, in Consul's words.
#[derive(Debug, thiserror::Error)]
pub enum InvalidQuery {
    #[error("Invalid prepared query: Must be bound to a session")]
    Unbound,
    #[error(
        "Invalid prepared query: Bad Token '{}', it looks like a query definition with a redacted token was submitted",
        Secret::HIDDEN
    )]
    RedactedToken,
    #[error("Invalid prepared query: Must provide a Service name to query")]
    NoService,
    #[error("Invalid prepared query: Bad NearestN '{0}', must be >= 0")]
    NegativeNearest(i64),
    #[error("Invalid prepared query: Targets cannot be populated with NearestN or Datacenters")]
    MixedFailover,
    #[error("Invalid prepared query: {0}")]
    NodeMeta(MetadataError),
    #[error("Invalid prepared query: DNS TTL '-{}', must be >=0", .0.as_nanos())]
    NegativeTtl(Duration),
    #[error("Invalid prepared query: Bad DNS TTL '{text}': {cause}")]
    Ttl { text: String, cause: duration::ParseError },
    #[error("failed compiling template: {0}")]
    Template(TemplateError),
    #[error("invalid session: index error: {0}")]
    Session(IdFault),
}

/// Validates the prepared query of a request, and converts it to the form that is stored under `id`. For a template,
/// the token's permission is checked first, so that an unauthorized caller cannot have it compiled.
pub async fn define(
    backend: &Backend,
    id: Uuid,
    query: PreparedQuery,
) -> Result<Result<PreparedQueryFields, InvalidQuery>, agent_backend::Error> {
    let session = (!query.session.is_empty()).then(|| id::parse(&query.session, "session"));
    // Like Consul, report an invalid session ID only if the rest of the query is valid.
    let query = PreparedQueryFields::new(id, session.clone().map(Result::unwrap_or_default), query);
    if query.is_template() {
        backend.authorizer().await?.require(Resource::Query, &query.name, Access::Write)?;
    }
    Ok(validate(&query).and(session.transpose().map(|_| query).map_err(|error| InvalidQuery::Session(error.fault))))
}

/// Validates a prepared query. Of several errors, returns the one that Consul would report.
fn validate(query: &PreparedQueryFields) -> Result<(), InvalidQuery> {
    if query.name.is_empty() && query.session.is_none() && !query.is_template() {
        return Err(InvalidQuery::Unbound);
    }
    if query.token == Secret::HIDDEN {
        return Err(InvalidQuery::RedactedToken);
    }
    if query.service.service.is_empty() {
        return Err(InvalidQuery::NoService);
    }
    let failover = &query.service.failover;
    if failover.nearest_n < 0 {
        return Err(InvalidQuery::NegativeNearest(failover.nearest_n));
    }
    let has_datacenters = failover.nearest_n > 0 || failover.datacenters.as_ref().is_some_and(|all| !all.is_empty());
    let has_targets = failover.targets.iter().any(|target| !target.datacenter.is_empty());
    if has_datacenters && has_targets {
        return Err(InvalidQuery::MixedFailover);
    }
    if let Some(error) = query.service.node_meta.as_ref().and_then(metadata_filter_error) {
        return Err(InvalidQuery::NodeMeta(error));
    }
    match duration::parse_signed(&query.dns_ttl) {
        _ if query.dns_ttl.is_empty() => {}
        Ok(_) if query.dns_ttl.starts_with('-') => {
            let ttl = duration::parse(&query.dns_ttl[1..]).unwrap_or_default();
            if !ttl.is_zero() {
                return Err(InvalidQuery::NegativeTtl(ttl));
            }
        }
        Ok(_) => {}
        Err(cause) => return Err(InvalidQuery::Ttl { text: query.dns_ttl.clone(), cause }),
    }
    if query.is_template() {
        render(query, &query.name).map_err(InvalidQuery::Template)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use shared_api::prepared_query::{QueryTemplate, ServiceQuery};

    use super::*;

    fn query(name: &str, service: &str) -> PreparedQueryFields {
        let service = ServiceQuery { service: service.to_owned(), ..ServiceQuery::default() };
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
            assert_eq!(validate(&query).expect_err(expected).to_string(), expected);
        };
        validate(&query("web", "web")).expect("valid");
        validate(&template("", "", "web")).expect("valid");
        check(&|query| query.name.clear(), "Invalid prepared query: Must be bound to a session");
        check(
            &|query| query.token = Secret::HIDDEN.to_owned(),
            "Invalid prepared query: Bad Token '<hidden>', it looks like a query definition with a redacted token was submitted",
        );
        check(&|query| query.service.service.clear(), "Invalid prepared query: Must provide a Service name to query");
        check(
            &|query| query.service.failover.nearest_n = -1,
            "Invalid prepared query: Bad NearestN '-1', must be >= 0",
        );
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

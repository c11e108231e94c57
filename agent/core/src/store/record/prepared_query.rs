//! Prepared queries.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// `None` in a list or map is shown as `null`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PreparedQueryFields {
    /// Made by the server or agent that proposes the query.
    pub id: Uuid,
    pub name: String,
    /// The query is deleted with this session.
    pub session: Option<Uuid>,
    pub token: String,
    pub template: QueryTemplate,
    pub service: QueriedService,
    /// As given, such as `10s`.
    pub dns_ttl: String,
}

impl PreparedQueryFields {
    pub fn is_template(&self) -> bool {
        !self.template.kind.is_empty()
    }

    /// Whether an execution may read this service. For a template, the text around its expressions must match.
    pub fn may_read(&self, service: &str) -> bool {
        let own = self.service.service.as_str();
        match own.split_once('$').filter(|_| self.is_template()) {
            Some((before, rest)) => {
                let after = rest.rsplit(['}', '$']).next().unwrap_or_default();
                service.strip_prefix(before).is_some_and(|rest| rest.ends_with(after))
            }
            None => own == service,
        }
    }

    /// The name to which rules for queries apply. None: the query is known only by its ID, which is enough. A template
    /// without a name answers for every name, so it needs the rights for the empty one.
    pub fn acl_name(&self) -> Option<&str> {
        (!self.name.is_empty() || self.is_template()).then_some(self.name.as_str())
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueryTemplate {
    /// `name_prefix_match`. Empty: the query is not a template.
    pub kind: String,
    pub regexp: String,
    pub remove_empty_tags: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueriedService {
    pub service: String,
    pub nearest_n: i64,
    pub datacenters: Option<Vec<String>>,
    pub only_passing: bool,
    pub ignore_check_ids: Option<Vec<String>>,
    pub near: String,
    pub tags: Option<Vec<String>>,
    pub node_meta: Option<BTreeMap<String, String>>,
    pub service_meta: Option<BTreeMap<String, String>>,
    pub connect: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PreparedQuery {
    pub fields: PreparedQueryFields,
    pub create_index: u64,
    pub modify_index: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_query_reads_only_services_that_it_can_name() {
        let check = |kind: &str, own: &str, service: &str, expected: bool| {
            let mut query = PreparedQueryFields::default();
            (query.template.kind, query.service.service) = (kind.to_owned(), own.to_owned());
            assert_eq!(query.may_read(service), expected, "{own} and {service}");
        };
        check("", "web", "web", true);
        check("", "${name.full}", "web", false);
        for (own, service, expected) in [
            ("web", "web", true),
            ("web", "vault", false),
            ("${name.suffix}", "vault", true),
            ("db-${match(1)}-ro", "db-shop-ro", true),
            ("db-${match(1)}-ro", "db-shop", false),
            ("db-${match(1)}-ro", "vault-ro", false),
            ("a$$b", "a$b", true),
        ] {
            check("name_prefix_match", own, service, expected);
        }
    }
}

//! Prepared queries.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use shared_api::prepared_query as api;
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

    /// The part of `service` between the texts around the expressions of a template's service. None: they do not match.
    pub fn variable_part<'a>(&self, service: &'a str) -> Option<&'a str> {
        let (before, rest) = self.service.service.split_once('$')?;
        service.strip_prefix(before)?.strip_suffix(rest.rsplit('}').next()?)
    }

    /// The name to which rules for queries apply. None: the query is known only by its ID, which is enough. A template
    /// without a name answers for every name, so it needs the permissions for the empty one.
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

impl From<&PreparedQuery> for api::PreparedQuery {
    fn from(stored: &PreparedQuery) -> Self {
        let fields = &stored.fields;
        let (template, service) = (&fields.template, &fields.service);
        Self {
            id: fields.id.to_string(),
            name: fields.name.clone(),
            session: fields.session.map(|session| session.to_string()).unwrap_or_default(),
            token: fields.token.clone(),
            template: api::QueryTemplate {
                kind: template.kind.clone(),
                regexp: template.regexp.clone(),
                remove_empty_tags: template.remove_empty_tags,
            },
            service: api::ServiceQuery {
                service: service.service.clone(),
                failover: api::QueryFailover { nearest_n: service.nearest_n, datacenters: service.datacenters.clone() },
                only_passing: service.only_passing,
                ignore_check_ids: service.ignore_check_ids.clone(),
                near: service.near.clone(),
                tags: service.tags.clone(),
                node_meta: service.node_meta.clone(),
                service_meta: service.service_meta.clone(),
                connect: service.connect,
            },
            dns: api::QueryDns { ttl: fields.dns_ttl.clone() },
            create_index: stored.create_index,
            modify_index: stored.modify_index,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_variable_part_of_a_service_lacks_the_texts_around_the_expressions() {
        for (own, service, expected) in [
            ("web", "web", None),
            ("${name.suffix}", "vault", Some("vault")),
            ("db-${match(1)}-ro", "db-shop-ro", Some("shop")),
            ("db-${match(1)}-ro", "db-shop", None),
            ("db-${match(1)}-ro", "vault-ro", None),
        ] {
            let mut query = PreparedQueryFields::default();
            query.service.service = own.to_owned();
            assert_eq!(query.variable_part(service), expected, "{own} and {service}");
        }
    }
}

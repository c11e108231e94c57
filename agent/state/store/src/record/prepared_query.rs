//! The record of a prepared query, and its conversion to and from Consul's form.

use serde::{Deserialize, Serialize};
use shared_api::prepared_query::{self as api, QueryDns, QueryTemplate, ServiceQuery};
use uuid::Uuid;

use super::invalid::{InvalidRecord, uuid};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PreparedQueryFields {
    /// The query's ID, made by the server or agent that proposes it.
    pub id: Uuid,
    pub name: String,
    /// The query is deleted with this session.
    pub session: Option<Uuid>,
    pub token: String,
    pub template: QueryTemplate,
    pub service: ServiceQuery,
    /// The TTL of DNS answers as it was given, such as `10s`.
    pub dns_ttl: String,
}

impl PreparedQueryFields {
    /// Creates the record from a query in Consul's form. `id` and `session` replace the IDs in `query`.
    pub fn new(id: Uuid, session: Option<Uuid>, query: api::PreparedQuery) -> Self {
        let api::PreparedQuery { name, token, template, service, dns, .. } = query;
        Self { id, name, session, token, template, service, dns_ttl: dns.ttl }
    }

    pub fn is_template(&self) -> bool {
        !self.template.kind.is_empty()
    }

    /// The name to which ACL rules for queries apply. `None` for a query that is known only by its ID, since knowing
    /// that ID is permission enough. A template without a name answers for every name, so it needs the permissions for
    /// the empty one.
    pub fn acl_name(&self) -> Option<&str> {
        (!self.name.is_empty() || self.is_template()).then_some(self.name.as_str())
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PreparedQuery {
    pub fields: PreparedQueryFields,
    pub create_index: u64,
    pub modify_index: u64,
}

impl From<&PreparedQuery> for api::PreparedQuery {
    fn from(stored: &PreparedQuery) -> Self {
        let PreparedQueryFields { id, name, session, token, template, service, dns_ttl } = stored.fields.clone();
        Self {
            id: id.to_string(),
            name,
            session: session.map(|session| session.to_string()).unwrap_or_default(),
            token,
            template,
            service,
            dns: QueryDns { ttl: dns_ttl },
            create_index: stored.create_index,
            modify_index: stored.modify_index,
        }
    }
}

impl TryFrom<api::PreparedQuery> for PreparedQuery {
    type Error = InvalidRecord;

    fn try_from(query: api::PreparedQuery) -> Result<Self, InvalidRecord> {
        let api::PreparedQuery { create_index, modify_index, .. } = query;
        let id = uuid(&query.id, "prepared query")?;
        let session = (!query.session.is_empty()).then(|| uuid(&query.session, "session")).transpose()?;
        Ok(Self { fields: PreparedQueryFields::new(id, session, query), create_index, modify_index })
    }
}

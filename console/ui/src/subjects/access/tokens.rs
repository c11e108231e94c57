//! Tokens, without their secrets.

use std::time::Duration;

use console_plan::document::ObjectType;
use serde::{Deserialize, Serialize};
use shared_cluster::deletion::short_id;
use shared_i18n::t;
use shared_lists::value::Value;
use shared_time::WallTime;

use super::auth_methods::AUTH_METHODS;
use crate::messages::KindId;
use crate::messages::field::Field;
use crate::messages::json_request::JsonRequest;
use crate::messages::list_response::ListResponse;
use crate::messages::object::Named;
use crate::messages::token_draft::Grants;
use crate::model::Model;
use crate::model::kind::ObjectKind;
use crate::model::kind::column::Column;
use crate::model::kind::detail::Detail;
use crate::model::kind::key_set::KeySet;
use crate::model::kind::resource::Resource;
use crate::model::kind::verb::ListVerb;
use crate::model::kind::writable::Writable;

pub static TOKENS: ObjectKind = ObjectKind {
    actions: &[KeySet::Tokens],
    command: |_| Some(("acl token list", String::new())),
    writable: Some(Writable::of::<TokenRow>(ObjectType::Token)),
    verb: Some(ListVerb::new("tokens", "list the tokens, without their secrets")),
    ..super::definition::<TokenRow>(KindId::Tokens, || t!("tokens"))
};

impl Resource for TokenRow {
    const PATH: &'static str = ObjectType::Token.list_path();
    const PERMISSION: &'static str = "acl:read";
    const NEEDS_ACLS: bool = true;
    const COLUMNS: &'static [Column<Self>] = &[
        Column::<Self>::new("DESCRIPTION", &["description"], (11, 40), |_, row| row.description.as_str().into())
            .strong()
            .shrinks(),
        Column::<Self>::new("ACCESSOR", &["accessor", "id"], (8, 36), |_, row| row.accessor.as_str().into())
            .faint()
            .shrinks(),
        Column::<Self>::new("GRANTS", &["policy", "policies", "role", "roles"], (10, 24), |_, row| {
            row.grants.text().into()
        })
        .more(|row| Value::Names(row.grants.names()))
        .grows(),
        Column::<Self>::new("EXPIRES", &["expires"], (7, 19), |_, row| {
            row.expiration_time.as_deref().unwrap_or_default().into()
        })
        .cut()
        .rank(2),
        Column::<Self>::new("LOGIN", &["login", "method"], (5, 20), |_, row| row.auth_method.as_str().into()).rank(1),
        Column::<Self>::new("NAME", &["name"], (4, 32), |_, row| row.name.as_str().into()).shrinks().rank(3),
        // The columns AGE and IN USE tell a rotated token from its successor.
        Column::<Self>::new("AGE", &["created", "age"], (3, 6), |_, row| Value::known(row.created_at(), Value::Age))
            .age(),
        Column::<Self>::new(
            "IN USE",
            &["in_use"],
            (6, 6),
            |_, row| if row.is_in_use { "here".into() } else { Value::Empty },
        ),
    ];

    fn kind() -> &'static ObjectKind {
        &TOKENS
    }

    fn title_and_hint() -> (&'static str, &'static str) {
        (t!("Tokens"), t!("W why is it refused"))
    }

    fn id(&self) -> &str {
        &self.accessor
    }

    fn index(&self) -> Option<u64> {
        Some(self.modify_index)
    }

    fn detail(&self) -> Detail {
        let mut fields = vec![
            Field::new("accessor", &self.accessor),
            Field::new(t!("name"), &self.name),
            Field::new(t!("in use"), if self.is_in_use { t!("by this console") } else { "" }),
            Field::new(t!("auth method"), &self.auth_method).linked(AUTH_METHODS.object(&self.auth_method)),
            Field::new(t!("created"), &self.create_time),
            Field::new(t!("expires"), self.expiration_time.clone().unwrap_or_default()),
        ];
        fields.extend(self.grants.fields());
        Detail::new(&self.description, fields)
    }

    fn json(&self) -> JsonRequest {
        JsonRequest::new(format!("/v1/acl/token/{}", self.accessor))
    }

    fn named(&self) -> Named {
        let short = short_id(&self.accessor);
        Named {
            label: format!("{short} {}", self.description),
            index: self.index(),
            ..Named::new(&self.accessor, short)
        }
    }

    fn copied(&self) -> Vec<String> {
        vec![self.accessor.clone(), self.description.clone()]
    }
}

pub(crate) fn is_in_use(model: &Model, accessor: &str) -> bool {
    model.cluster.resources.rows::<TokenRow>().iter().any(|token| token.is_in_use && token.accessor == accessor)
}

/// Marks the token with which the console has read the list.
pub fn mark_in_use(response: &mut ListResponse, accessor: &str) {
    for row in response.rows_mut::<TokenRow>() {
        row.is_in_use = row.accessor == accessor;
    }
}

/// A token in the list. The type has no field for the secret, so the secret that the agent sends is dropped.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct TokenRow {
    #[serde(rename = "AccessorID")]
    pub(crate) accessor: String,
    pub(crate) name: String,
    pub(crate) description: String,
    #[serde(flatten)]
    pub(crate) grants: Grants,
    /// The auth method of the login that has created the token; empty for other tokens.
    pub(super) auth_method: String,
    expiration_time: Option<String>,
    create_time: String,
    pub(crate) local: bool,
    /// Whether the token has rules of its own, as tokens had before Consul 1.4.
    pub(super) legacy: bool,
    pub(super) modify_index: u64,
    /// Whether this is the console's own token. [`mark_in_use`] sets it.
    pub(super) is_in_use: bool,
}

impl TokenRow {
    /// The time of the token's creation, if known. Consul: a token from before 1.4 has Go's zero time.
    fn created_at(&self) -> Option<WallTime> {
        shared_go::time::parse(&self.create_time).filter(|micros| *micros > 0).map(WallTime::from_micros)
    }

    /// The time from the token's creation to its expiry, in whole seconds.
    pub(crate) fn lifetime(&self) -> Option<Duration> {
        let created_us = shared_go::time::parse(&self.create_time)?;
        let expires_us = shared_go::time::parse(self.expiration_time.as_deref()?)?;
        Some(Duration::from_secs(u64::try_from(expires_us - created_us).ok()?.div_ceil(1_000_000)))
    }
}

//! Tokens, without their secrets.

use serde::{Deserialize, Serialize};
use shared_text::t;

use super::auth_methods::AUTH_METHODS;
use super::grants::Grants;
use crate::keymap::KeySet;
use crate::kind::ObjectKind;
use crate::kind::column::Column;
use crate::kind::detail::{Detail, Field};
use crate::kind::resource::Resource;
use crate::kind::verb::ListVerb;

pub static TOKENS: ObjectKind = ObjectKind {
    actions: &[KeySet::Tokens],
    command: |_| Some(("acl token list", String::new())),
    verb: Some(ListVerb::new("tokens", "list the tokens, without their secrets")),
    ..super::definition::<TokenRow>("tokens", || t!("tokens"))
};

impl Resource for TokenRow {
    const PATH: &'static str = "/v1/acl/tokens";
    const PERMISSION: &'static str = "acl:read";
    const NEEDS_ACLS: bool = true;
    const COLUMNS: &'static [Column<Self>] = &[
        Column::<Self>::new("DESCRIPTION", &["description"], (11, 40), |_, row| row.description.as_str().into())
            .strong()
            .searched()
            .shrinks(),
        Column::<Self>::new("ACCESSOR", &["accessor", "id"], (8, 36), |_, row| row.accessor.as_str().into())
            .searched()
            .faint()
            .shrinks(),
        Column::<Self>::new("GRANTS", &["policy", "policies", "role", "roles"], (10, 24), |_, row| {
            row.grants.text().into()
        })
        .more(|row, test| row.grants.any_name(test))
        .searched()
        .grows(),
        Column::<Self>::new("EXPIRES", &["expires"], (7, 19), |_, row| {
            row.expiration_time.as_deref().unwrap_or_default().into()
        })
        .cut()
        .rank(2),
        Column::<Self>::new("LOGIN", &["login", "method"], (5, 20), |_, row| row.auth_method.as_str().into())
            .searched()
            .rank(1),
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

    fn detail(&self) -> Detail {
        let mut fields = vec![
            Field::new("accessor", &self.accessor),
            Field::new(t!("login by"), &self.auth_method).linked(AUTH_METHODS.object(&self.auth_method)),
            Field::new(t!("expires"), self.expiration_time.clone().unwrap_or_default()),
        ];
        fields.extend(self.grants.fields());
        Detail::new(&self.description, fields)
    }

    fn copied(&self) -> Vec<String> {
        vec![self.accessor.clone(), self.description.clone()]
    }
}

/// It has no field for the secret, which the agent lists.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct TokenRow {
    #[serde(rename = "AccessorID")]
    pub(crate) accessor: String,
    description: String,
    #[serde(flatten)]
    grants: Grants,
    /// Empty unless a login has created it.
    auth_method: String,
    expiration_time: Option<String>,
}

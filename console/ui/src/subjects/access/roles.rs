//! Roles, and what they grant.

use console_plan::document::ObjectType;
use serde::{Deserialize, Serialize};
use shared_i18n::t;
use shared_lists::value::Value;

use crate::messages::KindId;
use crate::messages::field::Field;
use crate::messages::token_draft::Grants;
use crate::model::kind::ObjectKind;
use crate::model::kind::column::Column;
use crate::model::kind::detail::Detail;
use crate::model::kind::resource::Resource;
use crate::model::kind::verb::ListVerb;
use crate::model::kind::writable::Writable;

pub static ROLES: ObjectKind = ObjectKind {
    command: |_| Some(("acl role list", String::new())),
    writable: Some(Writable::of::<RoleRow>(ObjectType::Role)),
    verb: Some(ListVerb::new("roles", "list the roles")),
    ..super::definition::<RoleRow>(KindId::Roles, || t!("roles"))
};

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct RoleRow {
    #[serde(rename = "ID")]
    pub(super) id: String,
    pub(crate) name: String,
    description: String,
    #[serde(flatten)]
    grants: Grants,
    modify_index: u64,
}

impl Resource for RoleRow {
    const PATH: &'static str = ObjectType::Role.list_path();
    const PERMISSION: &'static str = "acl:read";
    const NEEDS_ACLS: bool = true;
    const COLUMNS: &'static [Column<Self>] = &[
        Column::<Self>::new("NAME", &["name"], (8, 32), |_, row| row.name.as_str().into()).strong(),
        Column::<Self>::new("GRANTS", &["grants", "policy"], (10, 10), |_, row| row.grants.text().into())
            .more(|row| Value::Names(row.grants.names()))
            .grows(),
        Column::<Self>::new("DESCRIPTION", &["description"], (11, 40), |_, row| row.description.as_str().into())
            .rank(1),
        Column::<Self>::new("ID", &["id"], (8, 36), |_, row| row.id.as_str().into()).faint().rank(2),
    ];

    fn kind() -> &'static ObjectKind {
        &ROLES
    }

    fn title_and_hint() -> (&'static str, &'static str) {
        (t!("Roles"), t!("enter detail"))
    }

    fn id(&self) -> &str {
        &self.id
    }

    fn index(&self) -> Option<u64> {
        Some(self.modify_index)
    }

    fn detail(&self) -> Detail {
        let mut fields = vec![Field::new("ID", &self.id), Field::new(t!("description"), &self.description)];
        fields.extend(self.grants.fields());
        Detail::new(&self.name, fields)
    }

    fn copied(&self) -> Vec<String> {
        vec![self.id.clone(), self.name.clone()]
    }
}

//! Policies, and their rules.

use console_plan::document::ObjectType;
use shared_api::acl::{Policy, PolicyStub};
use shared_i18n::t;
use shared_lists::value::Value;

use crate::messages::KindId;
use crate::messages::field::{FIELDS_MAX, Field};
use crate::messages::json_request::JsonRequest;
use crate::model::kind::ObjectKind;
use crate::model::kind::column::Column;
use crate::model::kind::detail::{Detail, DetailRequest};
use crate::model::kind::key_set::KeySet;
use crate::model::kind::resource::Resource;
use crate::model::kind::verb::ListVerb;
use crate::model::kind::writable::Writable;

pub static POLICIES: ObjectKind = ObjectKind {
    detail_request: Some(DetailRequest {
        path: |id| format!("/v1/acl/policy/{id}"),
        query: |_| None,
        may_be_missing: false,
        decode: rules,
    }),
    actions: &[KeySet::Policies],
    command: |_| Some(("acl policy list", String::new())),
    writable: Some(Writable::of::<PolicyStub>(ObjectType::Policy)),
    verb: Some(ListVerb::new("policies", "list the policies")),
    ..super::definition::<PolicyStub>(KindId::Policies, || t!("policies"))
};

impl Resource for PolicyStub {
    const PATH: &'static str = ObjectType::Policy.list_path();
    const PERMISSION: &'static str = "acl:read";
    const NEEDS_ACLS: bool = true;
    const COLUMNS: &'static [Column<Self>] = &[
        Column::<Self>::new("NAME", &["name"], (8, 32), |_, row| row.name.as_str().into()).strong(),
        Column::<Self>::new("DESCRIPTION", &["description"], (11, 11), |_, row| row.description.as_str().into())
            .grows(),
        Column::<Self>::new("DATACENTERS", &["datacenters"], (11, 24), |_, row| {
            row.datacenters.as_deref().map_or("all".into(), Value::names)
        })
        .rank(1),
        Column::<Self>::new("ID", &["id"], (8, 36), |_, row| row.id.as_str().into()).faint().rank(2),
    ];

    fn kind() -> &'static ObjectKind {
        &POLICIES
    }

    fn title_and_hint() -> (&'static str, &'static str) {
        (t!("Policies"), t!("enter shows its rules"))
    }

    fn id(&self) -> &str {
        &self.id
    }

    fn index(&self) -> Option<u64> {
        Some(self.modify_index)
    }

    fn detail(&self) -> Detail {
        Detail::new(&self.name, vec![Field::new("ID", &self.id), Field::new(t!("description"), &self.description)])
    }

    fn json(&self) -> JsonRequest {
        JsonRequest::new(format!("/v1/acl/policy/{}", self.id))
    }

    fn copied(&self) -> Vec<String> {
        vec![self.id.clone(), self.name.clone()]
    }
}

fn rules(_: &str, body: &[u8]) -> serde_json::Result<Vec<Field>> {
    let policy: Policy = serde_json::from_slice(body)?;
    Ok(policy.rules.lines().take(FIELDS_MAX).map(|line| Field::new("", line.replace('\t', "  "))).collect())
}

//! Auth methods, and their binding rules.

use console_plan::document::ObjectType;
use shared_api::login::{AuthMethod, BindingRule};
use shared_go::duration;
use shared_i18n::t;

use super::binding_rules::BINDING_RULES;
use crate::messages::KindId;
use crate::messages::field::Field;
use crate::messages::json_request::JsonRequest;
use crate::model::kind::ObjectKind;
use crate::model::kind::column::Column;
use crate::model::kind::detail::{Detail, DetailRequest};
use crate::model::kind::resource::Resource;
use crate::model::kind::writable::Writable;

pub static AUTH_METHODS: ObjectKind = ObjectKind {
    detail_request: Some(DetailRequest {
        path: |_| "/v1/acl/binding-rules".to_owned(),
        query: |name| Some(("authmethod", name)),
        may_be_missing: false,
        decode: binding_rules,
    }),
    command: |_| Some(("acl auth-method list", String::new())),
    writable: Some(Writable::of::<AuthMethod>(ObjectType::AuthMethod)),
    ..super::definition::<AuthMethod>(KindId::AuthMethods, || t!("auth methods"))
};

impl Resource for AuthMethod {
    const PATH: &'static str = ObjectType::AuthMethod.list_path();
    const PERMISSION: &'static str = "acl:read";
    const NEEDS_ACLS: bool = true;
    const COLUMNS: &'static [Column<Self>] = &[
        Column::<Self>::new("NAME", &["name"], (8, 32), |_, row| row.name.as_str().into()).strong(),
        Column::<Self>::new("TYPE", &["type"], (4, 10), |_, row| row.kind.as_str().into()),
        Column::<Self>::new("DESCRIPTION", &["description"], (11, 11), |_, row| row.description.as_str().into())
            .grows()
            .rank(1),
    ];

    fn kind() -> &'static ObjectKind {
        &AUTH_METHODS
    }

    fn title_and_hint() -> (&'static str, &'static str) {
        (t!("Auth methods"), t!("enter shows its rules"))
    }

    fn id(&self) -> &str {
        &self.name
    }

    fn index(&self) -> Option<u64> {
        Some(self.modify_index)
    }

    fn detail(&self) -> Detail {
        let ttl = (self.max_token_ttl > 0).then(|| duration::format(duration::from_nanos(self.max_token_ttl)));
        let fields = vec![
            Field::new("type", &self.kind),
            Field::new(t!("description"), &self.description),
            Field::new("TTL", ttl.unwrap_or_default()),
        ];
        Detail::new(&self.name, fields)
    }

    fn json(&self) -> JsonRequest {
        JsonRequest::new(format!("/v1/acl/auth-method/{}", self.name))
    }

    fn copied(&self) -> Vec<String> {
        vec![self.name.clone(), self.kind.clone()]
    }
}

fn binding_rules(_: &str, body: &[u8]) -> serde_json::Result<Vec<Field>> {
    let rules = serde_json::from_slice::<Option<Vec<BindingRule>>>(body)?.unwrap_or_default();
    Ok(Field::list(
        t!("grants"),
        rules
            .iter()
            .map(|rule| (format!("{}  {}", rule.target(), rule.selector), Some(BINDING_RULES.object(&rule.id)))),
    ))
}

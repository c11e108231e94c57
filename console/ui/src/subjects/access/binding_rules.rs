//! Binding rules, which decide what a login grants.

use console_plan::document::ObjectType;
use shared_api::login::BindingRule;
use shared_i18n::t;
use shared_lists::value::Value;

use super::auth_methods::AUTH_METHODS;
use crate::messages::field::Field;
use crate::messages::{KindId, Screen};
use crate::model::kind::ObjectKind;
use crate::model::kind::column::Column;
use crate::model::kind::detail::Detail;
use crate::model::kind::resource::Resource;
use crate::model::kind::verb::ListVerb;
use crate::model::kind::writable::Writable;

pub static BINDING_RULES: ObjectKind = ObjectKind {
    command: |_| Some(("acl binding-rule list", String::new())),
    writable: Some(Writable::of::<BindingRule>(ObjectType::BindingRule)),
    verb: Some(ListVerb::new("binding-rules", "list the binding rules of all auth methods")),
    ..ObjectKind::of_resource::<BindingRule>(KindId::BindingRules, Screen::List(KindId::BindingRules), || {
        t!("binding rules")
    })
};

impl Resource for BindingRule {
    const PATH: &'static str = ObjectType::BindingRule.list_path();
    const PERMISSION: &'static str = "acl:read";
    const NEEDS_ACLS: bool = true;
    const COLUMNS: &'static [Column<Self>] = &[
        Column::<Self>::new("AUTH METHOD", &["method"], (11, 24), |_, row| row.auth_method.as_str().into()).strong(),
        Column::<Self>::new("GRANTS", &["grants"], (12, 48), |_, row| row.target().into()).shrinks(),
        Column::<Self>::new("SELECTOR", &["selector"], (20, 20), |_, row| Value::prose(&row.selector)).grows(),
        Column::<Self>::new("ID", &["id"], (8, 36), |_, row| row.id.as_str().into()).faint().shrinks().rank(1),
    ];

    fn kind() -> &'static ObjectKind {
        &BINDING_RULES
    }

    fn title_and_hint() -> (&'static str, &'static str) {
        (t!("Binding rules"), t!("enter detail"))
    }

    fn id(&self) -> &str {
        &self.id
    }

    fn copied(&self) -> Vec<String> {
        vec![self.id.clone(), self.auth_method.clone()]
    }

    fn index(&self) -> Option<u64> {
        Some(self.modify_index)
    }

    fn detail(&self) -> Detail {
        let fields = vec![
            Field::new(t!("auth method"), &self.auth_method).linked(AUTH_METHODS.object(&self.auth_method)),
            Field::new("selector", &self.selector),
            Field::new(t!("description"), &self.description),
            Field::new("ID", &self.id),
        ];
        Detail::new(self.target(), fields)
    }
}

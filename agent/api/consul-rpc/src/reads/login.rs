//! Reads of auth methods and binding rules.

use agent_backend::calls::login::{MethodList, MethodRead, RuleList, RuleRead};
use agent_backend::id;

use crate::Context;
use crate::incoming::{Answered, Incoming};
use crate::reads::acl::AclArgs;

pub(crate) async fn method_read(_: &Context, mut incoming: Incoming) -> Answered {
    let AclArgs { auth_method_name, .. } = incoming.take_arguments()?;
    let (meta, method) = incoming.read(MethodRead(auth_method_name)).await?;
    Ok(meta.with("AuthMethod", &method))
}

pub(crate) async fn method_list(_: &Context, incoming: Incoming) -> Answered {
    let (meta, methods) = incoming.read(MethodList).await?;
    Ok(meta.with("AuthMethods", &methods))
}

pub(crate) async fn rule_read(_: &Context, mut incoming: Incoming) -> Answered {
    let AclArgs { binding_rule_id, .. } = incoming.take_arguments()?;
    let (meta, rule) = incoming.read(RuleRead(id::parse(&binding_rule_id, "acl binding rule")?)).await?;
    Ok(meta.with("BindingRule", &rule))
}

pub(crate) async fn rule_list(_: &Context, mut incoming: Incoming) -> Answered {
    let AclArgs { auth_method, .. } = incoming.take_arguments()?;
    let (meta, rules) = incoming.read(RuleList(auth_method)).await?;
    Ok(meta.with("BindingRules", &rules))
}

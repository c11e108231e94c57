//! Writes of auth methods and binding rules, and a logout.

use std::sync::Arc;

use agent_rpc::msgpack::decode;
use agent_store::Store;
use agent_store::command::{AclOutcome, Command, LoginCommand, Outcome};
use shared_acl::{Access, Authorizer, Denial, Scope};
use shared_api::login::{AuthMethod, BindingRule};

use super::acl::AclSet;
use super::{Change, Write};
use crate::requests::Error;
use crate::requests::consul::{Caller, MethodCall, ReplyError, unsupported};
use crate::requests::writes::Decision;

pub const SET_METHOD: &str = "ACL.AuthMethodSet";
pub const DELETE_METHOD: &str = "ACL.AuthMethodDelete";
pub const SET_RULE: &str = "ACL.BindingRuleSet";
pub const DELETE_RULE: &str = "ACL.BindingRuleDelete";
pub const LOGIN: &str = "ACL.Login";
pub const LOGOUT: &str = "ACL.Logout";

impl Write for AuthMethod {
    type Reply = Arc<Self>;

    fn into_command(self) -> Command {
        LoginCommand::SetMethod(self).into()
    }
}

impl Write for AclSet<BindingRule> {
    type Reply = Arc<BindingRule>;

    fn into_command(self) -> Command {
        match self {
            Self::Create(rule) => LoginCommand::CreateRule(rule).into(),
            Self::Update(rule) => LoginCommand::UpdateRule(rule).into(),
        }
    }
}

impl Change for LoginCommand {
    fn authorize(&self, store: &Store, token: &Authorizer) -> Decision {
        match self {
            Self::CreateToken { .. } | Self::DeleteMethodInSecondary { .. } => Decision::internal(),
            Self::Logout { secret } => match store.acl_token_with_secret(secret) {
                Some(row) if !row.token.fields.auth_method.is_empty() => Decision::Allowed,
                _ => Decision::Denied(Denial::with_cause("token wasn't created via login")),
            },
            Self::SetMethod(_)
            | Self::DeleteMethod { .. }
            | Self::CreateRule(_)
            | Self::UpdateRule(_)
            | Self::DeleteRule { .. } => token.require_scope(Scope::Acl, Access::Write).into(),
        }
    }

    fn consul_call(&self, caller: Caller<'_>) -> Result<MethodCall, Error> {
        let out = caller.arguments();
        let (method, out) = match self {
            Self::SetMethod(method) => (SET_METHOD, out.field("AuthMethod", method)),
            Self::DeleteMethod { name } => (DELETE_METHOD, out.field("AuthMethodName", name)),
            // A HashiCorp server chooses the ID of a new binding rule.
            Self::CreateRule(rule) => {
                (SET_RULE, out.field("BindingRule", &BindingRule { id: String::new(), ..rule.clone() }))
            }
            Self::UpdateRule(rule) => (SET_RULE, out.field("BindingRule", rule)),
            Self::DeleteRule { id } => (DELETE_RULE, out.field("BindingRuleID", &id.to_string())),
            Self::Logout { .. } => (LOGOUT, out),
            Self::CreateToken { .. } | Self::DeleteMethodInSecondary { .. } => {
                return Err(unsupported("this ACL change"));
            }
        };
        Ok(MethodCall::new(method, out))
    }

    fn decode(&self, body: &[u8]) -> Result<Outcome, ReplyError> {
        Ok(match self {
            Self::SetMethod(_) => Outcome::Acl(Box::new(AclOutcome::AuthMethod(decode(body)?))),
            Self::CreateRule(_) | Self::UpdateRule(_) => Outcome::Acl(Box::new(AclOutcome::BindingRule(decode(body)?))),
            _ => Outcome::Done,
        })
    }
}

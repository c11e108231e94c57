//! PURE: the replies that the outcomes of commands carry.

use std::sync::Arc;

use agent_store::command::{AclOutcome, Outcome, TxnOutcome};
use agent_store::query::{AclPolicy, AclRoleRow, AclTokenRow};
use shared_api::kv_history::RestorePlan;
use shared_api::login::{AuthMethod, BindingRule};
use uuid::Uuid;

use crate::requests::expected::carried_by;
use crate::requests::writes::acl::{AlreadyBootstrapped, Bootstrapped};

carried_by!(Outcome {
    Option<bool> { Outcome::Done => Ok(None), Outcome::Cas(is_met) => Ok(Some(is_met)) }
    Option<Uuid> { Outcome::Done => Ok(None), Outcome::Created(id) => Ok(Some(id)) }
    Option<RestorePlan> { Outcome::Done => Ok(None), Outcome::KeysRestored(plan) => Ok(Some(*plan)) }
    TxnOutcome { Outcome::Txn(outcome) => Ok(*outcome) }
    AclTokenRow { Outcome::Acl(outcome) => Self::take(*outcome) }
    Arc<AclPolicy> { Outcome::Acl(outcome) => Self::take(*outcome) }
    AclRoleRow { Outcome::Acl(outcome) => Self::take(*outcome) }
    Arc<AuthMethod> { Outcome::Acl(outcome) => Self::take(*outcome) }
    Arc<BindingRule> { Outcome::Acl(outcome) => Self::take(*outcome) }
    Bootstrapped { Outcome::Acl(outcome) => Self::take(*outcome) }
});

carried_by!(AclOutcome {
    AclTokenRow { AclOutcome::Token(token) => Ok(token) }
    Arc<AclPolicy> { AclOutcome::Policy(policy) => Ok(policy) }
    AclRoleRow { AclOutcome::Role(role) => Ok(role) }
    Arc<AuthMethod> { AclOutcome::AuthMethod(method) => Ok(method) }
    Arc<BindingRule> { AclOutcome::BindingRule(rule) => Ok(rule) }
    Bootstrapped {
        AclOutcome::Token(token) => Ok(Ok(token)),
        AclOutcome::Bootstrapped { reset_index } => Ok(Err(AlreadyBootstrapped { reset_index })),
    }
});

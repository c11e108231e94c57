//! Access control in an archive.
//!
//! Tokens of the API before Consul 1.4, which have rules of their own, are not converted: the state keeps their
//! records for the next archive.

use std::sync::Arc;

use agent_state_file::{Record, decode_record};
use agent_store::command::AdoptedAcl;
use agent_store::query::{AclRole, AclRoleRow, AclToken, AclTokenRow};
use agent_store::{InvalidRecord, Store};
use shared_api::acl::{Policy, Role, Token};

/// The name of the table index in an archive that holds the index of the last ACL bootstrap.
pub(super) const BOOTSTRAP_INDEX: &str = "acl-token-bootstrap";

/// Returns the command that activates the ACL records which an earlier version restored from an archive but only kept
/// as unused records. `None` if there are none.
pub fn adoption(view: &Store) -> Option<AdoptedAcl> {
    let mut adopted = AdoptedAcl { restore: view.restore_id(), ..AdoptedAcl::default() };
    for (at, (kind, value)) in (0..).zip(view.unused_records()) {
        adopted.unused = at + 1;
        // A record that cannot be decoded or converted stays among the unused records.
        let is_adopted = match decode_record(*kind, value) {
            Ok(Record::AclPolicy(policy)) if has_present_syntax(&policy) => {
                policy.try_into().map(|policy| adopted.policies.push(policy))
            }
            Ok(Record::AclRole(role)) => to_role(role).map(|role| adopted.roles.push(role)),
            Ok(Record::AclToken(token)) if is_known_kind(&token) => {
                to_token(*token).map(|token| adopted.tokens.push(token))
            }
            Ok(Record::AuthMethod(method)) => {
                adopted.auth_methods.push(method);
                Ok(())
            }
            Ok(Record::BindingRule(rule)) => {
                adopted.binding_rules.push(rule);
                Ok(())
            }
            Ok(Record::TableIndex(index)) if index.key == BOOTSTRAP_INDEX => {
                adopted.bootstrap_index = index.value;
                Ok(())
            }
            Ok(Record::TableIndex(index)) if index.key.starts_with("acl-") => Ok(()),
            _ => continue,
        };
        if is_adopted.is_ok() {
            adopted.records.push(at);
        }
    }
    (!adopted.records.is_empty()).then_some(adopted)
}

pub(super) fn is_known_kind(token: &Token) -> bool {
    token.rules.is_empty() && token.kind != "client"
}

pub(super) fn has_present_syntax(policy: &Policy) -> bool {
    policy.syntax == 0
}

pub(super) fn to_role(role: Role) -> Result<AclRole, InvalidRecord> {
    Ok(Arc::unwrap_or_clone(AclRoleRow::try_from(role)?.role))
}

pub(super) fn to_token(token: Token) -> Result<AclToken, InvalidRecord> {
    Ok(Arc::unwrap_or_clone(AclTokenRow::try_from(token)?.token))
}

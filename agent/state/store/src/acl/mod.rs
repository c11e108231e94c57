//! The tables of access control: tokens, policies, roles, auth methods and binding rules.
//!
//! Tokens and roles refer to policies and roles by ID. A deleted one stays among the references and is left out when
//! they are read, as in Consul, so that its deletion is one change however many tokens have it.

mod diff;
mod error;
mod identity;
mod invariants;
mod login;
mod policies;
mod query;
mod replication;
mod roles;
mod tokens;
mod validate;

use std::borrow::Cow::Borrowed;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use sha2::{Digest, Sha256};
use shared_api::login::{AuthMethod, BindingRule};
use uuid::Uuid;

use self::error::{AclError, Kind};
use super::Store;
use super::changes::{Changes, Topic};
use super::command::{ANONYMOUS_TOKEN, AclCommand, AclOutcome, AclReference, Outcome};
use super::log_position::LogPosition;
use super::name::{Name, fold};
use super::record::{AclLink, AclPolicy, AclRole, AclToken, Secret};
use super::snapshot::Record;

/// The SHA-256 of a secret. Tokens are found by it, so that the duration of a lookup reveals nothing about the secrets
/// that exist.
type SecretHash = [u8; 32];

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Acl {
    policies: OrdMap<Uuid, Arc<AclPolicy>>,
    roles: OrdMap<Uuid, Arc<AclRole>>,
    tokens: OrdMap<Uuid, Arc<AclToken>>,
    policy_names: OrdMap<Name, Uuid>,
    role_names: OrdMap<Name, Uuid>,
    by_secret: OrdMap<SecretHash, Uuid>,
    /// Pairs of a policy and a role that links to it, ordered by policy.
    policy_roles: OrdSet<(Uuid, Uuid)>,
    /// Pairs of a policy and a token that links to it, ordered by policy.
    policy_tokens: OrdSet<(Uuid, Uuid)>,
    /// Pairs of a role and a token that links to it, ordered by role.
    role_tokens: OrdSet<(Uuid, Uuid)>,
    methods: OrdMap<Name, Arc<AuthMethod>>,
    rules: OrdMap<Uuid, Arc<BindingRule>>,
    /// The tokens of the logins by each auth method.
    method_tokens: OrdMap<Name, OrdSet<Uuid>>,
    /// The tokens that expire, ordered by their expiration time.
    expiring: OrdSet<(i64, Uuid)>,
    /// The index of the last command that changed an ACL table.
    index: u64,
    /// The index of the last ACL bootstrap; 0 if there was none.
    bootstrap_index: u64,
}

impl Acl {
    fn execute(&mut self, at: LogPosition, command: AclCommand) -> Result<Change, AclError> {
        match command {
            AclCommand::CreateToken(draft) => self.create_token(at, draft, String::new()),
            AclCommand::UpdateToken(draft) => self.update_token(at, draft),
            AclCommand::DeleteToken { accessor } => self.delete_token(accessor),
            AclCommand::ExpireTokens { accessors } => Ok(self.expire_tokens(at, &accessors)),
            AclCommand::CreatePolicy(fields) => self.create_policy(at, fields),
            AclCommand::UpdatePolicy(fields) => self.update_policy(at, fields),
            AclCommand::DeletePolicy { id } => self.delete_policy(id),
            AclCommand::CreateRole(draft) => self.create_role(at, draft),
            AclCommand::UpdateRole(draft) => self.update_role(at, draft),
            AclCommand::DeleteRole { id } => Ok(self.remove_role(&id).map_or(Change::None, |_| Change::Removed)),
            AclCommand::Bootstrap { accessor, secret, reset_index } => {
                self.bootstrap(at, accessor, secret, reset_index)
            }
            AclCommand::AddBuiltin(builtin) => self.add_builtin(at, builtin),
            AclCommand::Adopt(adopted) => Ok(self.adopt(adopted)),
            AclCommand::Login(command) => self.apply_login(at, command),
            AclCommand::Replicate(rows) => Ok(self.replicate(at.index, rows)),
            AclCommand::BeyondEarlierLimits(command) => self.execute(at, *command),
        }
    }

    pub(super) fn apply(&mut self, at: LogPosition, command: AclCommand, changes: &mut Changes) -> Outcome {
        if command.exceeds_earlier_limits(at.time) {
            return Outcome::refused(&AclError::EarlierLimits);
        }
        let before = self.tables();
        let outcome = match self.execute(at, command) {
            Ok(Change::None) => return Outcome::Done,
            Ok(Change::Unchanged(outcome)) => return Outcome::Acl(Box::new(outcome)),
            Err(reason) => return Outcome::refused(&reason),
            Ok(Change::Removed) => Outcome::Done,
            Ok(Change::Stored(outcome)) => Outcome::Acl(Box::new(outcome)),
        };
        self.index = at.index;
        changes.touch(Topic::Acl);
        self.record_changes(&before, at, changes);
        outcome
    }

    pub(super) fn index(&self) -> u64 {
        self.index
    }

    /// Returns the snapshot records of the ACL tables.
    pub(super) fn records(&self) -> impl Iterator<Item = Record<'_>> {
        let indexes = Record::AclIndexes { index: self.index, bootstrap_index: self.bootstrap_index };
        let policies = self.policies.values().map(|policy| Record::AclPolicy(Borrowed(policy)));
        let roles = self.roles.values().map(|role| Record::AclRole(Borrowed(role)));
        let tokens = self.tokens.values().map(|token| Record::AclToken(Borrowed(token)));
        let methods = self.methods.values().map(|method| Record::AuthMethod(Borrowed(method)));
        let rules = self.rules.values().map(|rule| Record::BindingRule(Borrowed(rule)));
        std::iter::once(indexes).chain(policies).chain(roles).chain(tokens).chain(methods).chain(rules)
    }

    pub(super) fn load_indexes(&mut self, index: u64, bootstrap_index: u64) {
        (self.index, self.bootstrap_index) = (index, bootstrap_index);
    }

    fn policy_links(&self, ids: &[Uuid]) -> Vec<AclLink> {
        let found = ids.iter().filter_map(|id| self.policies.get(id));
        found.map(|policy| AclLink { id: policy.fields.id, name: policy.fields.name.clone() }).collect()
    }

    fn role_links(&self, ids: &[Uuid]) -> Vec<AclLink> {
        let found = ids.iter().filter_map(|id| self.roles.get(id));
        found.map(|role| AclLink { id: role.fields.id, name: role.fields.name.clone() }).collect()
    }

    fn resolve_policies(&self, references: &[AclReference]) -> Result<Vec<Uuid>, AclError> {
        resolve(references, Kind::Policy, |id| self.policies.contains_key(id), &self.policy_names)
    }

    /// Whether any token has `id` as its accessor or as its secret. As in Consul both count, so that an ID cannot be
    /// one token's accessor and another's secret.
    fn is_used(&self, id: &str) -> bool {
        let as_accessor = Uuid::try_parse(id).is_ok_and(|id| self.tokens.contains_key(&id));
        as_accessor || self.by_secret.contains_key(&hash(&id.into()))
    }

    fn resolve_roles(&self, references: &[AclReference]) -> Result<Vec<Uuid>, AclError> {
        resolve(references, Kind::Role, |id| self.roles.contains_key(id), &self.role_names)
    }
}

impl Store {
    pub(super) fn apply_acl(&mut self, at: LogPosition, command: AclCommand, changes: &mut Changes) -> Outcome {
        if let AclCommand::Adopt(adopted) = &command {
            let is_current = self.restored.id == adopted.restore && self.unused.len() == adopted.unused as usize;
            if !is_current || adopted.records.is_empty() {
                return Outcome::Done;
            }
            let records = (0..).zip(std::mem::take(&mut self.unused));
            self.unused = records
                .filter(|(at, _)| adopted.records.binary_search(at).is_err())
                .map(|(_, record)| record)
                .collect();
        }
        self.acl.apply(at, command, changes)
    }

    /// The index of the last ACL bootstrap; 0 if there was none.
    pub fn acl_bootstrap_index(&self) -> u64 {
        self.acl.bootstrap_index
    }

    /// Whether ACLs were bootstrapped, in this datacenter or in its primary. A secondary without token replication has
    /// copied policies and no anonymous token, which a primary creates before its second policy. One from Consul
    /// has copied tokens, and no index of the bootstrap.
    pub fn has_bootstrapped_acls(&self) -> bool {
        let has_copied_policies = self.acl.policies.len() > 1 && !self.acl.tokens.contains_key(&ANONYMOUS_TOKEN);
        self.acl.bootstrap_index > 0 || has_copied_policies || self.acl.tokens.len() > 1
    }

    /// The ID of the last restore of an archive.
    pub fn restore_id(&self) -> Uuid {
        self.restored.id
    }
}

/// The effect of a command.
enum Change {
    /// Nothing to do.
    None,
    /// The tables have changed, but there is no entry to return, as after a deletion.
    Removed,
    Stored(AclOutcome),
    /// The entry is as requested already, or the request came too late.
    Unchanged(AclOutcome),
}

/// Resolves references to policies or roles, given by ID or by name, and returns the IDs without duplicates. Fails if
/// one does not exist.
fn resolve(
    references: &[AclReference],
    kind: Kind,
    exists: impl Fn(&Uuid) -> bool,
    names: &OrdMap<Name, Uuid>,
) -> Result<Vec<Uuid>, AclError> {
    let mut ids = Vec::with_capacity(references.len());
    for reference in references {
        let id = match reference {
            AclReference::Id(id) if exists(id) => *id,
            AclReference::Id(id) => return Err(AclError::LinkToUnknownId { kind, id: *id }),
            AclReference::Name(name) => {
                *names.get(&*fold(name)).ok_or_else(|| AclError::LinkToUnknownName { kind, name: name.clone() })?
            }
        };
        if !ids.contains(&id) {
            ids.push(id);
        }
    }
    Ok(ids)
}

fn hash(secret: &Secret) -> SecretHash {
    Sha256::digest(secret.as_str()).into()
}

/// The second IDs of the pairs that begin with `id`.
fn related(pairs: &OrdSet<(Uuid, Uuid)>, id: Uuid) -> impl Iterator<Item = Uuid> + '_ {
    pairs.range((id, Uuid::nil())..=(id, Uuid::max())).map(|(_, other)| *other)
}

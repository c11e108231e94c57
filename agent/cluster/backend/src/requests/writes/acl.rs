//! Writes of tokens, policies and roles.

use std::sync::Arc;

use agent_rpc::msgpack::decode;
use agent_store::Store;
use agent_store::command::{
    AclCommand, AclOutcome, AclPolicyFields, AclReference, AclRoleDraft, AclTokenDraft, Command, Outcome,
};
use agent_store::query::{AclPolicy, AclRoleRow, AclTokenRow};
use shared_acl::{Access, Authorizer, Scope};
use shared_api::acl::{Link, Policy, Role, Token};
use shared_api::encoding::Time;
use uuid::Uuid;

use super::{Change, Write};
use crate::requests::Error;
use crate::requests::consul::{Caller, MethodCall, ReplyError, unsupported};
use crate::requests::writes::Decision;

pub const BOOTSTRAP: &str = "ACL.BootstrapTokens";
pub const SET_TOKEN: &str = "ACL.TokenSet";
pub const DELETE_TOKEN: &str = "ACL.TokenDelete";
pub const SET_POLICY: &str = "ACL.PolicySet";
pub const DELETE_POLICY: &str = "ACL.PolicyDelete";
pub const SET_ROLE: &str = "ACL.RoleSet";
pub const DELETE_ROLE: &str = "ACL.RoleDelete";

/// Creates or replaces a token, a policy or a role.
pub enum AclSet<T> {
    Create(T),
    Update(T),
}

impl<T> AclSet<T> {
    fn command(self, create: fn(T) -> AclCommand, update: fn(T) -> AclCommand) -> Command {
        match self {
            Self::Create(entry) => create(entry).into(),
            Self::Update(entry) => update(entry).into(),
        }
    }
}

impl Write for AclSet<AclTokenDraft> {
    type Reply = AclTokenRow;

    fn into_command(self) -> Command {
        self.command(AclCommand::CreateToken, AclCommand::UpdateToken)
    }
}

impl Write for AclSet<AclPolicyFields> {
    type Reply = Arc<AclPolicy>;

    fn into_command(self) -> Command {
        self.command(AclCommand::CreatePolicy, AclCommand::UpdatePolicy)
    }
}

impl Write for AclSet<AclRoleDraft> {
    type Reply = AclRoleRow;

    fn into_command(self) -> Command {
        self.command(AclCommand::CreateRole, AclCommand::UpdateRole)
    }
}

/// Creates the first token of a cluster. To permit a further bootstrap, the leader adds the index from its file
/// `acl-bootstrap-reset`.
pub struct Bootstrap {
    accessor: Uuid,
    secret: String,
}

#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("Invalid Token: BootstrapSecret is not a valid UUID")]
pub struct InvalidSecret;

impl Bootstrap {
    /// Creates the request for a first token with this secret, or with a random one if `secret` is empty.
    pub fn new(secret: &str) -> Result<Self, InvalidSecret> {
        let secret = match secret {
            "" => Uuid::new_v4().to_string(),
            given if given.len() == 36 && Uuid::try_parse(given).is_ok() => given.to_owned(),
            _ => return Err(InvalidSecret),
        };
        Ok(Self { accessor: Uuid::new_v4(), secret })
    }
}

pub type Bootstrapped = Result<AclTokenRow, AlreadyBootstrapped>;

#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("ACL bootstrap no longer allowed (reset index: {reset_index})")]
pub struct AlreadyBootstrapped {
    /// The index that permits another bootstrap, if an operator writes it to the leader's reset file.
    pub reset_index: u64,
}

impl Write for Bootstrap {
    type Reply = Bootstrapped;

    fn into_command(self) -> Command {
        AclCommand::Bootstrap { accessor: self.accessor, secret: self.secret.into(), reset_index: 0 }.into()
    }
}

impl Change for AclCommand {
    fn authorize(&self, store: &Store, token: &Authorizer) -> Decision {
        match self {
            Self::Login(command) => command.authorize(store, token),
            // A bootstrap needs no permission, since it works only while there is no token that could grant one.
            Self::Bootstrap { .. } => Decision::Allowed,
            Self::ExpireTokens { .. }
            | Self::AddBuiltin(_)
            | Self::Adopt(_)
            | Self::Replicate(_)
            | Self::BeyondEarlierLimits(_) => Decision::internal(),
            Self::CreateToken(_)
            | Self::UpdateToken(_)
            | Self::DeleteToken { .. }
            | Self::CreatePolicy(_)
            | Self::UpdatePolicy(_)
            | Self::DeletePolicy { .. }
            | Self::CreateRole(_)
            | Self::UpdateRole(_)
            | Self::DeleteRole { .. } => token.require_scope(Scope::Acl, Access::Write).into(),
        }
    }

    fn consul_call(&self, caller: Caller<'_>) -> Result<MethodCall, Error> {
        let out = caller.arguments();
        let (method, out) = match self {
            Self::Login(command) => return command.consul_call(caller),
            Self::CreateToken(draft) => (SET_TOKEN, out.field("ACLToken", &token(draft)).field("Create", &true)),
            // The expiry is left out, so that Consul keeps the token's current expiry. Our copy of that time lacks the
            // nanoseconds, so Consul would refuse it as a change.
            Self::UpdateToken(draft) => {
                (SET_TOKEN, out.field("ACLToken", &Token { expiration_time: None, ..token(draft) }))
            }
            Self::DeleteToken { accessor } => (DELETE_TOKEN, out.field("TokenID", &accessor.to_string())),
            // A HashiCorp server chooses the IDs of new policies and roles.
            Self::CreatePolicy(fields) => {
                (SET_POLICY, out.field("Policy", &Policy { id: String::new(), ..policy(fields) }))
            }
            Self::UpdatePolicy(fields) => (SET_POLICY, out.field("Policy", &policy(fields))),
            Self::DeletePolicy { id } => (DELETE_POLICY, out.field("PolicyID", &id.to_string())),
            Self::CreateRole(draft) => (SET_ROLE, out.field("Role", &Role { id: String::new(), ..role(draft) })),
            Self::UpdateRole(draft) => (SET_ROLE, out.field("Role", &role(draft))),
            Self::DeleteRole { id } => (DELETE_ROLE, out.field("RoleID", &id.to_string())),
            Self::Bootstrap { secret, .. } => (BOOTSTRAP, out.field("BootstrapSecret", secret.as_str())),
            Self::ExpireTokens { .. }
            | Self::AddBuiltin(_)
            | Self::Adopt(_)
            | Self::Replicate(_)
            | Self::BeyondEarlierLimits(_) => {
                return Err(unsupported("this ACL change"));
            }
        };
        Ok(MethodCall::new(method, out))
    }

    fn decode(&self, body: &[u8]) -> Result<Outcome, ReplyError> {
        let outcome = match self {
            Self::Login(command) => return command.decode(body),
            Self::CreateToken(_) | Self::UpdateToken(_) | Self::Bootstrap { .. } => {
                AclOutcome::Token(decode::<Token>(body)?.try_into()?)
            }
            Self::CreatePolicy(_) | Self::UpdatePolicy(_) => {
                AclOutcome::Policy(Arc::new(decode::<Policy>(body)?.try_into()?))
            }
            Self::CreateRole(_) | Self::UpdateRole(_) => AclOutcome::Role(decode::<Role>(body)?.try_into()?),
            _ => return Ok(Outcome::Done),
        };
        Ok(Outcome::Acl(Box::new(outcome)))
    }

    /// Turns Consul's refusal of a second bootstrap into an outcome. Only the text of that error has the reset index.
    fn outcome_for_error(&self, text: &str) -> Option<Outcome> {
        let Self::Bootstrap { .. } = self else { return None };
        let index = text.strip_prefix("ACL bootstrap no longer allowed (reset index: ")?.strip_suffix(')')?;
        Some(Outcome::Acl(Box::new(AclOutcome::Bootstrapped { reset_index: index.parse().ok()? })))
    }
}

fn links(references: &[AclReference]) -> Vec<Link> {
    let link = |reference: &AclReference| match reference {
        AclReference::Id(id) => Link { id: id.to_string(), ..Link::default() },
        AclReference::Name(name) => Link { name: name.clone(), ..Link::default() },
    };
    references.iter().map(link).collect()
}

fn token(draft: &AclTokenDraft) -> Token {
    Token {
        accessor_id: draft.accessor_id(),
        secret_id: Some(draft.secret.as_str().to_owned()),
        description: draft.grants.description.clone(),
        policies: links(&draft.grants.policies),
        roles: links(&draft.roles),
        service_identities: draft.grants.service_identities.clone(),
        node_identities: draft.grants.node_identities.clone(),
        templated_policies: draft.grants.templated_policies.clone(),
        name: draft.name.clone(),
        local: draft.is_local,
        expiration_time: draft.expires_at.map(Time::from_micros),
        expiration_ttl: draft.ttl,
        ..Token::default()
    }
}

fn policy(fields: &AclPolicyFields) -> Policy {
    (&AclPolicy { fields: fields.clone(), ..AclPolicy::default() }).into()
}

fn role(draft: &AclRoleDraft) -> Role {
    Role {
        id: draft.id.to_string(),
        name: draft.name.clone(),
        description: draft.grants.description.clone(),
        policies: links(&draft.grants.policies),
        service_identities: draft.grants.service_identities.clone(),
        node_identities: draft.grants.node_identities.clone(),
        templated_policies: draft.grants.templated_policies.clone(),
        ..Role::default()
    }
}

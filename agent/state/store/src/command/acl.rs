//! The commands of access control. They name policies and roles as requests do; the state finds their IDs.

use std::sync::Arc;

use agent_codec::is_default;
use serde::{Deserialize, Serialize};
use shared_api::acl::{NodeIdentity, ServiceIdentity, TemplatedPolicy};
use shared_api::login::{AuthMethod, BindingRule};
use uuid::Uuid;

use crate::record::{
    AclPolicy, AclPolicyFields, AclRole, AclRoleFields, AclRoleRow, AclToken, AclTokenFields, AclTokenRow, Secret,
    spell,
};

/// The policy that grants everything.
pub const MANAGEMENT_POLICY: Uuid = Uuid::from_u128(1);
/// The policy that lets a token read everything.
pub const READ_ONLY_POLICY: Uuid = Uuid::from_u128(2);
/// The accessor of the anonymous token, which applies to requests without a token.
pub const ANONYMOUS_TOKEN: Uuid = Uuid::from_u128(2);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AclCommand {
    /// Creates a token. Refused if the accessor or the secret is in use.
    CreateToken(AclTokenDraft),
    /// Replaces the token with this accessor. Refused if there is none.
    UpdateToken(AclTokenDraft),
    DeleteToken {
        accessor: Uuid,
    },
    /// Removes tokens whose time is over. Proposed by the leader.
    ExpireTokens {
        accessors: Vec<Uuid>,
    },
    /// Creates a policy. Refused if another policy has the name. The sender has already parsed the rules.
    CreatePolicy(AclPolicyFields),
    UpdatePolicy(AclPolicyFields),
    DeletePolicy {
        id: Uuid,
    },
    CreateRole(AclRoleDraft),
    UpdateRole(AclRoleDraft),
    DeleteRole {
        id: Uuid,
    },
    /// Creates the first token, with all permissions. This works once, and again only if `reset_index` is the index of
    /// the last bootstrap.
    Bootstrap {
        accessor: Uuid,
        secret: Secret,
        reset_index: u64,
    },
    /// Adds a missing entry that every cluster has. Proposed by a new leader.
    AddBuiltin(AclBuiltin),
    /// Puts to use the ACL records that an earlier version restored. A new leader proposes it once.
    Adopt(AdoptedAcl),
    Login(LoginCommand),
    /// Applies rows of the primary datacenter. The leader of a secondary datacenter proposes it.
    Replicate(Replicated),
    /// The leader's wrapper for a command that [`Self::exceeds_earlier_limits`]. Such a command is refused if it lacks
    /// the wrapper: it then comes from the log of an earlier release, which refused it, and a replay must have the same
    /// result.
    BeyondEarlierLimits(Box<Self>),
}

impl AclCommand {
    /// Whether the command has the name of a token, or the template for one.
    pub(super) fn has_token_name(&self) -> bool {
        match self {
            Self::CreateToken(draft)
            | Self::UpdateToken(draft)
            | Self::Login(LoginCommand::CreateToken { draft, .. }) => !draft.name.is_empty(),
            Self::Login(LoginCommand::SetMethod(method)) => !method.token_name_format.is_empty(),
            Self::Replicate(Replicated::Tokens(tokens)) => tokens.iter().any(|token| !token.name.is_empty()),
            Self::Adopt(adopted) => {
                adopted.tokens.iter().any(|token| !token.fields.name.is_empty())
                    || adopted.auth_methods.iter().any(|method| !method.token_name_format.is_empty())
            }
            _ => false,
        }
    }

    /// Whether the command exceeds limits that only servers from format 5 on have lifted. `now` is in microseconds.
    pub fn exceeds_earlier_limits(&self, now: i64) -> bool {
        const DAY_MICROS: i64 = 24 * 3_600 * 1_000_000;
        const ROLE_NAME_BYTES_MAX: usize = 128;
        let has_local_template_with_datacenters = |draft: &AclTokenDraft| {
            draft.is_local && draft.grants.templated_policies.iter().any(|policy| !policy.datacenters.is_empty())
        };
        match self {
            Self::CreateToken(draft) | Self::Login(LoginCommand::CreateToken { draft, .. }) => {
                let now = draft.now.unwrap_or(now);
                let lifetime = draft.expires_at.map_or(draft.ttl / 1_000, |at| at.saturating_sub(now));
                lifetime > DAY_MICROS || has_local_template_with_datacenters(draft)
            }
            Self::UpdateToken(draft) => has_local_template_with_datacenters(draft),
            Self::Login(LoginCommand::SetMethod(method)) => method.max_token_ttl > DAY_MICROS * 1_000,
            Self::CreatePolicy(policy) | Self::UpdatePolicy(policy) => {
                policy.name.contains('/') && shared_acl::is_policy_name(&policy.name)
            }
            Self::CreateRole(role) | Self::UpdateRole(role) => {
                role.name.len() > ROLE_NAME_BYTES_MAX && shared_acl::is_role_name(&role.name)
            }
            _ => false,
        }
    }
}

/// ACL changes that are replicated from the primary datacenter: entries to store as they are, or the IDs of entries
/// that the primary has deleted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Replicated {
    Policies(Vec<AclPolicyFields>),
    Roles(Vec<AclRoleFields>),
    Tokens(Vec<AclTokenFields>),
    RemovedPolicies(Vec<Uuid>),
    RemovedRoles(Vec<Uuid>),
    RemovedTokens(Vec<Uuid>),
}

/// Changes auth methods, binding rules and the tokens of logins. The leader has validated what depends on the type of
/// the method.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LoginCommand {
    /// Creates or replaces the method with this name.
    SetMethod(AuthMethod),
    /// Deletes an auth method with its binding rules and tokens.
    DeleteMethod {
        name: String,
    },
    CreateRule(BindingRule),
    UpdateRule(BindingRule),
    DeleteRule {
        id: Uuid,
    },
    /// Creates the token of a login; the leader proposes it. Refused if the method has changed after `index`, at which
    /// the leader verified the login.
    CreateToken {
        method: String,
        index: u64,
        draft: AclTokenDraft,
    },
    /// Deletes the token, if a login created it.
    Logout {
        secret: Secret,
    },
    /// Like `DeleteMethod`, but keeps global tokens: they belong to the primary's method of the same name.
    DeleteMethodInSecondary {
        name: String,
    },
}

impl From<LoginCommand> for super::Command {
    fn from(command: LoginCommand) -> Self {
        AclCommand::Login(command).into()
    }
}

/// The access control of an archive, which an earlier version restored without using it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdoptedAcl {
    /// The ID of the archive's restore. Another restore since then makes the command obsolete.
    pub restore: Uuid,
    /// The number of unused records in the state when the command was made. The command is obsolete if that has
    /// changed, because `records` names the adopted records by their positions.
    pub unused: u32,
    pub records: Vec<u32>,
    pub policies: Vec<AclPolicy>,
    pub roles: Vec<AclRole>,
    pub tokens: Vec<AclToken>,
    pub bootstrap_index: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    pub auth_methods: Vec<AuthMethod>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub binding_rules: Vec<BindingRule>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AclBuiltin {
    ManagementPolicy,
    AnonymousToken,
    /// The master token of the configuration. Creating it counts as the ACL bootstrap.
    MasterToken {
        accessor: Uuid,
        secret: Secret,
    },
    ReadOnlyPolicy,
}

/// A policy or role, as a request names it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AclReference {
    Id(Uuid),
    Name(String),
}

/// The fields that requests for tokens and roles share.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclDraft {
    pub description: String,
    pub policies: Vec<AclReference>,
    pub service_identities: Vec<ServiceIdentity>,
    pub node_identities: Vec<NodeIdentity>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub templated_policies: Vec<TemplatedPolicy>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclTokenDraft {
    pub accessor: Uuid,
    /// The accessor ID as the request spelled it, if that had upper-case letters; otherwise empty.
    #[serde(default, skip_serializing_if = "is_default")]
    pub spelling: String,
    /// The token's secret. Empty in an update that leaves it unchanged.
    pub secret: Secret,
    pub grants: AclDraft,
    pub roles: Vec<AclReference>,
    pub is_local: bool,
    /// Nanoseconds until the token expires; 0: not given.
    pub ttl: i64,
    /// When the token expires, in microseconds.
    pub expires_at: Option<i64>,
    /// The leader's wall clock in microseconds. It is set only if the time of the Raft log is ahead of that clock.
    #[serde(default, skip_serializing_if = "is_default")]
    pub now: Option<i64>,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
}

impl AclTokenDraft {
    pub fn accessor_id(&self) -> String {
        spell(self.accessor, &self.spelling)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclRoleDraft {
    pub id: Uuid,
    pub name: String,
    pub grants: AclDraft,
}

/// The entry that a command created or changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AclOutcome {
    Token(AclTokenRow),
    Policy(Arc<AclPolicy>),
    Role(AclRoleRow),
    /// The bootstrap was refused, because ACLs are already bootstrapped. A bootstrap that names `reset_index` is
    /// allowed.
    Bootstrapped {
        reset_index: u64,
    },
    AuthMethod(Arc<AuthMethod>),
    BindingRule(Arc<BindingRule>),
}

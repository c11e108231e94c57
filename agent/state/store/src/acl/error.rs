//! Why a change of access control is refused. Nothing changed. The texts are Consul's where it has the case.

use std::time::Duration;

use shared_go::duration;
use uuid::Uuid;

use super::login::LOGIN_TOKENS_MAX;
use super::tokens::{LIFETIME_MIN, RESERVED};

const NAME_RULE: &str = "Only alphanumeric characters, '-' and '_' are allowed";
const IDENTITY_RULE: &str = "Only lowercase alphanumeric characters, '-' and '_' are allowed";

/// The kind of ACL entry that an error is about.
#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
    Policy,
    Role,
    Token,
    AuthMethod,
    BindingRule,
}

impl Kind {
    fn name(self) -> &'static str {
        match self {
            Self::Policy => "policy",
            Self::Role => "role",
            Self::Token => "token",
            Self::AuthMethod => "auth method",
            Self::BindingRule => "binding rule",
        }
    }

    fn title(self) -> &'static str {
        match self {
            Self::Policy => "Policy",
            Self::Role => "Role",
            Self::Token => "Token",
            Self::AuthMethod => "Auth Method",
            Self::BindingRule => "Binding Rule",
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub(super) enum AclError {
    #[error("Invalid {}: no Name is set", .0.title())]
    NoName(Kind),
    #[error("Invalid {}: invalid Name. {NAME_RULE}", .0.title())]
    InvalidName(Kind),
    #[error(
        "Invalid Policy: invalid Name. Only alphanumeric characters, a single '/', '-' and '_' are allowed, up to 128, \
         and neither '/' nor 'builtin/' at the start"
    )]
    InvalidPolicyName,
    #[error("the leader runs an earlier release, whose limits this entry exceeds: upgrade all servers")]
    EarlierLimits,
    #[error("Invalid {title}: A {title} with Name {name:?} already exists", title = .kind.title())]
    CreateWithUsedName { kind: Kind, name: String },
    #[error("Invalid {}: A {} with name {name:?} already exists", .kind.title(), .kind.name())]
    RenameToUsedName { kind: Kind, name: String },
    #[error("a {} with the ID {id} exists already", .kind.name())]
    Exists { kind: Kind, id: Uuid },
    #[error("cannot find {} {id}", .kind.name())]
    NotFound { kind: Kind, id: Uuid },

    #[error("No such ACL {} with ID \"{id}\"", .kind.name())]
    LinkToUnknownId { kind: Kind, id: Uuid },
    #[error("No such ACL {} with name {name:?}", .kind.name())]
    LinkToUnknownName { kind: Kind, name: String },
    /// A role links to a policy that does not exist. Consul's text for this differs from its text for such a token.
    #[error("No such policy with ID: {0}")]
    RoleLinksToUnknownPolicy(Uuid),

    #[error("Service identity is missing the service name field on this {}", .0.name())]
    ServiceIdentityWithoutName(Kind),
    #[error("Service identity {0:?} cannot specify a list of datacenters on a local token")]
    LocalServiceIdentityWithDatacenters(String),
    #[error("Service identity {0:?} has an invalid name. {IDENTITY_RULE}")]
    InvalidServiceIdentity(String),
    #[error("Node identity is missing the node name field on this {}", .0.name())]
    NodeIdentityWithoutName(Kind),
    #[error("Node identity is missing the datacenter field on this {}", .0.name())]
    NodeIdentityWithoutDatacenter(Kind),
    #[error("Node identity has an invalid name. {IDENTITY_RULE}")]
    InvalidNodeIdentity,

    #[error("invalid templated policy: there is no template named {0:?}")]
    UnknownTemplate(String),
    #[error("invalid templated policy {0:?}: it needs a name of lower-case letters, digits, '-' and '_'")]
    InvalidTemplateName(String),

    #[error("the Type field of an Auth Method is immutable")]
    ChangeMethodType,
    #[error("MaxTokenTTL {} cannot be less than {}", duration::format(*.0), duration::format(LIFETIME_MIN))]
    MethodTtlTooShort(Duration),
    #[error("Invalid Auth Method: TokenLocality should be one of 'local' or 'global'")]
    TokenLocality,
    #[error("the AuthMethod field of an Binding Rule is immutable")]
    ChangeMethodOfRule,
    #[error("the auth method {0:?} was changed meanwhile: retry the request")]
    MethodChanged(String),
    #[error("the auth method {0:?} has {LOGIN_TOKENS_MAX} tokens: delete unused ones, and set its MaxTokenTTL")]
    TooManyLogins(String),

    #[error("Changing the Datacenters of the builtin {0} policy is not permitted")]
    ChangeBuiltinDatacenters(&'static str),
    #[error("Changing the Rules for the builtin {0} policy is not permitted")]
    ChangeBuiltinRules(&'static str),
    #[error("Delete operation not permitted on the builtin {0} policy")]
    DeleteBuiltinPolicy(&'static str),
    #[error("Delete operation not permitted on the anonymous token")]
    DeleteAnonymousToken,

    #[error("Invalid Token: {field} is already in use")]
    UsedTokenId { field: &'static str },
    #[error("Invalid Token: {field} is not a valid UUID")]
    InvalidTokenId { field: &'static str },
    #[error("Invalid Token: UUIDs with the prefix {RESERVED:?} are reserved")]
    ReservedTokenId,
    #[error("Cannot find token \"{0}\"")]
    TokenNotFound(Uuid),
    #[error("Changing a tokens SecretID is not permitted")]
    ChangeSecret,
    #[error("cannot toggle local mode of {0}")]
    ChangeLocality(Uuid),
    #[error("Cannot change expiration time of {0}")]
    ChangeExpiration(Uuid),

    #[error("Token Expiration TTL '-{}' should be > 0", duration::format(*.0))]
    NegativeTtl(Duration),
    #[error("Token Expiration TTL and Expiration Time cannot both be set")]
    TtlAndExpiration,
    #[error("ExpirationTime cannot be before CreateTime")]
    ExpirationInThePast,
    #[error(
        "ExpirationTime cannot be less than {} in the future (was {})",
        duration::format(LIFETIME_MIN),
        duration::format(*.0)
    )]
    LifetimeTooShort(Duration),

    /// A bootstrap before the new leader has created the management policy. The text is that of Consul 1.8.7.
    #[error("The ACL system is currently in legacy mode.")]
    BootstrapTooEarly,
    #[error("the ID of the new token is in use: retry the request")]
    UsedBootstrapId,
}

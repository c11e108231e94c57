//! Reads of tokens, policies and roles.

use std::sync::Arc;

use agent_rpc::msgpack::StructWriter;
use agent_store::command::Secret;
use agent_store::query::{AclIdentity, AclPolicy, AclRoleRow, AclTokenRow};
use agent_store::{Store, Topic};
use serde::{Deserialize, Serialize};
use shared_acl::ReadFilter;
use shared_api::acl::{Policy, PolicyStub, Role, TemplatedPolicy, Token};
use shared_time::WallTime;
use uuid::Uuid;

use super::{Attempt, Composed, ConsulMethod, Read, calls};
use crate::acl::permission::Permission;
use crate::consul::{ReplyError, Server, reply, unsupported};
use crate::incoming::{Answered, Incoming, MethodError};
use crate::routing::route::AttemptError;
use crate::routing::secondary::AnsweredBy;
use crate::{Error, ReadOptions, Reply, id};

calls!(
    methods: [TokenRead, TokenList, PolicyRead, PolicyList, RoleRead, RoleList],
    composed: [ExpiringTokens, ResolveToken],
);

/// One token.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum TokenRead {
    Accessor(Uuid),
    Secret(Secret),
}

impl Read for TokenRead {
    type Reply = Option<AclTokenRow>;
    const METHOD: &'static str = "ACL.TokenRead";

    fn answered_by(&self) -> AnsweredBy<'_> {
        match self {
            Self::Accessor(_) => AnsweredBy::Tokens,
            Self::Secret(secret) => AnsweredBy::Secret(secret.as_str()),
        }
    }

    /// The secret of a token is enough to read it.
    fn permission(&self) -> Permission<'_> {
        match self {
            Self::Accessor(_) => Permission::Acl,
            Self::Secret(_) => Permission::Public,
        }
    }

    fn topic(&self) -> Topic {
        Topic::Acl
    }

    fn run(&self, store: &Store) -> Self::Reply {
        match self {
            Self::Accessor(accessor) => store.acl_token(*accessor),
            Self::Secret(secret) => store.acl_token_with_secret(secret),
        }
    }

    fn filter(&self, store: &Store, _: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        Ok(self.run(store).map(without_secret))
    }

    fn drop_expired(&self, found: &mut Self::Reply, now: WallTime) {
        found.take_if(|row| has_expired(row.token.fields.expires_at, now));
    }
}

impl ConsulMethod for TokenRead {
    fn arguments(&self, out: StructWriter) -> StructWriter {
        match self {
            Self::Accessor(accessor) => out.field("TokenID", &accessor.to_string()).field("TokenIDType", "accessor"),
            Self::Secret(secret) => out.field("TokenID", secret).field("TokenIDType", "secret"),
        }
    }

    fn decode(&self, body: &[u8], _: &str) -> Result<Reply<Self::Reply>, ReplyError> {
        reply::row::<Token, _>(body, "Token", AclTokenRow::try_from)
    }

    async fn serve(mut incoming: Incoming) -> Answered {
        let AclArgs { token_id, token_id_type, expanded, .. } = incoming.take_arguments()?;
        let call = match &*token_id_type {
            "secret" => Self::Secret(token_id),
            _ => Self::Accessor(id::parse(token_id.as_str(), "acl token")?),
        };
        let is_foreign = matches!(call, Self::Secret(_)) && incoming.backend.lacks_tokens();
        let (meta, mut token) = incoming.read(call).await?;
        // A local token of the primary does not exist here.
        token.take_if(|row| is_foreign && row.token.fields.is_local);
        // Consul: a token that does not exist is no error.
        let out = meta.write().field("Token", &token.as_ref().map(Token::from)).field("Redacted", &false);
        let out = out.field("SourceDatacenter", incoming.backend.datacenter());
        let Some(token) = token.filter(|_| expanded) else { return Ok(out.finish()) };
        let it = incoming.backend.expand(&token, incoming.args.without_blocking()).await?;
        let out = out.field("ExpandedPolicies", &it.expanded_policies).field("ExpandedRoles", &it.expanded_roles);
        let out = out.field("AgentACLDefaultPolicy", &it.default_policy).field("AgentACLDownPolicy", &it.down_policy);
        Ok(out.field("ResolvedByAgent", &it.resolved_by_agent).finish())
    }
}

/// The tokens with this policy and this role, ordered by accessor. None: with any.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct TokenList {
    pub policy: Option<Uuid>,
    pub role: Option<Uuid>,
    /// A non-empty name selects the tokens of that auth method instead.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub auth_method: String,
    /// None: local and global ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub is_local: Option<bool>,
}

impl TokenList {
    /// Takes the filters of a request, of which one at most is not empty.
    pub fn with_filters(policy: &str, role: &str, auth_method: &str) -> Result<Self, MethodError> {
        if [policy, role, auth_method].iter().filter(|filter| !filter.is_empty()).count() > 1 {
            return Err(MethodError::SeveralTokenFilters);
        }
        Ok(Self {
            policy: id::filter(policy),
            role: id::filter(role),
            auth_method: auth_method.to_owned(),
            is_local: None,
        })
    }
}

impl Read for TokenList {
    type Reply = Vec<AclTokenRow>;
    const METHOD: &'static str = "ACL.TokenList";

    fn answered_by(&self) -> AnsweredBy<'_> {
        AnsweredBy::Tokens
    }

    fn permission(&self) -> Permission<'_> {
        Permission::Acl
    }

    fn topic(&self) -> Topic {
        Topic::Acl
    }

    fn run(&self, store: &Store) -> Self::Reply {
        let all = match &*self.auth_method {
            "" => store.acl_tokens(self.policy, self.role),
            method => store.login_tokens(method),
        };
        super::retained(all, |row| self.is_local.is_none_or(|is_local| is_local == row.token.fields.is_local))
    }

    fn filter(&self, store: &Store, _: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        Ok(self.run(store).into_iter().map(without_secret).collect())
    }

    fn drop_expired(&self, tokens: &mut Self::Reply, now: WallTime) {
        tokens.retain(|row| !has_expired(row.token.fields.expires_at, now));
    }
}

impl ConsulMethod for TokenList {
    fn arguments(&self, out: StructWriter) -> StructWriter {
        let out = out
            .field("IncludeLocal", &(self.is_local != Some(false)))
            .field("IncludeGlobal", &(self.is_local != Some(true)));
        out.field("Policy", &text(self.policy)).field("Role", &text(self.role)).field("AuthMethod", &self.auth_method)
    }

    fn decode(&self, body: &[u8], _: &str) -> Result<Reply<Self::Reply>, ReplyError> {
        reply::rows::<Token, _>(body, "Tokens", AclTokenRow::try_from)
    }

    async fn serve(mut incoming: Incoming) -> Answered {
        let AclArgs { policy, role, auth_method, include_local, include_global, service_name, .. } =
            incoming.take_arguments()?;
        let is_local = (include_local != include_global).then_some(include_local);
        let (meta, tokens) =
            incoming.read_current(Self { is_local, ..Self::with_filters(&policy, &role, &auth_method)? }).await?;
        let restored = incoming.unseen_restore_index().await?;
        // A list has no secrets.
        let stub = |row: &AclTokenRow| Token {
            secret_id: None,
            modify_index: row.token.modify_index.max(restored),
            ..row.into()
        };
        let is_wanted = |token: &Token| service_name.is_empty() || has_service_identity(token, &service_name);
        Ok(meta.with("Tokens", &tokens.iter().map(stub).filter(is_wanted).collect::<Vec<_>>()))
    }
}

/// Whether the token has the identity of a service, directly or by a templated policy. Consul: case is ignored.
pub fn has_service_identity(token: &Token, service: &str) -> bool {
    let direct = token.service_identities.iter().map(|identity| &*identity.service);
    let templated = token.templated_policies.iter().filter(|policy| policy.template_name == "builtin/service");
    direct.chain(templated.map(TemplatedPolicy::name)).any(|name| name.eq_ignore_ascii_case(service))
}

/// The tokens that expire until this time, first the earliest. The leader reads them to delete them.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ExpiringTokens {
    /// Microseconds.
    pub until: i64,
}

impl Read for ExpiringTokens {
    type Reply = Vec<AclTokenRow>;
    const METHOD: &'static str = "Quorate.ExpiringTokens";

    fn permission(&self) -> Permission<'_> {
        Permission::Acl
    }

    fn topic(&self) -> Topic {
        Topic::Acl
    }

    fn run(&self, store: &Store) -> Self::Reply {
        store.expiring_acl_tokens(self.until)
    }

    fn filter(&self, store: &Store, _: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        Ok(self.run(store).into_iter().map(without_secret).collect())
    }
}

impl Composed for ExpiringTokens {
    async fn compose(&self, _: &Server<'_>, _: ReadOptions) -> Attempt<Self> {
        Err(AttemptError::Permanent(unsupported("the list of expiring tokens")))
    }
}

/// The token with this secret, and what it may do in the datacenter.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ResolveToken {
    pub secret: Secret,
    pub datacenter: String,
}

impl Read for ResolveToken {
    type Reply = Option<Arc<AclIdentity>>;
    const METHOD: &'static str = "Quorate.ResolveToken";

    fn answered_by(&self) -> AnsweredBy<'_> {
        AnsweredBy::Secret(self.secret.as_str())
    }

    fn permission(&self) -> Permission<'_> {
        Permission::Public
    }

    fn topic(&self) -> Topic {
        Topic::Acl
    }

    fn run(&self, store: &Store) -> Self::Reply {
        store.acl_identity(&self.secret, &self.datacenter)
    }

    fn filter(&self, store: &Store, _: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        Ok(self.run(store))
    }

    fn drop_expired(&self, found: &mut Self::Reply, now: WallTime) {
        found.take_if(|identity| has_expired(identity.expires_at, now));
    }
}

impl Composed for ResolveToken {
    async fn compose(&self, server: &Server<'_>, options: ReadOptions) -> Attempt<Self> {
        let identity = server.resolve_token(self.secret.as_str(), &self.datacenter, options).await?;
        Ok(Reply::without_index(identity.map(Arc::new)))
    }
}

/// One policy.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum PolicyRead {
    Id(Uuid),
    Name(String),
}

impl Read for PolicyRead {
    type Reply = Option<Arc<AclPolicy>>;
    const METHOD: &'static str = "ACL.PolicyRead";

    fn permission(&self) -> Permission<'_> {
        Permission::Acl
    }

    fn topic(&self) -> Topic {
        Topic::Acl
    }

    fn run(&self, store: &Store) -> Self::Reply {
        match self {
            Self::Id(id) => store.acl_policy(*id),
            Self::Name(name) => store.acl_policy_named(name),
        }
    }

    fn filter(&self, store: &Store, _: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        Ok(self.run(store))
    }
}

impl ConsulMethod for PolicyRead {
    fn arguments(&self, out: StructWriter) -> StructWriter {
        match self {
            Self::Id(id) => out.field("PolicyID", &id.to_string()),
            Self::Name(name) => out.field("PolicyName", name),
        }
    }

    fn decode(&self, body: &[u8], _: &str) -> Result<Reply<Self::Reply>, ReplyError> {
        reply::row(body, "Policy", |policy: Policy| policy.try_into().map(Arc::new))
    }

    async fn serve(mut incoming: Incoming) -> Answered {
        let AclArgs { policy_id, policy_name, .. } = incoming.take_arguments()?;
        let call = match &*policy_id {
            "" => Self::Name(policy_name),
            text => Self::Id(id::parse(text, "acl policy")?),
        };
        let (meta, policy) = incoming.read(call).await?;
        Ok(meta.with("Policy", &policy.as_deref().map(Policy::from)))
    }
}

/// All policies, ordered by ID.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PolicyList;

impl Read for PolicyList {
    type Reply = Vec<Arc<AclPolicy>>;
    const METHOD: &'static str = "ACL.PolicyList";

    fn permission(&self) -> Permission<'_> {
        Permission::Acl
    }

    fn topic(&self) -> Topic {
        Topic::Acl
    }

    fn run(&self, store: &Store) -> Self::Reply {
        store.acl_policies()
    }

    fn filter(&self, store: &Store, _: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        Ok(self.run(store))
    }
}

impl ConsulMethod for PolicyList {
    fn arguments(&self, out: StructWriter) -> StructWriter {
        out
    }

    fn decode(&self, body: &[u8], _: &str) -> Result<Reply<Self::Reply>, ReplyError> {
        reply::rows(body, "Policies", |policy: Policy| policy.try_into().map(Arc::new))
    }

    async fn serve(incoming: Incoming) -> Answered {
        let (meta, policies) = incoming.read_current(Self).await?;
        let restored = incoming.unseen_restore_index().await?;
        let stub = |policy: &Arc<AclPolicy>| {
            PolicyStub::from(Policy { modify_index: policy.modify_index.max(restored), ..Policy::from(&**policy) })
        };
        Ok(meta.with("Policies", &policies.iter().map(stub).collect::<Vec<_>>()))
    }
}

/// One role.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum RoleRead {
    Id(Uuid),
    Name(String),
}

impl Read for RoleRead {
    type Reply = Option<AclRoleRow>;
    const METHOD: &'static str = "ACL.RoleRead";

    fn permission(&self) -> Permission<'_> {
        Permission::Acl
    }

    fn topic(&self) -> Topic {
        Topic::Acl
    }

    fn run(&self, store: &Store) -> Self::Reply {
        match self {
            Self::Id(id) => store.acl_role(*id),
            Self::Name(name) => store.acl_role_named(name),
        }
    }

    fn filter(&self, store: &Store, _: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        Ok(self.run(store))
    }
}

impl ConsulMethod for RoleRead {
    fn arguments(&self, out: StructWriter) -> StructWriter {
        match self {
            Self::Id(id) => out.field("RoleID", &id.to_string()),
            Self::Name(name) => out.field("RoleName", name),
        }
    }

    fn decode(&self, body: &[u8], _: &str) -> Result<Reply<Self::Reply>, ReplyError> {
        reply::row::<Role, _>(body, "Role", AclRoleRow::try_from)
    }

    async fn serve(mut incoming: Incoming) -> Answered {
        let AclArgs { role_id, role_name, .. } = incoming.take_arguments()?;
        let call = match &*role_id {
            "" => Self::Name(role_name),
            text => Self::Id(id::parse(text, "acl role")?),
        };
        let (meta, role) = incoming.read(call).await?;
        Ok(meta.with("Role", &role.as_ref().map(Role::from)))
    }
}

/// The roles with this policy, ordered by ID. None: all.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RoleList {
    pub policy: Option<Uuid>,
}

impl Read for RoleList {
    type Reply = Vec<AclRoleRow>;
    const METHOD: &'static str = "ACL.RoleList";

    fn permission(&self) -> Permission<'_> {
        Permission::Acl
    }

    fn topic(&self) -> Topic {
        Topic::Acl
    }

    fn run(&self, store: &Store) -> Self::Reply {
        store.acl_roles(self.policy)
    }

    fn filter(&self, store: &Store, _: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        Ok(self.run(store))
    }
}

impl ConsulMethod for RoleList {
    fn arguments(&self, out: StructWriter) -> StructWriter {
        out.field("Policy", &text(self.policy))
    }

    fn decode(&self, body: &[u8], _: &str) -> Result<Reply<Self::Reply>, ReplyError> {
        reply::rows::<Role, _>(body, "Roles", AclRoleRow::try_from)
    }

    async fn serve(mut incoming: Incoming) -> Answered {
        let AclArgs { policy, .. } = incoming.take_arguments()?;
        let (meta, roles) = incoming.read_current(Self { policy: id::filter(&policy) }).await?;
        let restored = incoming.unseen_restore_index().await?;
        let role = |row: &AclRoleRow| Role { modify_index: row.role.modify_index.max(restored), ..row.into() };
        Ok(meta.with("Roles", &roles.iter().map(role).collect::<Vec<_>>()))
    }
}

/// The arguments of Consul's methods that name entries of access control. Each uses some of them.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct AclArgs {
    #[serde(rename = "TokenID")]
    pub token_id: Secret,
    /// `secret`, or `accessor`.
    #[serde(rename = "TokenIDType")]
    token_id_type: String,
    #[serde(rename = "PolicyID")]
    pub policy_id: String,
    policy_name: String,
    #[serde(rename = "PolicyIDs")]
    pub policy_ids: Option<Vec<String>>,
    #[serde(rename = "RoleID")]
    pub role_id: String,
    role_name: String,
    #[serde(rename = "RoleIDs")]
    pub role_ids: Option<Vec<String>>,
    #[serde(rename = "AccessorIDs")]
    pub(super) accessor_ids: Option<Vec<String>>,
    include_local: bool,
    include_global: bool,
    pub auth_method_name: String,
    #[serde(rename = "BindingRuleID")]
    pub binding_rule_id: String,
    /// Adds the policies and roles to a token.
    expanded: bool,
    /// The filters of lists.
    policy: String,
    role: String,
    service_name: String,
    pub(super) auth_method: String,
}

fn text(id: Option<Uuid>) -> String {
    id.map(|id| id.to_string()).unwrap_or_default()
}

pub(super) fn without_secret(mut row: AclTokenRow) -> AclTokenRow {
    Arc::make_mut(&mut row.token).fields.secret = Secret::HIDDEN.into();
    row
}

fn has_expired(expires_at: Option<i64>, now: WallTime) -> bool {
    expires_at.is_some_and(|at| at <= now.micros())
}

#[cfg(test)]
mod tests {
    use agent_store::query::{AclToken, AclTokenFields};

    use super::*;

    fn at_10<R: Read>(call: &R, mut reply: R::Reply) -> R::Reply {
        call.drop_expired(&mut reply, WallTime::from_micros(10));
        reply
    }

    #[test]
    fn expired_tokens_do_not_exist_but_for_the_leader_who_removes_them() {
        let row = |expires_at: Option<i64>| {
            let fields = AclTokenFields { expires_at, ..AclTokenFields::default() };
            AclTokenRow { token: Arc::new(AclToken { fields, ..AclToken::default() }), ..AclTokenRow::default() }
        };
        let all = [None, Some(9), Some(10), Some(11)].map(row).to_vec();
        assert_eq!(at_10(&TokenList::default(), all.clone()), [None, Some(11)].map(row));
        assert_eq!(at_10(&ExpiringTokens { until: 10 }, all.clone()), all);
        let resolve = ResolveToken { secret: "s".into(), datacenter: String::new() };
        for (expires_at, is_valid) in [(None, true), (Some(10), false), (Some(11), true)] {
            let identity = Arc::new(AclIdentity { expires_at, ..AclIdentity::default() });
            assert_eq!(at_10(&resolve, Some(identity)).is_some(), is_valid, "{expires_at:?}");
            assert_eq!(at_10(&TokenRead::Secret("s".into()), Some(row(expires_at))).is_some(), is_valid);
        }
    }
}

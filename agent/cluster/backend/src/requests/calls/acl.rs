//! Reads of tokens, policies and roles.

use std::sync::Arc;

use agent_rpc::msgpack::StructWriter;
use agent_store::command::Secret;
use agent_store::query::{AclIdentity, AclPolicy, AclRoleRow, AclTokenRow};
use agent_store::{Store, Topic};
use serde::{Deserialize, Serialize};
use shared_acl::ReadFilter;
use shared_api::acl::{Policy, Role, TemplatedPolicy, Token};
use shared_time::WallTime;
use uuid::Uuid;

use super::{AskConsul, Attempt, ConsulMethod, Read};
use crate::requests::consul::{ReplyError, Server, reply, unsupported};
use crate::requests::permission::Permission;
use crate::requests::{AnsweredBy, AttemptError, Error, ReadOptions, Reply, id};

/// Reads one token, by its accessor or its secret.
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

    /// A read by secret needs no permission: whoever has the secret of a token may read that token.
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
}

/// Lists the tokens that have this policy and this role, ordered by accessor. A filter that is None matches all.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct TokenList {
    pub policy: Option<Uuid>,
    pub role: Option<Uuid>,
    /// A non-empty name selects the tokens of that auth method instead.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub auth_method: String,
    /// Selects local or global tokens. None: both.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub is_local: Option<bool>,
}

#[derive(Debug, thiserror::Error)]
#[error("can only filter by one of policy, role, or methodName at a time")]
pub struct SeveralTokenFilters;

impl TokenList {
    /// Creates the call from the filters of a request. Fails if more than one filter is set.
    pub fn with_filters(policy: &str, role: &str, auth_method: &str) -> Result<Self, SeveralTokenFilters> {
        if [policy, role, auth_method].iter().filter(|filter| !filter.is_empty()).count() > 1 {
            return Err(SeveralTokenFilters);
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
}

/// Whether the token has the identity of a service, directly or by a templated policy. Consul: case is ignored.
pub fn has_service_identity(token: &Token, service: &str) -> bool {
    let direct = token.service_identities.iter().map(|identity| &*identity.service);
    let templated = token.templated_policies.iter().filter(|policy| policy.template_name == "builtin/service");
    direct.chain(templated.map(TemplatedPolicy::name)).any(|name| name.eq_ignore_ascii_case(service))
}

/// Lists the tokens that expire no later than `until`, the earliest first. The leader reads them to delete them.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ExpiringTokens {
    /// The latest expiry that is listed, in microseconds since 1970.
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

impl AskConsul for ExpiringTokens {
    async fn ask_consul(&self, _: &Server<'_>, _: ReadOptions) -> Attempt<Self> {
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

impl AskConsul for ResolveToken {
    async fn ask_consul(&self, server: &Server<'_>, options: ReadOptions) -> Attempt<Self> {
        let identity = server.resolve_token(self.secret.as_str(), &self.datacenter, options).await?;
        Ok(Reply::without_index(identity.map(Arc::new)))
    }
}

/// Reads one policy.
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

    fn is_absent(&self, store: &Store) -> bool {
        self.run(store).is_none()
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
}

/// Reads one role.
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

    fn is_absent(&self, store: &Store) -> bool {
        self.run(store).is_none()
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
}

/// Lists the roles that have this policy, ordered by ID. Without a policy, lists all.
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

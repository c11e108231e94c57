//! The leader's part of logins and of writes to auth methods and binding rules: the checks that precede the write to
//! the log.

use std::collections::HashMap;
use std::sync::Arc;

use agent_backend::Expected;
use agent_backend::operations::Attempted;
use agent_backend::operations::acl::LogIn;
use agent_backend::server::{Handler, Invocation, LocalServer, LoginValidator};
use agent_backend::{AttemptError, Consistency, Error, RateLimit, Throttled, TokenBucket};
use agent_runtime::clock;
use agent_store::Store;
use agent_store::command::{AclReference, AclTokenDraft, LoginCommand};
use agent_store::query::AclTokenRow;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use shared_acl::Denial;
use shared_api::acl::{NodeIdentity, ServiceIdentity, TemplateVariables, TemplatedPolicy};
use shared_api::login::{AuthMethod, BindingRule, Login};
use uuid::Uuid;

use crate::{Binding, Claims, Validator};

/// The rate limit of logins, which anybody can attempt without a token. It is above the needs of a large deployment in
/// which every task starts at once.
const RATE: RateLimit = RateLimit { per_second: Some(2_000.0), burst: 10_000 };
/// The size limit of a bearer token. A JWT with a thousand groups takes half of it.
const BEARER_TOKEN_BYTES_MAX: usize = 64 << 10;
/// The size limit of a login's metadata, which is stored in the description of the token.
const META_BYTES_MAX: usize = 4 << 10;
/// The length at which a token's name is cut. The name is stored, and may contain claims of any length.
const NAME_CHARS_MAX: usize = 1_024;

/// A validator, and the version of the method that it was made for.
type Known = (Arc<AuthMethod>, Arc<Validator>);

struct Logins {
    /// The validators, by name of the auth method. They are kept because they cache the keys that they have fetched.
    validators: Mutex<HashMap<String, Known>>,
    rate: Mutex<TokenBucket>,
}

impl Default for Logins {
    fn default() -> Self {
        Self { validators: Mutex::default(), rate: Mutex::new(TokenBucket::new(RATE, clock::now())) }
    }
}

fn invalid_method(error: crate::MethodError) -> AttemptError {
    AttemptError::refused(format_args!("Invalid Auth Method: {error}"))
}

/// Lets a server execute logins, and the writes of auth methods and binding rules.
pub fn install(server: &LocalServer) {
    let handler = LoginHandler::default();
    server.set_handler::<LogIn>(handler.clone());
    server.set_login_validator(Box::new(handler));
}

#[derive(Clone, Default)]
struct LoginHandler(Arc<Logins>);

impl Handler<LogIn> for LoginHandler {
    async fn handle(&self, LogIn(login): &LogIn, invocation: Invocation<'_>) -> Attempted<LogIn> {
        invocation.until_consistent(Consistency::Default).await?;
        if let Some(method) = invocation.server.store().auth_method(&login.auth_method) {
            check_locality(&method, invocation)?;
        }
        self.0.login(invocation.server, login).await
    }
}

impl LoginValidator for LoginHandler {
    fn complete<'a>(
        &'a self,
        command: LoginCommand,
        invocation: Invocation<'a>,
    ) -> BoxFuture<'a, Result<LoginCommand, AttemptError>> {
        Box::pin(async move {
            let server = invocation.server;
            invocation.until_consistent(Consistency::Default).await?;
            Ok(match command {
                LoginCommand::SetMethod(method) => {
                    check_locality(&method, invocation)?;
                    LoginCommand::SetMethod(Logins::complete_method(server, method).await?)
                }
                LoginCommand::CreateRule(rule) => LoginCommand::CreateRule(self.0.complete_rule(server, rule, false)?),
                LoginCommand::UpdateRule(rule) => LoginCommand::UpdateRule(self.0.complete_rule(server, rule, true)?),
                other => other,
            })
        })
    }
}

fn check_locality(method: &AuthMethod, invocation: Invocation<'_>) -> Result<(), AttemptError> {
    if invocation.is_secondary && method.token_locality == "global" {
        return Err(AttemptError::refused(
            "Invalid Auth Method: TokenLocality 'global' can only be used in the primary datacenter",
        ));
    }
    Ok(())
}

impl Logins {
    fn validator(&self, store: &Store, method: &Arc<AuthMethod>) -> Result<Arc<Validator>, AttemptError> {
        let mut all = self.validators.lock();
        if let Some((_, validator)) = all.get(&method.name).filter(|(known, _)| known == method) {
            return Ok(Arc::clone(validator));
        }
        let validator = Arc::new(Validator::new(method).map_err(invalid_method)?);
        all.retain(|name, _| store.auth_method(name).is_some());
        all.insert(method.name.clone(), (Arc::clone(method), Arc::clone(&validator)));
        Ok(validator)
    }

    async fn complete_method(server: &LocalServer, mut method: AuthMethod) -> Result<AuthMethod, AttemptError> {
        let old = server.store().auth_method(&method.name);
        if method.kind.is_empty()
            && let Some(old) = &old
        {
            method.kind.clone_from(&old.kind);
        }
        // Skip the validation for an invalid name or a changed type. The store refuses those, with Consul's text for
        // the first fault.
        if shared_acl::is_method_name(&method.name) && old.is_none_or(|old| old.kind == method.kind) {
            let validator = Validator::new(&method).map_err(invalid_method)?;
            validator.token_name(&method, &Claims::default()).map_err(invalid_method)?;
            validator.check().await.map_err(invalid_method)?;
        } else {
            method.config = None;
        }
        Ok(method)
    }

    fn complete_rule(
        &self,
        server: &LocalServer,
        mut rule: BindingRule,
        is_update: bool,
    ) -> Result<BindingRule, AttemptError> {
        let store = server.store();
        if is_update {
            let old = Uuid::try_parse(&rule.id).ok().and_then(|id| store.binding_rule(id));
            let old = old.ok_or_else(|| AttemptError::refused(format_args!("cannot find binding rule {}", rule.id)))?;
            if rule.auth_method.is_empty() {
                rule.auth_method.clone_from(&old.auth_method);
            }
        }
        if rule.auth_method.is_empty() {
            return Err(AttemptError::refused(crate::RuleError::Missing("AuthMethod")));
        }
        let missing =
            || AttemptError::refused(format_args!("cannot find auth method with name {:?}", rule.auth_method));
        let method = store.auth_method(&rule.auth_method).ok_or_else(missing)?;
        self.validator(&store, &method)?.check_rule(&rule).map_err(AttemptError::refused)?;
        Ok(rule)
    }

    async fn login(&self, server: &LocalServer, login: &Login) -> Attempted<LogIn> {
        let start = clock::now();
        if !self.rate.lock().take(start) {
            metrics::counter!("quorate.acl.login_over_limit").increment(1);
            return Err(AttemptError::Permanent(Throttled::Later.into()));
        }
        let meta = serde_json::to_string(&login.meta).map_err(AttemptError::refused)?;
        if login.bearer_token.len() > BEARER_TOKEN_BYTES_MAX || meta.len() > META_BYTES_MAX {
            metrics::counter!("quorate.acl.login_over_limit").increment(1);
            let text = format!("a BearerToken may have {BEARER_TOKEN_BYTES_MAX} bytes, and Meta {META_BYTES_MAX}");
            return Err(AttemptError::refused(text));
        }
        let method = server.store().auth_method(&login.auth_method);
        let method = method.ok_or_else(|| AttemptError::Permanent(Error::unknown_auth_method(&login.auth_method)))?;
        let validator = self.validator(&server.store(), &method)?;
        let claims = validator.verify(&login.bearer_token).await.map_err(AttemptError::refused)?;
        let store = server.store();
        let mut draft = AclTokenDraft::default();
        for rule in store.binding_rules(&method.name) {
            if let Some(binding) = validator.bind(&rule, &claims).map_err(AttemptError::refused)? {
                Self::grant(server, &store, binding, &mut draft);
            }
        }
        if draft == AclTokenDraft::default() {
            let denial = Denial::with_cause("no binding rule of the auth method grants this login anything");
            return Err(AttemptError::Permanent(denial.into()));
        }
        draft.grants.description = if login.meta.is_empty() {
            "token created via login".to_owned()
        } else {
            format!("token created via login: {meta}")
        };
        if !method.token_name_format.is_empty() {
            let name = validator.token_name(&method, &claims).map_err(invalid_method)?;
            draft.name = format!("{name:.NAME_CHARS_MAX$}-{}", Uuid::new_v4().as_u64_pair().0);
        }
        (draft.accessor, draft.secret) = (Uuid::new_v4(), Uuid::new_v4().to_string().into());
        (draft.is_local, draft.ttl) = (method.token_locality != "global", method.max_token_ttl);
        let command = LoginCommand::CreateToken { method: method.name.clone(), index: method.modify_index, draft };
        let written = server.write(command.into()).await;
        metrics::histogram!("consul.acl.login").record(clock::now().since(start).as_secs_f64() * 1_000.0);
        AclTokenRow::take(written?.1).map_err(AttemptError::Permanent)
    }

    /// Adds what a binding rule grants to the draft of a login's token. As in Consul, a role or policy that does not
    /// exist is skipped.
    fn grant(server: &LocalServer, store: &Store, binding: Binding, draft: &mut AclTokenDraft) {
        let grants = &mut draft.grants;
        match binding {
            Binding::Service(service) => {
                grants.service_identities.push(ServiceIdentity { service, datacenters: Vec::new() })
            }
            Binding::Node(node) => {
                grants.node_identities.push(NodeIdentity { node, datacenter: server.datacenter().to_owned() })
            }
            Binding::Role(name) => {
                draft.roles.extend(store.acl_role_named(&name).map(|it| AclReference::Id(it.role.fields.id)))
            }
            Binding::Policy(name) => {
                grants.policies.extend(store.acl_policy_named(&name).map(|it| AclReference::Id(it.fields.id)))
            }
            Binding::TemplatedPolicy(template_name, name) => {
                let template_variables = Some(TemplateVariables { name });
                grants.templated_policies.push(TemplatedPolicy {
                    template_name,
                    template_variables,
                    ..Default::default()
                });
            }
        }
    }
}

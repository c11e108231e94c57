//! Logins and logouts by gRPC, with Consul's status codes.

use std::collections::BTreeMap;

use agent_backend::{ACL_DISABLED, ANONYMOUS_SECRET, Backend, Error};
use futures_util::FutureExt;
use prost::Message;
use shared_api::acl::Token;
use shared_api::login::Login;

use crate::grpc::{Status, refuse_enterprise};

#[derive(Clone, PartialEq, Message)]
pub(crate) struct LoginRequest {
    #[prost(string, tag = "1")]
    pub(crate) auth_method: String,
    #[prost(string, tag = "2")]
    pub(crate) bearer_token: String,
    #[prost(btree_map = "string, string", tag = "3")]
    pub(crate) meta: BTreeMap<String, String>,
    #[prost(string, tag = "4")]
    pub(crate) namespace: String,
    #[prost(string, tag = "5")]
    pub(crate) partition: String,
    #[prost(string, tag = "6")]
    pub(crate) datacenter: String,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct LoginResponse {
    #[prost(message, optional, tag = "1")]
    pub(crate) token: Option<LoginToken>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct LoginToken {
    #[prost(string, tag = "1")]
    pub(crate) accessor_id: String,
    #[prost(string, tag = "2")]
    pub(crate) secret_id: String,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct LogoutRequest {
    #[prost(string, tag = "1")]
    pub(crate) token: String,
    #[prost(string, tag = "2")]
    pub(crate) datacenter: String,
}

pub(crate) async fn login(backend: Backend, request: LoginRequest) -> Result<LoginResponse, Status> {
    let LoginRequest { auth_method, bearer_token, meta, namespace, partition, datacenter } = request;
    let backend = for_logins(backend, &datacenter)?;
    refuse_enterprise(&[&namespace, &partition])?;
    let login = Login { auth_method: auth_method.clone(), bearer_token, meta };
    let row = agent_login::login(&backend, login).await.map_err(|error| match error.origin() {
        Error::AclNotFound(_) => Status::UnknownAuthMethod(auth_method),
        Error::Refused(_) => Status::Unauthenticated(error),
        _ => status_of(error),
    })?;
    let token = Token::from(&row);
    Ok(LoginResponse {
        token: Some(LoginToken { accessor_id: token.accessor_id, secret_id: token.secret_id.unwrap_or_default() }),
    })
}

/// Deletes the token of a login. Consul: a token that is already gone is not an error.
pub(crate) async fn logout(backend: &Backend, request: LogoutRequest) -> Result<(), Status> {
    let backend = for_logins(backend.with_sent_token(&request.token), &request.datacenter)?;
    if request.token.is_empty() {
        return Err(Status::InvalidArgument("token is required"));
    }
    match agent_login::logout(&backend).boxed().await {
        Err(error) if !matches!(error.origin(), Error::AclNotFound(_)) => Err(status_of(error)),
        _ => Ok(()),
    }
}

/// Requires a valid token. Consul: any token except the anonymous one is accepted, whatever its rules.
pub(super) async fn authenticate(backend: &Backend) -> Result<(), Status> {
    let is_anonymous = matches!(&*backend.secret(), "" | ANONYMOUS_SECRET);
    if is_anonymous && backend.has_access_control() {
        return Err(Status::Anonymous);
    }
    match backend.authorizer().boxed().await {
        Ok(_) => Ok(()),
        Err(error) if error.is_outage() => Err(error.into()),
        Err(error) => Err(Status::Unauthenticated(error)),
    }
}

/// Returns the backend for the datacenter of a request. Fails if that datacenter is known not to support logins.
fn for_logins(backend: Backend, datacenter: &str) -> Result<Backend, Status> {
    if !backend.has_access_control() {
        return Err(Status::FailedPrecondition(ACL_DISABLED));
    }
    let backend = if datacenter.is_empty() { backend } else { backend.in_datacenter(datacenter) };
    let lacks_replication = backend.primary().is_some_and(|primary| !primary.replicates_tokens);
    if lacks_replication && !backend.is_remote() {
        return Err(Status::FailedPrecondition("logins in a secondary datacenter need acl.enable_token_replication"));
    }
    Ok(backend)
}

fn status_of(error: Error) -> Status {
    match error.origin() {
        Error::PermissionDenied(_) => Status::PermissionDenied(error),
        Error::Throttled(throttled) => Status::Throttled(*throttled),
        _ => error.into(),
    }
}

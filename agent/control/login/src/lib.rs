//! Logins: verifies a bearer token, and applies binding rules to what it proves. `handler` then creates the ACL token.
//!
//! The leader keeps a [`Validator`] for each auth method. No error and no log line has a part of a bearer token.

mod aws_iam;
mod binding;
mod fetch;
mod handler;
mod jws;
mod jwt;
mod key_set;
mod kubernetes;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;

use std::fmt::Debug;

use agent_backend::operations::acl::LogIn;
use agent_backend::{Backend, Error};
use agent_store::command::LoginCommand;
use agent_store::query::AclTokenRow;
use futures_util::future::BoxFuture;
use serde_json::Value;
use shared_api::login::{AuthMethod, Login};
use shared_api::options::{OptionError, Options};

use self::aws_iam::AwsIam;
use self::jwt::Jwt;
use self::kubernetes::Kubernetes;

pub use self::aws_iam::AwsError;
pub use self::binding::{Binding, RuleError};
pub use self::fetch::FetchError;
pub use self::handler::install;

/// Creates an ACL token for the identity that the bearer token proves. The backend's own token is ignored.
pub fn login(backend: &Backend, login: Login) -> BoxFuture<'_, Result<AclTokenRow, Error>> {
    Box::pin(async move { backend.with_sent_token("").perform(LogIn(login)).await })
}

/// Deletes the token of the backend, if a login has created it.
pub async fn logout(backend: &Backend) -> Result<(), Error> {
    match &*backend.secret() {
        "" => Err(Error::UNKNOWN_TOKEN),
        secret => backend.write(LoginCommand::Logout { secret: secret.into() }.into()).await.map(drop),
    }
}

/// Verifies the logins by one auth method.
pub struct Validator(Kind);

enum Kind {
    AwsIam(Box<AwsIam>),
    Jwt(Box<Jwt>),
    Kubernetes(Kubernetes),
}

/// The verified claims of a bearer token, in the form that the selectors and bind names of binding rules refer to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Claims(Value);

/// Why an auth method is refused. The texts are Consul's where it has the case.
#[derive(Debug, thiserror::Error)]
pub enum MethodError {
    #[error("Type should be one of: [aws-iam jwt kubernetes]")]
    Type,
    #[error(transparent)]
    Option(#[from] OptionError),
    #[error("error decoding config: the type of the method has no key {0:?}")]
    UnknownKey(String),
    #[error("exactly one of 'JWTValidationPubKeys', 'JWKSURL', or 'OIDCDiscoveryURL' must be set for type \"jwt\"")]
    KeySources,
    #[error("'{0}' should not be set unless '{1}' is set")]
    Unused(&'static str, &'static str),
    #[error("error parsing public key JWTValidationPubKeys[{0}]: it is neither a public key nor a certificate in PEM")]
    PublicKey(usize),
    #[error(
        "error parsing public key JWTValidationPubKeys[{0}]: it is damaged, or none of RSA with 2048 to 8192 bits, P-256, \
         P-384, P-521 and Ed25519"
    )]
    UnusableKey(usize),
    #[error("Invalid supported algorithm: {0}")]
    Algorithm(String),
    #[error("{0} contains multiple mappings for key {1:?}")]
    Mapping(&'static str, String),
    #[error("Config.{0} is required")]
    Required(&'static str),
    #[error("Config.ServiceAccountJWT is not a valid JWT")]
    ServiceAccountJwt,
    #[error("must set EnableIAMEntityDetails=true to use {0}")]
    NeedsEntityDetails(&'static str),
    #[error("invalid principal ARN: {0:?}: write arn:aws:iam::ACCOUNT:role/NAME, with a wildcard only at the end")]
    Principal(String),
    #[error("TokenNameFormat may only have the variables auth_method_type, auth_method_name, and those of a BindName")]
    TokenNameFormat,
    #[error("error checking {0}: {1}")]
    Checking(&'static str, FetchError),
}

/// Why a login is refused. The texts are Consul's where it has the case.
#[derive(Debug, thiserror::Error)]
pub enum LoginError {
    #[error("missing jwt")]
    Missing,
    #[error("error parsing token: it is no signed JWT")]
    Malformed,
    #[error("error verifying token: its algorithm is not one of {0}")]
    Algorithm(String),
    #[error("no known key successfully validated the token signature")]
    Signature,
    #[error("error verifying token: failed to verify id token signature")]
    RemoteSignature,
    #[error("error verifying token: fetching keys: {0}")]
    Keys(FetchError),
    #[error("no issue time, notbefore, or expiration time encoded in token")]
    NoTime,
    #[error("error validating claims: {0}")]
    Claim(&'static str),
    #[error("error converting claim '{0}' to {1}")]
    Mapping(String, &'static str),
    #[error("lookup failed: {0}")]
    Lookup(FetchError),
    #[error("lookup failed: {0}")]
    Review(&'static str),
    /// `status.error` of a `TokenReview`.
    #[error("lookup failed: {0}")]
    ReviewFailed(String),
    #[error(transparent)]
    Aws(AwsError),
    #[error("computed {0:?} bind name for bind target is invalid: {1:?}")]
    BindName(String, String),
}

impl Validator {
    /// Reads the method's configuration. Sends nothing.
    pub fn new(method: &AuthMethod) -> Result<Self, MethodError> {
        let options = method.config.clone().unwrap_or_default();
        Ok(Self(match &*method.kind {
            "aws-iam" => Kind::AwsIam(Box::new(AwsIam::new(&options)?)),
            "jwt" => Kind::Jwt(Box::new(Jwt::new(&options)?)),
            "kubernetes" => Kind::Kubernetes(Kubernetes::new(&options)?),
            _ => return Err(MethodError::Type),
        }))
    }

    /// Fetches or checks the keys of a method that is written, so that a wrong URL or key is found then.
    pub async fn check(&self) -> Result<(), MethodError> {
        match &self.0 {
            Kind::Jwt(jwt) => jwt.check().await,
            Kind::AwsIam(_) | Kind::Kubernetes(_) => Ok(()),
        }
    }

    pub async fn verify(&self, bearer_token: &str) -> Result<Claims, LoginError> {
        Ok(Claims(match &self.0 {
            Kind::AwsIam(aws) => Box::pin(aws.verify(bearer_token)).await?,
            Kind::Jwt(jwt) => jwt.verify(bearer_token).await?,
            Kind::Kubernetes(kubernetes) => kubernetes.verify(bearer_token).await?,
        }))
    }
}

/// Refuses unknown options, because a misspelt one, such as `BoundAudience`, would silently disable a check.
fn refuse_unknown(options: &Options, known: &[&str]) -> Result<(), MethodError> {
    let is_unknown = |key: &&String| !known.iter().any(|known| known.eq_ignore_ascii_case(key));
    options.0.keys().find(is_unknown).map_or(Ok(()), |key| Err(MethodError::UnknownKey(key.clone())))
}

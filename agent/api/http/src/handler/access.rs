//! The token of a request, and what it may do on this agent. Requests to the state carry the token to the servers,
//! which decide themselves.

use std::sync::Arc;

use agent_store::command::Secret;
use axum::http::header::{AUTHORIZATION, HeaderMap, HeaderName};
use futures_util::FutureExt;
use shared_acl::{Access, Authorizer, Denial, Resource, Scope};

use super::error::Error;
use super::params::Params;
use super::request::ApiRequest;

static TOKEN: HeaderName = HeaderName::from_static(shared_api::query::TOKEN);

/// The permissions that all requests to an endpoint need. `routing` checks them before the handler runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Needs {
    /// Anybody may ask, even with a token that does not exist.
    Nothing,
    /// The permissions depend on the request. The handler, or the server that has the state, refuses it or leaves out
    /// what the token may not read.
    ByRequest,
    /// The token needs `agent:read` for the node name of the agent that receives the request.
    AgentRead,
    AgentWrite,
    OperatorRead,
    OperatorWrite,
}

/// The token of a request that another agent relayed, stored as a request extension. An empty one means the anonymous
/// token, and not this agent's `default` token, which is only for its own HTTP clients.
#[derive(Clone)]
pub(crate) struct RelayedToken(pub(crate) Secret);

/// Returns the token of a request, from its parameters or else from its headers, as in Consul. Empty if there is none.
pub(crate) fn token<'a>(params: &'a Params, headers: &'a HeaderMap) -> &'a str {
    params.non_empty("token").or_else(|| header_token(headers)).unwrap_or_default()
}

/// The token in `X-Consul-Token`, or else the bearer token.
pub fn header_token(headers: &HeaderMap) -> Option<&str> {
    let header =
        |name: &HeaderName| headers.get(name).and_then(|value| value.to_str().ok()).filter(|text| !text.is_empty());
    let bearer = || {
        let (scheme, token) = header(&AUTHORIZATION)?.split_once(' ')?;
        scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
    };
    header(&TOKEN).or_else(bearer)
}

impl ApiRequest {
    /// The secret of the token that applies: the request's own, or else the agent's `default` token. An empty secret
    /// stands for the anonymous token.
    pub(crate) fn token(&self) -> Arc<str> {
        self.backend.secret()
    }

    /// The token that was sent with the request, which is stored with the services and checks that it registers. If it
    /// is empty, they use whatever the agent's `default` token is at the time of each sync.
    pub(crate) fn own_token(&self) -> Secret {
        token(&self.params, &self.headers).into()
    }

    /// The permissions of the token on this agent. Everything if access control is off.
    pub(crate) async fn authorizer(&self) -> Result<Arc<Authorizer>, Error> {
        Ok(self.backend.authorizer().await?)
    }

    /// Refuses the request unless its token has this access to a resource.
    pub(crate) async fn require(&self, resource: Resource, name: &str, access: Access) -> Result<(), Error> {
        Ok(self.authorizer().await?.require(resource, name, access)?)
    }

    /// Refuses the request unless its token has this access to access control, the keyring or the operator's endpoints.
    pub(crate) async fn require_scope(&self, scope: Scope, access: Access) -> Result<(), Error> {
        Ok(self.authorizer().await?.require_scope(scope, access)?)
    }

    /// The error for a request whose contents a Consul server would find invalid. That server checks the token first,
    /// so a token that is unknown, or that `may` refuses, gets a denial instead of `error`.
    pub(crate) async fn invalid_contents(
        &self,
        error: Error,
        may: impl FnOnce(&Authorizer) -> Result<(), Denial>,
    ) -> Error {
        let error = match self.authorizer().await {
            Ok(token) => may(&token).map_or_else(Error::from, |()| error),
            Err(unknown) => unknown,
        };
        self.as_leader_error(error)
    }

    /// Refuses the request unless its token has the permissions that every request to the endpoint needs.
    pub(crate) async fn require_needed(&self, needs: Needs) -> Result<(), Error> {
        let agent = Resource::Agent;
        let node = &self.context.node.name;
        match needs {
            Needs::Nothing | Needs::ByRequest => Ok(()),
            Needs::AgentRead => self.require(agent, node, Access::Read).await,
            Needs::AgentWrite => {
                self.backend.offer_token(&self.backend.secret()).boxed().await;
                self.require(agent, node, Access::Write).await
            }
            Needs::OperatorRead => self.require_scope(Scope::Operator, Access::Read).await,
            Needs::OperatorWrite => self.require_scope(Scope::Operator, Access::Write).await,
        }
    }
}

/// Refuses a token that may not write this service or node. Consul 1.8.7: the text begins with the missing permission.
pub(crate) fn check_write(token: &Authorizer, resource: Resource, name: &str) -> Result<(), Error> {
    let missing = |denial| Error::MissingWrite(resource.name(), name.to_owned(), denial);
    token.require(resource, name, Access::Write).map_err(missing)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(query: &str, headers: &[(&str, &str)], expected: &str) {
        let header = |(name, value): &(&str, &str)| {
            (HeaderName::try_from(*name).expect("a name"), value.parse().expect("a value"))
        };
        let headers = headers.iter().map(header).collect();
        assert_eq!(token(&Params::parse(query).expect("a query"), &headers), expected, "{query} {headers:?}");
    }

    #[test]
    fn parameter_counts_before_the_headers() {
        let headers = [("x-consul-token", "header"), ("authorization", "Bearer bearer")];
        check("token=query", &headers, "query");
        check("token=", &headers, "header");
        check("", &headers[1..], "bearer");
        check("", &[("authorization", "bEARER b")], "b");
        check("", &[("authorization", "Basic b")], "");
        check("", &[("authorization", "b")], "");
        check("", &[], "");
    }
}

//! A conditional write by Consul's RPC, as it travels to another datacenter.
//!
//! A server skips arguments that it does not know. So the method gets another name, which makes HashiCorp's servers
//! and earlier releases refuse the write, where they would execute it without its condition.

use agent_rpc::msgpack::with_field;
use bytes::Bytes;

use super::{acl, login, prepared_query};
use crate::requests::consul::{MethodCall, Server};
use crate::requests::{AttemptError, Error, NOT_SUPPORTED};

const SUFFIX: &str = "CAS";

const METHODS: [&str; 11] = [
    acl::SET_POLICY,
    acl::DELETE_POLICY,
    acl::SET_ROLE,
    acl::DELETE_ROLE,
    acl::SET_TOKEN,
    acl::DELETE_TOKEN,
    login::SET_RULE,
    login::DELETE_RULE,
    login::SET_METHOD,
    login::DELETE_METHOD,
    prepared_query::APPLY,
];

/// Returns Consul's method that a conditional one stands for. Any other is returned as it is.
pub fn plain_method(method: &str) -> &str {
    method.strip_suffix(SUFFIX).filter(|plain| METHODS.contains(plain)).unwrap_or(method)
}

impl Server<'_> {
    /// Makes the call only if its object has this modify index.
    pub(super) async fn call_if(&self, index: u64, call: MethodCall) -> Result<Bytes, AttemptError> {
        let arguments =
            with_field(&call.arguments, "QuorateIndex", &index).expect("the arguments of a write are a map");
        let reply = self.send(&format!("{}{SUFFIX}", call.method), arguments).await;
        reply.map_err(|failure| match failure.error().origin() {
            Error::Refused(text) if text.starts_with("rpc: can't find method") => AttemptError::refused(format_args!(
                "{NOT_SUPPORTED}: check-and-set of this object needs servers of Quorate 0.8 or later"
            )),
            _ => failure,
        })
    }
}

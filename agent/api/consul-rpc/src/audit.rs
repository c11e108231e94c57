//! Writes to the audit log the changes that Consul agents and other datacenters request by RPC.

use std::net::SocketAddr;

use agent_audit::{Audit, Pending, Request, RpcResult};
use agent_backend::writes::check_and_set::plain_method;
use agent_rpc::msgpack::{decode, field, items};
use bytes::Bytes;

use crate::incoming::CommonArgs;
use crate::{Answered, Context, MethodError, table};

pub(super) async fn call(
    audit: &Audit,
    context: &Context,
    peer: SocketAddr,
    method: &str,
    arguments: Bytes,
) -> Answered {
    let token = decode::<CommonArgs>(&arguments).unwrap_or_default().token;
    let caller = context.backend.with_sent_token(token.as_str());
    let pending = audit.begin_rpc(&caller, peer, plain_method(method), &arguments).await;
    let answer = table::call(context, method, arguments).await;
    let errors = answer.as_ref().ok().and_then(|reply| items(field(reply, "Errors")?));
    let is_rolled_back = errors.is_some_and(|errors| !errors.is_empty());
    pending.complete_rpc(if is_rolled_back { RpcResult::RolledBack } else { result(&answer) });
    answer
}

/// Begins the audit record of a call without logging its arguments. Returns `None` if changes by RPC are not audited.
pub(super) async fn begin(context: &Context, peer: SocketAddr, method: &str, token: &str) -> Option<Pending> {
    Some(context.audit.as_ref()?.begin(&context.backend.with_sent_token(token), Request::rpc(method, peer)).await)
}

pub(super) fn result<T>(answer: &Result<T, MethodError>) -> RpcResult {
    match answer {
        Ok(_) => RpcResult::Done,
        Err(MethodError::Backend(error)) => error.into(),
        Err(_) => RpcResult::Failed,
    }
}

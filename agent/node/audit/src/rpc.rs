//! Audits the changes that other agents send. Only the fields that are listed here leave their arguments.

use std::net::SocketAddr;
use std::sync::Arc;

use agent_backend::{Backend, Error, SentChange};
use agent_rpc::msgpack::{Fields, decode, field, items};
use agent_rpc::{Call, Handler, HandlerResult};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use shared_text::stray_tokens::HIDDEN;

use crate::{Audit, Pending, Request, is_accessor};

#[rustfmt::skip]
const NAMES: [&str; 24] = [
    "Datacenter", "Op", "Operation", "DirEnt.Key", "Node", "Address", "Service.ID", "ServiceID", "Check.CheckID",
    "CheckID", "Session.Node", "Query.Name", "Policy.Name", "PolicyID", "Role.Name", "RoleID", "Auth.AuthMethod",
    "AuthMethod.Name", "AuthMethodName", "BindingRule.AuthMethod", "BindingRuleID", "Name", "Service.Service",
    "ACLToken.Description",
];
/// Fields that are logged only for the methods with this prefix. In other methods they may be secrets, such as the
/// `Key` of a keyring operation.
const NAMES_BY_METHOD: [(&str, &str); 2] = [("KeyHistory.", "Key"), ("Operator.Raft", "ID")];
const ACCESSORS: [&str; 2] = ["ACLToken.AccessorID", "TokenID"];
#[rustfmt::skip]
const NAMES_IN_TXN: [&str; 10] = [
    "KV.Verb", "KV.DirEnt.Key", "Node.Verb", "Node.Node.Node", "Service.Verb", "Service.Node", "Service.Service.ID",
    "Check.Verb", "Check.Check.Node", "Check.Check.CheckID",
];

/// The result of a call, as the status that HTTP has for it. An error's text may quote the request, and is not logged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RpcResult {
    Done = 200,
    Denied = 403,
    RolledBack = 409,
    Failed = 500,
}

impl From<&Error> for RpcResult {
    fn from(error: &Error) -> Self {
        if error.is_denied() { Self::Denied } else { Self::Failed }
    }
}

impl Pending {
    pub fn complete_rpc(self, result: RpcResult) {
        self.complete(result as u16);
    }
}

impl Audit {
    /// Writes the first line of a call from another agent. `arguments` are in the form of Consul's RPC.
    pub fn begin_rpc<'a>(
        &'a self,
        caller: &'a Backend,
        peer: SocketAddr,
        method: &'a str,
        arguments: &'a [u8],
    ) -> BoxFuture<'a, Pending> {
        async move {
            let mut request = describe(peer, method, arguments);
            let arguments = fields(arguments);
            for path in ACCESSORS {
                if let Some(id) = text_at(&arguments, path) {
                    request.add_param(path, if is_accessor(caller, &id).await { &id } else { HIDDEN });
                }
            }
            self.begin(caller, request).await
        }
        .boxed()
    }
}

/// Returns the backend's handler for the requests of Quorate agents, with auditing if the audit log is on.
pub fn rpc_handler(audit: Option<&Audit>, backend: &Backend) -> Handler {
    let handler = backend.handler();
    let Some(audit) = audit.filter(|audit| audit.records_rpc()).cloned() else { return handler };
    let backend = backend.clone();
    Arc::new(move |call| match SentChange::of(&call.payload) {
        Some(change) => audited(audit.clone(), backend.clone(), change, call).boxed(),
        None => handler(call),
    })
}

async fn audited(audit: Audit, backend: Backend, change: SentChange, call: Call) -> HandlerResult {
    let caller = backend.with_sent_token(change.token.as_str());
    let pending = audit.begin_rpc(&caller, call.peer, change.method, &change.arguments).await;
    drop(change);
    let response = backend.handler()(call).await;
    pending.complete_rpc(match response.as_deref().map(SentChange::is_rolled_back) {
        Ok(Ok(false)) => RpcResult::Done,
        Ok(Ok(true)) => RpcResult::RolledBack,
        Ok(Err(error)) => RpcResult::from(&error),
        Err(_) => RpcResult::Failed,
    });
    response
}

pub(crate) fn describe(peer: SocketAddr, method: &str, arguments: &[u8]) -> Request {
    let mut request = Request::rpc(method, peer);
    let arguments = fields(arguments);
    let elements = |list| arguments.get(list).and_then(items).into_iter().flatten().map(fields).enumerate();
    let own = NAMES_BY_METHOD.into_iter().filter(|(prefix, _)| method.starts_with(prefix)).map(|(_, path)| path);
    for path in NAMES.into_iter().chain(own) {
        if let Some(name) = text_at(&arguments, path) {
            request.add_param(path, &name);
        }
    }
    for (number, check) in elements("Checks") {
        if let Some(id) = text_at(&check, "CheckID") {
            request.add_param(&format!("Checks.{number}.CheckID"), &id);
        }
    }
    for (number, operation) in elements("Ops") {
        for path in NAMES_IN_TXN {
            if let Some(name) = text_at(&operation, path) {
                request.add_param(&format!("Ops.{number}.{path}"), &name);
            }
        }
    }
    request
}

/// A value that is no map has no fields.
fn fields(map: &[u8]) -> Fields<'_> {
    Fields::of(map).unwrap_or_default()
}

fn text_at(map: &Fields<'_>, path: &str) -> Option<String> {
    let mut names = path.split('.');
    let first = map.get(names.next()?)?;
    let value = names.try_fold(first, field)?;
    decode::<String>(value).ok().filter(|text| !text.is_empty())
}

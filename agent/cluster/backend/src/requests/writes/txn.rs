//! Transactions that write.

use agent_store::command::{Command, Outcome, TxnOp, TxnOutcome};
use agent_store::{Store, is_same_name};
use shared_acl::{Access, Authorizer, Denial, ReadFilter, Resource};

use super::catalog::{may_put_node, may_put_service, may_replace_check, name_of_service, writes_on_node};
use super::{Change, Write};
use crate::requests::Error;
use crate::requests::calls::txn::{denied_operations, may_read, readable_results};
use crate::requests::consul::{Caller, MethodCall, ReplyError, transaction};
use crate::requests::writes::Decision;

pub const APPLY: &str = "Txn.Apply";

/// Operations that take effect together or not at all.
pub struct Txn(pub Vec<TxnOp>);

impl Write for Txn {
    type Reply = TxnOutcome;

    fn into_command(self) -> Command {
        Command::Txn(self.0)
    }
}

impl Change for Vec<TxnOp> {
    fn authorize(&self, view: &Store, token: &Authorizer) -> Decision {
        let errors = denied_operations(self.iter().map(|operation| may_operate(operation, self, view, token)));
        if errors.is_empty() { Decision::Allowed } else { Decision::Outcome(Outcome::Txn(Box::new(Err(errors)))) }
    }

    fn filter(&self, outcome: Outcome, token: &Authorizer) -> Outcome {
        match outcome {
            Outcome::Txn(outcome) => Outcome::Txn(Box::new(readable_results(*outcome, &ReadFilter::new(token)))),
            other => other,
        }
    }

    fn consul_call(&self, caller: Caller<'_>) -> Result<MethodCall, Error> {
        let mut arguments = caller.arguments().field("Ops", &transaction::operations(self));
        if let Some(TxnOp::Plan(id)) = self.last() {
            arguments = arguments.field("QuoratePlan", id);
        }
        Ok(MethodCall::new(APPLY, arguments))
    }

    fn decode(&self, body: &[u8]) -> Result<Outcome, ReplyError> {
        Ok(Outcome::Txn(Box::new(transaction::decode_reply(body)?.answer)))
    }

    fn known_outcome(&self) -> Option<Outcome> {
        transaction::invalid_operations(self)
    }
}

/// Whether one of the operations registers this service. The permissions for the service are then checked with that
/// operation.
fn registers(operations: &[TxnOp], name: &str, id: &str) -> bool {
    operations.iter().any(|operation| match operation {
        TxnOp::Service { node, service, .. } => is_same_name(node, name) && is_same_name(&service.id, id),
        _ => false,
    })
}

fn may_operate(operation: &TxnOp, all: &[TxnOp], view: &Store, token: &Authorizer) -> Result<(), Denial> {
    let allowed = |decision| match decision {
        Decision::Allowed => Ok(()),
        Decision::Denied(denial) => Err(denial),
        Decision::Refused(_) | Decision::Outcome(_) => Err(Denial::default()),
    };
    match operation {
        TxnOp::Read(read) => may_read(read, token),
        TxnOp::Kv(command) => allowed(command.authorize(view, token)),
        TxnOp::Node { node, .. } => may_put_node(node, view, token),
        TxnOp::Service { node, service, .. } => may_put_service(view.node_health(node).as_ref(), service, token),
        TxnOp::Check { node: name, check, .. } => {
            may_replace_check(name, &check.id, view, token)?;
            match (&*check.service_id, view.node_health(name)) {
                ("", _) => writes_on_node(Resource::Node, name, view, token),
                // The store refuses a check of an unknown service, unless an earlier operation registers it.
                (id, node) => match name_of_service(node.as_ref(), id) {
                    Some(service) => token.require(Resource::Service, service, Access::Write),
                    None if registers(all, name, id) => Ok(()),
                    None => writes_on_node(Resource::Node, name, view, token),
                },
            }
        }
        TxnOp::Deregister { what, .. } => allowed(what.authorize(view, token)),
        TxnOp::Plan(_) => Ok(()),
    }
}

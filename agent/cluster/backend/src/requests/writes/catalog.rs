//! Registrations, deregistrations, and the coordinates of external nodes.

use agent_rpc::msgpack::encode;
use agent_store::command::{Deregistration, NodeFields, Outcome, Registration, ServiceFields, SetCoordinate};
use agent_store::query::NodeHealth;
use agent_store::{SERF_HEALTH, Store, is_same_name};
use shared_acl::{Access, Authorizer, Denial, Resource};
use shared_api::catalog as api;

use super::Change;
use crate::requests::Error;
use crate::requests::consul::records::{to_check, to_node};
use crate::requests::consul::{Caller, MethodCall, ReplyError};
use crate::requests::writes::Decision;

pub const REGISTER: &str = "Catalog.Register";
pub const DEREGISTER: &str = "Catalog.Deregister";

impl Change for Registration {
    /// Consul: a registration needs the permissions for what it changes, so that services can be registered together
    /// with their node by a token that may not change the node.
    fn authorize(&self, view: &Store, token: &Authorizer) -> Decision {
        may_register(self, view, token).unwrap_or_else(Decision::Denied)
    }

    fn consul_call(&self, caller: Caller<'_>) -> Result<MethodCall, Error> {
        let Self { node, skip_node_update, service, checks } = self;
        let registration = api::Registration {
            datacenter: caller.datacenter.to_owned(),
            token: caller.token.to_owned(),
            skip_node_update: *skip_node_update,
            service: service.as_ref().map(Into::into),
            checks: Some(checks.iter().map(|check| to_check(&node.name, check)).collect()),
            ..to_node(node).into()
        };
        Ok(MethodCall { method: REGISTER, arguments: encode(&registration) })
    }

    fn decode(&self, _: &[u8]) -> Result<Outcome, ReplyError> {
        Ok(Outcome::Done)
    }
}

fn may_register(registration: &Registration, view: &Store, token: &Authorizer) -> Result<Decision, Denial> {
    let Registration { node: fields, skip_node_update, service, checks } = registration;
    let found = view.node_health(&fields.name);
    if found.as_ref().is_none_or(|found| !skip_node_update && found.node.fields != *fields) {
        may_put_node(fields, view, token)?;
    }
    if let Some(service) = service {
        may_put_service(found.as_ref(), service, token)?;
    }
    for check in checks {
        match (&*check.service_id, service) {
            ("", _) => writes_on_node(Resource::Node, &fields.name, view, token)?,
            (id, Some(service)) if is_same_name(&service.id, id) => {}
            (id, _) => match name_of_service(found.as_ref(), id) {
                Some(service) => token.require(Resource::Service, service, Access::Write)?,
                None => return Ok(Decision::Refused(format!("Unknown service ID '{id}' for check ID '{}'", check.id))),
            },
        }
        may_replace_check(&fields.name, &check.id, view, token)?;
    }
    Ok(Decision::Allowed)
}

impl Change for Deregistration {
    fn authorize(&self, view: &Store, token: &Authorizer) -> Decision {
        let (Self::Node { node: name } | Self::Service { node: name, .. } | Self::Check { node: name, .. }) = self;
        let Err(of_node) = writes_on_node(Resource::Node, name, view, token) else { return Decision::Allowed };
        let found = view.node_health(name);
        let service = match self {
            Self::Node { .. } => "",
            Self::Service { service_id, .. } => match name_of_service(found.as_ref(), service_id) {
                Some(service) => service,
                None => return Decision::Refused(format!("Unknown service ID '{service_id}'")),
            },
            Self::Check { check_id, .. } => {
                let checks = found.as_ref().map(|node| &*node.checks).unwrap_or_default();
                match checks.iter().find(|check| is_same_name(&check.fields.id, check_id)) {
                    Some(check) => &check.service_name,
                    None => return Decision::Refused(format!("Unknown check ID '{check_id}'")),
                }
            }
        };
        if service.is_empty() {
            Decision::Denied(of_node)
        } else {
            token.require(Resource::Service, service, Access::Write).into()
        }
    }

    fn consul_call(&self, caller: Caller<'_>) -> Result<MethodCall, Error> {
        let out = caller.arguments();
        let out = match self {
            Self::Node { node } => out.field("Node", node),
            Self::Service { node, service_id } => out.field("Node", node).field("ServiceID", service_id),
            Self::Check { node, check_id } => out.field("Node", node).field("CheckID", check_id),
        };
        Ok(MethodCall::new(DEREGISTER, out))
    }

    fn decode(&self, _: &[u8]) -> Result<Outcome, ReplyError> {
        Ok(Outcome::Done)
    }

    /// Counts the deregistration of an unknown service or check as done. With ACLs, Consul refuses it.
    fn outcome_for_error(&self, text: &str) -> Option<Outcome> {
        crate::requests::names_unknown_entry(text).then_some(Outcome::Done)
    }
}

impl Change for SetCoordinate {
    fn authorize(&self, view: &Store, token: &Authorizer) -> Decision {
        writes_on_node(Resource::Node, &self.0.node, view, token).into()
    }

    fn consul_call(&self, caller: Caller<'_>) -> Result<MethodCall, Error> {
        let arguments = caller.arguments().field("Node", &self.0.node).field("Coord", &self.0.coord);
        Ok(MethodCall::new("Coordinate.Update", arguments))
    }

    fn decode(&self, _: &[u8]) -> Result<Outcome, ReplyError> {
        Ok(Outcome::Done)
    }
}

/// Finds the service as the store does: without regard to case.
pub(super) fn name_of_service<'a>(node: Option<&'a NodeHealth>, id: &str) -> Option<&'a str> {
    let service = node?.services.iter().find(|service| is_same_name(&service.fields.id, id))?;
    Some(&service.fields.name)
}

/// Whether the token may write a resource of the node, under the given name and under the stored one: the store finds
/// nodes without regard to case, but ACL rules are case-sensitive.
pub(super) fn writes_on_node(resource: Resource, name: &str, view: &Store, token: &Authorizer) -> Result<(), Denial> {
    let may_write = |name: &str| token.require(resource, name, Access::Write);
    may_write(name)?;
    view.node_name(name).map_or(Ok(()), may_write)
}

/// Checks that the token may write a node, and also the node with the same ID, which the registration would replace.
pub(super) fn may_put_node(node: &NodeFields, view: &Store, token: &Authorizer) -> Result<(), Denial> {
    let may_write = |name: &str| writes_on_node(Resource::Node, name, view, token);
    may_write(&node.name)?;
    view.node_name_by_id(&node.id).map_or(Ok(()), may_write)
}

/// Checks that the token may register a check under this ID, which requires that it could deregister any check that
/// already has the ID. The ID `serfHealth` always needs write access to the node, even before that check exists.
pub(super) fn may_replace_check(node: &str, id: &str, view: &Store, token: &Authorizer) -> Result<(), Denial> {
    let is_own = |service: &str| !service.is_empty() && token.allows(Resource::Service, service, Access::Write);
    let is_free = !is_same_name(id, SERF_HEALTH) && view.service_of_check(node, id).is_none_or(is_own);
    if is_free { Ok(()) } else { writes_on_node(Resource::Node, node, view, token) }
}

/// Checks that the token may write a service, the service with the same ID that it replaces, and the destination of a
/// proxy, whose requests the proxy receives.
pub(super) fn may_put_service(
    node: Option<&NodeHealth>,
    service: &ServiceFields,
    token: &Authorizer,
) -> Result<(), Denial> {
    let destination = service.destination();
    let mut names =
        [Some(&*service.name), name_of_service(node, &service.id), destination.as_deref()].into_iter().flatten();
    names.try_for_each(|name| token.require(Resource::Service, name, Access::Write))
}

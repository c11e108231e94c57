//! The permissions that changes of this agent's services and checks need. Consul: an unknown token is refused before an
//! unknown ID.

use agent_config::service_definition::ServiceDefinition;
use agent_store::command::CheckFields;
use shared_acl::{Authorizer, Resource};

use crate::handler::access::check_write;
use crate::handler::error::Error;
use crate::handler::request::ApiRequest;

impl ApiRequest {
    /// Refuses to register a service unless the token may write that service, the service and checks that the
    /// registration replaces, and the destination of a proxy.
    pub(super) async fn check_new_service(&self, definition: &ServiceDefinition) -> Result<(), Error> {
        if !self.backend.has_access_control() {
            return Ok(());
        }
        let token = self.authorizer().await?;
        let service = &definition.fields;
        let local = &self.context.local;
        check_write(&token, Resource::Service, &service.name)?;
        for replaced in local.services_replaced_by(&service.id) {
            check_write(&token, Resource::Service, &replaced)?;
        }
        let owners = definition.checks.iter().flat_map(|check| local.owners_replaced_by(&check.id));
        for owner in owners.filter(|owner| *owner != service.id) {
            self.check_owner(&token, &owner)?;
        }
        match service.destination() {
            Some(destination) => check_write(&token, Resource::Service, &destination),
            None => Ok(()),
        }
    }

    /// Refuses to change a registered service unless the token may write it.
    pub(super) async fn check_service(&self, id: &str) -> Result<(), Error> {
        if !self.backend.has_access_control() {
            return Ok(());
        }
        let token = self.authorizer().await?;
        let Some(service) = self.context.local.service(id) else {
            return Err(Error::UnknownServiceId(id.to_owned()));
        };
        check_write(&token, Resource::Service, &service.name)
    }

    /// Refuses to register a check unless the token may write its owner (its service, or else the node), and also the
    /// owner of a check that it replaces.
    pub(super) async fn check_new_check(&self, id: &str, service_id: &str) -> Result<(), Error> {
        if !self.backend.has_access_control() {
            return Ok(());
        }
        let token = self.authorizer().await?;
        self.check_owner(&token, service_id)?;
        self.context.local.owners_replaced_by(id).iter().try_for_each(|owner| self.check_owner(&token, owner))
    }

    /// Refuses to change a registered check unless the token may write its service or the node.
    pub(super) async fn check_check(&self, id: &str) -> Result<(), Error> {
        if !self.backend.has_access_control() {
            return Ok(());
        }
        let token = self.authorizer().await?;
        let Some(check) = self.check_with_id(id) else {
            return Err(Error::UnknownCheckId(id.to_owned()));
        };
        self.check_owner(&token, &check.service_id)
    }

    /// Requires write access to the service of a check, or to the node if this agent has no such service. A check for
    /// an unknown service is refused later.
    fn check_owner(&self, token: &Authorizer, service_id: &str) -> Result<(), Error> {
        match self.context.local.service(service_id) {
            Some(service) => check_write(token, Resource::Service, &service.name),
            None => check_write(token, Resource::Node, &self.context.node.name),
        }
    }

    pub(super) fn check_with_id(&self, id: &str) -> Option<CheckFields> {
        self.context.local.with_state(|state| state.checks().get(id).cloned())
    }
}

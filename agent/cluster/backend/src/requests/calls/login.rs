//! Reads of auth methods and binding rules.

use std::sync::Arc;

use agent_rpc::msgpack::StructWriter;
use agent_store::{Store, Topic};
use serde::{Deserialize, Serialize};
use shared_acl::ReadFilter;
use shared_api::login::{AuthMethod, BindingRule};
use uuid::Uuid;

use super::{ConsulMethod, Read};
use crate::requests::consul::{ReplyError, reply};
use crate::requests::permission::Permission;
use crate::requests::{AnsweredBy, Error, Reply};

/// Reads one auth method, by its name.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MethodRead(pub String);

impl Read for MethodRead {
    type Reply = Option<Arc<AuthMethod>>;
    const METHOD: &'static str = "ACL.AuthMethodRead";

    fn answered_by(&self) -> AnsweredBy<'_> {
        AnsweredBy::Logins
    }

    fn permission(&self) -> Permission<'_> {
        Permission::Acl
    }

    fn topic(&self) -> Topic {
        Topic::Acl
    }

    fn run(&self, store: &Store) -> Self::Reply {
        store.auth_method(&self.0)
    }

    /// Hides an auth method's token for Kubernetes, which is a secret like those of ACL tokens.
    fn filter(&self, store: &Store, _: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        let mut method = self.run(store);
        if let Some(config) = method.as_mut().and_then(|method| Arc::make_mut(method).config.as_mut()) {
            config.replace("ServiceAccountJWT", &agent_store::command::Secret::HIDDEN.into());
        }
        Ok(method)
    }

    fn is_absent(&self, store: &Store) -> bool {
        self.run(store).is_none()
    }
}

impl ConsulMethod for MethodRead {
    fn arguments(&self, out: StructWriter) -> StructWriter {
        out.field("AuthMethodName", &self.0)
    }

    fn decode(&self, body: &[u8], _: &str) -> Result<Reply<Self::Reply>, ReplyError> {
        reply::field(body, "AuthMethod")
    }
}

/// All auth methods without their configuration, ordered by name.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MethodList;

impl Read for MethodList {
    type Reply = Vec<AuthMethod>;
    const METHOD: &'static str = "ACL.AuthMethodList";

    fn answered_by(&self) -> AnsweredBy<'_> {
        AnsweredBy::Logins
    }

    fn permission(&self) -> Permission<'_> {
        Permission::Acl
    }

    fn topic(&self) -> Topic {
        Topic::Acl
    }

    fn run(&self, store: &Store) -> Self::Reply {
        store.auth_methods().iter().map(|method| AuthMethod { config: None, ..(**method).clone() }).collect()
    }

    fn filter(&self, store: &Store, _: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        Ok(self.run(store))
    }
}

impl ConsulMethod for MethodList {
    fn arguments(&self, out: StructWriter) -> StructWriter {
        out
    }

    fn decode(&self, body: &[u8], _: &str) -> Result<Reply<Self::Reply>, ReplyError> {
        reply::field(body, "AuthMethods")
    }
}

/// Reads one binding rule.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RuleRead(pub Uuid);

impl Read for RuleRead {
    type Reply = Option<Arc<BindingRule>>;
    const METHOD: &'static str = "ACL.BindingRuleRead";

    fn answered_by(&self) -> AnsweredBy<'_> {
        AnsweredBy::Logins
    }

    fn permission(&self) -> Permission<'_> {
        Permission::Acl
    }

    fn topic(&self) -> Topic {
        Topic::Acl
    }

    fn run(&self, store: &Store) -> Self::Reply {
        store.binding_rule(self.0)
    }

    fn filter(&self, store: &Store, _: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        Ok(self.run(store))
    }

    fn is_absent(&self, store: &Store) -> bool {
        self.run(store).is_none()
    }
}

impl ConsulMethod for RuleRead {
    fn arguments(&self, out: StructWriter) -> StructWriter {
        out.field("BindingRuleID", &self.0.to_string())
    }

    fn decode(&self, body: &[u8], _: &str) -> Result<Reply<Self::Reply>, ReplyError> {
        reply::field(body, "BindingRule")
    }
}

/// Lists the binding rules of the auth method with this name, ordered by ID. An empty name lists all rules.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RuleList(pub String);

impl Read for RuleList {
    type Reply = Vec<Arc<BindingRule>>;
    const METHOD: &'static str = "ACL.BindingRuleList";

    fn answered_by(&self) -> AnsweredBy<'_> {
        AnsweredBy::Logins
    }

    fn permission(&self) -> Permission<'_> {
        Permission::Acl
    }

    fn topic(&self) -> Topic {
        Topic::Acl
    }

    fn run(&self, store: &Store) -> Self::Reply {
        store.binding_rules(&self.0)
    }

    fn filter(&self, store: &Store, _: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        Ok(self.run(store))
    }
}

impl ConsulMethod for RuleList {
    fn arguments(&self, out: StructWriter) -> StructWriter {
        out.field("AuthMethod", &self.0)
    }

    fn decode(&self, body: &[u8], _: &str) -> Result<Reply<Self::Reply>, ReplyError> {
        reply::field(body, "BindingRules")
    }
}

//! The handlers of operations, which their packages give to a server.

use std::any::{Any, TypeId};
use std::collections::HashMap;
use std::future::Future;
use std::sync::Arc;

use agent_store::command::LoginCommand;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::RwLock;
use shared_acl::Authorizer;
use shared_time::Moment;

use crate::acl::identity::Permissions;
use crate::requests::operations::{Attempted, Operation};
use crate::requests::{AttemptError, Consistency};
use crate::server::LocalServer;

/// Executes an operation that is authorized, on the server to which it was routed.
pub trait Handler<O: Operation>: Send + Sync + 'static {
    fn handle(&self, operation: &O, invocation: Invocation<'_>) -> impl Future<Output = Attempted<O>> + Send;
}

/// Validates the commands of auth methods and binding rules where the state cannot, and fills in what an update omits.
pub trait LoginValidator: Send + Sync {
    fn complete<'a>(
        &'a self,
        command: LoginCommand,
        invocation: Invocation<'a>,
    ) -> BoxFuture<'a, Result<LoginCommand, AttemptError>>;
}

/// The circumstances of one request.
#[derive(Clone, Copy)]
pub struct Invocation<'a> {
    pub server: &'a LocalServer,
    /// The permissions of the request's token. None: everything is allowed.
    pub token: Option<&'a Authorizer>,
    pub is_secondary: bool,
    /// Whether `acl.enable_key_list_policy` is set, so that reading the keys under a prefix needs `list` access.
    pub(super) needs_list: bool,
    /// The deadline for finding a leader.
    pub(super) hold_until: Moment,
}

impl<'a> Invocation<'a> {
    /// Returns once this server may answer with this consistency.
    pub fn until_consistent(self, consistency: Consistency) -> BoxFuture<'a, Result<(), AttemptError>> {
        self.server.until_consistent(consistency, self.hold_until).boxed()
    }
}

/// The handlers of operations, by the type of the operation. Each value is an `Arc<dyn BoxedHandler<O>>` for the
/// operation of its key.
#[derive(Default)]
pub(super) struct Handlers(RwLock<HashMap<TypeId, Box<dyn Any + Send + Sync>>>);

trait BoxedHandler<O: Operation>: Send + Sync {
    fn handle_boxed<'a>(&'a self, operation: &'a O, invocation: Invocation<'a>) -> BoxFuture<'a, Attempted<O>>;
}

impl<O: Operation, H: Handler<O>> BoxedHandler<O> for H {
    fn handle_boxed<'a>(&'a self, operation: &'a O, invocation: Invocation<'a>) -> BoxFuture<'a, Attempted<O>> {
        self.handle(operation, invocation).boxed()
    }
}

impl LocalServer {
    /// Sets the handler of an operation, in place of any earlier one.
    pub fn set_handler<O: Operation>(&self, handler: impl Handler<O>) {
        let handler: Arc<dyn BoxedHandler<O>> = Arc::new(handler);
        self.handlers.0.write().insert(TypeId::of::<O>(), Box::new(handler));
    }

    /// Sets the validator of auth methods and binding rules. Without one, their commands are refused.
    pub fn set_login_validator(&self, validator: Box<dyn LoginValidator>) {
        self.login_validator.get_or_init(|| validator);
    }

    pub(crate) async fn authorize_and_perform<O: Operation>(
        &self,
        operation: &O,
        hold_until: Moment,
        permissions: Permissions<'_>,
    ) -> Attempted<O> {
        let view = self.store();
        let token = if O::IS_PUBLIC { None } else { permissions.authorizer(&view).map_err(AttemptError::Permanent)? };
        if let Some(token) = &token {
            operation.authorize(&view, token).map_err(|denial| AttemptError::Permanent(denial.into()))?;
        }
        drop(view);
        let Some(handler) = self.handler::<O>() else { return O::without_handler() };
        let invocation = Invocation {
            server: self,
            token: token.as_deref(),
            is_secondary: permissions.is_secondary(),
            needs_list: permissions.needs_list(),
            hold_until,
        };
        handler.handle_boxed(operation, invocation).await
    }

    fn handler<O: Operation>(&self) -> Option<Arc<dyn BoxedHandler<O>>> {
        self.handlers.0.read().get(&TypeId::of::<O>())?.downcast_ref().cloned()
    }
}

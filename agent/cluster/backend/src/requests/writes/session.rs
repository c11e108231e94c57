//! Writes of sessions.

use agent_store::Store;
use agent_store::command::{Command, Outcome, SessionCommand};
use agent_store::query::Session;
use shared_acl::{Access, Authorizer, Denial, Resource};
use shared_api::session as api;
use uuid::Uuid;

use super::catalog::writes_on_node;
use super::{Change, Write, created};
use crate::requests::Error;
use crate::requests::consul::{Caller, MethodCall, ReplyError, unsupported};
use crate::requests::writes::Decision;

pub const APPLY: &str = "Session.Apply";

impl Write for SessionCommand {
    /// The ID of a new session, if a HashiCorp server chose a different ID than the one in the command.
    type Reply = Option<Uuid>;

    fn into_command(self) -> Command {
        Command::Session(self)
    }
}

impl Change for SessionCommand {
    fn authorize(&self, view: &Store, token: &Authorizer) -> Decision {
        match self {
            Self::Create(session) => writes_on_node(Resource::Session, &session.node, view, token).into(),
            Self::Destroy { id } => may_change(view, *id, token).into(),
            Self::Expire { .. } => Decision::internal(),
        }
    }

    fn consul_call(&self, caller: Caller<'_>) -> Result<MethodCall, Error> {
        let (op, session) = match self {
            Self::Create(fields) => {
                let session = Session { fields: (**fields).clone(), ..Session::default() };
                // A HashiCorp server chooses the ID of a new session.
                ("create", api::Session { id: String::new(), ..(&session).into() })
            }
            Self::Destroy { id } => ("destroy", api::Session { id: id.to_string(), ..api::Session::default() }),
            Self::Expire { .. } => return Err(unsupported("the end of an expired session")),
        };
        Ok(MethodCall::new(APPLY, caller.arguments().field("Op", op).field("Session", &session)))
    }

    fn decode(&self, body: &[u8]) -> Result<Outcome, ReplyError> {
        if matches!(self, Self::Create(_)) { created(body) } else { Ok(Outcome::Done) }
    }
}

/// Checks that the token may write a session. Any token passes for a session that does not exist, since nothing changes
/// then.
pub(crate) fn may_change(view: &Store, id: Uuid, token: &Authorizer) -> Result<(), Denial> {
    view.session(id).map_or(Ok(()), |session| token.require(Resource::Session, &session.fields.node, Access::Write))
}

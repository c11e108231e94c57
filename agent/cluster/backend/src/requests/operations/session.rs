//! The renewal of a session. `server::session_timers` executes it.

use std::sync::Arc;

use agent_store::Store;
use agent_store::query::Session;
use shared_acl::{Authorizer, Denial};
use uuid::Uuid;

use super::sent_as;
use crate::requests::calls::ConsulMethod;
use crate::requests::calls::session::{SessionGet, decode_sessions};
use crate::requests::consul::Server;
use crate::requests::operations::{Attempted, Encoding, Operation};
use crate::requests::wire::Request;
use crate::requests::writes::session::may_change;
use crate::requests::{Consistency, RequestKind};

pub const RENEW: &str = "Session.Renew";

/// Starts the TTL of a session again, and returns the session if it exists. Writes nothing to the log.
pub struct RenewSession(pub Uuid);

impl Operation for RenewSession {
    type Reply = Option<Arc<Session>>;
    const ENCODING: Option<Encoding<Self>> = sent_as(|it| Request::RenewSession(it.0));

    fn kind(&self) -> RequestKind {
        RequestKind::Read(Consistency::Default)
    }

    fn authorize(&self, store: &Store, token: &Authorizer) -> Result<(), Denial> {
        may_change(store, self.0, token)
    }

    async fn ask_consul(&self, server: &Server<'_>) -> Attempted<Self> {
        let arguments = SessionGet { id: self.0 }.arguments(server.caller.arguments());
        Ok(server.ask(RENEW, arguments, decode_sessions).await?.answer.pop())
    }
}

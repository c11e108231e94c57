//! A login, which `agent-login` executes, and the status of the ACL replication in `agent-leader`.

use agent_rpc::msgpack::decode;
use agent_store::query::AclTokenRow;
use shared_api::acl::{Replication, Token};
use shared_api::login::Login;

use super::sent_as;
use crate::requests::consul::Server;
use crate::requests::operations::{Attempted, Encoding, Operation};
use crate::requests::wire::Request;
use crate::requests::writes::login::LOGIN;
use crate::requests::{AnsweredBy, Consistency, RequestKind};

/// Creates a token for what a bearer token proves.
pub struct LogIn(pub Login);

impl Operation for LogIn {
    type Reply = AclTokenRow;
    const ENCODING: Option<Encoding<Self>> = sent_as(|it| Request::Login(it.0.clone().into()));
    const IS_PUBLIC: bool = true;
    const ANSWERED_BY: AnsweredBy<'static> = AnsweredBy::Logins;

    fn kind(&self) -> RequestKind {
        RequestKind::Write
    }

    async fn ask_consul(&self, server: &Server<'_>) -> Attempted<Self> {
        let arguments = server.caller.arguments().field("Auth", &self.0);
        server.ask(LOGIN, arguments, |body| Ok(decode::<Token>(body)?.try_into()?)).await
    }
}

/// The state of the leader's replication from the primary datacenter.
pub struct ReplicationStatus;

impl Operation for ReplicationStatus {
    type Reply = Replication;
    const ENCODING: Option<Encoding<Self>> = sent_as(|_| Request::Replication);
    const IS_PUBLIC: bool = true;

    fn kind(&self) -> RequestKind {
        RequestKind::Read(Consistency::Default)
    }

    /// A leader without this handler replicates nothing, and so reports an empty status.
    fn without_handler() -> Attempted<Self> {
        Ok(Replication::default())
    }

    async fn ask_consul(&self, server: &Server<'_>) -> Attempted<Self> {
        server.ask("ACL.ReplicationStatus", server.caller.arguments(), |body| Ok(decode(body)?)).await
    }
}

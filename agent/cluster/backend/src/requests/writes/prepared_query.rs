//! Writes of prepared queries.

use agent_store::Store;
use agent_store::command::{Command, Outcome, PreparedQueryCommand, PreparedQueryFields};
use agent_store::query::PreparedQuery;
use shared_acl::{Access, Authorizer, Resource};
use shared_api::prepared_query as api;
use uuid::Uuid;

use super::{Change, Write, created};
use crate::requests::Error;
use crate::requests::consul::{Caller, MethodCall, ReplyError};
use crate::requests::writes::Decision;

pub const APPLY: &str = "PreparedQuery.Apply";

impl Write for PreparedQueryCommand {
    /// The ID of a new prepared query, if a HashiCorp server chose a different ID than the one in the command.
    type Reply = Option<Uuid>;

    fn into_command(self) -> Command {
        Command::PreparedQuery(self)
    }
}

impl Change for PreparedQueryCommand {
    fn authorize(&self, view: &Store, token: &Authorizer) -> Decision {
        let may_write =
            |name: Option<&str>| name.map_or(Ok(()), |name| token.require(Resource::Query, name, Access::Write));
        let may_change = |id: Uuid| view.prepared_query(id).map_or(Ok(()), |query| may_write(query.fields.acl_name()));
        let decision = match self {
            Self::Create(query) => may_write(query.acl_name()),
            Self::Update(query) => may_write(query.acl_name()).and_then(|()| may_change(query.id)),
            Self::Delete { id } => may_change(*id),
        };
        decision.into()
    }

    fn consul_call(&self, caller: Caller<'_>) -> Result<MethodCall, Error> {
        let to_consul = |fields: &PreparedQueryFields| {
            api::PreparedQuery::from(&PreparedQuery { fields: fields.clone(), ..PreparedQuery::default() })
        };
        let (op, query) = match self {
            // A HashiCorp server chooses the ID of a new query.
            Self::Create(fields) => ("create", api::PreparedQuery { id: String::new(), ..to_consul(fields) }),
            Self::Update(fields) => ("update", to_consul(fields)),
            Self::Delete { id } => ("delete", api::PreparedQuery { id: id.to_string(), ..Default::default() }),
        };
        Ok(MethodCall::new(APPLY, caller.arguments().field("Op", op).field("Query", &query)))
    }

    fn decode(&self, body: &[u8]) -> Result<Outcome, ReplyError> {
        if matches!(self, Self::Create(_)) { created(body) } else { Ok(Outcome::Done) }
    }
}

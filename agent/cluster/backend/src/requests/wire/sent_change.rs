//! PURE: shows a change that one of our agents sent as a call of Consul's RPC, so that the audit log has one form.

use agent_raft::Operation;
use agent_rpc::msgpack::StructWriter;
use agent_rpc::payload;
use agent_store::command::{Command, Outcome, RestoreCommand, Secret};
use agent_store::history::HistoryCommand;
use uuid::Uuid;

use crate::requests::consul::{Caller, MethodCall};
use crate::requests::wire::{CaRequest, Envelope, Request, Response};
use crate::requests::writes::{change, login};
use crate::requests::{Error, PeerSelector};

pub struct SentChange {
    pub token: Secret,
    pub method: &'static str,
    pub arguments: Vec<u8>,
}

impl SentChange {
    /// Decodes the change in a request of a Quorate agent. None unless the message asks for a change or a snapshot.
    pub fn of(message: &[u8]) -> Option<Self> {
        let (request, token, _) = payload::decode_untrusted::<Envelope>(message).ok()?.request.split_token();
        let MethodCall { method, arguments } = match request {
            Request::Write(command) | Request::WriteOnce(_, command) => of_command(&command)?,
            Request::Operate(Operation::Transfer(_)) => bare("Operator.TransferLeader"),
            Request::Operate(Operation::Remove(id)) => {
                with("Operator.RaftRemovePeerByID", "ID", &Uuid::from_u128(id).to_string())
            }
            Request::RemovePeer(PeerSelector::Id(id)) => with("Operator.RaftRemovePeerByID", "ID", &id),
            Request::RemovePeer(PeerSelector::Address(at)) => with("Operator.RaftRemovePeerByAddress", "Address", &at),
            Request::OpenSnapshot { .. } => bare("Snapshot.Save"),
            Request::Login(auth) => MethodCall::new(login::LOGIN, StructWriter::default().field("Auth", &*auth)),
            Request::Ca(CaRequest::Configure(_)) => bare("ConnectCA.ConfigurationSet"),
            Request::Ca(CaRequest::Sign(_)) => bare("ConnectCA.Sign"),
            Request::Ca(CaRequest::SignIntermediate(_)) => bare("ConnectCA.SignIntermediate"),
            Request::Ca(CaRequest::Create)
            | Request::Call { .. }
            | Request::Health
            | Request::RaftPeers { .. }
            | Request::ReadSnapshot { .. }
            | Request::RenewSession(_)
            | Request::Replication
            | Request::WithToken { .. } => return None,
        };
        Some(Self { token, method, arguments })
    }

    /// Decodes this server's response to a change, and returns whether it was a transaction that failed.
    pub fn is_rolled_back(response: &[u8]) -> Result<bool, Error> {
        let response = Response::decode(response).map_err(|error| Error::Unreachable(error.to_string()))?;
        Ok(matches!(response.into_result()?, Response::Written { outcome: Outcome::Txn(txn), .. } if txn.is_err()))
    }
}

pub(crate) fn of_command(command: &Command) -> Option<MethodCall> {
    Some(match command {
        // A coordinate is a measurement, and no change that anybody decided.
        Command::Coordinate(_) => return None,
        Command::Restore(RestoreCommand::Piece { .. } | RestoreCommand::Abort { .. }) => return None,
        Command::Restore(RestoreCommand::BeginKeys { .. } | RestoreCommand::Keep) => return None,
        Command::Restore(RestoreCommand::Begin { .. } | RestoreCommand::BeginFormat { .. }) => bare("Snapshot.Begin"),
        Command::Restore(_) => bare("Snapshot.Restore"),
        Command::History(command) => match &**command {
            HistoryCommand::Enable { prefix, .. } => with("KeyHistory.Enable", "Key", prefix),
            HistoryCommand::Disable { prefix } => with("KeyHistory.Disable", "Key", prefix),
            HistoryCommand::Purge(keys) => with("KeyHistory.Purge", "Key", keys.name()),
            HistoryCommand::Restore { target, .. } => with("KeyHistory.Restore", "Key", target.keys.name()),
            HistoryCommand::Undelete(undelete) => with("KeyHistory.Restore", "Key", undelete.keys.name()),
            HistoryCommand::SwitchTrash { is_on: true } => bare("KeyHistory.EnableTrash"),
            HistoryCommand::SwitchTrash { is_on: false } => bare("KeyHistory.DisableTrash"),
            HistoryCommand::Expire
            | HistoryCommand::Tick(_)
            | HistoryCommand::LimitTrash { .. }
            | HistoryCommand::StartLedger => bare("KeyHistory.Expire"),
        },
        _ => {
            change(command).consul_call(Caller { datacenter: "", token: "" }).unwrap_or_else(|_| bare("Internal.Write"))
        }
    })
}

fn bare(method: &'static str) -> MethodCall {
    MethodCall::new(method, StructWriter::default())
}

fn with(method: &'static str, field: &str, value: &str) -> MethodCall {
    MethodCall::new(method, StructWriter::default().field(field, value))
}

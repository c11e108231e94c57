//! Operations on snapshot archives, for `agent-snapshots`. An archive has the secrets of all tokens.

use std::fs::File;

use agent_rpc::payload;
use agent_store::Store;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use shared_acl::{Access, Authorizer, Denial, Scope};
use shared_api::snapshot::{KeptState, Restored};
use uuid::Uuid;

use super::{read_kind, sent_as};
use crate::requests::consul::{ArchiveStream, Server, unsupported};
use crate::requests::expected::{self, carried_by};
use crate::requests::operations::{Attempted, Encoding, Operation};
use crate::requests::wire::{Request, Response};
use crate::requests::{AttemptError, Consistency, Error, ReadOptions, Reply, RequestKind};

/// An archive that a server has begun to write.
pub struct OpenedSnapshot {
    /// The ID of the server that writes the archive.
    pub server: Uuid,
    pub id: Uuid,
    /// Frees the archive, if this agent is the server that writes it. Another server notices by itself that nobody
    /// reads any more.
    pub close: Option<Box<dyn FnOnce() + Send + Sync>>,
}

carried_by!(Response {
    Reply<OpenedSnapshot> {
        Response::SnapshotOpened { server, id, index, known_leader, last_contact_ms } => {
            let answer = OpenedSnapshot { server, id, close: None };
            Ok(Reply { index, known_leader, last_contact_ms, ..Reply::without_index(answer) })
        }
    }
});

/// Starts to read the archive of the leader's state, or if `stale` of any server's.
pub struct OpenSnapshot {
    pub stale: bool,
}

impl Operation for OpenSnapshot {
    type Reply = Reply<OpenedSnapshot>;
    const ENCODING: Option<Encoding<Self>> = sent_as(|it| Request::OpenSnapshot { stale: it.stale });
    const IS_SLOW: bool = true;
    const NEEDS_STATE: bool = true;

    fn kind(&self) -> RequestKind {
        read_kind(self.stale)
    }

    fn authorize(&self, _: &Store, token: &Authorizer) -> Result<(), Denial> {
        token.require_scope(Scope::Acl, Access::Write)
    }

    async fn ask_consul(&self, _: &Server<'_>) -> Attempted<Self> {
        Err(AttemptError::Permanent(unsupported("saving a snapshot through a client")))
    }
}

/// Reads the next chunk of an archive, or the last one again. The reply is none at the end.
pub struct ReadSnapshot {
    /// The server that has opened the archive. None once the request has arrived there.
    pub server: Option<Uuid>,
    pub id: Uuid,
    pub number: u32,
}

impl Operation for ReadSnapshot {
    type Reply = Option<Bytes>;
    const ENCODING: Option<Encoding<Self>> = sent_as(|it| Request::ReadSnapshot { id: it.id, number: it.number });
    const IS_SLOW: bool = true;

    fn kind(&self) -> RequestKind {
        RequestKind::Read(Consistency::Stale)
    }

    fn authorize(&self, _: &Store, token: &Authorizer) -> Result<(), Denial> {
        token.require_scope(Scope::Acl, Access::Write)
    }

    fn server(&self) -> Option<Uuid> {
        self.server
    }

    async fn ask_consul(&self, _: &Server<'_>) -> Attempted<Self> {
        Err(AttemptError::Permanent(unsupported("saving a snapshot through a client")))
    }
}

/// Saves a snapshot by Consul's RPC.
pub struct DownloadSnapshot {
    pub stale: bool,
}

impl Operation for DownloadSnapshot {
    type Reply = Reply<ArchiveStream>;

    fn kind(&self) -> RequestKind {
        read_kind(self.stale)
    }

    async fn ask_consul(&self, server: &Server<'_>) -> Attempted<Self> {
        server.save(self.stale).await
    }
}

/// Restores a snapshot by Consul's RPC. The reply is none from Consul, and from Quorate before 0.8.0.
pub struct UploadSnapshot(pub File);

impl Operation for UploadSnapshot {
    type Reply = Option<Restored>;

    fn kind(&self) -> RequestKind {
        RequestKind::Write
    }

    async fn ask_consul(&self, server: &Server<'_>) -> Attempted<Self> {
        server.restore(&self.0).await
    }
}

/// Asks a server where it keeps the state that the restore with this ID has replaced.
pub struct FindKeptState {
    /// `None` once the request has arrived at that server.
    pub server: Option<Uuid>,
    pub restore: Uuid,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Keeping {
    /// The file is not complete yet: ask again.
    Writing,
    Kept(KeptState),
    /// The server has no such file, for this reason.
    Failed(String),
}

impl FindKeptState {
    /// The method name under which the operation travels as a call. Servers of earlier versions refuse the unknown
    /// name.
    pub(crate) const METHOD: &str = "Quorate.KeptState";

    pub(crate) fn from_arguments(arguments: &[u8]) -> Option<Self> {
        Some(Self { server: None, restore: payload::decode(arguments).ok()? })
    }

    pub(crate) fn response(keeping: Keeping) -> Response {
        Response::of_operation(0, payload::encode(&keeping), false)
    }

    fn request(&self) -> Request {
        Request::call(Self::METHOD, payload::encode(&self.restore), ReadOptions::STALE)
    }

    fn reply(response: Response) -> Result<Keeping, Error> {
        let Response::Reply { answer, .. } = response else { return Err(expected::mismatch()) };
        payload::decode(&answer).map_err(|_| expected::mismatch())
    }
}

impl Operation for FindKeptState {
    type Reply = Keeping;
    const ENCODING: Option<Encoding<Self>> = Some(Encoding { request: Self::request, reply: Self::reply });
    /// The restore may have removed the token that has sent it. Its random ID stands for that token.
    const IS_PUBLIC: bool = true;
    const IS_SLOW: bool = true;

    fn kind(&self) -> RequestKind {
        RequestKind::Read(Consistency::Stale)
    }

    fn server(&self) -> Option<Uuid> {
        self.server
    }

    async fn ask_consul(&self, _: &Server<'_>) -> Attempted<Self> {
        Err(AttemptError::Permanent(unsupported("keeping the state that a restore replaces")))
    }
}

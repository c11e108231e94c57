//! The search of one server's trash, for `agent-undo`.

use std::ops::Range;

use agent_rpc::payload;
use agent_store::Store;
use agent_store::history::{Found, LogPosition, Point, Selection};
use serde::{Deserialize, Serialize};
use shared_acl::{Authorizer, Denial};
use shared_api::trash::ServerTrash;
use uuid::Uuid;

use super::{Attempted, Encoding, Operation};
use crate::requests::calls::kv_history::{needs_our_servers, require_purge};
use crate::requests::consul::Server;
use crate::requests::permission::require_trash;
use crate::requests::wire::{Request, Response};
use crate::requests::{AttemptError, Consistency, Error, ReadOptions, RequestKind, expected};

/// Reads the next page of what one server keeps. The reply is `None` if its files are not current yet: ask again.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SearchTrash {
    /// `None` once the request has arrived at that server.
    #[serde(skip)]
    pub server: Option<Uuid>,
    /// The server must have applied the change of keys with this index, so that it returns no purged key.
    pub index: u64,
    pub keys: Selection,
    /// The deletions up to this point are not selected.
    pub after: Option<Point>,
    pub detail: Detail,
    /// The numbers of the deletions to search.
    pub numbers: Vec<Range<u64>>,
    pub from: Cursor,
}

/// How much a search tells about the selected keys of a deletion.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Detail {
    /// Only their number, and no author. It is for a token that may purge them.
    Count,
    /// Their number and the last name.
    Summary,
    Names,
    Values,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor {
    pub number: u64,
    /// The last key of that deletion that an earlier page has covered.
    pub after_key: Option<String>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Page {
    pub usage: ServerTrash,
    /// The oldest first. The keys of the last one may go on in the next page.
    pub found: Vec<Found>,
    /// The numbers about which no other server has more to tell.
    pub settled: Vec<Range<u64>>,
    /// The number and position of the last deletion of each gap in this server's files.
    pub gap_ends: Vec<(u64, LogPosition)>,
    pub next: Option<Cursor>,
}

impl SearchTrash {
    /// The method name under which the operation travels as a call.
    pub(crate) const METHOD: &str = "Quorate.SearchTrash";

    pub(crate) fn response(page: Option<Page>) -> Response {
        Response::of_operation(0, payload::encode(&page), false)
    }

    fn request(&self) -> Request {
        Request::call(Self::METHOD, payload::encode(self), ReadOptions::STALE)
    }

    fn reply(response: Response) -> Result<Option<Page>, Error> {
        let Response::Reply { answer, .. } = response else { return Err(expected::mismatch()) };
        payload::decode(&answer).map_err(|_| expected::mismatch())
    }
}

impl Operation for SearchTrash {
    type Reply = Option<Page>;
    const ENCODING: Option<Encoding<Self>> = Some(Encoding { request: Self::request, reply: Self::reply });
    const IS_SCAN: bool = true;

    fn kind(&self) -> RequestKind {
        RequestKind::Read(Consistency::Stale)
    }

    /// The handler leaves out the keys that the token may not read.
    fn authorize(&self, _: &Store, token: &Authorizer) -> Result<(), Denial> {
        if self.detail == Detail::Count { require_purge(token, &self.keys) } else { require_trash(token) }
    }

    fn server(&self) -> Option<Uuid> {
        self.server
    }

    async fn ask_consul(&self, _: &Server<'_>) -> Attempted<Self> {
        Err(AttemptError::Permanent(needs_our_servers()))
    }
}

//! Asks the servers for their heaviest callers.

use std::net::IpAddr;
use std::time::Duration;

use agent_rpc::payload;
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};
use shared_api::top::Top;
use shared_events::consul_server::ServerTags;
use uuid::Uuid;

use crate::requests::consul::{Server, unsupported};
use crate::requests::operations::{Attempted, Encoding, Operation};
use crate::requests::wire::{Request, Response};
use crate::requests::{AttemptError, Consistency, Error, ReadOptions, RequestKind, expected};
use crate::routing::route::Origin;
use crate::traffic::{Selection, Traffic};

const ANSWER_TIME_MAX: Duration = Duration::from_millis(1_500);

/// Asks one server for its heaviest callers. [`Self::serve`] answers it instead of a handler, because the answer
/// depends on the address of the sender.
#[derive(Serialize, Deserialize)]
pub(crate) struct ListCallers {
    server: Uuid,
    selection: Selection,
    without_sender: bool,
}

impl<'a> Traffic<'a> {
    /// Returns the list of another server, if it answers in time. `without_sender` leaves out the requests that this
    /// agent has forwarded.
    pub fn top_of(
        self,
        server: &'a ServerTags<'a>,
        selection: &'a Selection,
        without_sender: bool,
    ) -> BoxFuture<'a, Option<Top>> {
        async move {
            if !server.is_quorate {
                return None;
            }
            let server = server.id.parse().ok()?;
            let operation = ListCallers { server, selection: selection.clone(), without_sender };
            tokio::time::timeout(ANSWER_TIME_MAX, self.router.perform(Origin::Client, operation)).await.ok()?.ok()
        }
        .boxed()
    }
}

impl ListCallers {
    /// The method name under which the operation travels as a call.
    pub(crate) const METHOD: &str = "Quorate.Top";

    pub(crate) async fn serve(traffic: Traffic<'_>, sender: IpAddr, arguments: Bytes) -> Result<Response, Error> {
        let Self { server, selection, without_sender } =
            payload::decode_untrusted(&arguments).map_err(|error| Error::Refused(error.to_string()))?;
        if traffic.router.local().is_none_or(|local| local.id() != server) {
            return Err(Error::Refused("another server has this address now".to_owned()));
        }
        let answer = payload::encode(&traffic.own_top(&selection, without_sender.then_some(sender)).await?);
        Ok(Response::of_operation(0, answer, false))
    }

    fn request(&self) -> Request {
        Request::call(Self::METHOD, payload::encode(self), ReadOptions::STALE)
    }

    fn reply(response: Response) -> Result<Top, Error> {
        let Response::Reply { answer, .. } = response else { return Err(expected::mismatch()) };
        payload::decode(&answer).map_err(|_| expected::mismatch())
    }
}

impl Operation for ListCallers {
    type Reply = Top;
    const ENCODING: Option<Encoding<Self>> = Some(Encoding { request: Self::request, reply: Self::reply });

    fn kind(&self) -> RequestKind {
        RequestKind::Read(Consistency::Stale)
    }

    fn server(&self) -> Option<Uuid> {
        Some(self.server)
    }

    async fn ask_consul(&self, _: &Server<'_>) -> Attempted<Self> {
        Err(AttemptError::Permanent(unsupported("the list of the heaviest callers")))
    }
}

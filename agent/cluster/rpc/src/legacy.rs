//! Calls on connections of protocol version 1, whose payloads are positional. They are translated here, so that callers
//! and handlers see only tagged payloads.

use std::net::SocketAddr;

use agent_legacy::rpc::{downgrade_request, downgrade_response, upgrade_request, upgrade_response};
use bytes::Bytes;

use super::{Call, Error, Handler, HandlerResult, Refusal, RefusalCode, Service};

/// Sends a call to a peer of protocol version 1, and translates request and reply. A request that the peer could not
/// read fails as if the peer had refused it.
pub(super) async fn call<F: Future<Output = Result<Bytes, Error>>>(
    address: SocketAddr,
    service: Service,
    payload: Bytes,
    send: impl FnOnce(Bytes) -> F,
) -> Result<Bytes, Error> {
    let refused = |code, error| Error::Refused { address, refusal: refusal(code, &error) };
    let request = downgrade_request(service as u8, &payload).map_err(|error| refused(RefusalCode::Malformed, error))?;
    drop(payload);
    let response = send(request.into()).await?;
    upgrade_response(service as u8, &response).map(Bytes::from).map_err(|error| refused(RefusalCode::Failed, error))
}

pub(super) async fn answer(handler: Handler, mut call: Call) -> HandlerResult {
    let upgraded = upgrade_request(call.service as u8, &call.payload);
    let (request, caller) = upgraded.map_err(|error| refusal(RefusalCode::Malformed, &error))?;
    call.payload = request.into();
    let response = handler(call).await?;
    downgrade_response(caller, &response).map(Bytes::from).map_err(|error| refusal(RefusalCode::Failed, &error))
}

fn refusal(code: RefusalCode, error: &agent_legacy::Error) -> Refusal {
    Refusal::new(code, error.to_string())
}

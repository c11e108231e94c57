//! gRPC checks: one call of `grpc.health.v1.Health/Check`. Request and response are a frame header of five bytes and a
//! message of one field, so they are encoded by hand.

use std::time::Duration;

use agent_config::check_definition::Tls;
use agent_store::command::CheckStatus::{self, Critical, Passing};
use bytes::Bytes;
use h2::client::SendRequest;
use hyper::header::HeaderValue;
use hyper::{HeaderMap, Request};
use percent_encoding::percent_decode;
use shared_go::addr::host_port;

use super::clients::Clients;
use super::go_errors::deadline_exceeded;
use super::{connect, http2};

/// One byte of flags, four of length.
const FRAME_HEADER: usize = 5;
/// The size limit of a response. A real one has only a few bytes.
const RESPONSE_BYTES_MAX: usize = 4096;
/// The value of `ServingStatus.SERVING` in gRPC's health protocol.
const SERVING: u64 = 1;
/// The names of the values of gRPC's `ServingStatus`, separated by spaces, in the order of their numbers.
const SERVING_STATUSES: &str = "UNKNOWN SERVING NOT_SERVING SERVICE_UNKNOWN";
const CALL_STATUSES: &str = "OK Canceled Unknown InvalidArgument DeadlineExceeded NotFound AlreadyExists \
    PermissionDenied ResourceExhausted FailedPrecondition Aborted OutOfRange Unimplemented Internal Unavailable \
    DataLoss Unauthenticated";

/// A gRPC status other than `OK`, from the server or made by this client, as Go's gRPC prints it.
#[derive(Debug, thiserror::Error)]
#[error("rpc error: code = {code} desc = {message}")]
struct GrpcError {
    code: &'static str,
    message: String,
}

pub(crate) async fn run(clients: &Clients, target: &str, tls: Option<&Tls>, limit: Duration) -> (CheckStatus, String) {
    let called = tokio::time::timeout(limit, call(clients, target, tls)).await;
    match called.unwrap_or_else(|_| Err(error_status("DeadlineExceeded", &deadline_exceeded(limit)))) {
        Ok(SERVING) => (Passing, format!("gRPC check {target}: success")),
        Ok(status) => {
            let name = name_of(status, SERVING_STATUSES).map_or_else(|| status.to_string(), str::to_owned);
            (Critical, format!("gRPC {target} serving status: {name}"))
        }
        Err(error) => (Critical, error.to_string()),
    }
}

fn name_of(number: u64, names: &str) -> Option<&str> {
    names.split(' ').nth(number.try_into().ok()?)
}

fn error_status(code: &'static str, message: &str) -> GrpcError {
    GrpcError { code, message: message.to_owned() }
}

fn unavailable(why: impl std::fmt::Display) -> GrpcError {
    error_status("Unavailable", &format!("connection error: desc = {:?}", format!("transport: {why}")))
}

/// Splits `SERVER/SERVICE`. The path of a Unix socket ends at its first component that is not a directory.
async fn split(target: &str) -> (&str, &str) {
    let Some(path) = connect::socket_path(target) else { return target.split_once('/').unwrap_or((target, "")) };
    for (end, _) in path.match_indices('/').filter(|(end, _)| *end > 0) {
        if !tokio::fs::metadata(&path[..end]).await.is_ok_and(|it| it.is_dir()) {
            return (&target[..target.len() - path.len() + end], &path[end + 1..]);
        }
    }
    (target, "")
}

/// Returns the serving status.
async fn call(clients: &Clients, target: &str, tls: Option<&Tls>) -> Result<u64, GrpcError> {
    let (server, service) = split(target).await;
    let host = if connect::socket_path(server).is_some() { "localhost" } else { server };
    let has_port = server.rsplit(']').next().is_some_and(|end| end.contains(':'));
    let address = if has_port { server.to_owned() } else { host_port(server, if tls.is_some() { 443 } else { 80 }) };
    let stream = http2::dial(clients, &address, tls).await.map_err(unavailable)?;
    let scheme = if tls.is_some() { "https" } else { "http" };
    let authority = tls.map(|tls| tls.server_name.as_str()).filter(|name| !name.is_empty()).unwrap_or(host);
    let request = Request::post(format!("{scheme}://{authority}/grpc.health.v1.Health/Check"))
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .header("user-agent", "Consul Health Check")
        .body(())
        .map_err(unavailable)?;
    http2::converse(stream, async |sender, _| exchange(sender, request, service).await).await.map_err(unavailable)?
}

async fn exchange(sender: SendRequest<Bytes>, request: Request<()>, service: &str) -> Result<u64, GrpcError> {
    let mut sender = sender.ready().await.map_err(unavailable)?;
    let (response, mut body) = sender.send_request(request, false).map_err(unavailable)?;
    body.send_data(encode_request(service).into(), true).map_err(unavailable)?;
    let response = response.await.map_err(unavailable)?;
    if !response.status().is_success() {
        return Err(error_status("Unknown", &format!("HTTP status {}", response.status().as_u16())));
    }
    // A response without a body has the status of the call in its headers.
    check_call_status(response.headers())?;
    let mut body = response.into_body();
    let mut bytes = Vec::new();
    while let Some(data) = body.data().await {
        bytes.extend_from_slice(&data.map_err(unavailable)?);
        if bytes.len() > RESPONSE_BYTES_MAX {
            return Err(error_status("ResourceExhausted", "the response is too long"));
        }
    }
    body.trailers().await.map_err(unavailable)?.iter().try_for_each(check_call_status)?;
    parse_response(&bytes).ok_or_else(|| error_status("Internal", "the response is not a HealthCheckResponse"))
}

/// Returns the error of the call, if these headers have one.
fn check_call_status(headers: &HeaderMap) -> Result<(), GrpcError> {
    let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    let code = match text("grpc-status") {
        None | Some("0") => return Ok(()),
        Some(number) => number.parse().ok().and_then(|number| name_of(number, CALL_STATUSES)).unwrap_or("Unknown"),
    };
    let message = headers.get("grpc-message").map(HeaderValue::as_bytes).unwrap_or_default();
    Err(error_status(code, &percent_decode(message).decode_utf8_lossy()))
}

/// `HealthCheckRequest { service }` in its frame.
fn encode_request(service: &str) -> Vec<u8> {
    let mut message = Vec::new();
    if !service.is_empty() {
        // Field 1, length-delimited.
        message.push(0x0a);
        put_varint(&mut message, service.len() as u64);
        message.extend_from_slice(service.as_bytes());
    }
    let length = u32::try_from(message.len()).unwrap_or(u32::MAX);
    let mut frame = vec![0];
    frame.extend_from_slice(&length.to_be_bytes());
    frame.extend_from_slice(&message);
    frame
}

fn put_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push((value as u8 & 0x7f) | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

fn take_varint(bytes: &mut &[u8]) -> Option<u64> {
    let mut value = 0;
    for shift in (0..64).step_by(7) {
        let (first, rest) = bytes.split_first()?;
        *bytes = rest;
        value |= u64::from(first & 0x7f) << shift;
        if first & 0x80 == 0 {
            return Some(value);
        }
    }
    None
}

/// Field 1 of a `HealthCheckResponse`; 0 if it is absent. `None` if the frame is malformed.
fn parse_response(frame: &[u8]) -> Option<u64> {
    let (header, mut message) = frame.split_at_checked(FRAME_HEADER)?;
    let length = u32::from_be_bytes(header[1..].try_into().ok()?);
    if header[0] != 0 || message.len() != length as usize {
        return None;
    }
    let mut status = 0;
    while !message.is_empty() {
        let key = take_varint(&mut message)?;
        match (key >> 3, key & 7) {
            (1, 0) => status = take_varint(&mut message)?,
            (_, 0) => drop(take_varint(&mut message)?),
            (_, 2) => {
                let length = usize::try_from(take_varint(&mut message)?).ok()?;
                message = message.split_at_checked(length)?.1;
            }
            _ => return None,
        }
    }
    Some(status)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_names_its_service() {
        assert_eq!(encode_request(""), [0, 0, 0, 0, 0]);
        assert_eq!(encode_request("ab"), [0, 0, 0, 0, 4, 0x0a, 2, b'a', b'b']);
        assert_eq!(encode_request(&"x".repeat(200))[..8], [0, 0, 0, 0, 203, 0x0a, 200, 1]);
    }

    #[test]
    fn the_message_of_a_status_is_decoded() {
        for (sent, shown) in [("no%20such", "no such"), ("gr%C3%BCn", "grün"), ("grün", "grün"), ("a+b 9%", "a+b 9%")]
        {
            let mut headers = HeaderMap::new();
            headers.insert("grpc-status", HeaderValue::from_static("5"));
            headers.insert("grpc-message", HeaderValue::from_bytes(sent.as_bytes()).expect(sent));
            let error = check_call_status(&headers).expect_err(sent);
            assert_eq!(error.to_string(), format!("rpc error: code = NotFound desc = {shown}"));
        }
    }

    #[test]
    fn a_response_is_parsed_and_malformed_ones_are_refused() {
        let check = |frame: &[u8], expected: Option<u64>| assert_eq!(parse_response(frame), expected, "{frame:?}");
        check(&[0, 0, 0, 0, 2, 8, 1], Some(1));
        check(&[0, 0, 0, 0, 2, 8, 2], Some(2));
        check(&[0, 0, 0, 0, 0], Some(0));
        check(&[0, 0, 0, 0, 5, 0x12, 1, b'x', 8, 1], Some(1));
        check(&[1, 0, 0, 0, 2, 8, 1], None);
        check(&[0, 0, 0, 0, 3, 8, 1], None);
        check(&[0, 0, 0, 0, 1, 8], None);
        check(&[0, 0], None);
        check(&[0, 0, 0, 0, 4, 0x12, 200, 8, 1], None);
    }
}

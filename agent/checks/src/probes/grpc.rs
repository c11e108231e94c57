//! gRPC checks: one call of `grpc.health.v1.Health/Check`. Request and response are a frame header of five bytes and a
//! message of one field, so they are encoded by hand.

use std::sync::Arc;
use std::time::Duration;

use agent_store::command::CheckStatus::{self, Critical, Passing};
use http_body_util::BodyExt;
use reqwest::header::HeaderMap;

use super::clients::Clients;
use super::go_errors::{cause_chain, deadline_exceeded, request_error};

/// One byte of flags, four of length.
const FRAME_HEADER: usize = 5;
/// A response has a few bytes.
const RESPONSE_BYTES_MAX: usize = 4096;
/// `ServingStatus.SERVING`
const SERVING: u64 = 1;

#[derive(Debug, thiserror::Error)]
enum GrpcError {
    #[error("set up the client: {}", cause_chain(.0))]
    Client(Arc<reqwest::Error>),
    /// A gRPC status other than `OK`, from the server or made by this client, as Go's gRPC prints it.
    #[error("rpc error: code = {code} desc = {message}")]
    Status { code: &'static str, message: String },
}

pub(crate) async fn run(
    clients: &Clients,
    target: &str,
    tls: bool,
    skip_verify: bool,
    limit: Duration,
) -> (CheckStatus, String) {
    let (server, service) = target.split_once('/').unwrap_or((target, ""));
    let called = tokio::time::timeout(limit, call(clients, server, service, tls, skip_verify)).await;
    match called.unwrap_or_else(|_| Err(error_status("DeadlineExceeded", &deadline_exceeded(limit)))) {
        Ok(SERVING) => (Passing, format!("gRPC check {target}: success")),
        Ok(_) => (Critical, format!("gRPC {target} serving status is not SERVING")),
        Err(error) => (Critical, error.to_string()),
    }
}

fn error_status(code: &'static str, message: &str) -> GrpcError {
    GrpcError::Status { code, message: message.to_owned() }
}

/// Returns the serving status.
async fn call(clients: &Clients, server: &str, service: &str, tls: bool, skip_verify: bool) -> Result<u64, GrpcError> {
    let scheme = if tls { "https" } else { "http" };
    let request = clients
        .grpc(skip_verify)
        .map_err(GrpcError::Client)?
        .post(format!("{scheme}://{server}/grpc.health.v1.Health/Check"))
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(encode_request(service));
    let response = request.send().await.map_err(|problem| {
        let why = request_error(&problem, server);
        error_status("Unavailable", &format!("connection error: desc = {:?}", format!("transport: {why}")))
    })?;
    if !response.status().is_success() {
        return Err(error_status("Unknown", &format!("HTTP status {}", response.status().as_u16())));
    }
    // A response without a body has the status of the call in its headers.
    check_call_status(response.headers())?;
    let mut body = reqwest::Body::from(response);
    let mut bytes = Vec::new();
    while let Some(frame) = body.frame().await {
        let frame = frame.map_err(|problem| error_status("Unavailable", &request_error(&problem, server)))?;
        match (frame.data_ref(), frame.trailers_ref()) {
            (Some(data), _) if bytes.len() + data.len() <= RESPONSE_BYTES_MAX => bytes.extend_from_slice(data),
            (Some(_), _) => return Err(error_status("ResourceExhausted", "the response is too long")),
            (_, Some(trailers)) => check_call_status(trailers)?,
            _ => {}
        }
    }
    parse_response(&bytes).ok_or_else(|| error_status("Internal", "the response is not a HealthCheckResponse"))
}

/// Returns the error of the call, if these headers have one.
fn check_call_status(headers: &HeaderMap) -> Result<(), GrpcError> {
    let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    let code = match text("grpc-status") {
        None | Some("0") => return Ok(()),
        Some("4") => "DeadlineExceeded",
        Some("5") => "NotFound",
        Some("12") => "Unimplemented",
        Some("14") => "Unavailable",
        Some("16") => "Unauthenticated",
        Some(_) => "Unknown",
    };
    Err(error_status(code, text("grpc-message").unwrap_or_default()))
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

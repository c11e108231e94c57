//! The reason in the output of a check, without the request that precedes it; that request without its secrets.

use shared_go::url;

/// Go's network errors that explain a failed check by themselves, wherever they occur in its output.
const NETWORK_ERRORS: [&str; 8] = [
    "connection refused",
    "connection reset by peer",
    "no route to host",
    "network is unreachable",
    "no such host",
    "server misbehaving",
    "i/o timeout",
    "context deadline exceeded",
];

/// Extracts the reason from a check's output: `503 Service Unavailable: busy` from
/// `HTTP GET http://10.0.0.1/health: 503 Service Unavailable Output: busy`. The output of a script or a TTL check stays
/// as it is.
pub fn reason(output: &str) -> String {
    if let Some(response) = http_response(output) {
        let (status, body) = response.split_once(" Output:").unwrap_or((response, ""));
        let body = body.trim();
        return if body.is_empty() { status.to_owned() } else { format!("{status}: {body}") };
    }
    let Some(error) = request_error(output) else { return output.to_owned() };
    NETWORK_ERRORS.into_iter().find(|known| error.contains(known)).unwrap_or(error).to_owned()
}

/// Masks the URL at the beginning of an HTTP check's output, which Consul's agents and consul-esm write whole.
pub fn masked(output: &str) -> String {
    let is_of_request = http_response(output).or(request_error(output)).is_some();
    let Some((request, rest)) = output.split_once(": ").filter(|_| is_of_request) else { return output.to_owned() };
    let Some(separator) = request.find("://") else { return output.to_owned() };
    let start = request[..separator].rfind([' ', '"']).map_or(0, |at| at + 1);
    let (method, target) = request.split_at(start);
    let (target, quote) = target.strip_suffix('"').map_or((target, ""), |target| (target, "\""));
    format!("{method}{}{quote}: {rest}", url::masked(target))
}

/// The text after `HTTP GET URL: `.
fn http_response(output: &str) -> Option<&str> {
    let (request, response) = output.strip_prefix("HTTP ")?.split_once(": ")?;
    request.contains("://").then_some(response)
}

/// The text after `Get "URL": ` or `dial tcp ADDRESS: `.
fn request_error(output: &str) -> Option<&str> {
    let (request, error) = output.split_once(": ")?;
    let is_http = request.split_once(' ').is_some_and(|(_, url)| url.trim_start_matches('"').starts_with("http"));
    (request.starts_with("dial ") || (is_http && request.contains("://"))).then_some(error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_url_of_the_request_is_masked() {
        for (output, expected) in [
            (
                "HTTP GET http://me:hush@a/?key=hush: 200 OK Output: a=b",
                "HTTP GET http://***@a/?key=***: 200 OK Output: a=b",
            ),
            (r#"Get "http://me:***@a/?key=hush": EOF"#, r#"Get "http://***@a/?key=***": EOF"#),
            ("dial tcp 10.0.0.1:6379: i/o timeout", "dial tcp 10.0.0.1:6379: i/o timeout"),
            ("lag: see http://wiki/?page=lag", "lag: see http://wiki/?page=lag"),
        ] {
            assert_eq!(masked(output), expected);
        }
    }

    #[test]
    fn the_reason_comes_first() {
        for (output, expected) in [
            ("HTTP GET http://10.0.0.1:80/up: 503 Service Unavailable Output: busy", "503 Service Unavailable: busy"),
            ("HTTP GET http://[::1]/up: 429 Too Many Requests Output: ", "429 Too Many Requests"),
            ("HTTP GET http://a/up: 503 Service Unavailable", "503 Service Unavailable"),
            (r#"Get "http://a:80/up": dial tcp 10.0.0.1:80: connect: connection refused"#, "connection refused"),
            ("Get https://a/up: x509: certificate has expired", "x509: certificate has expired"),
            ("dial tcp 10.0.0.1:6379: i/o timeout", "i/o timeout"),
            ("replica db-2: connection refused", "replica db-2: connection refused"),
            ("HTTP WARNING: slow", "HTTP WARNING: slow"),
            ("", ""),
        ] {
            assert_eq!(reason(output), expected);
        }
    }
}

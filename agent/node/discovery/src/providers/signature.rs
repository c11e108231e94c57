//! PURE: request signatures by chained HMAC-SHA256, the scheme that AWS and Tencent Cloud share.

use reqwest::Url;
use ring::hmac;
use sha2::{Digest, Sha256};

use super::http::Request;

pub(super) fn sha256(text: &str) -> String {
    hex::encode(Sha256::digest(text))
}

/// Signs the first part with the secret, and each further part with the signature of the one before it.
pub(super) fn chain(secret: &str, parts: &[&str]) -> Vec<u8> {
    parts.iter().fold(secret.as_bytes().to_vec(), |key, part| {
        hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), part.as_bytes()).as_ref().to_vec()
    })
}

/// Returns the canonical form in which a request without a query string is signed, and the names of the signed headers,
/// which are `host` and all headers of the request.
pub(super) fn canonical(request: &Request) -> (String, String) {
    let url = Url::parse(&request.url).ok();
    let host = url.as_ref().and_then(|url| Some((url.host_str()?.to_owned(), url.port())));
    // The signed host must match what reqwest sends, which omits the scheme's default port.
    let host = host.map_or_else(String::new, |(host, port)| port.map_or(host.clone(), |port| format!("{host}:{port}")));
    let mut headers = vec![("host", host)];
    headers.extend(
        request
            .headers
            .iter()
            .map(|(name, value)| (*name, value.split_ascii_whitespace().collect::<Vec<_>>().join(" "))),
    );
    headers.sort_unstable();
    let names = headers.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(";");
    let lines: String = headers.iter().map(|(name, value)| format!("{name}:{value}\n")).collect();
    let path = url.as_ref().map_or("/", Url::path);
    (format!("{}\n{path}\n\n{lines}\n{names}\n{}", request.method, sha256(&request.body)), names)
}

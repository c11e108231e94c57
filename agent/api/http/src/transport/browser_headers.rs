//! Tells the request of a browser from that of a program, by headers that no script of a page can remove.

use axum::http::header::{ACCEPT_ENCODING, ACCEPT_LANGUAGE, HeaderMap, HeaderName, ORIGIN, USER_AGENT};

pub(crate) static FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");
static FETCH_MODE: HeaderName = HeaderName::from_static("sec-fetch-mode");

/// The engines that browsers name in `User-Agent`. `Mozilla/` alone proves nothing, since PowerShell sends it too.
const ENGINES: [&str; 2] = [" AppleWebKit/", " Gecko/"];
/// The starts of a browser's `Accept-Encoding`: the usual one, and the one beside `Range`.
const ENCODINGS: [&str; 2] = ["gzip, deflate", "identity"];

pub(crate) fn is_browser(headers: &HeaderMap) -> bool {
    if headers.contains_key(ORIGIN) || headers.contains_key(&FETCH_SITE) {
        return true;
    }
    // A page's read of its own site has neither header, unless that site has HTTPS or is localhost. Node's `fetch` looks
    // the same, but for `Sec-Fetch-Mode`, which a page cannot add.
    (names_engine(headers) || negotiates_like_browser(headers)) && !headers.contains_key(&FETCH_MODE)
}

fn names_engine(headers: &HeaderMap) -> bool {
    let agent = headers.get(USER_AGENT).filter(|agent| agent.as_bytes().starts_with(b"Mozilla/"));
    agent.and_then(|agent| agent.to_str().ok()).is_some_and(|agent| ENGINES.iter().any(|it| agent.contains(it)))
}

/// Firefox lets a page replace `User-Agent`, and empty `Accept-Language`. But the page cannot remove that header, or
/// set `Accept-Encoding`.
fn negotiates_like_browser(headers: &HeaderMap) -> bool {
    let is_of_browser = |encodings: &[u8]| ENCODINGS.iter().any(|it| encodings.starts_with(it.as_bytes()));
    headers.contains_key(ACCEPT_LANGUAGE) && headers.get(ACCEPT_ENCODING).is_some_and(|it| is_of_browser(it.as_bytes()))
}

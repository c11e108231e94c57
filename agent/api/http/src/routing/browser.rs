//! Keeps the pages of other sites from using the agent through a visitor's browser: by cross-site request forgery, or
//! by DNS rebinding, where the site's own name resolves to loopback.
//!
//! Only [`Caller::respond`] asks. The fast path serves no browser, and a relayed request was judged where it arrived.

use std::net::{IpAddr, Ipv4Addr};
use std::ops::ControlFlow;

use axum::extract::Request;
use axum::http::header::{ACCESS_CONTROL_ALLOW_ORIGIN, HOST, HeaderMap, HeaderName, HeaderValue, ORIGIN};
use axum::http::{Method, StatusCode};
use axum::response::Response;
use futures_util::FutureExt;
use shared_acl::Holder;

use super::api::Caller;
use crate::handler::params::Params;
use crate::handler::{access, response};
use crate::transport::browser_headers::{FETCH_SITE, is_browser};

static FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");

/// What the operator allows.
struct Policy<'a> {
    /// The configured `Access-Control-Allow-Origin`.
    origin: Option<&'a HeaderValue>,
    /// `http_config.allowed_hosts`.
    hosts: &'a [String],
    node_name: &'a str,
}

struct Visit<'a> {
    method: &'a Method,
    headers: &'a HeaderMap,
    peer: IpAddr,
    /// Whether the request is for the web UI.
    is_page: bool,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum Refusal {
    #[error(
        "The request comes from a page of another site, so nothing was changed. To allow that site, set \
         Access-Control-Allow-Origin in http_config.response_headers. Behind a proxy, pass on the browser's Host header."
    )]
    CrossSiteCall,
    #[error(
        "The form comes from a page of another site, so nothing was changed. Behind a proxy, pass on the browser's \
         Host header."
    )]
    CrossSiteForm,
    /// A token lifts this refusal.
    #[error(
        "A browser without a token may not reach this agent over loopback as {name:?}, because any site can point its \
         name there. Use localhost or an IP address, or add the name to http_config.allowed_hosts."
    )]
    ForeignHost { name: String },
}

impl Caller {
    /// Passes a request on, or returns the response that refuses it.
    pub(super) async fn admit_browser(&self, request: Request) -> ControlFlow<Response, Request> {
        let api = &self.api;
        let origin = api.response_headers.iter().rfind(|(name, _)| name == ACCESS_CONTROL_ALLOW_ORIGIN);
        let policy = Policy {
            origin: origin.map(|(_, value)| value),
            hosts: &api.allowed_hosts,
            node_name: &api.context.node.name,
        };
        let is_page = api.routes.is_ui(request.uri().path());
        let visit = Visit { method: request.method(), headers: request.headers(), peer: self.peer.ip(), is_page };
        let Some(refusal) = policy.refusal(&visit) else { return ControlFlow::Continue(request) };
        if matches!(refusal, Refusal::ForeignHost { .. }) {
            let params = Params::parse(request.uri().query().unwrap_or_default()).unwrap_or_default();
            let secret = access::token(&params, request.headers()).to_owned();
            if self.is_token(&secret).boxed().await {
                return ControlFlow::Continue(request);
            }
        }
        api.count_unrouted(self.peer, &request, StatusCode::FORBIDDEN);
        ControlFlow::Break(api.with_configured_headers(response::text(StatusCode::FORBIDDEN, refusal.to_string())))
    }

    /// Whether a secret is one that a page cannot make up, as it can `anonymous`, or any text while ACLs are off.
    async fn is_token(&self, secret: &str) -> bool {
        if secret.is_empty() {
            return false;
        }
        let token = self.api.context.backend.with_token(secret).authorizer().await;
        token.is_ok_and(|token| matches!(token.holder(), Holder::Accessor(_)))
    }
}

impl Policy<'_> {
    fn refusal(&self, visit: &Visit<'_>) -> Option<Refusal> {
        let Visit { method, headers, peer, is_page } = *visit;
        if !is_browser(headers) {
            return None;
        }
        if !method.is_safe() && is_cross_site(headers) {
            // No site may send a form, which acts with the visitor's cookie or the token of a proxy.
            if is_page {
                return Some(Refusal::CrossSiteForm);
            }
            if !self.allows_origin(headers.get(ORIGIN)) {
                return Some(Refusal::CrossSiteCall);
            }
        }
        // A name without a port is that of a reverse proxy.
        let (name, _) = split_port(headers.get(HOST)?.to_str().ok()?)?;
        let is_foreign = peer.to_canonical().is_loopback() && !self.allows_host(name);
        is_foreign.then(|| Refusal::ForeignHost { name: name.to_owned() })
    }

    fn allows_origin(&self, origin: Option<&HeaderValue>) -> bool {
        self.origin.is_some_and(|allowed| allowed == "*" || Some(allowed) == origin)
    }

    /// Whether a name is out of reach for the name servers of another site.
    fn allows_host(&self, name: &str) -> bool {
        let name = name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase();
        let is_address = name.starts_with('[') || name.parse::<Ipv4Addr>().is_ok();
        let is_localhost = name.rsplit('.').next() == Some("localhost");
        is_address || is_localhost || name.eq_ignore_ascii_case(self.node_name) || self.hosts.contains(&name)
    }
}

/// Whether the browser says that a page of another origin sends the request.
fn is_cross_site(headers: &HeaderMap) -> bool {
    let text = |name: &HeaderName| headers.get(name).map(|value| value.to_str().unwrap_or_default());
    if let Some(site) = text(&FETCH_SITE) {
        // `none` is the user's own action, or that of an extension.
        return !matches!(site, "same-origin" | "none");
    }
    // Browsers send `Sec-Fetch-Site` only to HTTPS sites and to localhost.
    let Some(origin) = text(&ORIGIN) else { return false };
    let Some((_, page)) = origin.split_once("://") else { return true };
    // A proxy may pass the name on without its port, as nginx does with `$host`.
    let page_name = split_port(page).map_or(page, |(name, _)| name);
    let is_page = |host: &str| host.eq_ignore_ascii_case(page) || host.eq_ignore_ascii_case(page_name);
    !text(&HOST).into_iter().chain(text(&FORWARDED_HOST)).any(is_page)
}

/// Splits `name:port`. None without a port.
fn split_port(host: &str) -> Option<(&str, &str)> {
    host.rsplit_once(':').filter(|(_, port)| !port.ends_with(']'))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const CHROMIUM: &str = "user-agent: Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko)";
    /// The headers of browsers that read from a plain-HTTP site. The last two are what a page can make of Firefox's.
    const BROWSERS: [&str; 4] = [
        CHROMIUM,
        "user-agent: Mozilla/5.0 (X11; Linux x86_64; rv:153.0) Gecko/20100101 Firefox/153.0",
        "user-agent: node|accept-language: *|accept-encoding: gzip, deflate",
        "user-agent: curl/8|accept-language: |accept-encoding: identity|range: bytes=0-",
    ];
    const PROGRAMS: [&str; 7] = [
        "accept: */*",
        "user-agent: Go-http-client/1.1|accept-encoding: gzip",
        "user-agent: python-requests/2.32.3|accept-encoding: gzip, deflate",
        "user-agent: Python-urllib/3.13|accept-encoding: identity",
        "user-agent: node|accept-language: *|sec-fetch-mode: cors|accept-encoding: gzip, deflate",
        "user-agent: Deno/2.1.4|accept-language: *|accept-encoding: gzip,br",
        "user-agent: Mozilla/5.0 (Windows NT; Windows NT 10.0; en-US) WindowsPowerShell/5.1.19041.1",
    ];

    /// Judges a request whose `headers` are separated by `|`, at an agent that allows the site `origin`.
    fn judge(method: &Method, headers: &str, peer: &str, is_page: bool, origin: Option<&str>) -> Option<Refusal> {
        let header = |line: &str| {
            let (name, value) = line.split_once(": ").expect("a header");
            (HeaderName::try_from(name).expect("a name"), HeaderValue::from_str(value).expect("a value"))
        };
        let headers = headers.split('|').map(header).collect();
        let origin = origin.map(|origin| HeaderValue::from_str(origin).expect("a value"));
        let policy = Policy { origin: origin.as_ref(), hosts: &["ui.example".to_owned()], node_name: "One" };
        policy.refusal(&Visit { method, headers: &headers, peer: peer.parse().expect("an address"), is_page })
    }

    #[test]
    fn a_change_from_another_site_needs_the_allowed_origin_and_is_never_a_form() {
        for (headers, is_refused) in [
            ("sec-fetch-site: same-origin|origin: https://ui.example|host: 127.0.0.1:8500", false),
            ("sec-fetch-site: none|origin: chrome-extension://a|host: 127.0.0.1:8500", false),
            ("origin: http://10.0.0.1:8500|host: 10.0.0.1:8500", false),
            ("origin: http://ui.example:8080|host: ui.example", false),
            ("origin: http://[::1]:8080|host: [::1]", false),
            ("origin: http://ui.example|host: 127.0.0.1:8500|x-forwarded-host: ui.example", false),
            ("sec-fetch-site: same-site|origin: http://localhost:3000|host: localhost:8500", true),
            ("sec-fetch-site: cross-site|origin: http://a.example|host: a.example", true),
            ("origin: http://a.example|host: 10.0.0.1:8500", true),
            ("origin: http://10.0.0.1:8200|host: 10.0.0.1:8500", true),
            ("origin: http://10.0.0.1|host: 10.0.0.1:8500", true),
            ("origin: null|host: 10.0.0.1:8500", true),
        ] {
            let own = headers.split('|').find_map(|line| line.strip_prefix("origin: "));
            let call = |method, origin| judge(&method, headers, "10.0.0.2", false, origin);
            for method in [Method::POST, Method::PUT, Method::DELETE] {
                for origin in [None, Some("http://b.example")] {
                    assert_eq!(call(method.clone(), origin), is_refused.then_some(Refusal::CrossSiteCall), "{headers}");
                }
            }
            for (method, origin) in
                [(Method::POST, own), (Method::PUT, Some("*")), (Method::GET, None), (Method::OPTIONS, None)]
            {
                assert_eq!(call(method, origin), None, "{headers}");
            }
            let form = judge(&Method::POST, headers, "10.0.0.2", true, Some("*"));
            assert_eq!(form, is_refused.then_some(Refusal::CrossSiteForm), "{headers}");
        }
    }

    #[test]
    fn a_browser_on_loopback_is_refused_under_a_foreign_name_with_a_port() {
        for (host, foreign) in [
            ("127.0.0.1:8500", None),
            ("[::1]:8500", None),
            ("[::1]", None),
            ("LocalHost.:8500", None),
            ("a.localhost:8500", None),
            ("UI.example.:8500", None),
            ("one:8500", None),
            ("a.example", None),
            ("a.example:8500", Some("a.example")),
            ("a.ui.example:8500", Some("a.ui.example")),
            ("notlocalhost:8500", Some("notlocalhost")),
            ("localhost.example:8500", Some("localhost.example")),
            ("127.0.0.1.example:8500", Some("127.0.0.1.example")),
        ] {
            for browser in BROWSERS {
                let read = |peer| judge(&Method::GET, &format!("{browser}|host: {host}"), peer, false, Some("*"));
                for peer in ["127.0.0.1", "127.0.1.1", "::1", "::ffff:127.0.0.1"] {
                    let expected = foreign.map(|name| Refusal::ForeignHost { name: name.to_owned() });
                    assert_eq!(read(peer), expected, "{host} {browser} {peer}");
                }
                assert_eq!(read("10.0.0.2"), None, "{host} {browser}");
            }
        }
    }

    proptest! {
        #[test]
        fn a_program_is_never_refused(
            program in prop::sample::select(&PROGRAMS[..]),
            host in r"[a-z0-9.\[\]:-]{0,20}(:[0-9]{1,5})?",
            method in prop::sample::select(vec![Method::GET, Method::POST, Method::PUT, Method::DELETE]),
            is_page: bool,
        ) {
            prop_assert_eq!(judge(&method, &format!("{program}|host: {host}"), "127.0.0.1", is_page, None), None);
        }
    }
}

//! The routes of the web UI: finds the page of an address, passes it a submitted form, and adds the headers that
//! protect the pages.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use agent_http::Caller;
use agent_runtime::clock;
use axum::body::{Body, Bytes};
use axum::extract::{DefaultBodyLimit, FromRequest as _, Path, Request, State};
use axum::http::StatusCode;
use axum::http::header::{
    ACCEPT_LANGUAGE, CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HeaderMap, HeaderValue, LOCATION,
    REFERRER_POLICY, SET_COOKIE, X_CONTENT_TYPE_OPTIONS,
};
use axum::http::request::Parts;
use axum::middleware::map_response;
use axum::response::Response;
use axum::routing::get;
use axum::{Extension, Router};
use futures_util::FutureExt as _;
use percent_encoding::percent_decode_str;
use shared_i18n::{Language, t};
use tokio::time::timeout;

use super::cluster::Cluster;
use super::cookie::Seal;
use super::failure::Failure;
use super::form::{self, Fields};
use super::links::{self, Links};
use super::pages::{self, PAGES};
use super::reader::Reader;
use super::request::{Drawn, PageRequest, Reply, View};
use super::{Web, assets, document};

/// The Content-Security-Policy of all pages. It forbids requests to other hosts, inline scripts and styles, and
/// framing.
const CONTENT_POLICY: HeaderValue = HeaderValue::from_static(
    "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self'; worker-src 'self'; \
     form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
);
/// The most bytes of a form: the largest value that Consul accepts by default, escaped.
const FORM_BYTES_MAX: usize = 2 << 20;
const FORM_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) fn routes(web: Arc<Web>) -> Router {
    let root = &web.agent.path;
    let pages = get(show).post(submit);
    Router::new()
        .route(&format!("{root}live"), get(live))
        .route(&format!("{root}{}/{{hash}}/{{name}}", assets::FOLDER), get(asset))
        .route(root, pages.clone())
        .route(&format!("{root}{{*page}}"), pages)
        .method_not_allowed_fallback(async || plain(StatusCode::METHOD_NOT_ALLOWED, "method not allowed"))
        .layer(DefaultBodyLimit::max(FORM_BYTES_MAX))
        .layer(map_response(protect))
        .with_state(web)
}

async fn protect(mut response: Response) -> Response {
    let headers = response.headers_mut();
    headers.insert(CONTENT_SECURITY_POLICY, CONTENT_POLICY);
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(REFERRER_POLICY, HeaderValue::from_static("same-origin"));
    headers.entry(CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
    response
}

async fn live(State(web): State<Arc<Web>>, Extension(caller): Extension<Caller>, headers: HeaderMap) -> Response {
    let reader = Reader::of(&web, &seal(&web, &caller, &headers), &headers).await;
    super::live::stream(reader, caller.stop)
}

fn seal(web: &Web, caller: &Caller, headers: &HeaderMap) -> Seal {
    Seal::new(&web.agent.lan, &web.cookie_secret, caller.peer.ip(), headers, clock::wall())
}

async fn asset(Path((hash, name)): Path<(String, String)>) -> Response {
    assets::find(&hash, &name).unwrap_or_else(|| plain(StatusCode::NOT_FOUND, "not found"))
}

async fn show(State(web): State<Arc<Web>>, Extension(caller): Extension<Caller>, parts: Parts) -> Response {
    page(web, caller, parts, None).await
}

async fn submit(
    State(web): State<Arc<Web>>,
    Extension(caller): Extension<Caller>,
    parts: Parts,
    request: Request,
) -> Response {
    let Ok(Ok(body)) = timeout(FORM_TIMEOUT, Bytes::from_request(request, &())).await else {
        return plain(StatusCode::PAYLOAD_TOO_LARGE, "The form is too large or was not received: nothing was changed.");
    };
    page(web, caller, parts, Some(Fields::parse(&body))).await
}

async fn page(web: Arc<Web>, api: Caller, parts: Parts, fields: Option<Fields>) -> Response {
    let Some(segments) = segments(&web.agent.path, parts.uri.path()) else {
        return plain(StatusCode::NOT_FOUND, "not found");
    };
    let language = language(&parts.headers);
    let query: Vec<(String, String)> =
        form_urlencoded::parse(parts.uri.query().unwrap_or_default().as_bytes()).into_owned().collect();
    let seal = seal(&web, &api, &parts.headers);
    let reader = Arc::new(Reader::of(&web, &seal, &parts.headers).await);
    let path = web.agent.path.clone();
    let links =
        Links { root: path.clone(), datacenter: web.agent.datacenter.clone(), here: here(parts.uri.path(), &query) };
    let audited = api.audit(&reader.backend, &parts).await;
    let mut answering = answer(reader, api, links, segments, query, fields, language).boxed();
    if let Some(audited) = &audited {
        answering = audited.observe(answering);
    }
    let response = match answering.await {
        Answered::Page(response) => response,
        Answered::SeeOther(to) => see_other(&to),
        Answered::Token { to, secret } => {
            let mut response = see_other(&to);
            if let Ok(cookie) = HeaderValue::from_str(&seal.set_cookie(&secret, &path, &parts.headers)) {
                response.headers_mut().insert(SET_COOKIE, cookie);
            }
            response
        }
    };
    if let Some(audited) = audited {
        audited.complete(response.status().as_u16());
    }
    response
}

enum Answered {
    Page(Response),
    SeeOther(String),
    Token { to: String, secret: String },
}

/// Finds the page, runs it, and draws its document.
async fn answer(
    reader: Arc<Reader>,
    api: Caller,
    links: Links,
    mut segments: Vec<String>,
    query: Vec<(String, String)>,
    fields: Option<Fields>,
    language: Language,
) -> Answered {
    let web = Arc::clone(&reader.web);
    let cluster = Arc::new(Cluster::observe(&reader, clock::wall()));
    let datacenter = segments.remove(0);
    let page = segments.first().map_or("", String::as_str);
    let entry = PAGES.iter().find(|entry| entry.path == page);
    let notice = query.iter().find(|(name, _)| name == "notice").and_then(|(_, number)| web.notices.find(number));
    // The result of an earlier change must not stand above the answer to this one.
    let notice = notice.filter(|_| fields.is_none());
    let tail = segments.into_iter().skip(1).collect();
    let is_own = datacenter.is_empty() || datacenter == web.agent.datacenter;
    let handler = |request: PageRequest| match entry {
        _ if !is_own => ready(Err(pages::unknown_datacenter(&datacenter, &web.agent.datacenter, language))).boxed(),
        Some(entry)
            if entry.path != "sign-in"
                && let Err(failure) = reader.require_token() =>
        {
            ready(Err(failure)).boxed()
        }
        Some(entry) => (entry.handler)(request),
        None => ready(Err(pages::unknown_page(language))).boxed(),
    };
    let request = PageRequest {
        web: Arc::clone(&web),
        reader: Arc::clone(&reader),
        api,
        links: links.clone(),
        cluster: Arc::clone(&cluster),
        language,
        tail,
        query,
        submission: None,
    };
    let page = async {
        let Some(fields) = fields else { return (handler(request).await, None) };
        let (result, submission) = form::receive(request, fields, &handler).await;
        (result, Some(submission))
    };
    let ((result, submission), problems) = tokio::join!(page, reader.problem_counts());
    let view = match result {
        Ok(Reply::View(view)) => view,
        Ok(Reply::SeeOther(to)) => return Answered::SeeOther(to),
        Ok(Reply::Token { to, secret }) => return Answered::Token { to, secret },
        Err(failure) => failed(failure),
    };
    let view = match submission {
        Some(submission) => submission.complete(view),
        None => view,
    };
    let status = view.status;
    let reader = &*reader;
    let links = &links;
    let cluster = &*cluster;
    let head = document::Head { reader, links, cluster, page: entry, problems, notice, language };
    let mut response = Response::new(Body::from(document::draw(&head, view)));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/html; charset=utf-8"));
    Answered::Page(response)
}

/// Returns the address of a page, without the result of the change that has led to it.
fn here(path: &str, query: &[(String, String)]) -> String {
    let pairs = query.iter().filter(|(name, _)| name != "notice").map(|(name, value)| (name.as_str(), value.as_str()));
    format!("{path}{}", links::query(pairs).trim_end_matches('?'))
}

/// The decoded segments of a path below the web UI's own.
fn segments(root: &str, path: &str) -> Option<Vec<String>> {
    let rest = path.strip_prefix(root)?;
    rest.split('/').map(|part| percent_decode_str(part).decode_utf8().ok().map(Into::into)).collect()
}

fn language(headers: &HeaderMap) -> Language {
    let header = headers.get(ACCEPT_LANGUAGE).and_then(|value| value.to_str().ok());
    header.map_or_else(Language::default, Language::accepted)
}

fn failed(failure: Failure) -> View {
    let status = failure.status();
    let lacks_permission = status == StatusCode::FORBIDDEN && !matches!(failure, Failure::Blocked);
    let draw = move |scene: &super::request::Scene<'_>| {
        let needs_sign_in = lacks_permission && !scene.reader.is_signed_in();
        let (heading, text) = if needs_sign_in {
            (t!("Not signed in"), t!("This cluster uses ACLs, so this page needs a token.").to_owned())
        } else {
            failure.words()
        };
        let content = maud::html! {
            h1 { (heading) }
            p { (super::elements::text(&text)) }
            @if status == StatusCode::SERVICE_UNAVAILABLE { p .faint { (t!("This page comes back by itself.")) } }
            // With ACLs, a missing object may only be hidden, because lists omit what the token may not read.
            @if scene.reader.is_limited() && status == StatusCode::NOT_FOUND {
                p .faint { (scene.reader.why_hidden(t!("Or your token may not read it."))) }
            }
            @if lacks_permission {
                p { a .button href=(scene.links.sign_in()) { (t!("Sign in")) } }
            }
        };
        Drawn { title: heading.to_owned(), content }
    };
    View { status, ..View::new(draw) }
}

fn see_other(to: &str) -> Response {
    let mut response = plain(StatusCode::SEE_OTHER, "");
    if let Ok(to) = HeaderValue::from_str(to) {
        response.headers_mut().insert(LOCATION, to);
    }
    response
}

fn plain(status: StatusCode, text: &'static str) -> Response {
    let mut response = Response::new(Body::from(text));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(path: &str, expected: Option<&[&str]>) {
        let found = segments("/ui/", path);
        assert_eq!(
            found.as_deref(),
            expected.map(|parts| parts.iter().map(|it| (*it).to_owned()).collect::<Vec<_>>()).as_deref(),
            "{path}"
        );
    }

    #[test]
    fn paths_are_split_before_they_are_decoded() {
        check("/ui/", Some(&[""]));
        check("/ui/dc1/nodes/a%2Fb", Some(&["dc1", "nodes", "a/b"]));
        check("/ui/dc1/kv/a//b/", Some(&["dc1", "kv", "a", "", "b", ""]));
        check("/ui/%ff", None);
        check("/%75i/", None);
    }
}

//! Watches the requests of programs in an agent's log of level `DEBUG`, for agents that do not list their failed, empty
//! or slow requests themselves.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use percent_encoding::percent_decode_str;
use shared_api::self_test::{Miss, Outcome, SELECTORS, SLOW};
use shared_api::top::{BLOCKING, Caller, Rate};
use shared_i18n::t;
use tokio::time::Instant;

use super::agent::Contact;
use super::misses::{KEYS, subject};
use super::{REQUEST_LIMIT, logs};

/// How long `console top` watches the log.
pub(super) const WATCH_TIME: Duration = Duration::from_secs(5);
/// How long the doctor watches the log. It can be long, because the survey of a Consul agent follows the log to its end
/// anyway.
pub(super) const LONG_WATCH_TIME: Duration = Duration::from_millis(7_500);
/// The most different requests that are kept. The most frequent ones are preferred.
const REQUESTS_MAX: usize = 128;
/// The endpoints that look up one name.
const LOOKUPS: [&str; 5] = [KEYS, "/v1/health/service/", "/v1/health/checks/", "/v1/catalog/service/", "/v1/query/"];
pub(super) const WHAT: &str = "requests of applications";

/// Watches the log for `time`. Returns the requests that may have been slow or found nothing, most frequent first, and
/// the rates of those that repeat.
pub(super) async fn watch(Contact { api, .. }: &Contact<'_>, time: Duration) -> (Vec<Miss>, Vec<Caller>) {
    let began = Instant::now();
    // Stop early enough to leave time for repeating the lookups afterwards.
    let chunks = logs::follow(api, "debug", (api.run.end - REQUEST_LIMIT).min(began + time)).await;
    let seconds = began.elapsed().as_secs_f64();
    let log: Vec<u8> = api.or_omit(WHAT, "agent:read", chunks).into_iter().flatten().flat_map(|(_, it)| it).collect();
    let mut counted: BTreeMap<_, Miss> = BTreeMap::new();
    let mut watched = BTreeSet::new();
    for line in String::from_utf8_lossy(&log).lines() {
        let Some(new) = parse(line) else { continue };
        if is_blocking(line) {
            watched.insert((new.method.clone(), new.target.clone(), new.address.clone()));
        }
        let key = (new.method.clone(), new.target.clone(), new.query.clone(), new.address.clone(), new.outcome);
        let milliseconds = new.milliseconds;
        let known = counted.entry(key).or_insert(new);
        known.count += 1;
        known.milliseconds = milliseconds.max(known.milliseconds);
    }
    // Keep a lookup even if it was seen only once, because a program may poll less often than the watch lasts.
    let is_of_program = |it: &Miss| is_lookup(it) && !api.run.own.borrow().targets.contains(&it.target);
    let mut requests: Vec<Miss> = counted.into_values().collect();
    requests.retain(|it| it.count > 1 || it.outcome == Outcome::Slow || is_of_program(it));
    requests.sort_by_key(|it| (it.outcome != Outcome::Slow, Reverse(it.count)));
    if requests.len() > REQUESTS_MAX {
        api.run.omit(WHAT, t!("only the most frequent were kept at"), &api.node, t!("its log has all"));
        requests.truncate(REQUESTS_MAX);
    }
    let caller = |request: &Miss| Caller {
        is_write: ["PUT", "POST", "DELETE"].contains(&request.method.as_str()),
        operation: if watched.contains(&(request.method.clone(), request.target.clone(), request.address.clone())) {
            format!("{} {BLOCKING}", request.method)
        } else {
            request.method.clone()
        },
        subject: subject(request),
        agent: api.node.clone(),
        address: request.address.clone(),
        rate: Rate { requests_per_second: request.count as f64 / seconds, bytes_per_second: 0.0 },
        ..Caller::default()
    };
    let callers = requests.iter().filter(|request| request.count > 1).map(caller).collect();
    (requests, callers)
}

fn is_blocking(line: &str) -> bool {
    line.contains("method=GET") && ["?index=", "&index="].iter().any(|parameter| line.contains(parameter))
}

/// Parses the log line of a DNS or HTTP request. Only writes can count as slow: a read may be a blocking query, and the
/// doctor tries no write itself.
fn parse(line: &str) -> Option<Miss> {
    let (_, message) = line.split_once("[DEBUG] ")?;
    let field = |key: &str| message.split(' ').find_map(|word| Some(word.strip_prefix(key)?.trim_matches('"')));
    let ip = |key| field(key).map(|it| it.parse::<SocketAddr>().map_or(it.to_owned(), |it| it.ip().to_string()));
    if message.starts_with("agent.dns: request served from client") {
        let method = format!("DNS {}", field("type=")?);
        return Some(Miss {
            method,
            target: field("name=")?.to_lowercase(),
            address: ip("client=")?,
            ..Miss::default()
        });
    }
    if !message.starts_with("agent.http: Request finished") {
        return None;
    }
    let url = field("url=")?;
    let (path, query) = url.split_once('?').unwrap_or((url, ""));
    let kept = query.split('&').filter_map(|pair| match pair.split('=').next()? {
        name @ "acquire" => Some(name),
        name => (name == "cas" || SELECTORS.contains(&name)).then_some(pair),
    });
    let method = field("method=")?;
    let latency = field("latency=").and_then(|text| shared_go::duration::parse(text).ok()).unwrap_or_default();
    Some(Miss {
        method: method.to_owned(),
        target: percent_decode_str(path).decode_utf8_lossy().into_owned(),
        query: kept.collect::<Vec<_>>().join("&"),
        outcome: if latency >= SLOW && ["PUT", "DELETE"].contains(&method) { Outcome::Slow } else { Outcome::Failed },
        milliseconds: shared_time::millis(latency),
        address: ip("from=")?,
        ..Miss::default()
    })
}

/// Whether the caller of this request expects at least one record or row.
pub(super) fn is_lookup(request: &Miss) -> bool {
    let has_name = |endpoint: &str| request.target.strip_prefix(endpoint).is_some_and(|name| !name.is_empty());
    match request.method.as_str() {
        // An empty AAAA answer is normal: resolvers ask for both kinds of addresses, and most services have only one.
        "DNS AAAA" => false,
        "GET" => LOOKUPS.into_iter().any(has_name),
        method => method.starts_with("DNS ") && method != "DNS ANY",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(message: &str, expected: Option<&str>) {
        let request = parse(&format!("2026-01-01T00:00:00.000Z [DEBUG] {message}"));
        assert_eq!(request.map(|it| format!("{} {} {}", it.method, subject(&it), it.address)).as_deref(), expected);
    }

    #[test]
    fn a_write_is_slow_from_one_second_and_a_read_never() {
        for (method, latency, is_slow) in [("PUT", "999.5ms", false), ("GET", "5m0s", false), ("DELETE", "1.5s", true)]
        {
            let line =
                format!("[DEBUG] agent.http: Request finished: method={method} url=/v1/a from=x latency={latency}");
            assert_eq!(parse(&line).map(|it| it.outcome == Outcome::Slow), Some(is_slow), "{line}");
        }
    }

    #[test]
    fn a_request_keeps_only_what_selects_its_answer() {
        check(
            r#"agent.http: Request finished: method=GET url="/v1/health/service/a%20b?index=7&tag=v2&token=s" from=[::1]:9"#,
            Some("GET /v1/health/service/a b tag=v2 ::1"),
        );
        check(
            "agent.dns: request served from client: name=Web.service.consul. type=A class=IN client=10.0.0.1:5",
            Some("DNS A web.service.consul. 10.0.0.1"),
        );
        check("agent: Check status updated: url=/v1/kv/a method=GET from=x", None);
    }
}

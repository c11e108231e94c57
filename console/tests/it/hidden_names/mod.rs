//! No endpoint, page or verb shows a limited token a name or a value that Consul's API hides from it.
//!
//! Each name and value in a simulated cluster is a unique marker. A token may know the markers that Consul's own lists
//! have returned to it at any stage of the cluster's history, and all else that it gets is searched for the others.
//! Endpoints, pages and verbs come from the programs' own tables. `SIM_SEED` draws other tokens.

mod cluster;
mod markers;
mod responses;
mod tokens;
mod verbs;

use std::collections::{BTreeMap, BTreeSet};

use agent_simulator::simulate;

use self::cluster::{Cluster, MANAGEMENT_TOKEN};
use self::markers::{Markers, is_secret};
use self::responses::{Response, Streams};
use self::tokens::Token;

const DRAWN_TOKENS: usize = 3;

/// What Consul tells a token.
#[derive(Default)]
struct Knowledge {
    /// The markers in Consul's lists.
    listed: Markers,
    /// The names in the logs of the agents for which the token has `agent:read`. Consul does not filter a log.
    logged: Markers,
}

impl Knowledge {
    /// Returns each hidden marker with the places that show it.
    fn leaks<'a>(&'a self, responses: &'a [Response], planted: &Markers) -> BTreeMap<&'a str, BTreeSet<&'a str>> {
        let mut leaks = BTreeMap::<_, BTreeSet<_>>::new();
        for Response { place, shown, of_log } in responses {
            let unknown = shown.iter().chain(of_log.difference(&self.logged));
            for marker in unknown.filter(|marker| planted.contains(*marker) && !self.listed.contains(*marker)) {
                leaks.entry(marker.as_str()).or_default().insert(place.as_str());
            }
        }
        leaks
    }
}

#[test]
#[ignore = "slow sweep"]
fn no_endpoint_page_or_verb_shows_what_consul_hides_from_a_token() {
    simulate!();
    let mut cluster = Cluster::start();
    let management = Token { secret: MANAGEMENT_TOKEN.to_owned(), rules: String::new(), runs_verbs: true };
    let limited = tokens::issue(&cluster, DRAWN_TOKENS);
    let tokens: Vec<&Token> = [&management].into_iter().chain(&limited).collect();
    let mut knowledge: Vec<Knowledge> = tokens.iter().map(|_| Knowledge::default()).collect();
    let mut streams: Vec<Streams> = tokens.iter().map(|token| Streams::open(&cluster, &token.secret)).collect();
    for stage in cluster::HISTORY {
        cluster.pass(stage);
        for (token, known) in tokens.iter().zip(&mut knowledge) {
            known.listed.extend(cluster.listed_by_consul(&token.secret));
        }
    }

    let mut seen: Vec<Vec<Response>> = Vec::new();
    for token in &tokens {
        let mut responses = responses::send(&cluster, &token.secret, &responses::reports());
        if token.runs_verbs {
            responses.extend(verbs::run_all(&cluster, &token.secret));
        }
        seen.push(responses);
    }
    let requests = responses::requests(&cluster);
    for (((token, known), streams), seen) in tokens.iter().zip(&mut knowledge).zip(&mut streams).zip(&mut seen) {
        seen.extend(responses::send(&cluster, &token.secret, &requests));
        // A new stream begins with a snapshot.
        streams.open_again(&cluster, &token.secret);
        known.logged = cluster.logged_for(&token.secret).into_iter().filter(|marker| !is_secret(marker)).collect();
    }
    let planted = cluster.stop();
    for (responses, streams) in seen.iter_mut().zip(streams) {
        responses.extend(streams.read());
    }

    let mut report = String::new();
    for ((token, known), responses) in tokens.iter().zip(&knowledge).zip(&seen).skip(1) {
        for (marker, places) in known.leaks(responses, &planted) {
            report += &format!("{marker} reaches the token with {}: {places:?}\n", token.rules);
        }
    }
    assert!(report.is_empty(), "{report}");
    check_control(&seen[0], &knowledge[0], &planted);
}

/// The control: judges the responses to the management token as if a token without permissions had got them. Each kind
/// of place must then leak, also the former values, holders, authors and accusers that only Quorate shows.
fn check_control(responses: &[Response], management: &Knowledge, planted: &Markers) {
    let unlisted: Vec<_> = planted.difference(&management.listed).collect();
    assert!(unlisted.is_empty(), "Consul's lists lack {unlisted:?}");
    let nothing = Knowledge::default();
    let leaks = nothing.leaks(responses, planted);
    for (marker, place) in [
        ("qzvfirsta", "GET /v1/kv-history/a-qzkeya"),
        ("qzauthor", "GET /v1/kv-history/a-qzkeya"),
        ("qzdeleteda", "GET /v1/changes"),
        ("qzsessiona", "stream /v1/agent/events"),
        ("qzsessiona", "GET /ui/dc1/kv/a-qzreleaseda/edit"),
        ("qzservicea", "console services"),
        ("qzvseconda", "console export"),
    ] {
        let places = leaks.get(marker);
        assert!(places.is_some_and(|places| places.contains(place)), "{marker} is not at {place}, but at {places:?}");
    }
    let accusations = "GET /v1/agent/events?past=10000&node=c-lost";
    let accuses = |member| leaks.get(member).is_some_and(|places| places.contains(accusations));
    assert!(accuses("qzmembera") || accuses("qzmemberb"), "no marked member is among the accusers");
}

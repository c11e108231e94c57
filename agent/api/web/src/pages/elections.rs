//! The elections: candidate, cause, votes and result of each.

use std::collections::BTreeSet;

use maud::{Html, html};
use shared_cluster::election::{Election, OutageDuration};
use shared_cluster::markup::timeline_svg;
use shared_cluster::timeline_inference::Remembered;
use shared_cluster::wording::{election_text, outcome_word, vote_answer_word};
use shared_events::VoteAnswer;
use shared_i18n::t;
use shared_text::format;
use shared_time::WallTime;

use crate::cluster::Cluster;
use crate::elements::{Clock, marked, member_link, shown, text};
use crate::request::{Drawn, PageRequest, PageResult, Scene, View};

pub(crate) async fn page(request: PageRequest) -> PageResult {
    request.reader.require_servers()?;
    View::new(|scene| Drawn { title: t!("Elections").to_owned(), content: draw(scene) }).reply()
}

fn draw(scene: &Scene<'_>) -> Html {
    html! {
        h1 { (t!("Elections")) }
        (timeline(scene))
        (table(scene, usize::MAX))
        p .faint .rank-3 { (t!("yes, no: the vote of a server; -: no answer; ?: not seen from here")) }
    }
}

/// The role of each server over time.
pub(super) fn timeline(scene: &Scene<'_>) -> Html {
    let cluster = scene.cluster;
    let Cluster { elections, raft, servers, .. } = cluster;
    let now = cluster.now;
    let timeline =
        Remembered { elections, gossip: &cluster.gossip_about_servers(scene.reader), raft, servers, now }.timeline();
    let start = WallTime::from_micros(now.micros().saturating_sub_unsigned(timeline.span_us(now)));
    html! { @if !timeline.is_empty() { (timeline_svg::svg(&timeline, start, now)) } }
}

/// The newest elections, with a column for each voter.
pub(super) fn table(scene: &Scene<'_>, count: usize) -> Html {
    let elections: Vec<&Election> = scene.cluster.elections.newest().take(count).collect();
    let mut voters: BTreeSet<&str> = elections.iter().flat_map(|it| it.votes.keys().map(String::as_str)).collect();
    let servers = scene.cluster.servers.iter().filter(|server| server.vote == Some(true));
    voters.extend(servers.map(|server| server.name()));
    html! {
        @if elections.is_empty() { p .empty { (t!("no elections seen yet")) } } @else {
            div .scroll { table {
                thead { tr {
                    th .number .tight scope="col" { "TERM" }
                    th .tight scope="col" { "AT" }
                    th scope="col" { "CANDIDATE" }
                    th .wide scope="col" { "CAUSE" }
                    @for voter in &voters { th .tight .rank-3 scope="col" { (shown(voter)) } }
                    th .number .tight .rank-1 scope="col" { "VOTES" }
                    th .tight scope="col" { "RESULT" }
                    th .number .tight scope="col" title=(t!("time in which no write succeeded")) { "NO WRITES" }
                } }
                tbody { @for election in &elections { (row(scene, election, &voters)) } }
            } }
        }
    }
}

fn row(scene: &Scene<'_>, election: &Election, voters: &BTreeSet<&str>) -> Html {
    let (word, mark) = outcome_word(election.outcome);
    html! {
        tr data-key={ (election.term) "/" (election.candidate) } {
            td .number .tight { (election.term) }
            td { (Clock(election.at)) }
            th .name scope="row" { (member_link(scene, &election.candidate)) }
            td .wide { (text(&shared_cluster::wording::election_text::cause(&election.cause))) }
            @for voter in voters { td .tight .rank-3 { (vote(election.votes.get(*voter).copied())) } }
            td .number .tight .rank-1 { (election_text::tally(election.granted_votes(), election.need)) }
            td .tight { (marked(mark, word)) }
            td .number .tight { (outage(election.outage)) }
        }
    }
}

fn vote(answer: Option<VoteAnswer>) -> Html {
    let class = if answer == Some(VoteAnswer::Granted) { "" } else { "faint" };
    html! { span .(class) { (vote_answer_word(answer)) } }
}

fn outage(outage: Option<OutageDuration>) -> String {
    match outage {
        Some(OutageDuration::Millis(ms)) => format::millis(ms),
        Some(OutageDuration::Unknown) => "?".to_owned(),
        None => "-".to_owned(),
    }
}

//! The panes that have no list, as tables for the export.

use shared_time::WallTime;

use super::Model;
use super::panes::Pane;
use crate::subjects::metrics::state::{CHARTS, Chart, Sample};

/// A cluster of thousands of nodes has millions of pairs.
const ROWS_MAX: usize = 50_000;

const METRICS: [&str; CHARTS.len() + 2] = {
    let mut names = ["node"; CHARTS.len() + 2];
    let mut at = 0;
    names[1] = "time";
    while at < CHARTS.len() {
        names[at + 2] = CHARTS[at].field;
        at += 1;
    }
    names
};

/// Column names, and rows of texts. An empty text is unknown.
pub(super) type Sheet = (&'static [&'static str], Vec<Vec<String>>);

pub(super) fn of(model: &Model, pane: Pane) -> Option<Sheet> {
    Some(match pane {
        Pane::Suspicions => (&["accuser", "suspected", "refuted", "confirmed", "open_since"], suspicions(model)),
        Pane::RoundTrips => (&["from", "to", "round_trip_ms"], round_trips(model)),
        Pane::Compare => (
            &["node", "datacenter", "role", "leader", "term", "commit", "last_log", "catalog_index", "members_alive"],
            agents(model),
        ),
        Pane::Metrics => (&METRICS, model.metrics.latest().map(metrics).collect()),
        Pane::Value => {
            let value = model.keys.value.as_ref()?;
            (&["key", "value"], vec![vec![value.key.clone(), String::from_utf8_lossy(&value.value).into_owned()]])
        }
        Pane::Diff => {
            let shown = &model.keys.diff.comparison;
            let value = String::from_utf8_lossy(&shown.after.as_ref()?.value).into_owned();
            (&["key", "value"], vec![vec![shown.name.clone(), value]])
        }
        _ => return None,
    })
}

fn metrics((node, at, sample): (&str, WallTime, &Sample)) -> Vec<String> {
    let value =
        |chart: &Chart| (chart.value)(sample).map_or(String::new(), |it| ((it * 1e3).round() / 1e3).to_string());
    [node.to_owned(), at.to_string()].into_iter().chain(CHARTS.iter().map(value)).collect()
}

fn suspicions(model: &Model) -> Vec<Vec<String>> {
    let network = &model.network;
    let nodes = &model.network.nodes;
    let pairs = nodes.iter().flat_map(|accuser| nodes.iter().map(move |target| (accuser, target)));
    let rows = pairs.filter_map(|(accuser, target)| {
        let known = network.between(accuser, target);
        let open = known.open.map_or(String::new(), |at| at.to_string());
        let counts = [known.refuted.to_string(), known.confirmed.to_string(), open];
        (known.total() > 0 || known.open.is_some())
            .then(|| [accuser.clone(), target.clone()].into_iter().chain(counts).collect())
    });
    rows.take(ROWS_MAX).collect()
}

fn round_trips(model: &Model) -> Vec<Vec<String>> {
    let network = &model.network;
    let nodes = &model.network.nodes;
    let pairs = nodes.iter().enumerate().flat_map(|(at, one)| nodes[at + 1..].iter().map(move |other| (one, other)));
    let row = |(one, other): (&String, &String)| {
        let rtt = network.rtt_us(one, other).map_or(String::new(), |us| format!("{}.{:03}", us / 1_000, us % 1_000));
        vec![one.clone(), other.clone(), rtt]
    };
    pairs.take(ROWS_MAX).map(row).collect()
}

/// One row for each of the two agents that answered.
fn agents(model: &Model) -> Vec<Vec<String>> {
    let shown = std::iter::once(model.active).chain(model.compare.other);
    let views = shown.filter_map(|agent| model.compare.views.get(&agent)?.view.as_ref().ok());
    let number = |n: Option<u64>| n.map_or(String::new(), |n| n.to_string());
    let row = |view: &crate::subjects::compare::state::View| {
        vec![
            view.node.clone(),
            view.datacenter.clone(),
            view.role.clone(),
            view.leader.clone().unwrap_or_default(),
            number(view.term),
            number(view.commit),
            number(view.last_log),
            number(view.catalog_index),
            view.alive().to_string(),
        ]
    };
    views.map(row).collect()
}

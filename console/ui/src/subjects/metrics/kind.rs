//! The latest figures of the servers.

use shared_i18n::t;
use shared_time::WallTime;

use super::view;
use crate::cluster::metrics::{CHARTS, Chart};
use crate::messages::polled::Sample;
use crate::messages::{KindId, Screen, Source};
use crate::model::kind::ObjectKind;
use crate::model::kind::pane::PaneSpec;
use crate::model::kind::verb::ListVerb;

const FIELDS: [&str; CHARTS.len() + 2] = {
    let mut names = ["node"; CHARTS.len() + 2];
    let mut at = 0;
    names[1] = "time";
    while at < CHARTS.len() {
        names[at + 2] = CHARTS[at].field;
        at += 1;
    }
    names
};

pub static METRICS: ObjectKind = ObjectKind {
    sources: &[Source::Metrics],
    sheet: |model| Some((&FIELDS, model.cluster.metrics.latest().map(metrics).collect())),
    verb: Some(ListVerb::new("metrics", "list the latest figures of the servers")),
    pane: PaneSpec { draw: view::draw, ..PaneSpec::DEFAULT },
    ..ObjectKind::new(KindId::Metrics, Screen::Metrics, || t!("commit time, sync time, requests, memory"))
};

fn metrics((node, at, sample): (&str, WallTime, &Sample)) -> Vec<String> {
    let value =
        |chart: &Chart| (chart.value)(sample).map_or(String::new(), |it| ((it * 1e3).round() / 1e3).to_string());
    [node.to_owned(), at.to_string()].into_iter().chain(CHARTS.iter().map(value)).collect()
}

//! `console report`: the timeline, the elections with their causes, the findings and the events as one HTML file.
//!
//! The page has no script and loads nothing, so that it can be attached to a ticket.

use std::path::PathBuf;
use std::time::Duration;

use color_eyre::eyre::{Result, WrapErr, bail};
use console_client::session::headless::Target;
use console_config::options::Options;
use console_doctor::{Examination, examine};
use console_recording::{Recording, Redactor};
use console_ui::cluster::event_log::{Entry, Kind, Topic, difference};
use console_ui::model::Model;
use console_ui::subjects::events::kind::EVENTS;
use console_ui::subjects::events::markdown::remarks;
use console_ui::table::filter::Filter;
use console_ui::update::past;
use maud::{DOCTYPE, Html, html};
use shared_api::conditions::Severity;
use shared_cluster::election::Election;
use shared_cluster::mark::Mark;
use shared_cluster::markup::{code_spans, timeline_svg};
use shared_cluster::timeline::Timeline;
use shared_cluster::wording::{self, election_text};
use shared_diagnosis::Finding;
use shared_files::{Access, IfExists};
use shared_text::format::clean;
use shared_time::WallTime;

use crate::events::read_past;
use crate::status::{self, Report};
use crate::tables::{check_fields, parse_filter, set_filter};

const SINCE_DEFAULT: Duration = Duration::from_secs(3_600);
/// The period with a filter, which may name any time of the day.
const SINCE_FILTERED: Duration = Duration::from_hours(24);
const STYLE: &str = include_str!("report.css");

/// Writes a new file; `-` is standard output.
pub fn write(target: &Target, recordings: &[PathBuf], options: &Options) -> Result<Report> {
    if options.json || options.arguments.len() > 1 {
        bail!("report writes one HTML file; console doctor --json has the findings");
    }
    let filter = options.filter.as_deref().map(|text| parse_filter("--filter", text)).transpose()?.unwrap_or_default();
    let Examination { findings, mut model, .. } = examine(target, recordings)?;
    let since = options.since.unwrap_or(if options.filter.is_some() { SINCE_FILTERED } else { SINCE_DEFAULT });
    let since_us = u64::try_from(since.as_micros()).unwrap_or(u64::MAX);
    let start = WallTime::from_micros(model.cluster.now.micros().saturating_sub_unsigned(since_us).max(0));
    let recorded = recordings.iter().find_map(|path| Recording::open(path).ok()?.model_since(start).ok());
    let recorded = recorded
        .filter(|past| past.cluster.now >= start && !model.cluster.raft.is_other_cluster(&past.cluster.raft.peers));
    let source = match &recorded {
        Some(past) => {
            format!("The past is from the recording of this machine, which ends at {}.", time(past.cluster.now))
        }
        None => {
            "The past is what the agents remember; HashiCorp's remember none. `console record` keeps it.".to_owned()
        }
    };
    let events = Events::read(target, &model, recorded.as_ref(), filter)?;
    match recorded {
        Some(recorded) => past::add_recorded_timeline(&mut model, recorded.cluster),
        None => past::infer_timeline(&mut model),
    }
    let page = page(&model, &findings, &events, start, &source, &Redactor::new(&target.agents)).into_string();
    let time = model.cluster.now.to_string().split('.').next().unwrap_or_default().replace(':', "-");
    let path = options.arguments.first().cloned().unwrap_or_else(|| format!("report-{time}Z.html"));
    if path == "-" {
        return Ok(Report { text: page, code: 0 });
    }
    let written = shared_files::write(path.as_ref(), Access::Owner, IfExists::Fail, page);
    written.wrap_err_with(|| format!("write {path}"))?;
    Ok(Report { text: format!("{path}\n"), code: 0 })
}

/// The rows of Events, with remarks on what they lack.
struct Events {
    model: Model,
    remarks: Vec<String>,
}

impl Events {
    /// Falls back on what the doctor has seen, since a report is most needed of a cluster that hardly answers.
    fn read(target: &Target, examined: &Model, recorded: Option<&Model>, filter: Filter) -> Result<Self> {
        let (mut model, failure) = match read_past(target) {
            Ok((observer, true)) => (observer.model, None),
            Ok((observer, false)) => (observer.model, Some("a request has failed".to_owned())),
            Err(error) => (examined.clone(), Some(format!("{error:#}"))),
        };
        recorded.iter().for_each(|recorded| past::add_recorded_events(&mut model, &recorded.cluster));
        set_filter(&mut model, &EVENTS, "--filter", filter)?;
        check_fields(&model, &EVENTS)?;
        let mut remarks = remarks(&model, 0);
        remarks.extend(failure.map(|why| format!("Past events are missing: {why}.")));
        Ok(Self { model, remarks })
    }

    /// The rows from a time on, newest first. Of the console's own messages only the gaps concern the reader.
    fn since(&self, start: WallTime) -> impl Iterator<Item = &Entry> {
        let rows = self.model.cluster.event_log.view.by_time().rev().take_while(move |entry| entry.at >= start);
        rows.map(AsRef::as_ref).filter(|entry| entry.kind != Kind::Console || entry.subject.topic == Topic::Gap)
    }
}

fn page(
    model: &Model,
    findings: &[Finding],
    events: &Events,
    start: WallTime,
    source: &str,
    redactor: &Redactor,
) -> Html {
    let title = format!("Cluster report: {}", model.cluster.datacenter.as_deref().unwrap_or("?"));
    let elections: Vec<&Election> =
        model.cluster.raft.elections.newest().filter(|election| election.until >= start).collect();
    let text = |text: &str| clean(&redactor.clean(text)).into_owned();
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'";
                title { (title) }
                style { (Html::from_already_escaped_const(STYLE)) }
            }
            body {
                h1 { (title) }
                p .faint { (time(start)) " to " (time(model.cluster.now)) " UTC, through " (clean(model.cluster.agent_node())) ". " (code_spans::html(source)) }
                pre { (status::summary(model)) }
                h2 { "Timeline" }
                (timeline_svg::svg(&model.cluster.raft.timeline, axis_start(&model.cluster.raft.timeline, start, model.cluster.now), model.cluster.now))
                h2 { "Findings" }
                (table(&["Severity", "Rule", "Subject", "Evidence and fix"], findings.iter().map(|it| finding(it, &text))))
                h2 { "Elections" }
                (table(&["Term", "At", "Candidate", "Cause", "Votes", "Result", "No writes"], elections.into_iter().map(election)))
                h2 { "Servers" }
                (table(&["Node", "Address", "Role", "Vote", "Behind"], model.cluster.servers.iter().map(|row| html! {
                    td { (clean(row.name())) } td { (clean(&row.address)) } td { (wording::role_word(row)) }
                    td { (wording::vote_word(row.vote)) } td { (wording::number(row.behind)) }
                })))
                h2 { "Events" }
                @for remark in &events.remarks { p .faint { (text(remark)) } }
                (table(&["At", "From", "Kind", "Event"], events.since(start).map(|entry| event(entry, &text))))
            }
        }
    }
}

fn event(entry: &Entry, text: &dyn Fn(&str) -> String) -> Html {
    html! {
        td .tight { (time(entry.at)) (format!(".{:03}", entry.at.micros().rem_euclid(1_000_000) / 1_000)) }
        td .tight { (text(&entry.node)) } td { (entry.kind.word()) }
        td {
            (text(&entry.text)) @if entry.times > 1 { " (" (entry.times) "x)" }
            @for line in entry.change.iter().flat_map(|change| difference::beyond_row(change)) {
                div .faint { code { (text(&line)) } }
            }
        }
    }
}

/// The start of the timeline's axis: `start`, or later if nothing was observed that early. The axis keeps at least the
/// timeline's shortest span.
fn axis_start(timeline: &Timeline, start: WallTime, now: WallTime) -> WallTime {
    let by_span = WallTime::from_micros(now.micros().saturating_sub_unsigned(timeline.span_us(now)));
    timeline.start().unwrap_or(now).min(by_span).max(start)
}

/// `2026-03-01 10:55:17`, in UTC.
fn time(at: WallTime) -> String {
    at.to_string().split('.').next().unwrap_or_default().replace('T', " ")
}

fn table(heads: &[&str], rows: impl Iterator<Item = Html>) -> Html {
    let rows: Vec<Html> = rows.collect();
    html! {
        @if rows.is_empty() { p .faint { "None." } } @else {
            table { thead { tr { @for head in heads { th { (head) } } } } tbody { @for row in rows { tr { (row) } } } }
        }
    }
}

fn finding(finding: &Finding, text: &dyn Fn(&str) -> String) -> Html {
    let class = match finding.severity {
        Severity::Critical => "failed",
        Severity::Warning => "warning",
        Severity::Advice => "faint",
    };
    html! {
        td .tight .(class) { (Mark::from(finding.severity).glyph()) " " (finding.severity.word()) }
        td .tight { (finding.id.id()) }
        td { (text(&finding.subject)) }
        td { (code_spans::html(&text(&finding.evidence))) div .faint { (code_spans::html(&clean(&finding.fix))) } }
    }
}

fn election(election: &Election) -> Html {
    html! {
        td { (election.term) } td .tight { (time(election.at)) } td .tight { (clean(&election.candidate)) } td { (clean(&election.cause)) }
        td .tight { (election_text::tally(election.granted_votes(), election.need)) }
        td .tight { (wording::outcome_word(election.outcome).0) } td { (wording::outage(election.outage)) }
    }
}

#[cfg(test)]
mod tests {
    use shared_cluster::timeline::Phase;

    use super::*;

    fn at(seconds: i64) -> WallTime {
        WallTime::from_micros(seconds * 1_000_000)
    }

    #[test]
    fn the_axis_covers_the_observed_part_of_the_period() {
        for (first, expected) in [(199_880, 199_880), (199_999, 199_940), (2_000, 2_000), (0, 1_000)] {
            let mut timeline = Timeline::default();
            timeline.record("one", at(first), Phase::Follower);
            assert_eq!(axis_start(&timeline, at(1_000), at(200_000)), at(expected), "{first}");
        }
    }

    #[test]
    fn times_have_their_year() {
        assert_eq!(time(at(86_461)), "1970-01-02 00:01:01");
    }
}

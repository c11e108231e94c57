//! The third line of the screen: quorum and leader. While no server reports them, a connection banner replaces it.

use std::collections::HashSet;

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use shared_api::conditions::Severity;
use shared_cluster::mark::Mark;
use shared_cluster::wording::verdict_line::{Facts, Form, Join, point_of_view, verdict_line};
use shared_diagnosis::is_settled;
use shared_i18n::{fill, t};
use shared_lists::health::Health;
use shared_text::format;
use shared_time::WallTime;

use crate::messages::connection::{ConnectionError, ConnectionState};
use crate::messages::effect::Discover;
use crate::model::discovery;
use crate::model::pane_layout::Layout;
use crate::model::scene::Scene;
use crate::panes::short_names;
use crate::text::text_width;
use crate::widget::theme::Part;
use crate::widget::{Piece, line, line_right, piece};

/// The width of a server's name from [`Brevity::ShortNames`] on.
const SHORT_NAME_WIDTH: usize = 10;

/// The steps by which the verdict gives way to the counts of problems. Each includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Brevity {
    Whole,
    ShortWords,
    NoTerm,
    ShortNames,
    NoLeader,
    Shortest,
}

impl Brevity {
    const ALL: [Self; 6] =
        [Self::Whole, Self::ShortWords, Self::NoTerm, Self::ShortNames, Self::NoLeader, Self::Shortest];

    fn form(self) -> Form {
        match self {
            Self::Whole => Form::Long,
            Self::Shortest => Form::Shortest,
            _ => Form::Short,
        }
    }
}

pub(super) fn draw(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let area = Rect { x: area.x + 1, width: area.width.saturating_sub(2), ..area };
    if !scene.model.has_live_verdict() {
        line(buf, area, &banner(scene, area.width), scene.ellipsis());
        return;
    }
    let is_short = area.width < 98;
    let problems =
        if scene.model.cluster.is_live() { problems(scene, area.width, is_short) } else { data_time(scene, is_short) };
    let width = area.width.saturating_sub(line_right(buf, area, &problems));
    line(buf, Rect { width, ..area }, &verdict(scene, width, Brevity::Shortest), scene.ellipsis());
}

/// The time of the last data from the lost agent in use. Everything on screen but the verdict is that old.
fn data_time<'a>(scene: Scene<'a>, is_short: bool) -> Vec<Piece<'a>> {
    let Some(at) = scene.model.cluster.agent().and_then(|agent| agent.last_contact) else { return Vec::new() };
    let heard = format::clock(at, scene.model.setup.utc_offset_s);
    let text = if is_short { t!("  data {heard}", heard) } else { t!("  other data from {heard}", heard) };
    vec![piece(text, scene.theme.mark(Mark::Warning))]
}

fn columns(pieces: &[Piece<'_>]) -> u16 {
    let width = pieces.iter().map(|(text, _)| text_width::of(&format::clean(text))).sum::<usize>();
    u16::try_from(width).unwrap_or(u16::MAX)
}

/// The fullest verdict that fits into `width`, or else that of the step `last`. Also used on the smallest screen.
pub(super) fn verdict<'a>(scene: Scene<'a>, width: u16, last: Brevity) -> Vec<Piece<'a>> {
    let mut fuller = Brevity::ALL.into_iter().filter(|step| *step < last).map(|step| verdict_pieces(scene, step));
    let mut pieces = fuller.find(|pieces| columns(pieces) <= width).unwrap_or_else(|| verdict_pieces(scene, last));
    if scene.model.cluster.has_one_leader_view() && scene.model.cluster.verdict().has_writes().is_some() {
        let view = short_names::without_domain(scene.model, point_of_view(&scene.model.cluster.raft), scene.ellipsis());
        let label = [piece(format!("  {view}"), scene.theme.part(Part::Faint))];
        if columns(&pieces) + columns(&label) <= width {
            pieces.extend(label);
        }
    }
    pieces
}

fn verdict_pieces<'a>(scene: Scene<'a>, brevity: Brevity) -> Vec<Piece<'a>> {
    let model = scene.model;
    let theme = scene.theme;
    let advice = if discovery::needing_token(model).is_some() {
        t!("D asks them with the token")
    } else if model.setup.discover == Discover::Off && model.cluster.agents.len() == 1 {
        t!("d asks them")
    } else if model.cluster.has_other_agent() && model.cluster.is_outside_raft() {
        t!("a: other agent")
    } else {
        t!("connect to another server (--addr)")
    };
    // While the screen below is dimmed, the name of the leader must fit, so the lost voters are left out. The Overview
    // lists them too.
    let needs_room = !model.cluster.is_live() && model.layout() != Layout::Wide;
    let facts = Facts {
        verdict: model.cluster.verdict(),
        raft: &model.cluster.raft,
        servers: &model.cluster.servers,
        lost_voters: if needs_room { None } else { model.cluster.raft.lost_voters.as_ref() },
        here: model.cluster.agent_node(),
        advice: Some(advice),
        now: model.cluster.now,
        utc_offset_s: model.setup.utc_offset_s,
    };
    let line = verdict_line(facts, brevity.form());
    let name_width = if brevity < Brevity::ShortNames { usize::MAX } else { SHORT_NAME_WIDTH };
    let shorten = |text: &str| short_names::in_text(model, text, name_width, scene.ellipsis());
    let text = theme.part(Part::Text);
    let style = theme.mark(line.mark);
    let mut pieces = vec![piece(theme.glyph(line.mark), style), piece(" ", text), piece(line.heading, style)];
    if let Some(since) = line.since {
        pieces.push(piece(format!(" {}", format::age(model.cluster.now.micros_since(since))), text));
    }
    for phrase in line.phrases {
        let join = match phrase.join {
            Join::Blank => " ".to_owned(),
            Join::Spaces => "  ".to_owned(),
            Join::Dot => format!(" {} ", scene.dot()),
        };
        let style = if phrase.is_warning { theme.mark(Mark::Warning) } else { text };
        pieces.extend([piece(join, text), piece(shorten(&phrase.text), style)]);
    }
    if brevity < Brevity::NoLeader
        && !model.cluster.is_catching_up()
        && let Some((name, words)) = line.leader
    {
        pieces.extend([
            piece(if brevity == Brevity::Whole { "    " } else { " " }, text),
            piece(theme.glyph(Mark::Leader), theme.mark(Mark::Leader)),
            piece(" ", text),
            piece(shorten(name), theme.part(Part::Strong)),
        ]);
        pieces.extend((brevity < Brevity::NoTerm).then(|| piece(words, text)));
    }
    pieces
}

/// The counts of problems, such as `✖ 1 member  ✖ 2 checks  ▲ 1 check`. The failures and the first count
/// are always shown; the others are left out if the verdict needs their room.
fn problems<'a>(scene: Scene<'a>, width: u16, short: bool) -> Vec<Piece<'a>> {
    let model = scene.model;
    let theme = scene.theme;
    let text = theme.part(Part::Text);
    // Count no members while the view is partial: those that an agent behind a partition calls failed may be running.
    let counts = if model.cluster.raft.is_view_partial() { Default::default() } else { model.cluster.members.counts };
    let gap = if short { "" } else { " " };
    let many = |n: usize, one: &str, more: &str| fill(if n == 1 { one } else { more }, &[("n", &n)]);
    let critical = model.cluster.checks.count(Health::Critical);
    let warning = model.cluster.checks.count(Health::Warning);
    let conditions = model.cluster.conditions().into_iter().flat_map(|all| &all.conditions);
    let members = || model.cluster.members.lan().map(|member| &member.state);
    let lasting = conditions.filter(|condition| !is_settled(condition, members()));
    let serious = lasting.filter(|condition| condition.severity != Severity::Advice);
    let worst = serious.clone().map(|condition| condition.severity).min().map_or(Mark::Warning, Mark::from);
    let agents = serious.map(|condition| &condition.node).collect::<HashSet<_>>().len();
    let rows = [
        (Mark::Failed, counts.failed, t!("{n} member"), t!("{n} members")),
        (Mark::Suspect, counts.suspect, t!("{n} suspect"), t!("{n} suspects")),
        (worst, agents, t!("{n} agent"), t!("{n} agents")),
        (Mark::Failed, critical, t!("{n} check"), t!("{n} checks")),
        (Mark::Warning, warning, t!("{n} check"), t!("{n} checks")),
    ];
    let mut rows: Vec<_> = rows.into_iter().filter(|(_, n, _, _)| *n > 0).collect();
    rows.sort_by_key(|(mark, ..)| *mark != Mark::Failed);
    let mut pieces = Vec::new();
    for (mark, n, one, more) in rows {
        let count = [
            piece(if short { " " } else { "  " }, text),
            piece(theme.glyph(mark), theme.mark(mark)),
            piece(format!("{gap}{}", many(n, one, more)), text),
        ];
        let gives_way = mark != Mark::Failed && !pieces.is_empty();
        let room = width.saturating_sub(columns(&pieces));
        if gives_way && columns(&verdict(scene, room, Brevity::Shortest)) + columns(&count) > room {
            break;
        }
        pieces.extend(count);
    }
    pieces
}

/// Replaces the verdict while no agent is connected. In narrow terminals, the time of the data is dropped last.
pub(super) fn banner<'a>(scene: Scene<'a>, width: u16) -> Vec<Piece<'a>> {
    let model = scene.model;
    let theme = scene.theme;
    let text = theme.part(Part::Text);
    let faint = theme.part(Part::Faint);
    if model.cluster.agents.is_empty() && model.cluster.private.keys.browser.backup.is_some() {
        return vec![piece(t!("no cluster: --addr compares with one, and restores into it"), text)];
    }
    let Some(agent) = model.cluster.agent() else { return vec![piece(t!("no agent is configured"), text)] };
    let mut short_retry = String::new();
    let (error, mut retry) = match &agent.connection {
        ConnectionState::Lost { error, attempt, retry_at } => {
            let wait = retry_at.micros_since(model.cluster.now).div_ceil(1_000_000);
            short_retry = t!("  retry in {wait}s", wait);
            (Some(error), t!("  retry {attempt} in {wait}s", attempt, wait))
        }
        ConnectionState::Connecting { attempt, after } if agent.lost_at.is_some() => {
            (after.as_ref(), t!("  trying now, attempt {attempt}", attempt))
        }
        _ => (None, String::new()),
    };
    let mut address = agent.address.clone();
    let mut head = banner_head(scene, agent.lost_at, error);
    let reason = error.map_or(String::new(), |error| format!(" {}", error.text()));
    let last_contact = if model.cluster.has_data() { agent.last_contact } else { None };
    let heard = last_contact.map(|at| format::clock(at, model.setup.utc_offset_s));
    let from = t!("  data from {heard}");
    let data = t!("  data {heard}");
    let data_time = |text: &str| heard.as_ref().map_or(String::new(), |heard| fill(text, &[("heard", heard)]));
    let mut tail = data_time(from);
    let token_key = token_key(scene, error);
    let width = width.saturating_sub(columns(&token_key));
    let text_width = |text: &str| u16::try_from(text_width::of(text)).unwrap_or(u16::MAX);
    let reason_end = columns(&head) + text_width(reason.trim_start());
    // Shorten and then drop the text about the next attempt, until the reason of the failure fits in full.
    for (shorter, label) in [(short_retry.as_str(), from), (short_retry.as_str(), data), ("", data)] {
        if agent.lost_at.is_some() && reason_end + text_width(&retry) + text_width(&tail) > width {
            (retry, tail) = (shorter.to_owned(), data_time(label));
        }
    }
    let tail = if tail.is_empty() { Vec::new() } else { vec![piece(tail, text)] };
    let mut keys = Vec::new();
    if agent.lost_at.is_some() {
        keys.extend([piece("  r", theme.part(Part::Key)), piece(t!(" now"), faint)]);
        if model.cluster.has_other_agent() {
            keys.extend([piece("  a", theme.part(Part::Key)), piece(t!(" other agent"), faint)]);
        }
    }
    let fixed = columns(&head) + columns(&tail);
    let with = |address: &str| columns(&[piece(format!("{address}{reason}{retry}"), text)]);
    // Drops the keys first, which the help also lists, then the address, which the header shows too.
    if fixed + with(&address) + columns(&keys) > width {
        keys.clear();
    }
    if fixed + with(&address) > width && !reason.is_empty() {
        address.clear();
    }
    let room = usize::from(width.saturating_sub(fixed)).saturating_sub(text_width::of(&retry));
    let reason = text_width::fit(&format!("{address}{reason}"), room, scene.ellipsis()).trim_start().to_owned();
    head.push(piece(reason, text));
    head.push(piece(retry, text));
    head.extend(tail);
    head.extend(token_key.into_iter().chain(keys));
    head
}

/// The mark and the first word of the banner, with the time since the connection was lost.
fn banner_head<'a>(scene: Scene<'a>, lost_at: Option<WallTime>, error: Option<&ConnectionError>) -> Vec<Piece<'a>> {
    let Scene { model, theme, .. } = scene;
    let text = theme.part(Part::Text);
    let Some(lost_at) = lost_at else {
        let mark = piece(theme.glyph(Mark::Candidate), theme.mark(Mark::Candidate));
        return vec![mark, piece(t!(" CONNECTING  to "), text)];
    };
    vec![
        piece(theme.glyph(Mark::Failed), theme.part(Part::Alarm)),
        piece(" ", text),
        piece(banner_word(error, model.cluster.has_data()), theme.part(Part::Alarm)),
        piece(format!(" {}  ", format::age_whole(model.cluster.now.micros_since(lost_at))), text),
    ]
}

/// The key that asks for a token. It is never dropped, since another attempt does not help without one.
fn token_key<'a>(scene: Scene<'a>, error: Option<&ConnectionError>) -> Vec<Piece<'a>> {
    if !error.is_some_and(ConnectionError::needs_token) {
        return Vec::new();
    }
    vec![piece("  p", scene.theme.part(Part::Key)), piece(t!(" token"), scene.theme.part(Part::Faint))]
}

fn banner_word(error: Option<&ConnectionError>, has_data: bool) -> &'static str {
    match error {
        Some(error) if error.needs_token() => t!("NO ACCESS"),
        Some(ConnectionError::NotAnAgent(_)) => t!("NOT AN AGENT"),
        Some(ConnectionError::TlsExpected | ConnectionError::TlsFailed(_)) => "TLS",
        _ if has_data => t!("DISCONNECTED"),
        _ => t!("NOT CONNECTED"),
    }
}

//! The first two lines: the agent in use, the connection and the clock; then the screens.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use shared_cluster::mark::Mark;
use shared_cluster::wording::names;
use shared_events::Pool;
use shared_i18n::{t, translate};
use shared_text::format;

use crate::cluster::member::Member;
use crate::messages::Action;
use crate::messages::connection::{AgentKind, ConnectionState, Route};
use crate::model::Recording;
use crate::model::history::Playhead;
use crate::model::scene::Scene;
use crate::model::screens::{self, SCREENS};
use crate::panes::short_names;
use crate::text::text_width;
use crate::widget::theme::Part;
use crate::widget::{Piece, line, line_right, piece};

/// Width of `?help` beside the tabs.
const HELP_WIDTH: u16 = 6;

pub(super) fn draw(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let right = right(scene);
    let width: usize = right.iter().map(|(text, _)| text_width::of(text)).sum();
    let taken = line_right(buf, Rect { width: area.width.saturating_sub(1), ..area }, &right);
    let room = area.width.saturating_sub(if taken > 0 { u16::try_from(width).unwrap_or(0) + 3 } else { 1 });
    line(buf, Rect { width: room, ..area }, &left(scene, room), scene.ellipsis());
}

fn left(scene: Scene<'_>, room: u16) -> Vec<Piece<'static>> {
    let model = scene.model;
    let theme = scene.theme;
    let text = theme.part(Part::Text);
    let strong = theme.part(Part::Strong);
    let faint = theme.part(Part::Faint);
    let Some(agent) = model.cluster.agent() else {
        return vec![piece(format!(" {}", t!("no agent is configured")), text)];
    };
    let columns = |pieces: &[Piece<'_>]| pieces.iter().map(|(text, _)| text_width::of(text)).sum::<usize>();
    let fits = |columns: usize, more: &str| columns + text_width::of(more) <= usize::from(room);
    let mut pieces = Vec::new();
    if agent.is_balancer() {
        pieces.push(piece(t!("via balancer "), text));
    }
    // The header names a node only if one agent answers. Behind a balancer, only Quorate's agents can be told apart.
    let is_one_node = !agent.is_balancer() || agent.kind == Some(AgentKind::Quorate);
    if is_one_node
        && !agent.is_remote()
        && let Some(identity) = &agent.identity
    {
        let node = short_names::fit_name(model, &identity.node, usize::from(room / 2), scene.ellipsis());
        pieces.splice(..0, [piece(node.into_owned(), strong), piece(" ", text)]);
    }
    let usable = |count| model.cluster.agents.iter().take(count).filter(|agent| agent.can_be_used()).count();
    let number = usable(usize::from(model.cluster.active.0) + 1);
    let total = usable(model.cluster.agents.len());
    let has_several = total > 1;
    let short_position = if has_several { format!("  {number}/{total}") } else { String::new() };
    if let Some(identity) = agent.identity.as_ref().filter(|identity| !identity.datacenter.is_empty()) {
        pieces.splice(
            ..0,
            [piece(identity.datacenter.clone(), text), piece(format!(" {} ", theme.lines().arrow), faint)],
        );
    }
    // Shorten the address to make room for the datacenter and for the agent's position, such as `2/3`. The position
    // must not be cut, because it would then name another agent.
    let address_room = usize::from(room).saturating_sub(columns(&pieces) + 1 + text_width::of(&short_position));
    pieces.push(piece(text_width::fit(&agent.address, address_room, scene.ellipsis()).into_owned(), text));
    if let Some(context) = &model.setup.preferences.context
        && fits(columns(&pieces) + 1, &format!("{context}: {short_position}"))
    {
        pieces.splice(..0, [piece(context.clone(), strong), piece(": ", text)]);
    }
    pieces.insert(0, piece(" ", text));
    if has_several {
        let long_position = t!("  agent {number} of {total}", number, total);
        let words = if fits(columns(&pieces), &long_position) { long_position } else { short_position };
        pieces.push(piece(words, faint));
    }
    let description = describe_agent(scene);
    if !description.is_empty() && fits(columns(&pieces) + 2, &description) {
        pieces.push(piece(format!("  {description}"), faint));
    }
    pieces
}

/// Role, kind and version of the agent.
fn describe_agent(scene: Scene<'_>) -> String {
    let Some(agent) = scene.model.cluster.agent() else { return String::new() };
    let Some(identity) = &agent.identity else { return String::new() };
    if let Route::Balancer(nodes) = &agent.route {
        return t!("answers as {nodes}", nodes = names(nodes.iter().map(String::as_str)));
    }
    if agent.is_remote() {
        return t!("through {node}, members from the catalog", node = identity.node);
    }
    let role = if identity.server { "server" } else { "client" };
    let api = identity.version.split(':').next().unwrap_or(&identity.version);
    match agent.kind {
        Some(AgentKind::Quorate) => match &agent.version {
            Some(version) => format!("{role}, agent {version} (Consul API {api})"),
            None => format!("{role}, Consul API {api}"),
        },
        // A Quorate agent is polled like HashiCorp's too, if the token may not read its events.
        Some(AgentKind::HashiCorp) => {
            let own = scene.model.cluster.members.find(Pool::Lan, &identity.node).and_then(Member::program);
            let program = own.unwrap_or_else(|| format!("Consul {api}"));
            t!("{role}, {program}, polled", role, program)
        }
        None => String::new(),
    }
}

fn right(scene: Scene<'_>) -> Vec<Piece<'static>> {
    let model = scene.model;
    let theme = scene.theme;
    let text = theme.part(Part::Text);
    let faint = theme.part(Part::Faint);
    let Some(agent) = model.cluster.agent() else { return Vec::new() };
    let age = |since: Option<shared_time::WallTime>| {
        since.map_or("?".to_owned(), |since| format::age_whole(model.cluster.now.micros_since(since)))
    };
    if let Some(playhead) = model.playhead {
        return past(scene, playhead);
    }
    let mut pieces = Vec::new();
    let (mark, words) = match &agent.connection {
        ConnectionState::Idle | ConnectionState::Observed { .. } | ConnectionState::Unobserved { .. } => {
            (Mark::Quiet, t!("not attached").to_owned())
        }
        ConnectionState::Connecting { .. } if agent.lost_at.is_some() => {
            (Mark::Failed, t!("lost {age}", age = age(agent.lost_at)))
        }
        ConnectionState::Connecting { .. } => (Mark::Candidate, t!("connecting").to_owned()),
        ConnectionState::Live { .. } if model.cluster.is_stale() => (Mark::Warning, t!("stale").to_owned()),
        ConnectionState::Live { .. } => (Mark::Good, t!("live {age}", age = age(agent.last_contact))),
        ConnectionState::Lost { .. } => (Mark::Failed, t!("lost {age}", age = age(agent.lost_at))),
    };
    let mode = match agent.can_write {
        _ if model.setup.read_only => "ro  ",
        Some(false) => "ro  ",
        None if model.cluster.has_access_control() => "",
        _ => "rw  ",
    };
    pieces.push(piece(mode, faint));
    pieces.push(piece(theme.glyph(mark), theme.mark(mark)));
    pieces.push(piece(format!(" {words}"), text));
    if let (ConnectionState::Live { .. }, Some(rtt), true) = (&agent.connection, agent.rtt_us, model.width >= 70) {
        pieces.push(piece("  rtt ", faint));
        pieces.push(piece(format::rtt(rtt), text));
    }
    pieces.push(piece(format!("  {}", format::clock(model.cluster.now, model.setup.utc_offset_s)), text));
    pieces
}

/// The displayed moment, how time passes there, and the key that leads back.
fn past(scene: Scene<'_>, playhead: Playhead) -> Vec<Piece<'static>> {
    let model = scene.model;
    let theme = scene.theme;
    let offset = model.setup.utc_offset_s;
    let date = if playhead.is_recorded { format!("{} ", format::date(playhead.at, offset)) } else { String::new() };
    let at = format!("{date}{}", format::clock_millis(playhead.at, offset));
    let words = match playhead {
        Playhead { speed: 1.., .. } => format!("{}x", playhead.speed),
        Playhead { is_recorded: true, .. } => t!("recorded").to_owned(),
        Playhead { back: 0, .. } => t!("frozen").to_owned(),
        Playhead { back: 1, .. } => t!("1 step back").to_owned(),
        Playhead { back, .. } => t!("{back} steps back", back),
    };
    let glyph = match (playhead.speed > 0, theme.is_ascii()) {
        (false, true) => "<",
        (false, false) => "◀",
        (true, true) => ">",
        (true, false) => "▶",
    };
    let target = if model.setup.recording == Recording::Replay { t!(" end") } else { t!(" live") };
    vec![
        piece(format!("{glyph} {at}"), theme.part(Part::Alarm)),
        piece(format!("  {words}  "), theme.part(Part::Text)),
        piece("\\", theme.part(Part::Key)),
        piece(target, theme.part(Part::Faint)),
    ]
}

/// How much of their titles the tabs show.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Titles {
    Full,
    Short,
    /// Short titles with one blank between them.
    Tight,
    /// Only the current screen has a title, the others their keys.
    Current,
}

fn tab_pieces(scene: Scene<'_>, titles: Titles) -> Vec<Piece<'static>> {
    let model = scene.model;
    let theme = scene.theme;
    let mut pieces = vec![piece(" ", theme.part(Part::Text))];
    let tab = SCREENS.iter().find(|row| row.key == screens::row(model.place.screen).key);
    let current = tab.map_or(model.place.screen, |row| row.screen);
    for row in SCREENS {
        let is_current = row.screen == current;
        let title = translate(if titles == Titles::Full { row.title } else { row.short_title });
        let words = match titles {
            Titles::Current if !is_current => row.key.to_string(),
            _ => format!("{} {title}", row.key),
        };
        // Put the current tab in brackets, so that it stands out in a terminal without styles too.
        pieces.push(match titles {
            _ if is_current => piece(format!("[{words}]"), theme.part(Part::Tab)),
            Titles::Tight if row.screen < current => piece(format!("{words} "), theme.part(Part::Text)),
            Titles::Tight => piece(format!(" {words}"), theme.part(Part::Text)),
            _ => piece(format!(" {words} "), theme.part(Part::Text)),
        });
    }
    pieces
}

pub(super) fn tabs(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let model = scene.model;
    let theme = scene.theme;
    let room = usize::from(area.width.saturating_sub(HELP_WIDTH));
    let fits = |pieces: &Vec<Piece<'_>>| pieces.iter().map(|(text, _)| text_width::of(text)).sum::<usize>() <= room;
    let widths = [Titles::Full, Titles::Short, Titles::Tight].map(|titles| tab_pieces(scene, titles));
    let pieces = widths.into_iter().find(fits).unwrap_or_else(|| tab_pieces(scene, Titles::Current));
    // Register a click area for each tab. The first piece is the left margin, and each further piece is the tab of one
    // screen.
    let mut x = area.x + 1;
    for (row, (text, _)) in SCREENS.iter().zip(&pieces[1..]) {
        let width = u16::try_from(text_width::of(text)).unwrap_or(0);
        scene.on_click(Rect { x, width, ..area }, Action::Show(row.screen));
        x = x.saturating_add(width);
    }
    let taken = line(buf, area, &pieces, scene.ellipsis());
    let rest = Rect { x: area.x + taken, width: area.width.saturating_sub(taken + 1), ..area };
    let filter = model.filter().map(|_| ("/", t!("filter ")));
    let keys: Vec<_> = filter.into_iter().chain([(":", t!("command ")), ("?", t!("help"))]).collect();
    // Drop key hints from the left until the rest fit. The help key stays longest, because the help lists all keys.
    for first in 0..keys.len() {
        let shown = keys[first..].iter();
        let pieces: Vec<_> = shown
            .flat_map(|(key, word)| [piece(*key, theme.part(Part::Key)), piece(*word, theme.part(Part::Faint))])
            .collect();
        if line_right(buf, rest, &pieces) > 0 {
            break;
        }
    }
}

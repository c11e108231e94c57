//! The Overview screen: problems, failing services, events and servers. The servers come first while Raft is not
//! healthy.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use shared_cluster::impact::CrashResult;
use shared_cluster::mark::Mark;
use shared_cluster::wording;
use shared_diagnosis::attention::{blind_spot, nothing};
use shared_i18n::t;

use super::kind::ATTENTION;
use crate::cluster::attention::Lead;
use crate::messages::{Action, KindId, Source};
use crate::model::pane_layout::{self, Layout};
use crate::model::scene::Scene;
use crate::panes::{list, placeholder, short_names};
use crate::subjects::raft::kind::SERVERS;
use crate::subjects::{events, raft};
use crate::text::text_width;
use crate::widget::panel::Panel;
use crate::widget::table::{Cell, Column, Table};
use crate::widget::theme::Part;
use crate::widget::{line, line_right, piece, row};

/// Width of the impact pane.
const IMPACT_WIDTH: u16 = 46;
/// The width of the pointer, the mark and the blanks before a name in the line of servers.
const SERVER_MARGIN_WIDTH: usize = 4;

pub(crate) fn draw(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let room = scene.model.layout();
    let heights = pane_layout::overview(area.height, room, scene.model.row_counts());
    let mut y = area.y;
    let mut band = |height: u16| {
        let band = Rect { y, height, ..area };
        y += height;
        band
    };
    let does_raft_lead = scene.model.cluster.attention.lead == Lead::Raft;
    if does_raft_lead {
        servers_and_impact(scene, band(heights.servers), buf);
    }
    attention(scene, band(heights.attention), buf);
    unhealthy_services(scene, band(heights.services), buf);
    if heights.timeline > 0 {
        raft::view::timeline(scene, band(heights.timeline), buf);
    }
    events::view::recent(scene, band(heights.events), buf);
    if pane_layout::are_servers_folded(scene.model) {
        servers_line(scene, band(heights.servers), buf);
    } else if !does_raft_lead {
        servers(scene, band(heights.servers), buf);
    }
}

fn servers_and_impact(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    if scene.model.layout() == Layout::Wide && scene.model.shows_impacts() {
        servers(scene, Rect { width: area.width - IMPACT_WIDTH, ..area }, buf);
        impact(scene, Rect { x: area.right() - IMPACT_WIDTH, width: IMPACT_WIDTH, ..area }, buf);
    } else {
        servers(scene, area, buf);
    }
}

/// Draws the servers folded into one line, such as `Servers  ★ srv-1 leader  ● srv-2 follower`. The roles are left out
/// if they do not fit, and then the names are shortened.
fn servers_line(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let Scene { model, theme, .. } = scene;
    let focused = scene.focused(&SERVERS);
    let selected = if focused { raft::kind::selected_row(model) } else { None };
    let title = format!("   {}", t!("Servers"));
    let share = usize::from(area.width).saturating_sub(text_width::of(&title)) / model.cluster.servers.len().max(1);
    let pieces = |with_roles: bool| {
        let name_width = if with_roles { usize::MAX } else { share.saturating_sub(SERVER_MARGIN_WIDTH) };
        let mut pieces = vec![piece(title.as_str(), theme.part(Part::Strong))];
        for server in &model.cluster.servers {
            let mark = wording::server_mark(server);
            let pointer = if selected.is_some_and(|it| it.id == server.id) { theme.lines().pointer } else { " " };
            pieces.push(piece(format!(" {pointer}"), theme.part(Part::Text)));
            pieces.push(piece(theme.glyph(mark), theme.mark(mark)));
            let name = short_names::fit_name(model, server.name(), name_width, scene.ellipsis());
            pieces.push(piece(format!(" {name}"), theme.part(Part::Text)));
            if with_roles {
                pieces.push(piece(format!(" {}", wording::role_word(server)), theme.part(Part::Faint)));
            }
        }
        pieces
    };
    let long = pieces(true);
    let fits = long.iter().map(|(text, _)| text_width::of(text)).sum::<usize>() <= usize::from(area.width);
    let taken = line(buf, area, &if fits { long } else { pieces(false) }, scene.ellipsis());
    let hint = if focused { t!("j k: table") } else { t!("tab: table") };
    let rest = Rect { x: area.x + taken, width: area.width - taken, ..area };
    line_right(buf, rest, &[piece(format!("  {hint}  "), theme.part(Part::Faint))]);
    let at = SERVERS.list.and_then(|list| list.position(model).1).unwrap_or(0);
    scene.on_click(area, Action::SelectRow { kind: KindId::Servers, at });
}

pub(crate) fn servers(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let model = scene.model;
    let theme = scene.theme;
    let focused = scene.focused(&SERVERS);
    let mut title = vec![piece(t!("Servers"), theme.part(Part::Strong))];
    title.extend(list::order(scene, &SERVERS));
    let inner = Panel { title, note: Vec::new(), hint: "", focused }.draw(theme, area, buf);
    if model.cluster.servers.is_empty() {
        return placeholder::draw(scene, inner, &placeholder::waiting(scene), buf);
    }
    list::draw(scene, &SERVERS, inner, buf);
}

/// `✖ payments-api 0/2 up`: the services that are down or degraded, as many as fit.
fn unhealthy_services(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let Scene { model, theme, .. } = scene;
    let services = &model.cluster.services;
    let unhealthy = services.unhealthy().count();
    let down = services.unhealthy().take_while(|row| row.is_down()).count();
    let mut title = vec![piece(t!("Services"), theme.part(Part::Strong))];
    if services.count() > 0 {
        title.push(piece(format!(" {}", services.count()), theme.part(Part::Text)));
    }
    if down > 0 {
        title.push(piece(t!("  {count} down", count = down), theme.mark(Mark::Failed)));
    }
    if unhealthy > down {
        title.push(piece(t!("  {count} degraded", count = unhealthy - down), theme.mark(Mark::Warning)));
    }
    let across = pane_layout::services_across(model);
    let room = across * usize::from(area.height.saturating_sub(2));
    let hint = if unhealthy > room { t!("{count} more: 4 shows all", count = unhealthy - room) } else { String::new() };
    let inner = Panel { title, note: Vec::new(), hint: &hint, focused: false }.draw(theme, area, buf);
    if unhealthy == 0 {
        return placeholder::draw(scene, inner, &empty_services_text(scene), buf);
    }
    let across = u16::try_from(across).unwrap_or(1);
    let width = inner.width / across;
    for (at, service) in (0..).zip(services.unhealthy().take(room)) {
        let counts = service.counts.unwrap_or_default();
        let mark = Mark::from(counts);
        let share = format!(" {}", wording::instances(counts));
        let name = text_width::fit_among(
            &service.name,
            services.unhealthy().take(room).map(|other| other.name.as_str()),
            usize::from(width).saturating_sub(text_width::of(&share) + 3),
            scene.ellipsis(),
        );
        let pieces = [
            piece(format!(" {} ", theme.glyph(mark)), theme.mark(mark)),
            piece(name, theme.part(Part::Strong)),
            piece(share, theme.mark(mark)),
        ];
        line(buf, Rect { x: inner.x + at % across * width, width, ..row(inner, at / across) }, &pieces, "");
    }
}

/// The reason why no service is listed.
fn empty_services_text(scene: Scene<'_>) -> String {
    let model = scene.model;
    if !model.cluster.services.known {
        return placeholder::reason(scene, Source::Services, false, false, "");
    }
    if !model.cluster.checks.known || model.cluster.poll_errors.contains_key(&Source::Checks) {
        return placeholder::reason(scene, Source::Checks, false, false, "");
    }
    if model.cluster.sees_no_services() || model.cluster.sees_no_checks() {
        return t!("none that your token may read").to_owned();
    }
    if model.cluster.is_catalog_frozen() {
        return t!("unknown without a leader").to_owned();
    }
    t!("none is down or degraded").to_owned()
}

/// The quorum after a crash of each server.
fn impact(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let model = scene.model;
    let theme = scene.theme;
    let title = vec![piece(t!("If this node fails"), theme.part(Part::Strong))];
    let inner = Panel { title, note: Vec::new(), hint: t!("i details"), focused: false }.draw(theme, area, buf);
    let columns = [
        Column::new("LOSE", 12).grows(),
        Column::new("LEFT", 4).right(),
        Column::new("NEED", 4).right(),
        Column::new("THEN", 19),
    ];
    let table = Table { theme, columns: &columns, marked: false, focused: false };
    let name_width = usize::from(table.fit(inner.width).width(0));
    let has_hidden_votes = model.cluster.servers.iter().any(|server| server.in_raft && server.vote.is_none());
    let text = theme.part(Part::Text);
    table.draw(
        inner,
        buf,
        (0, model.cluster.impacts.len(), None),
        |_| None,
        |at, column| {
            let impact = &model.cluster.impacts[at];
            let lost = |reserved: usize| {
                let columns = name_width.saturating_sub(reserved);
                short_names::in_text(model, &wording::lost(&impact.lost), columns, scene.ellipsis())
            };
            match column {
                0 if impact.leader => Cell::new(format!("{} {}", lost(2), theme.glyph(Mark::Leader)), text),
                0 => Cell::new(lost(0), text),
                1 if impact.result == CrashResult::Unknown => Cell::new("?", text),
                1 => Cell::new(impact.left.to_string(), text),
                2 if impact.result == CrashResult::Unknown && has_hidden_votes => Cell::new("?", text),
                2 => Cell::new(impact.need.to_string(), text),
                _ => {
                    let (mark, words) = wording::consequence(impact);
                    Cell::new(format!("{} {words}", theme.glyph(mark)), theme.mark(mark))
                }
            }
        },
    );
}

pub(crate) fn attention(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let model = scene.model;
    let theme = scene.theme;
    let focused = scene.focused(&ATTENTION);
    let rows = &model.cluster.attention.rows;
    let mut title = vec![piece(t!("Needs attention"), theme.part(Part::Strong))];
    if !rows.is_empty() {
        title.push(piece(format!(" {}", rows.len()), theme.part(Part::Text)));
        title.extend(list::order(scene, &ATTENTION));
    }
    let blind_spot = if rows.is_empty() { None } else { blind_spot(model.cluster.conditions()) };
    let note = blind_spot.map(|text| piece(text, theme.part(Part::Faint))).into_iter().collect();
    let hint = if focused && !rows.is_empty() { list::hint(scene, &ATTENTION, t!("enter: parts and fix")) } else { "" };
    let inner = Panel { title, note, hint, focused }.draw(theme, area, buf);
    if rows.is_empty() {
        return placeholder::draw(scene, inner, &no_problem(scene), buf);
    }
    list::draw(scene, &ATTENTION, inner, buf);
}

/// The reason why no problem is listed.
fn no_problem(scene: Scene<'_>) -> String {
    let cluster = &scene.model.cluster;
    if !cluster.has_data() || !cluster.checks.known {
        return t!("no data yet").to_owned();
    }
    if cluster.sees_no_checks() || scene.model.is_filtered_by_acls(&ATTENTION) {
        return t!("nothing seen, but {reason}", reason = t!("ACLs hide rows"));
    }
    nothing(cluster.conditions())
}

//! Panes and their sizes. `update` computes the number of visible rows from them and `view` draws the same sizes.

use shared_cluster::wording;

use crate::cluster::attention::Lead;
use crate::cluster::services::Service;
use crate::messages::{KindId, Screen};
use crate::model::Model;
use crate::text::text_width;

/// Lines above the body (header, tabs, verdict) and below it (status, footer).
pub const ABOVE: u16 = 3;
pub const BELOW: u16 = 2;
/// Minimum terminal size for panes.
pub const LEAST: (u16, u16) = (60, 15);
/// Below this size only one pane is visible at a time.
const WHOLE: (u16, u16) = (80, 20);
/// From this width on, panes are placed side by side.
const WIDE: u16 = 100;
const RECENT_EVENTS_HEIGHT: u16 = 8;
/// The width that a service takes on the Overview in addition to its name and counts: its mark and the blanks.
const SERVICE_MARGIN_WIDTH: usize = 5;
/// The smallest height of a pane: two borders and one row.
const PANE_HEIGHT_MIN: u16 = 3;

/// Layout by terminal size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout {
    /// No panes: only the verdict, the member counts and the newest events.
    Tiny,
    /// One pane at a time.
    Single,
    Narrow,
    Wide,
}

pub fn layout(width: u16, height: u16) -> Layout {
    if width < LEAST.0 || height < LEAST.1 {
        Layout::Tiny
    } else if width < WHOLE.0 || height < WHOLE.1 {
        Layout::Single
    } else if width < WIDE {
        Layout::Narrow
    } else {
        Layout::Wide
    }
}

/// Row counts and states that determine pane heights.
#[derive(Clone, Copy, Debug)]
pub struct RowCounts {
    pub servers: usize,
    pub impacts: usize,
    pub is_raft_calm: bool,
    pub are_servers_folded: bool,
    pub are_events_focused: bool,
    pub concerns: usize,
    /// The number of lines that the Overview needs for the services that are down or degraded.
    pub services: usize,
    pub timeline: usize,
    pub elections: usize,
}

/// Heights of the panes of the Overview, borders included. They add up to the body height. A pane of height 0 is
/// not drawn.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Overview {
    pub servers: u16,
    pub services: u16,
    pub timeline: u16,
    pub attention: u16,
    pub events: u16,
}

/// The heights of the Overview's panes. Problems take the room that they need; events get what is left, which may be
/// nothing.
pub fn overview(body: u16, layout: Layout, needs: RowCounts) -> Overview {
    let wide = layout == Layout::Wide;
    let rows = if wide { needs.servers.max(needs.impacts) } else { needs.servers };
    // Unless it is folded, the pane of the servers needs its rows, two borders and the header.
    let servers = if needs.are_servers_folded { 1 } else { bounded(rows + 3, 4, body * 2 / 5) };
    let events_min = if needs.are_events_focused { PANE_HEIGHT_MIN } else { 0 };
    let room = body.saturating_sub(servers + events_min);
    let attention = bounded(needs.concerns + 2, PANE_HEIGHT_MIN, room.saturating_sub(PANE_HEIGHT_MIN));
    let room = room.saturating_sub(attention);
    let services_max = room.saturating_sub(RECENT_EVENTS_HEIGHT).max(body / 4);
    let services = bounded(needs.services + 2, PANE_HEIGHT_MIN, services_max).min(room);
    let left = body.saturating_sub(servers + services + attention);
    if left < PANE_HEIGHT_MIN {
        return Overview { servers, services, timeline: 0, attention: attention + left, events: 0 };
    }
    // The timeline gets only the room that the events can spare, because the Raft screen shows it too.
    let timeline = bounded(needs.timeline + 3, 4, 8);
    let has_timeline = wide && !needs.is_raft_calm && needs.timeline > 0 && left >= timeline + RECENT_EVENTS_HEIGHT;
    let timeline = if has_timeline { timeline } else { 0 };
    Overview { servers, services, timeline, attention, events: left - timeline }
}

/// How many of the services that are down or degraded fit side by side in one line of the Overview.
pub fn services_across(model: &Model) -> usize {
    let figures = |row: &Service| wording::instances(row.counts.unwrap_or_default());
    let width = |row: &Service| text_width::of(&row.name) + text_width::of(&figures(row));
    let widest = model.cluster.services.unhealthy().map(width).max().unwrap_or(0);
    (usize::from(model.width.saturating_sub(2)) / (widest + SERVICE_MARGIN_WIDTH)).max(1)
}

/// Heights of the panes of the Raft screen, borders included.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Raft {
    pub replication: u16,
    pub timeline: u16,
    pub elections: u16,
    pub detail: u16,
}

pub fn raft(body: u16, layout: Layout, needs: RowCounts) -> Raft {
    let wide = layout == Layout::Wide;
    let replication = bounded(needs.servers + 3 + usize::from(raft_lines(layout)), 4, body * 2 / 5);
    let timeline =
        if needs.timeline == 0 { 0 } else { bounded(needs.timeline + if wide { 4 } else { 3 }, 5, (body / 3).max(5)) };
    let left = body.saturating_sub(replication + timeline);
    let detail = if left >= 14 { (left / 2).min(10) } else { 0 };
    Raft { replication, timeline, elections: left - detail, detail }
}

/// Lines below the server table on the Raft screen: commit rate and last contact.
pub fn raft_lines(layout: Layout) -> u16 {
    if layout == Layout::Wide { 2 } else { 0 }
}

pub(crate) fn bounded(rows: usize, least: u16, most: u16) -> u16 {
    u16::try_from(rows).unwrap_or(u16::MAX).clamp(least, most.max(least))
}

/// Whether the servers take only one line, as they do while Raft is healthy and the operator does not work with them.
pub(crate) fn are_servers_folded(model: &Model) -> bool {
    model.cluster.attention.lead != Lead::Raft && !are_servers_chosen(model)
}

pub(crate) fn are_servers_chosen(model: &Model) -> bool {
    model.place.focus.get(&Screen::Overview).is_some_and(|kind| kind.id == KindId::Servers)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn panes_fill_the_body_at_any_size() {
        for height in WHOLE.1..80 {
            for servers in [0, 1, 3, 9, 40] {
                let needs = RowCounts {
                    servers,
                    impacts: servers + 1,
                    is_raft_calm: height % 2 == 0,
                    are_servers_folded: height % 4 == 0,
                    are_events_focused: height % 3 == 0,
                    concerns: servers,
                    services: servers,
                    timeline: servers,
                    elections: 5,
                };
                let body = height - ABOVE - BELOW;
                for layout in [Layout::Narrow, Layout::Wide] {
                    let o = overview(body, layout, needs);
                    assert_eq!(o.servers + o.services + o.timeline + o.attention + o.events, body, "{o:?} {servers}");
                    let r = raft(body, layout, needs);
                    assert_eq!(r.replication + r.timeline + r.elections + r.detail, body, "{r:?} {servers}");
                }
            }
        }
    }
}

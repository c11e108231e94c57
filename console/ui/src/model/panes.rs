//! Panes and their sizes. `update` computes the number of visible rows from them and `view` draws the same sizes.

use super::Model;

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
/// Columns beside the name of a service on the Overview.
const SERVICE_FIGURES_WIDTH: usize = 8;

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

/// Row counts that determine pane heights.
#[derive(Clone, Copy, Debug)]
pub struct RowCounts {
    pub servers: usize,
    pub impacts: usize,
    pub concerns: usize,
    /// Lines of the services that are down or degraded.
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

pub fn overview(body: u16, layout: Layout, needs: RowCounts) -> Overview {
    let wide = layout == Layout::Wide;
    // Two borders, the header and the rows.
    let rows = if wide { needs.servers.max(needs.impacts) } else { needs.servers };
    let servers = bounded(rows + 3, 4, body * 2 / 5);
    let services = bounded(needs.services + 2, 3, body / 4);
    let attention = bounded(needs.concerns + 2, 3, body / 4);
    let left = body.saturating_sub(servers + services + attention);
    // The Raft screen has the timeline too, so it gets only the room that the events can spare.
    let timeline = bounded(needs.timeline + 3, 4, 8);
    let has_timeline = wide && needs.timeline > 0 && left >= timeline + RECENT_EVENTS_HEIGHT;
    let timeline = if has_timeline { timeline } else { 0 };
    Overview { servers, services, timeline, attention, events: left - timeline }
}

/// Number of services that are down or degraded in one line of the Overview.
pub fn services_across(model: &Model) -> usize {
    let name = model.cluster.services.troubled().map(|row| crate::text_width::of(&row.name)).max().unwrap_or(0);
    (usize::from(model.width.saturating_sub(2)) / (name + SERVICE_FIGURES_WIDTH)).max(1)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn panes_fill_the_body_at_any_size() {
        for height in 15..80 {
            for servers in [0, 1, 3, 9, 40] {
                let needs = RowCounts {
                    servers,
                    impacts: servers + 1,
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

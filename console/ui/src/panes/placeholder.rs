//! The text in an empty pane: why there are no rows.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use shared_i18n::t;

use crate::messages::{PollError, Source};
use crate::model::kind::ObjectKind;
use crate::model::scene::Scene;
use crate::widget::theme::Part;
use crate::widget::{put, row};

/// Draws one line in the middle of the pane.
pub(crate) fn draw(scene: Scene<'_>, area: Rect, text: &str, buf: &mut Buffer) {
    let line = row(area, area.height.saturating_sub(1) / 2);
    if line.height > 0 {
        let columns = line.width.saturating_sub(2);
        put(buf, (line.x + 1, line.y), columns, text, scene.theme.part(Part::Faint), scene.ellipsis());
    }
}

/// The text for a pane whose data have not arrived.
pub(crate) fn waiting(scene: Scene<'_>) -> String {
    let model = scene.model;
    match model.cluster.agent() {
        Some(agent) if !model.cluster.is_live() => t!("no data: waiting for {address}", address = agent.address),
        Some(agent) => t!("no data from {address} yet", address = agent.address),
        None => t!("no agent is configured").to_owned(),
    }
}

/// The text for a pane that has no nodes to show.
pub(crate) fn nodes(scene: Scene<'_>) -> String {
    if scene.model.cluster.sees_no_members() { t!("none that your token may read").to_owned() } else { waiting(scene) }
}

/// Why a list is empty: refused by the agent, still unknown, filtered out, or `none`.
pub(crate) fn reason(scene: Scene<'_>, source: Source, is_known: bool, is_filtered: bool, none: &str) -> String {
    let gets_no_token = scene.model.cluster.agent().is_some_and(|agent| !agent.gets_token());
    match (scene.model.cluster.poll_errors.get(&source), is_known) {
        (Some(PollError::Forbidden), false) if gets_no_token => {
            t!("this agent gets no token without --send-token").to_owned()
        }
        (Some(PollError::Forbidden), false) => {
            t!("this needs {permission}; p: another token", permission = source.permission())
        }
        (Some(PollError::NotOffered), false) => t!("this agent does not support it").to_owned(),
        (_, true) if is_filtered => t!("no row matches the filter").to_owned(),
        (_, true) if scene.model.cluster.may_hide_catalog() => t!("{none}, or none that your token may read", none),
        (_, true) => none.to_owned(),
        (_, false) => waiting(scene),
    }
}

impl Source {
    /// The permission that a token needs to read this endpoint.
    pub fn permission(self) -> &'static str {
        match self {
            Self::Events | Self::Identity | Self::Stats | Self::Monitor | Self::Metrics | Self::Conditions => {
                "agent:read"
            }
            Self::Leader | Self::Peers | Self::RaftConfiguration | Self::Autopilot | Self::AutopilotConfiguration => {
                "operator:read"
            }
            Self::Members | Self::WanMembers | Self::Coordinates | Self::Checks | Self::Registrations => "node:read",
            Self::Services | Self::Instances | Self::AllInstances => "service:read",
            Self::Keys | Self::KeyValue => "key:read",
            Self::Session => "session:read",
            Self::List(kind) => ObjectKind::of(kind).request.map_or("node:read", |request| request.permission),
        }
    }
}

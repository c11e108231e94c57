//! The model: the whole state of the console, in [`Cluster`], [`Activity`] and [`Place`]. `update` changes it.
//!
//! `view` draws it, `keymap` reads which keys are valid, and the loop redraws when [`Model::dirty`] is set. The model
//! uses no terminal, HTTP or clock: [`Cluster::now`] is the time of the latest message.
//!
//! Each list keeps its filter, order and selection beside its rows in [`Cluster`]. Following a link in the details
//! pushes the selected object on the trail of [`Place`], so that `esc` finds it again wherever its row has moved.

pub mod actions;
pub mod activity;
pub mod alert_settings;
pub mod consent;
pub mod dialog;
pub mod discovery;
pub mod export;
pub mod history;
pub mod kind;
pub(crate) mod node_agent;
pub(crate) mod offer;
pub mod operation;
pub mod palette;
pub mod pane_heights;
pub mod pane_layout;
pub mod place;
pub mod process;
pub mod rollout;
pub(crate) mod scene;
pub mod screens;
pub mod task;
pub mod tour;

use activity::Activity;
use operation::Operations;
use place::{Overlay, Place};
use shared_cluster::quorum::Verdict;
use shared_lists::value::Now;
use shared_time::WallTime;

use self::alert_settings::AlertSettings;
use self::kind::{ObjectKind, lists};
use self::pane_layout::{Layout, RowCounts};
use crate::cluster::Cluster;
use crate::cluster::agent::Agent;
use crate::cluster::attention::Lead;
use crate::messages::user_command::UserCommand;
use crate::messages::{Action, DemoFault, KindId, Screen, Seek, effect};
use crate::table::filter;
use crate::widget::capabilities::TerminalCapabilities;

/// Start options; constant while the console runs.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Setup {
    /// Agent addresses as displayed, in the order given. At least one.
    pub addresses: Vec<String>,
    /// Offset from UTC in seconds, for displayed times.
    pub utc_offset_s: i32,
    pub capabilities: TerminalCapabilities,
    /// Hides and disables all keys that change the cluster.
    pub read_only: bool,
    /// The cluster is the bundled demo, so its nodes may be killed.
    pub demo: bool,
    /// The model feeds a verb, and no screen is drawn.
    pub is_headless: bool,
    pub discover: effect::Discover,
    pub recording: Recording,
    pub preferences: Preferences,
}

/// The recording on disk that the console can step into.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Recording {
    #[default]
    None,
    /// A recorder runs on this machine. Its recording precedes the console's own history.
    Beside,
    /// The console shows only a recording and has no agents.
    Replay,
}

/// Settings of the configuration file.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Preferences {
    /// The mouse selects rows and opens tabs.
    pub mouse: bool,
    /// Names of keys with their actions; `None` turns a key off.
    pub keys: Vec<(String, Option<Action>)>,
    pub commands: Vec<UserCommand>,
    pub alerts: AlertSettings,
    /// The columns to show in each list.
    pub columns: Vec<(&'static ObjectKind, Vec<String>)>,
    /// The names of the clusters in the configuration file. `context` is the name of the cluster in use.
    pub contexts: Vec<String>,
    pub context: Option<String>,
    pub restart: rollout::RestartOptions,
    /// The consents at the start. [`Model::consents`] has the current ones.
    pub consents: consent::Consents,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Model {
    pub setup: Setup,
    pub width: u16,
    pub height: u16,
    pub cluster: Cluster,
    pub activity: Activity,
    /// Operations that were started here, with their progress.
    pub operations: Operations,
    pub place: Place,
    pub demo: Demo,
    pub consents: consent::Consents,
    /// Recorded messages and models for stepping back in time.
    pub history: history::History,
    /// The model at an earlier moment. While it is set, it is shown instead of this model.
    pub past: Option<Box<Model>>,
    /// The part of a recording that `past` belongs to. Without one, `past` belongs to `history`.
    pub loaded_segment: Option<Box<history::LoadedSegment>>,
    /// The last request for a part of the recording, until its result arrives.
    pub seeking: Option<Seek>,
    pub ticked_at: WallTime,
    /// Set only in the model in `past`: the moment that it shows.
    pub playhead: Option<history::Playhead>,
    /// The screen must be redrawn. The main loop clears it.
    pub dirty: bool,
}

/// The state of the bundled demo.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Demo {
    pub faults: Vec<DemoFault>,
    pub tour: tour::Tour,
    /// The node that the guided demo has selected for its current step.
    pub tour_selection: Option<String>,
}

impl Model {
    pub fn new(setup: Setup) -> Self {
        let agents =
            setup.addresses.iter().map(|address| Agent { address: address.clone(), ..Agent::default() }).collect();
        let cluster = Cluster { agents, ..Cluster::default() };
        let consents = setup.preferences.consents.clone();
        let mut model = Self { setup, cluster, consents, dirty: true, ..Self::default() };
        model.cluster.event_log.view.utc_offset_s = model.setup.utc_offset_s;
        if model.setup.demo {
            // The guide begins with a crash of the leader, which the timeline shows.
            model.place.screen = Screen::Raft;
        }
        for (kind, names) in model.setup.preferences.columns.clone() {
            // An error cannot occur here, because the names were checked when the configuration file was read.
            let _ = lists::choose_columns(&mut model, kind, &names);
        }
        model
    }

    /// The model on screen: this one, or the one at an earlier moment.
    pub fn shown(&self) -> &Self {
        self.past.as_deref().unwrap_or(self)
    }

    pub(crate) fn shown_mut(&mut self) -> &mut Self {
        if self.past.is_some() { self.past.as_deref_mut().expect("checked before") } else { self }
    }

    /// The second that the clock shows.
    pub fn second(&self) -> i64 {
        self.cluster.now.micros().div_euclid(1_000_000)
    }

    /// Whether the agent in use says that ACLs hide rows of this pane, or instances that it counts.
    pub fn is_filtered_by_acls(&self, kind: &'static ObjectKind) -> bool {
        let is_shown = |listing| (kind.depends_on)(self, listing);
        self.cluster.agent().is_some_and(|agent| agent.filtered.iter().any(is_shown))
    }

    pub fn layout(&self) -> Layout {
        pane_layout::layout(self.width, self.height)
    }

    /// The kind of the focused pane.
    pub fn focused(&self) -> &'static ObjectKind {
        let chosen = self.place.focus.get(&self.place.screen).copied();
        let has_leading_problems =
            self.place.screen == Screen::Overview && self.cluster.attention.lead == Lead::Problems;
        let chosen = chosen.or(has_leading_problems.then(|| ObjectKind::of(KindId::Attention)));
        // `KINDS` is a fixed table, with a row for each screen.
        chosen.or_else(|| ObjectKind::on(self.place.screen).next()).expect("every screen has a kind")
    }

    /// Name of the pinned node, or of the node of the selected row.
    pub fn selected_node(&self) -> Option<String> {
        self.place.pinned_node.clone().or_else(|| self.focused().node(self))
    }

    /// The time and time zone for the texts of values.
    pub fn reader_now(&self) -> Now {
        Now { at: self.cluster.now, utc_offset_s: self.setup.utc_offset_s }
    }

    /// Filter of the focused pane, if it has one.
    pub fn filter(&self) -> Option<&filter::Filter> {
        Some(&self.focused().list?.settings(self).filter)
    }

    /// Access for changes of the filter.
    pub fn filter_mut(&mut self) -> Option<&mut filter::Filter> {
        Some(&mut self.focused().list?.change(self).filter)
    }

    /// Whether keys enter text, because a dialog, the palette or a filter is open.
    pub fn is_typing(&self) -> bool {
        self.activity.dialog.is_some()
            || self.place.overlay == Overlay::Palette
            || self.place.overlay == Overlay::None && self.filter().is_some_and(|filter| filter.open)
    }

    /// Whether the Overview shows the effect of each further failure, which it does only while the cluster lacks a
    /// server.
    pub fn shows_impacts(&self) -> bool {
        let is_whole = self.cluster.servers.iter().all(|row| row.vote != Some(true) || row.up != Some(false));
        !self.cluster.impacts.is_empty() && (!is_whole || matches!(self.cluster.verdict(), Verdict::NoSpare(_)))
    }

    pub fn row_counts(&self) -> RowCounts {
        RowCounts {
            servers: self.cluster.servers.len(),
            impacts: if self.shows_impacts() { self.cluster.impacts.len() } else { 0 },
            are_servers_folded: pane_layout::are_servers_folded(self),
            are_events_focused: self.focused().id == KindId::RecentEvents,
            concerns: self.cluster.attention.rows.len(),
            services: self.cluster.services.unhealthy().count().div_ceil(pane_layout::services_across(self)),
            timeline: self.cluster.raft.timeline.recent_count(self.cluster.now),
            is_raft_calm: self.cluster.attention.lead != Lead::Raft,
            elections: self.cluster.raft.elections.len(),
        }
    }

    /// The current instruction of the guided demo, if the console shows a demo.
    pub fn tour_text(&self) -> Option<String> {
        let has_room = self.setup.demo && self.playhead.is_none() && self.layout() != Layout::Tiny;
        if has_room { self.demo.tour.text(self) } else { None }
    }

    /// Height of the screen between header and footer lines.
    pub fn body_height(&self) -> u16 {
        self.height.saturating_sub(pane_layout::ABOVE + pane_layout::BELOW + u16::from(self.tour_text().is_some()))
    }

    /// Whether one pane fills the body, because it is zoomed or the terminal is small.
    pub fn is_single(&self) -> bool {
        self.place.zoomed || self.layout() == Layout::Single
    }
}

impl Model {
    /// The time without contact after which autopilot considers a server unhealthy. Quorate servers raise the
    /// configured limit to their election timeout of three heartbeats, and further on a slow link.
    pub fn contact_limit_ms(&self) -> Option<u64> {
        let configured = self.cluster.raft.autopilot_limits?.contact_ms;
        let least = if self.cluster.members.has_quorate_servers { self.cluster.raft.election_timeout_ms } else { None };
        Some(configured.max(self.cluster.raft.widened_lease_ms().or(least).unwrap_or(0)))
    }
}

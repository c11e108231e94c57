//! The guided demo: three failures to cause, each with what to look at. It follows what the operator does.

use serde::{Deserialize, Serialize};
use shared::cluster::quorum::Verdict;
use shared::cluster::server::ServerRow;
use shared::text::t;
use shared::time::WallTime;

use super::Model;

/// How long the last line stays.
const FAREWELL_US: u64 = 60_000_000;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Tour {
    #[default]
    KillLeader,
    /// Start the killed server again.
    StartServer(String),
    CutLeaderOff,
    Reconnect,
    LoseQuorum,
    RestoreQuorum,
    Finished(WallTime),
}

impl Tour {
    /// The next step once the operator has done what this one asks for.
    pub fn next(&self, model: &Model) -> Option<Self> {
        let servers = &model.servers;
        let is_down = |server: &&ServerRow| server.up == Some(false);
        let has_leader = matches!(model.verdict(), Verdict::Ok(_) | Verdict::NoSpare(_));
        let is_whole = matches!(model.verdict(), Verdict::Ok(_)) && !servers.iter().any(|server| is_down(&server));
        let has_lost_quorum = matches!(model.verdict(), Verdict::NoQuorum { .. });
        match self {
            Self::KillLeader | Self::StartServer(_) | Self::LoseQuorum if has_lost_quorum => Some(Self::RestoreQuorum),
            Self::KillLeader if !model.demo_faults.is_empty() => Some(Self::Reconnect),
            Self::KillLeader if has_leader => {
                servers.iter().find(is_down).map(|server| Self::StartServer(server.name().to_owned()))
            }
            Self::StartServer(_) if is_whole => Some(Self::CutLeaderOff),
            Self::CutLeaderOff if !model.demo_faults.is_empty() => Some(Self::Reconnect),
            Self::Reconnect if is_whole && model.demo_faults.is_empty() => Some(Self::LoseQuorum),
            Self::RestoreQuorum if has_leader => Some(Self::Finished(model.now)),
            _ => None,
        }
    }

    /// Instruction of this step, and where its effect is visible. Fits 80 columns.
    pub fn text(&self, now: WallTime) -> Option<String> {
        Some(match self {
            Self::KillLeader => t!("Try 1 of 3: K kills the leader ★; 3 shows votes and outage").to_owned(),
            Self::StartServer(name) => t!("Try 1 of 3: the other servers go on; B on {name} starts it again", name),
            Self::CutLeaderOff => t!("Try 2 of 3: C cuts the leader ★ off; 7 compares what both sides see").to_owned(),
            Self::Reconnect => t!("Try 2 of 3: it still thinks that it leads; C on it reconnects it").to_owned(),
            Self::LoseQuorum => t!("Try 3 of 3: K on two servers: no quorum, and since when (first line)").to_owned(),
            Self::RestoreQuorum => t!("Try 3 of 3: o shows the way back without them; B starts one again").to_owned(),
            Self::Finished(at) if now.micros_since(*at) < FAREWELL_US => {
                t!("Done: nothing was lost. : finds every command, q ends the demo").to_owned()
            }
            Self::Finished(_) => return None,
        })
    }
}

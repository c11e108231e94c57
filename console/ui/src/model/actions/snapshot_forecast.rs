//! The lines that forecast the restore of a snapshot.

use shared_cluster::mark::Mark;
use shared_events::consul_server::{ConsulServer, keeps_replaced_state};
use shared_i18n::t;
use shared_text::format;

use crate::messages::forecast::{SnapshotPreview, TokenFate};
use crate::model::Model;

impl SnapshotPreview {
    pub(crate) fn lines(&self, model: &Model) -> Vec<(Mark, String)> {
        let time = self.time.map_or("?".to_owned(), |at| format::when(at, model.cluster.now, model.setup.utc_offset_s));
        let index = self.index;
        let servers = model.cluster.members.lan().filter_map(|member| ConsulServer::from_member(&member.state));
        let is_kept = servers.filter(ConsulServer::is_alive).any(|server| keeps_replaced_state(&server.member.tags));
        let text = if is_kept {
            t!(
                "Replaces all state with that of {time}, index {index}. Servers with room on their disks keep the present one for a week.",
                time,
                index
            )
        } else {
            t!("Replaces all state with that of {time}, index {index}. There is no undo.", time, index)
        };
        let mut lines = vec![(Mark::Warning, text)];
        if !self.datacenter.is_empty() && model.cluster.datacenter.as_ref() != Some(&self.datacenter) {
            let other = format::clean(&self.datacenter);
            lines.push((Mark::Failed, t!("The snapshot is from another datacenter: {other}.", other)));
        }
        lines.extend(self.token.line());
        lines.push((Mark::Warning, t!("Locks return to the sessions that held them in the snapshot.").to_owned()));
        lines
    }
}

impl TokenFate {
    fn line(&self) -> Option<(Mark, String)> {
        Some(match self {
            Self::Unused => return None,
            Self::Kept(grants) => {
                let grants = if grants.is_empty() { t!("none").to_owned() } else { grants.join(", ") };
                (
                    Mark::Good,
                    t!("The snapshot has your token, with the grants: {grants}.", grants = format::clean(&grants)),
                )
            }
            Self::Lost => {
                let text = t!(
                    "The snapshot lacks your token. It stops working, unless the servers' configuration or the primary datacenter has it: have an older one ready."
                );
                (Mark::Failed, text.to_owned())
            }
            Self::Unknown(why) => (Mark::Unknown, t!("The effect on your token is unknown: {why}", why)),
        })
    }
}

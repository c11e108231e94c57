//! The election timer and the pre-vote (Raft thesis, 9.6). When the leader is silent or dead, this server asks the
//! voters whether they would elect it, and only then has openraft begin a new term. `node` starts it.

use std::collections::BTreeSet;
use std::time::Duration;

use agent_runtime::clock;
use agent_runtime::tasks::Tasks;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use openraft::errors::RaftError;
use openraft::network::{RPCOption, RaftNetworkFactory as _, RaftNetworkV2 as _};
use openraft::raft::{VoteRequest, VoteResponse};
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};
use shared_time::Moment;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::role_changes::RoleChanges;
use super::timing::Timeouts;
use super::voting::{Voter, VoterState};
use crate::transport::client::ClientFactory;
use crate::transport::copy_probe::CopyProbe;
use crate::types::{Config, ServerId, Vote};

/// The delay between the campaigns of servers that have noticed the leader's death. They campaign in the order of their
/// IDs.
const STAGGER: Duration = Duration::from_millis(40);
/// The pause between two requests to a voter that may not have noticed the leader's death yet.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);
/// How often a server that has recovered with `peers.json` leaves an election to a voter with a longer log. The limit
/// ends the wait for a voter that cannot win.
const DEFERRALS_MAX: u32 = 10;

/// PURE: when this server campaigns next.
#[derive(Clone, Copy, Debug)]
struct Timer {
    vote: Vote,
    /// When the vote was stored. `None` if that was before this process started.
    voted_at: Option<Moment>,
    /// The beginning of the last campaign, or the start of this process.
    campaigned_at: Moment,
    jitter: Duration,
}

impl Timer {
    /// When the next campaign is due. `heard_at` is the leader's last message, and `turn` this server's time to
    /// campaign after the leader's death.
    fn due(&self, heard_at: Option<Moment>, turn: Option<Moment>, timeouts: &Timeouts) -> Moment {
        if let Some(turn) = turn.filter(|turn| *turn > self.campaigned_at) {
            return turn;
        }
        let patience = if self.vote.committed { timeouts.lease() } else { timeouts.election() };
        let expires_at = heard_at.max(self.voted_at).map(|at| at + patience);
        expires_at.unwrap_or_default().max(self.campaigned_at) + self.jitter
    }
}

enum PreVote {
    Won,
    Lost,
    /// A voter has a longer log, and this server leaves the election to it.
    Deferred,
    /// A voter is in a later term, with this vote.
    Outdated(Vote),
}

struct Candidate {
    voter: Voter,
    clients: ClientFactory,
    copy_probe: CopyProbe,
    /// Whether this server gave up its last campaign in favour of another candidate. It does not yield twice in a row,
    /// since that candidate may be unable to win.
    has_yielded: bool,
    /// Above 0 from a recovery until the first leader. A quorum of the new configuration may lack entries that the old
    /// one has committed, so the candidate hears all voters.
    deferrals_left: u32,
}

/// Runs until `end` is cancelled or Raft stops, which `observer` reports.
pub(crate) fn start(
    voter: Voter,
    clients: ClientFactory,
    copy_probe: CopyProbe,
    is_recovered: bool,
    end: CancellationToken,
    tasks: &Tasks,
) {
    let deferrals_left = if is_recovered { DEFERRALS_MAX } else { 0 };
    tasks.spawn("raft-campaign", async move {
        end.run_until_cancelled(Candidate { voter, clients, copy_probe, has_yielded: false, deferrals_left }.run())
            .await;
    });
}

impl Candidate {
    async fn run(mut self) -> Result<(), RaftError<Config>> {
        let contact = self.voter.observed.contact.clone();
        let narrowest = self.voter.observed.timing.narrowest();
        let mut rng = SmallRng::seed_from_u64(self.voter.id.0 as u64 ^ clock::now().micros());
        let mut roles = RoleChanges::new(self.voter.core.server_metrics());
        let mut timer = Timer {
            vote: self.voter.state().await?.vote,
            voted_at: None,
            campaigned_at: clock::now(),
            jitter: rng.random_range(narrowest.jitter()),
        };
        loop {
            let state = self.voter.state().await?;
            let now = clock::now();
            if state.vote != timer.vote {
                timer.vote = state.vote;
                timer.voted_at = Some(now);
            }
            if state.is_leader || contact.heard_at(state.vote.leader_id.term).is_some() {
                self.deferrals_left = 0;
            }
            let is_alone = state.membership.nodes().count() == 1;
            // A lone server sets no timer for its first election: the agent starts that election when it is ready to
            // lead.
            let awaits_root = is_alone && contact.latest().is_none();
            let is_timed = state.may_campaign && !state.is_leader && !awaits_root;
            let due = timer.due(contact.heard_at(state.vote.leader_id.term), self.turn(&state), &self.timeouts());
            if is_timed && now >= due {
                timer.campaigned_at = now;
                timer.jitter = rng.random_range(narrowest.jitter());
                self.campaign(state.vote).await?;
                continue;
            }
            // The sleep is capped, since the timeouts may narrow meanwhile and bring the campaign forward.
            let pause = due.since(now).min(narrowest.lease());
            tokio::select! {
                biased;
                changed = roles.next() => if changed.is_err() { return Ok(()) },
                () = contact.until_death() => {}
                () = sleep(pause), if is_timed => {}
            }
        }
    }

    fn timeouts(&self) -> Timeouts {
        self.voter.observed.timing.current()
    }

    /// When it is this server's turn to replace a dead leader.
    fn turn(&self, state: &VoterState) -> Option<Moment> {
        let leader = state.vote.leader_id;
        let died_at = self.voter.observed.contact.died_at(leader.term)?;
        let earlier = state.membership.voter_ids().filter(|id| *id != leader.voted_for && *id < self.voter.id);
        Some(earlier.fold(died_at, |turn, _| turn + STAGGER))
    }

    async fn campaign(&mut self, vote: Vote) -> Result<(), RaftError<Config>> {
        self.wait_for_disk().await;
        self.wait_for_rival(vote).await?;
        let Some(state) = self.still_leaderless(vote).await? else { return Ok(()) };
        let began_at = clock::now();
        let result = self.pre_vote(&state).await;
        // The voters may have become reachable only now, and the original of a copy with them.
        if matches!(result, PreVote::Won) && self.copy_probe.is_copy().await {
            return Ok(());
        }
        let may_yield = !std::mem::take(&mut self.has_yielded);
        let Some(state) = self.still_leaderless(vote).await? else { return Ok(()) };
        // Two servers that ask at once grant each other their pre-votes. The one with the higher ID yields, since a
        // split vote would cost several syncs.
        let has_rival = self.voter.granted.lock().to_lower_id >= Some(began_at);
        match result {
            PreVote::Won if has_rival && may_yield => self.has_yielded = true,
            PreVote::Won => self.voter.core.trigger().elect(false).await?,
            PreVote::Lost => {}
            PreVote::Deferred => self.deferrals_left -= 1,
            // This server adopts the voter's later term. Otherwise the server with the longest log might never be
            // elected.
            PreVote::Outdated(later) => {
                let later = Vote::new(later.leader_id.term, later.leader_id.voted_for);
                self.voter.vote(VoteRequest::new(later, state.last_log), &state).await?;
            }
        }
        Ok(())
    }

    /// Returns when the disk operation in progress has ended. A server whose disk hangs could not store its vote, and
    /// the voters would wait for it after granting its pre-vote.
    async fn wait_for_disk(&self) {
        let mut busy = self.clients.log.busy_since();
        let since = *busy.borrow();
        let _ = busy.wait_for(|current| current.is_none() || *current != since).await;
    }

    /// Gives the candidate that has just got this server's pre-vote the time to ask for the vote.
    async fn wait_for_rival(&self, vote: Vote) -> Result<(), RaftError<Config>> {
        let Some(granted_at) = self.voter.granted.lock().to_any else { return Ok(()) };
        while clock::now() < granted_at + self.timeouts().candidacy() && self.still_leaderless(vote).await?.is_some() {
            sleep(RETRY_INTERVAL).await;
        }
        Ok(())
    }

    /// Returns the current state, or `None` if this server's vote has changed from `vote` or the server has a leader
    /// again.
    async fn still_leaderless(&self, vote: Vote) -> Result<Option<VoterState>, RaftError<Config>> {
        let state = self.voter.state().await?;
        Ok((state.vote == vote && !self.voter.has_leader(&state)).then_some(state))
    }

    async fn pre_vote(&self, state: &VoterState) -> PreVote {
        let others = state.membership.voter_ids().filter(|id| *id != self.voter.id);
        let mut answers: FuturesUnordered<_> =
            others.map(|id| async move { (id, self.ask(id, state).await) }).collect();
        let mut granted = BTreeSet::from([self.voter.id]);
        let mut latest = state.vote;
        let may_defer = self.deferrals_left > 0;
        let configuration = state.membership.membership().get_joint_config();
        while !is_quorum(configuration, &granted) || (may_defer && !answers.is_empty()) {
            match answers.next().await {
                Some((id, Some(answer))) if answer.vote_granted => {
                    granted.insert(id);
                }
                Some((_, Some(answer))) if may_defer && answer.last_log_id > state.last_log => {
                    return PreVote::Deferred;
                }
                Some((_, Some(answer))) if answer.vote.leader_id.term > latest.leader_id.term => latest = answer.vote,
                Some(_) => {}
                None if latest == state.vote => return PreVote::Lost,
                None => return PreVote::Outdated(latest),
            }
        }
        PreVote::Won
    }

    /// Asks one voter for its pre-vote. `None` if it gave no answer, or if the campaign is over.
    async fn ask(&self, id: ServerId, state: &VoterState) -> Option<VoteResponse<Config>> {
        let term = state.vote.leader_id.term;
        let request = VoteRequest::new(Vote::new(term.saturating_add(1), self.voter.id), state.last_log);
        let mut client = self.clients.clone().new_client(id, state.membership.membership().get_node(&id)?).await;
        let limit = self.timeouts().answer();
        loop {
            let answer = client.pre_vote(request.clone(), RPCOption::new(limit)).await.ok()?;
            let is_death_recent = self.voter.observed.contact.died_at(term).is_some_and(|at| clock::now() < at + limit);
            if answer.vote_granted || !is_death_recent {
                return Some(answer);
            }
            sleep(RETRY_INTERVAL).await;
            self.still_leaderless(state.vote).await.ok()??;
        }
    }
}

/// Whether the granted votes are a quorum. A joint configuration has two sets of voters, and needs a majority of each.
fn is_quorum(configuration: &[BTreeSet<ServerId>], granted: &BTreeSet<ServerId>) -> bool {
    configuration.iter().all(|voters| voters.intersection(granted).count() > voters.len() / 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_campaign_is_due_after_silence_after_a_fruitless_election_and_once_after_a_death() {
        let ms = Duration::from_millis;
        let at = |time: u64| Moment::from_micros(time * 1_000);
        let timeouts = Timeouts { heartbeat: ms(100), round_trip: ms(0), sync: ms(1_000) };
        let vote = Vote::new_committed(1, ServerId(1));
        let started = Timer { vote, voted_at: None, campaigned_at: at(1_000), jitter: ms(300) };
        assert_eq!(started.due(None, None, &timeouts), at(1_300));
        assert_eq!(started.due(Some(at(5_000)), None, &timeouts), at(5_900));
        assert_eq!(started.due(None, Some(at(5_040)), &timeouts), at(5_040));
        let refused = Timer { campaigned_at: at(5_040), ..started };
        assert_eq!(refused.due(None, Some(at(5_040)), &timeouts), at(5_340));
        let voted = Timer { vote: Vote::new(2, ServerId(2)), voted_at: Some(at(6_000)), ..started };
        assert_eq!(voted.due(None, None, &timeouts), at(8_600));
    }

    #[test]
    fn a_joint_configuration_needs_both_majorities() {
        let ids = |ids: &[u128]| ids.iter().copied().map(ServerId).collect::<BTreeSet<_>>();
        let joint = [ids(&[1, 2, 3]), ids(&[1, 2, 3, 4])];
        assert!(is_quorum(&joint[..1], &ids(&[1, 2])));
        assert!(!is_quorum(&joint, &ids(&[1, 2, 9])));
        assert!(is_quorum(&joint, &ids(&[1, 2, 4])));
    }
}

//! Decides whether new servers with the settings of the running ones would form a cluster. Both the rehearsal and the
//! migration use it.

use console_client::base::member_status::ALIVE;
use shared_api::agent::AgentMember;
use shared_api::operator::RaftServer;
use shared_events::consul_server::ServerTags;
use shared_i18n::t;
use shared_snapshot::trial::{Predecessor, Trial, expected_servers};

use crate::findings::is_server;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unfit {
    #[error("{}", t!("{node} is no voter that follows the leader: wait for it, or remove it from Raft", node = .0))]
    Unhealthy(String),
    #[error("{}", t!("{node} has leave_on_terminate, so the leader would write on without it: set it to false, and run console restart", node = .0))]
    LeavesOnTerminate(String),
    #[error("{}", t!("the {count} new servers would not form one cluster, since they expect these numbers: {expected}. Add the missing servers, or set bootstrap_expect = {count} on each and run console restart", count = .count, expected = .expected))]
    Expect { count: usize, expected: String },
}

/// Returns the facts that a trial start checks its own configuration against.
pub fn plan(peers: &[RaftServer], members: &[AgentMember]) -> Result<Trial, Unfit> {
    let alive: Vec<_> = members.iter().filter(|member| is_server(member) && member.status == ALIVE).collect();
    let is_alive = |node: &str| alive.iter().any(|member| member.name == node);
    let is_voter = |node: &str| peers.iter().any(|peer| peer.node == node && peer.voter);
    let mut nodes = peers.iter().map(|peer| &peer.node).chain(alive.iter().map(|member| &member.name));
    if let Some(node) = nodes.find(|node| !is_alive(node) || !is_voter(node)) {
        return Err(Unfit::Unhealthy(node.clone()));
    }
    let count = peers.len();
    let predecessors: Vec<_> = alive.iter().map(|member| predecessor(member, count)).collect();
    let forms_one_cluster = match predecessors.iter().filter(|server| server.expect == 1).count() {
        0 => predecessors.iter().all(|server| server.expect <= count && server.expect == predecessors[0].expect),
        // One server with `bootstrap_expect = 1` leads at once and adds the others, so they form one cluster.
        1 => true,
        _ => false,
    };
    if !forms_one_cluster {
        let mut expected: Vec<_> = predecessors.iter().map(|it| format!("{} {}", it.node, it.expect)).collect();
        expected.sort();
        return Err(Unfit::Expect { count, expected: expected.join(", ") });
    }
    let datacenter = alive.iter().find_map(|member| member.tags.get("dc")).cloned().unwrap_or_default();
    let has_acls = alive.iter().any(|member| member.tags.get("acls").is_some_and(|mode| mode != "0"));
    Ok(Trial { datacenter, predecessors, has_acls })
}

fn predecessor(member: &AgentMember, count: usize) -> Predecessor {
    let tags = ServerTags::parse(&member.tags);
    let expect = tags.map_or(count, |tags| expected_servers(tags.is_bootstrap, tags.expect as usize, count));
    Predecessor { node: member.name.clone(), id: member.tags.get("id").cloned(), expect }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn servers(expects: &[u8]) -> (Vec<RaftServer>, Vec<AgentMember>) {
        let server = |(at, expect): (usize, &u8)| {
            let name = format!("n{at}");
            let tags = [
                ("role", "consul"),
                ("dc", "fra"),
                ("port", "8300"),
                ("vsn", "2"),
                ("build", "1.8.7:"),
                ("expect", &expect.to_string()),
            ];
            let tags = tags.map(|(tag, value)| (tag.to_owned(), value.to_owned())).into();
            let peer = RaftServer { node: name.clone(), voter: true, ..RaftServer::default() };
            (peer, AgentMember { name, tags, status: ALIVE, ..AgentMember::default() })
        };
        expects.iter().enumerate().map(server).unzip()
    }

    #[test]
    fn the_servers_must_expect_one_number_that_they_reach() {
        let forms = |expects: &[u8]| {
            let (peers, members) = servers(expects);
            plan(&peers, &members).is_ok()
        };
        assert_eq!([&[3, 3, 3][..], &[0, 3, 0], &[3; 5], &[1, 0, 0]].map(forms), [true; 4]);
        assert_eq!([&[5, 5, 5][..], &[3, 3, 2], &[3, 3, 3, 0, 0], &[1, 1, 0]].map(forms), [false; 4]);
    }

    #[test]
    fn each_server_must_be_alive_and_vote() {
        let unhealthy = Err(Unfit::Unhealthy("n2".to_owned()));
        let (mut peers, members) = servers(&[0; 3]);
        assert_eq!(plan(&peers[..2], &members), unhealthy);
        assert_eq!(plan(&peers, &members[..2]), unhealthy);
        peers[2].voter = false;
        assert_eq!(plan(&peers, &members), unhealthy);
    }
}

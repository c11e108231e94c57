//! One address before several agents: to whom its responses are attributed, and where a change arrives.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use agent_simulator::simulate;
use console_platform::executor::Executor;
use console_ui::messages::change_request::Response;
use console_ui::messages::connection::{AgentId, Destination, Route};
use console_ui::messages::node_agent::{NodeAgent, Purpose, Way, WayError};
use console_ui::messages::polled::Polled;
use console_ui::messages::{Effect, Msg, Source};
use shared_cluster::change_request::ChangeRequest;

use crate::fake_agent::{FakeAgent, Reply, TestClient, agent_self, hashicorp, status};
use crate::pty::run_without_terminal;

const NODES: [&str; 3] = ["srv-1", "srv-2", "srv-3"];

/// The address of each agent on its own host.
const LISTENER: &str = "127.0.0.1:8500";

#[derive(Clone, Copy, PartialEq)]
enum Agents {
    /// Quorate agents, which refuse a request that names another node.
    Quorate,
    HashiCorp,
    /// A HashiCorp agent that listens at the address itself, without a balancer.
    Direct,
}

/// Starts a fake round-robin balancer in front of these nodes. Also returns the list of the nodes that have left.
fn balancer(nodes: &'static [&str], agents: Agents) -> (FakeAgent, Arc<Mutex<Vec<&'static str>>>) {
    let left = Arc::new(Mutex::new(Vec::new()));
    let turn = AtomicUsize::new(0);
    let fake = FakeAgent::new({
        let left = left.clone();
        move |request| {
            let node = || nodes[turn.fetch_add(1, Ordering::Relaxed) % nodes.len()];
            let (node, path) = match request.path().strip_prefix("/v1/node/").and_then(|rest| rest.split_once('/')) {
                Some(_) if agents != Agents::Quorate => return status(404, ""),
                Some((named, path)) => match node() {
                    node if node == named => (node, path),
                    _ => return status(421, ""),
                },
                None => (node(), request.path().trim_start_matches("/v1/")),
            };
            match path {
                "agent/self" => agent_self(node, node, if agents == Agents::Direct { &request.host } else { LISTENER }),
                "agent/leave" => {
                    left.lock().expect("no thread panicked").push(node);
                    status(200, "")
                }
                _ => hashicorp(request),
            }
        }
    });
    (fake, left)
}

#[test]
fn a_leave_arrives_at_its_node_or_nowhere() {
    simulate!();
    Executor::new().expect("a runtime").block_on(async {
        for (nodes, agents, refusal) in [
            (&NODES[..], Agents::Quorate, None),
            (&NODES[1..2], Agents::Direct, None),
            (&NODES[..], Agents::HashiCorp, Some("proxy")),
            // A balancer with one active agent cannot be told from a tunnel.
            (&NODES[1..2], Agents::HashiCorp, Some("proxy")),
            (&NODES[..1], Agents::Quorate, Some("is not the agent of srv-2")),
        ] {
            let (fake, left) = balancer(nodes, agents);
            let in_use = FakeAgent::new(hashicorp);
            let mut client = TestClient::new(&[&in_use.address]);
            let to = Destination { agent: AgentId(0), address: Some(fake.address.clone()) };
            let request = ChangeRequest::Leave { lose_quorum: false };
            client.client.perform(Effect::Send { id: 0, to, node: Some("srv-2".into()), request });
            let answered =
                |msg: &Msg| if let Msg::Answered { response, .. } = msg { Some(response.clone()) } else { None };
            let response = client.wait_for("the response", answered).await;
            let left = left.lock().expect("no thread panicked").clone();
            match refusal {
                None => assert_eq!(left, ["srv-2"], "{response:?}"),
                Some(text) => {
                    assert!(matches!(&response, Response::NotSent(why) if why.contains(text)), "{response:?}");
                    assert!(left.is_empty(), "{left:?}");
                }
            }
        }
    });
}

#[test]
fn a_search_ends_at_the_first_way_that_leads_to_its_node() {
    simulate!();
    Executor::new().expect("a runtime").block_on(async {
        let (other, _) = balancer(&NODES[..1], Agents::Direct);
        let (tunnel, _) = balancer(&NODES[1..2], Agents::HashiCorp);
        let (own, _) = balancer(&NODES[1..2], Agents::Direct);
        let ways = [&other, &tunnel, &own].map(|fake| Way { address: fake.address.clone(), is_accepted: true });
        let mut client = TestClient::new(&[&other.address]);
        let mut search = async |purpose, datacenter: &str| {
            let datacenter = Some(datacenter.to_owned());
            let target = NodeAgent {
                like: AgentId(0),
                node: "srv-2".into(),
                datacenter,
                purpose,
                ways: ways.to_vec(),
                accepts_proof: false,
            };
            client.client.perform(Effect::Reach(vec![target]));
            let reached = |msg: &Msg| if let Msg::Reached { result, .. } = msg { Some(result.clone()) } else { None };
            client.wait_for("the result", reached).await
        };
        assert_eq!(search(Purpose::Change, "dc1").await, Ok(own.address.clone()));
        assert_eq!(search(Purpose::Read, "dc1").await, Ok(tunnel.address.clone()));
        let attempts = search(Purpose::Change, "far").await.expect_err("the name is taken in both datacenters");
        let errors: Vec<WayError> = attempts.into_iter().map(|attempt| attempt.error).collect();
        assert_eq!(
            errors,
            [WayError::OtherAgent("srv-1".into()), WayError::Proxy, WayError::OtherAgent("srv-2.dc1".into())]
        );
    });
}

#[test]
fn behind_a_balancer_a_raft_state_is_attributed_to_its_node_and_no_log_is_read() {
    simulate!();
    Executor::new().expect("a runtime").block_on(async {
        let (fake, _) = balancer(&NODES, Agents::HashiCorp);
        let mut client = TestClient::new(&[&fake.address]);
        client.wait_for_denied(Source::Monitor).await;
        let address = format!("{}#srv-3", fake.address);
        client.client.perform(Effect::Connect {
            agent: AgentId(1),
            like: AgentId(0),
            address,
            with_token: false,
            proven_name: None,
        });
        for _ in 0..3 {
            let stats = |msg: &Msg| match msg {
                Msg::Polled { agent, polled: Polled::Stats(stats), .. } => Some((*agent, stats["term"].clone())),
                _ => None,
            };
            assert_eq!(client.wait_for("a Raft state", stats).await, (AgentId(1), "srv-3".to_owned()));
        }
        assert_eq!(fake.request_count("/v1/agent/monitor"), 0);
    });
}

#[test]
fn a_proxy_that_fails_over_is_a_balancer_from_then_on() {
    simulate!();
    Executor::new().expect("a runtime").block_on(async {
        let has_failed_over = Arc::new(AtomicBool::new(false));
        let flag = has_failed_over.clone();
        let fake = FakeAgent::new(move |request| match request.path() {
            "/v1/agent/self" => agent_self(NODES[usize::from(flag.load(Ordering::Relaxed))], "2", LISTENER),
            _ => hashicorp(request),
        });
        let mut client = TestClient::new(&[&fake.address]);
        let route = |msg: &Msg| if let Msg::Route { route, .. } = msg { Some(route.clone()) } else { None };
        assert_eq!(client.wait_for("the route", route).await, Route::Proxy);
        has_failed_over.store(true, Ordering::Relaxed);
        assert_eq!(client.wait_for("the route", route).await, Route::Balancer(["srv-1".into(), "srv-2".into()].into()));
    });
}

#[test]
fn status_outlasts_a_balancer_that_has_not_noticed_a_dead_agent_yet() {
    simulate!();
    let has_noticed = AtomicBool::new(false);
    let fake = FakeAgent::new(move |request| match request.path() {
        "/v1/agent/events" if !has_noticed.swap(true, Ordering::Relaxed) => status(503, "<html>"),
        // Send an empty log. The usual one has a won election, which would name the leader if it arrived before
        // `status` prints.
        "/v1/agent/monitor" => Reply::OpenStream(String::new()),
        _ => hashicorp(request),
    });
    let (_, text) = run_without_terminal(&[], &["status", "--no-discover", "--addr", &fake.address]);
    assert!(text.contains("leader  127.0.9.1:8300"), "{text}");
}

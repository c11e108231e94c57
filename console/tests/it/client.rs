//! The client, with agents that hang, break connections, refuse requests or are no agents.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use agent_simulator::simulate;
use console_client::base::settings::QUEUE_CAPACITY;
use console_ui::messages::connection::{AgentId, AgentKind, ConnectionError, ConnectionState};
use console_ui::messages::polled::Polled;
use console_ui::messages::{Effect, Msg, PollError, Source, StreamFrame};
use shared_events::Level;
use tokio::runtime::Runtime;
use tokio::sync::Notify;
use tokio::time::timeout;

use crate::fake_agent::{FakeAgent, PATIENCE, Reply, TLS_HELLO, TestClient, event, hashicorp, json, status};

const AGENT: AgentId = AgentId(0);

fn leader_confirmed(seq: u64) -> String {
    event(seq, "raft", "\"Type\":\"leader-confirmed\",\"Term\":2")
}

/// How the client classifies an agent that gives this reply to every request.
fn failure_for(reply: Reply) -> impl Future<Output = ConnectionError> {
    let fake = FakeAgent::new(move |_| reply.clone());
    async move { TestClient::new(&[&fake.address]).wait_for_lost().await.1 }
}

const SNAPSHOT_END: &str = "event: snapshot-end\ndata: {}\n\n";

#[test]
fn broken_stream_resumes_after_the_last_event() {
    simulate!();
    Runtime::new().expect("a runtime").block_on(async {
        let snapshot = format!("{}{SNAPSHOT_END}{}: alive\n\n", leader_confirmed(1), leader_confirmed(2));
        let fake = FakeAgent::new(move |request| match (request.path(), &request.last_event_id) {
            ("/v1/agent/events", None) => Reply::ClosedStream(snapshot.clone()),
            ("/v1/agent/events", Some(_)) => Reply::OpenStream(leader_confirmed(3)),
            _ => status(404, ""),
        });
        let mut client = TestClient::new(&[&fake.address]);
        client
            .wait_for_link("a Quorate agent", |link| *link == ConnectionState::Live { kind: AgentKind::Quorate })
            .await;
        let is_end = |msg: &Msg| matches!(msg, Msg::Frame { frame: StreamFrame::SnapshotEnd, .. }).then_some(());
        client
            .wait_for("the end of the snapshot", |msg| {
                assert!(!matches!(msg, Msg::Frame { frame: StreamFrame::Reset { .. }, .. }));
                is_end(msg)
            })
            .await;
        assert_eq!(client.wait_for_lost().await, (AGENT, ConnectionError::Ended));
        let begins = |msg: &Msg| matches!(msg, Msg::Frame { frame: StreamFrame::SnapshotBegin, .. });
        let seq = client
            .wait_for("the event after it", |msg| {
                assert!(!begins(msg), "a resumed stream sends no snapshot");
                match msg {
                    Msg::Event { event, .. } if event.id.seq > 2 => Some(event.id.seq),
                    _ => None,
                }
            })
            .await;
        assert_eq!(seq, 3);
        let resumed: Vec<_> = fake.stream_requests().into_iter().map(|request| request.last_event_id).collect();
        assert_eq!(resumed, [None, Some("ab-2".to_owned())]);
    });
}

#[test]
fn lagging_stream_resumes_before_the_dropped_events() {
    simulate!();
    Runtime::new().expect("a runtime").block_on(async {
        let lagged = "id: ab-8\nevent: lagged\ndata: {\"Missed\":6}\n\n";
        let first =
            format!("{}{SNAPSHOT_END}{}{lagged}{}", leader_confirmed(1), leader_confirmed(2), leader_confirmed(9));
        let fake = FakeAgent::new(move |request| match (request.path(), request.last_event_id.as_deref()) {
            ("/v1/agent/events", None) => Reply::OpenStream(first.clone()),
            ("/v1/agent/events", Some("ab-2")) => Reply::OpenStream(leader_confirmed(3)),
            _ => status(404, ""),
        });
        let next = |msg: &Msg| match msg {
            Msg::Event { event, .. } => Some(event.id.seq).filter(|seq| *seq > 2),
            _ => None,
        };
        assert_eq!(TestClient::new(&[&fake.address]).wait_for("the event after the second", next).await, 3);
    });
}

#[test]
fn incomplete_snapshot_is_requested_again() {
    simulate!();
    Runtime::new().expect("a runtime").block_on(async {
        let fake = FakeAgent::new(|request| match request.path() {
            "/v1/agent/events" => Reply::ClosedStream(leader_confirmed(1)),
            _ => status(404, ""),
        });
        let mut client = TestClient::new(&[&fake.address]);
        for _ in 0..2 {
            let begins = |msg: &Msg| matches!(msg, Msg::Frame { frame: StreamFrame::SnapshotBegin, .. }).then_some(());
            client.wait_for("the start of a snapshot", begins).await;
            assert_eq!(client.wait_for_lost().await.1, ConnectionError::Ended);
            client.client.perform(Effect::PollNow(AGENT));
        }
        assert!(fake.stream_requests().iter().all(|request| request.last_event_id.is_none()));
    });
}

#[test]
fn unknown_events_are_skipped_and_framing_is_reported() {
    simulate!();
    Runtime::new().expect("a runtime").block_on(async {
        let text = format!(
            "{}event: raft\ndata: {{nonsense\n\n{}event: lagged\ndata: {{\"Missed\":7}}\n\nevent: reset\ndata: \
             {{\"Reason\":\"restarted\"}}\n\n{}",
            event(1, "weather", "\"Type\":\"rain\""),
            event(2, "raft", "\"Type\":\"not-yet-known\""),
            leader_confirmed(3)
        );
        let fake = FakeAgent::new(move |request| match request.path() {
            "/v1/agent/events" => Reply::OpenStream(text.clone()),
            _ => status(404, ""),
        });
        let mut client = TestClient::new(&[&fake.address]);
        let mut frames = Vec::new();
        client
            .wait_for("the known event", |msg| {
                if let Msg::Frame { frame, .. } = msg {
                    frames.push(frame.clone());
                }
                matches!(msg, Msg::Event { event, .. } if event.id.seq == 3).then_some(())
            })
            .await;
        let reset = StreamFrame::Reset { reason: "restarted".to_owned() };
        assert_eq!(frames, [StreamFrame::SnapshotBegin, StreamFrame::Lagged { missed: 7 }, reset]);
    });
}

#[test]
fn log_lines_about_own_requests_are_hidden() {
    simulate!();
    Runtime::new().expect("a runtime").block_on(async {
        let line = |seq: u64, message: &str| {
            let rest =
                format!("\"Type\":\"line\",\"Level\":\"DEBUG\",\"Logger\":\"agent.http\",\"Message\":\"{message}\"");
            event(seq, "log", &rest)
        };
        let text = [
            line(1, "Request finished: method=GET url=/v1/agent/events?kind=log from=x latency=1ms"),
            line(2, "Request finished: method=GET url=/v1/health/state/any?stale from=x latency=1ms"),
            line(
                3,
                "Request error: method=GET url=/v1/operator/raft/configuration from=x error=\\\"Permission denied\\\"",
            ),
            line(4, "Request finished: method=PUT url=/v1/kv/a from=x latency=1ms"),
        ]
        .concat();
        let fake = FakeAgent::new(move |request| match request.path() {
            "/v1/agent/events" => Reply::OpenStream(text.clone()),
            _ => status(404, ""),
        });
        let mut client = TestClient::new(&[&fake.address]);
        let seq = |msg: &Msg| match msg {
            Msg::Event { event, .. } => Some(event.id.seq),
            _ => None,
        };
        assert_eq!(client.wait_for("a line about another request", seq).await, 4);
    });
}

#[test]
fn new_log_level_reopens_the_stream() {
    simulate!();
    Runtime::new().expect("a runtime").block_on(async {
        let fake = FakeAgent::new(|request| match request.path() {
            "/v1/agent/events" => Reply::OpenStream(format!("{}{SNAPSHOT_END}", leader_confirmed(1))),
            _ => status(404, ""),
        });
        let mut client = TestClient::new(&[&fake.address]);
        let is_end = |msg: &Msg| matches!(msg, Msg::Frame { frame: StreamFrame::SnapshotEnd, .. }).then_some(());
        client.wait_for("the end of the snapshot", is_end).await;
        client.client.perform(Effect::LogLevel(Level::Debug));
        client.wait_for("the reopened stream", is_end).await;
        let streams = fake.stream_requests();
        assert!(streams[0].target.contains("level=info") && streams[1].target.contains("level=debug"), "{streams:?}");
    });
}

#[test]
fn hanging_agent_is_detected_before_the_stream_times_out() {
    simulate!();
    Runtime::new().expect("a runtime").block_on(async {
        let fake = FakeAgent::new(|request| match request.path() {
            "/v1/agent/events" => Reply::OpenStream(format!("{}{SNAPSHOT_END}", leader_confirmed(1))),
            _ => Reply::Silence,
        });
        let mut client = TestClient::new(&[&fake.address]);
        client.wait_for_link("a Quorate agent", |link| matches!(link, ConnectionState::Live { .. })).await;
        // The ping must detect the hanging agent, since the timeout of the stream is longer than this test waits.
        assert_eq!(client.wait_for_lost().await, (AGENT, ConnectionError::TimedOut));
    });
}

#[test]
fn connection_errors_are_classified() {
    simulate!();
    Runtime::new().expect("a runtime").block_on(async {
        assert_eq!(TestClient::new(&["127.0.0.1:1"]).wait_for_lost().await.1, ConnectionError::Refused);
        assert_eq!(failure_for(Reply::Silence).await, ConnectionError::TimedOut);
        assert_eq!(failure_for(status(403, "Permission denied")).await, ConnectionError::Forbidden);
        // A TLS alert: fatal, unexpected message.
        assert_eq!(failure_for(Reply::Raw(b"\x15\x03\x01\x00\x02\x02\x0a")).await, ConnectionError::TlsExpected);
        let go = "Client sent an HTTP request to an HTTPS server.\n";
        assert_eq!(failure_for(status(400, go)).await, ConnectionError::TlsExpected);
        assert_eq!(failure_for(Reply::Raw(b"SSH-2.0-OpenSSH_9\r\n")).await, not_an_agent("it does not speak HTTP"));
        let page = Reply::Full(404, "server: nginx\r\n", "<html>no such page</html>".to_owned());
        assert_eq!(failure_for(page).await, not_an_agent("nginx returned 404"));
        assert_eq!(
            failure_for(status(404, "404 page not found\n")).await,
            not_an_agent("it returned 404 page not found")
        );
        assert!(matches!(failure_for(json("{\"a\":1}")).await, ConnectionError::NotAnAgent(_)));
        assert!(matches!(failure_for(status(500, "No cluster leader")).await, ConnectionError::Other(_)));
        assert_eq!(failure_for(Reply::Reset).await, ConnectionError::Ended);
    });
}

#[test]
fn next_attempt_reports_the_last_failure() {
    simulate!();
    Runtime::new().expect("a runtime").block_on(async {
        let fake = FakeAgent::new(|_| Reply::Reset);
        let mut client = TestClient::new(&[&fake.address]);
        let connecting = |msg: &Msg| match msg {
            Msg::Connection { state: ConnectionState::Connecting { attempt, after }, .. } => {
                Some((*attempt, after.clone()))
            }
            _ => None,
        };
        assert_eq!(client.wait_for("the first attempt", connecting).await, (0, None));
        assert_eq!(client.wait_for("the second attempt", connecting).await, (1, Some(ConnectionError::Ended)));
    });
}

#[test]
fn tls_server_that_closes_the_connection_is_recognised() {
    simulate!();
    Runtime::new().expect("a runtime").block_on(async {
        // The start of a TLS ServerHello.
        let fake = FakeAgent::new(|request| match request.path() {
            TLS_HELLO => Reply::Raw(b"\x16\x03\x03\x00\x31\x02"),
            _ => Reply::Reset,
        });
        assert_eq!(TestClient::new(&[&fake.address]).wait_for_lost().await.1, ConnectionError::TlsExpected);
    });
}

fn not_an_agent(reason: &str) -> ConnectionError {
    ConnectionError::NotAnAgent(reason.to_owned())
}

#[test]
fn hashicorp_agent_is_polled() {
    simulate!();
    Runtime::new().expect("a runtime").block_on(async {
        let fake = FakeAgent::new(hashicorp);
        let mut client = TestClient::new(&[&fake.address]);
        client
            .wait_for_link("a HashiCorp agent", |link| *link == ConnectionState::Live { kind: AgentKind::HashiCorp })
            .await;
        let identity = client.wait_for_polled("identity", |polled| match polled {
            Polled::Identity(identity) => Some(identity.clone()),
            _ => None,
        });
        let identity = identity.await;
        assert_eq!((identity.node.as_str(), identity.address.as_str(), identity.server), ("srv-1", "127.0.9.1", true));
        let mut missing =
            vec!["term 2", "leader", "no members", "unhealthy", "no checks", "one peer", "a line", "denied"];
        client
            .wait_for("data of every endpoint", |msg| {
                let received = match msg {
                    Msg::Polled { polled, .. } => match polled {
                        Polled::Stats(stats) if stats["term"] == "2" => "term 2",
                        Polled::Leader(Some(_)) => "leader",
                        Polled::Members(members) if members.is_empty() => "no members",
                        Polled::Autopilot(health) if !health.healthy => "unhealthy",
                        Polled::CheckRows(checks) if checks.is_empty() => "no checks",
                        Polled::Peers(peers) if peers.len() == 1 => "one peer",
                        Polled::MonitorLine(line) if line == "T [INFO]  agent: hello" => "a line",
                        _ => "",
                    },
                    Msg::PollFailed { source: Source::RaftConfiguration, error: PollError::Forbidden, .. } => "denied",
                    _ => "",
                };
                assert!(!format!("{msg:?}").contains("Request finished"), "lines about own requests are hidden");
                missing.retain(|name| *name != received);
                missing.is_empty().then_some(())
            })
            .await;
    });
}

#[test]
fn raft_configuration_is_read_when_a_server_leaves() {
    simulate!();
    Runtime::new().expect("a runtime").block_on(async {
        let member_status = Arc::new(AtomicU8::new(1));
        let served = Arc::clone(&member_status);
        let fake = FakeAgent::new(move |request| match request.path() {
            "/v1/operator/raft/configuration" => json(r#"{"Servers":[],"Index":1}"#),
            "/v1/agent/members" => json(&format!(
                r#"[{{"Name":"a","Addr":"127.0.9.1","Port":8301,"Status":{},
                    "Tags":{{"role":"consul","port":"8300","vsn":"2","build":"1.8.7:"}},
                    "ProtocolMin":1,"ProtocolMax":5,"ProtocolCur":2,"DelegateMin":2,"DelegateMax":5,"DelegateCur":4}}]"#,
                served.load(Ordering::Relaxed)
            )),
            _ => hashicorp(request),
        });
        let mut client = TestClient::with_periods(&[&fake.address], [(Source::RaftConfiguration, 100 * PATIENCE)].into());
        let is_configuration = |polled: &Polled| matches!(polled, Polled::RaftConfiguration(_)).then_some(());
        client.wait_for_polled("the configuration", is_configuration).await;
        client.wait_for_polled("members", |polled| matches!(polled, Polled::Members(_)).then_some(())).await;
        member_status.store(3, Ordering::Relaxed);
        client.wait_for_polled("the configuration again", is_configuration).await;
    });
}

#[test]
fn unsupported_endpoint_is_requested_once() {
    simulate!();
    Runtime::new().expect("a runtime").block_on(async {
        let fake = FakeAgent::new(|request| match request.path() {
            "/v1/operator/autopilot/health" => status(404, ""),
            _ => hashicorp(request),
        });
        let mut client = TestClient::new(&[&fake.address]);
        assert_eq!(client.wait_for_denied(Source::Autopilot).await, PollError::NotOffered);
        for _ in 0..3 {
            client.client.perform(Effect::PollNow(AGENT));
            client.wait_for_polled("members", |polled| matches!(polled, Polled::Members(_)).then_some(())).await;
        }
        assert_eq!(fake.request_count("/v1/operator/autopilot/health"), 1);
    });
}

#[test]
fn failure_of_one_endpoint_does_not_end_the_connection() {
    simulate!();
    Runtime::new().expect("a runtime").block_on(async {
        let fake = FakeAgent::new(|request| match request.path() {
            "/v1/status/leader" => status(500, "No known Consul servers"),
            "/v1/health/state/any" => Reply::Reset,
            _ => hashicorp(request),
        });
        let mut client = TestClient::new(&[&fake.address]);
        assert_eq!(client.wait_for_denied(Source::Leader).await, PollError::Failed);
        assert_eq!(client.wait_for_denied(Source::Checks).await, PollError::Failed);
        client.wait_for_polled("members", |polled| matches!(polled, Polled::Members(_)).then_some(())).await;
        assert!(!client.log.iter().any(|msg| msg.contains("Lost")), "{}", client.log.join("\n"));
    });
}

#[test]
fn another_agent_is_used_until_the_operator_switches_back() {
    simulate!();
    Runtime::new().expect("a runtime").block_on(async {
        let fake = FakeAgent::new(hashicorp);
        let mut client = TestClient::new(&["127.0.0.1:1", &fake.address]);
        assert_eq!(client.wait_for_lost().await, (AGENT, ConnectionError::Refused));
        let is_live = |link: &ConnectionState| matches!(link, ConnectionState::Live { .. });
        assert_eq!(client.wait_for_link("the second agent", is_live).await, AgentId(1));
        assert_eq!(client.wait_for_link("the idle first agent", |link| *link == ConnectionState::Idle).await, AGENT);
        client.client.perform(Effect::Attach(AGENT));
        assert_eq!(
            client.wait_for_link("the idle second agent", |link| *link == ConnectionState::Idle).await,
            AgentId(1)
        );
        assert_eq!(client.wait_for_lost().await, (AGENT, ConnectionError::Refused));
        assert_eq!(client.wait_for_link("the second agent again", is_live).await, AgentId(1));
    });
}

#[test]
fn stream_is_closed_when_nobody_reads_its_messages() {
    simulate!();
    Runtime::new().expect("a runtime").block_on(async {
        let flood = leader_confirmed(1).repeat(64);
        let closed = Arc::new(Notify::new());
        let notifier = closed.clone();
        let fake = FakeAgent::new(move |request| match request.path() {
            "/v1/agent/events" => Reply::Flood(flood.clone(), notifier.clone()),
            _ => status(404, ""),
        });
        let mut client = TestClient::new(&[&fake.address]);
        client.wait_for_link("a Quorate agent", |link| matches!(link, ConnectionState::Live { .. })).await;
        // Reads no message until the client has closed the connection.
        timeout(PATIENCE, closed.notified()).await.expect("the client closes the stream");
        assert_eq!(client.messages.len(), QUEUE_CAPACITY);
        let (_, error) = client.wait_for_lost().await;
        assert!(matches!(&error, ConnectionError::Other(why) if why.contains("faster than this console")), "{error:?}");
    });
}

#[test]
fn elections_of_a_hashicorp_server_that_is_not_in_use_are_read() {
    simulate!();
    Runtime::new().expect("a runtime").block_on(async {
        let first = FakeAgent::new(hashicorp);
        let second = FakeAgent::new(hashicorp);
        let mut client = TestClient::new(&[&first.address, &second.address]);
        let other = AgentId(1);
        let is_observed = |link: &ConnectionState| *link == ConnectionState::Observed { kind: AgentKind::HashiCorp };
        assert_eq!(client.wait_for_link("the other agent", is_observed).await, other);
        let line = client.wait_for("a line of its log", |msg| match msg {
            Msg::Polled { agent, polled: Polled::MonitorLine(line), .. } if *agent == other => Some(line.clone()),
            _ => None,
        });
        assert_eq!(line.await, "T [INFO]  agent.server.raft: election won: tally=2");
    });
}

#[test]
fn agent_that_is_added_later_is_observed_also_after_a_disconnection() {
    simulate!();
    Runtime::new().expect("a runtime").block_on(async {
        let first = FakeAgent::new(hashicorp);
        let second = FakeAgent::new(hashicorp);
        let mut client = TestClient::new(&[&first.address]);
        let agent = AgentId(1);
        // Count the senders of messages, because each connector holds one until it ends.
        let senders = client.messages.sender_strong_count();
        for what in ["the added agent", "the agent that has returned"] {
            let address = second.address.clone();
            client.client.perform(Effect::Connect {
                agent,
                like: AGENT,
                address,
                with_token: false,
                proven_name: None,
            });
            let is_observed = |link: &ConnectionState| matches!(link, ConnectionState::Observed { .. });
            assert_eq!(client.wait_for_link(what, is_observed).await, agent);
            assert_eq!(client.client.perform(Effect::Disconnect(agent)), None);
            let ended = async {
                while client.messages.sender_strong_count() > senders {
                    tokio::time::sleep(std::time::Duration::from_millis(1)).await;
                }
            };
            tokio::time::timeout(std::time::Duration::from_secs(60), ended).await.expect("the connector ends");
        }
    });
}

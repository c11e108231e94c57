//! `console status`: quorum, leader and members, once, for scripts.
//!
//! Feeds the responses to the same model as the screen, so that both reach the same verdict.

use std::fmt::Write;

use color_eyre::eyre::{Result, WrapErr, bail};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use shared::cluster::member::status_word;
use shared::cluster::quorum::{Quorum, Verdict};
use shared::format;
use shared::http::{Client, Error, Settings};

use crate::client::{REQUEST_TIMEOUT, parse_election_timeout, parse_identity, parse_raft_stats};
use crate::clock;
use crate::connection::{AgentId, AgentKind, ConnectionState};
use crate::model::{Model, Setup};
use crate::msg::{Msg, PollError, Source};
use crate::polled::Polled;
use crate::update::{refresh_derived, update};

const AGENT: AgentId = AgentId(0);

/// The output of a verb and its exit code.
#[derive(Debug)]
pub struct Report {
    pub text: String,
    pub code: u8,
}

/// Reports the cluster as the first agent that answers sees it. Fails if none answers.
///
/// Exit codes: 0 healthy, 2 degraded or unclear, 3 without a quorum or a leader.
pub fn report(agents: &[Settings], is_json: bool) -> Result<Report> {
    let model = fetch_model(agents)?;
    let verdict = model.verdict();
    let text = if is_json { format!("{:#}\n", to_json(&model, verdict)) } else { to_text(&model, verdict) };
    Ok(Report { text, code: exit_code(verdict) })
}

pub(crate) fn exit_code(verdict: Verdict) -> u8 {
    match verdict {
        Verdict::Ok(_) => 0,
        Verdict::NoSpare(_) | Verdict::Unclear(_) | Verdict::Waiting | Verdict::NotInRaft => 2,
        Verdict::NoQuorum { .. } | Verdict::NoLeader { .. } | Verdict::Unconfirmed(_) | Verdict::LeaderDown(_) => 3,
    }
}

/// The cluster as the first agent that answers sees it.
pub(crate) fn fetch_model(agents: &[Settings]) -> Result<Model> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().wrap_err("start the runtime")?;
    let mut errors = Vec::new();
    for agent in agents {
        match runtime.block_on(fetch_from(agent)) {
            Ok(model) => return Ok(model),
            Err(error) => errors.push(format!("{}: {error}", agent.address)),
        }
    }
    bail!("{}", errors.join("\n"))
}

async fn fetch_from(agent: &Settings) -> Result<Model, Error> {
    let client = Client::new(agent)?;
    let mut model = Model::new(Setup { addresses: vec![agent.address.clone()], ..Setup::default() });
    let agent_self: Value = match fetch(&client, "/v1/agent/self").await {
        // The leader can be read without a token.
        Err(error) if error.status() == Some(403) => Value::Null,
        response => response?,
    };
    let state = ConnectionState::Live { kind: AgentKind::HashiCorp };
    update(&mut model, Msg::Connection { agent: AGENT, at: clock::now(), state });
    if let Some(identity) = parse_identity(&agent_self) {
        apply(&mut model, Polled::Identity(identity));
    }
    parse_election_timeout(&agent_self).into_iter().for_each(|ms| apply(&mut model, Polled::ElectionTimeout(ms)));
    parse_raft_stats(&agent_self).into_iter().for_each(|stats| apply(&mut model, Polled::Stats(stats)));
    let members: Option<Vec<_>> = fetch(&client, "/v1/agent/members").await?;
    apply(&mut model, Polled::Members(members.unwrap_or_default()));
    match fetch(&client, "/v1/operator/raft/configuration").await {
        Ok(configuration) => apply(&mut model, Polled::RaftConfiguration(configuration)),
        Err(error) => {
            let error = if error.status() == Some(403) { PollError::Forbidden } else { PollError::Failed };
            let source = Source::RaftConfiguration;
            update(&mut model, Msg::PollFailed { agent: AGENT, at: clock::now(), source, error });
            apply(&mut model, Polled::Peers(fetch(&client, "/v1/status/peers").await?));
        }
    }
    let has_leader = !fetch::<String>(&client, "/v1/status/leader").await?.is_empty();
    // Only the leader answers this one, and a dead one never. Status 429 means that a server is unhealthy, and has the
    // same body.
    if has_leader
        && let Ok(health) = client.get("/v1/operator/autopilot/health").within(REQUEST_TIMEOUT).send_any().await
        && matches!(health.status(), 200 | 429)
        && let Ok(health) = health.json().await
    {
        apply(&mut model, Polled::Autopilot(health));
    }
    // The leader can change during the requests above, so it comes last.
    let leader: String = fetch(&client, "/v1/status/leader").await?;
    apply(&mut model, Polled::Leader(Some(leader).filter(|leader| !leader.is_empty())));
    refresh_derived(&mut model);
    Ok(model)
}

async fn fetch<T: DeserializeOwned>(client: &Client, path: &str) -> Result<T, Error> {
    let request = client.get(path).within(REQUEST_TIMEOUT);
    // Without `stale` these endpoints fail when there is no leader.
    let request = if path.starts_with("/v1/operator/") { request.query("stale", "") } else { request };
    request.json().await
}

fn apply(model: &mut Model, polled: Polled) {
    update(model, Msg::Polled { agent: AGENT, at: clock::now(), polled });
}

/// Scripts compare these words: they do not change.
fn verdict_word(verdict: Verdict) -> &'static str {
    match verdict {
        Verdict::Ok(_) => "ok",
        Verdict::NoSpare(_) => "degraded",
        Verdict::NoQuorum { .. } => "no quorum",
        Verdict::NoLeader { .. } | Verdict::Unconfirmed(_) | Verdict::LeaderDown(_) => "no leader",
        Verdict::Unclear(_) | Verdict::Waiting => "unclear",
        Verdict::NotInRaft => "no seat",
    }
}

/// The leader, or none if it does not answer.
fn leader_name(model: &Model, verdict: Verdict) -> Option<&str> {
    model.raft.leader_name().filter(|_| !matches!(verdict, Verdict::LeaderDown(_)))
}

/// Whether the token may read which servers have a vote.
pub(crate) fn are_votes_known(model: &Model) -> bool {
    model.servers.iter().all(|server| !server.in_raft || server.vote.is_some())
}

fn to_text(model: &Model, verdict: Verdict) -> String {
    let quorum = Quorum::of(&model.servers);
    let mut unseen = if quorum.unseen > 0 { format!(" ({} not seen)", quorum.unseen) } else { String::new() };
    if quorum.unhealthy > 0 {
        let _ = write!(unseen, " ({} unhealthy)", quorum.unhealthy);
    }
    let counts = match are_votes_known(model) {
        true => format!(
            "{} of {} up{unseen}, needs {}, can lose {}",
            quorum.up,
            format::counted(quorum.voters, "voter"),
            quorum.need(),
            quorum.spare()
        ),
        false => "the voters are unknown: the token needs operator:read".to_owned(),
    };
    let mut text = format!(
        "quorum  {}: {counts}\nleader  {}\n",
        verdict_word(verdict),
        leader_name(model, verdict).unwrap_or("none")
    );
    if verdict == Verdict::NotInRaft {
        let here = model.agent_node();
        let _ = writeln!(
            text,
            "note    {here} is not in the Raft configuration: it was removed or is not added yet; ask another server"
        );
    }
    if model.sees_no_members() {
        text.push_str("member  ?: the token needs node:read\n");
    }
    let name_width = model.members.lan().map(|member| member.state.name.len()).max().unwrap_or(0);
    for member in model.members.lan() {
        let state = &member.state;
        let (name, status, kind) = (&state.name, status_word(state.status), member.kind());
        let _ = writeln!(text, "member  {name:name_width$}  {status:7}  {kind:6}  {}:{}", state.address, state.port);
    }
    text
}

fn to_json(model: &Model, verdict: Verdict) -> Value {
    let quorum = Quorum::of(&model.servers);
    let members = model.members.lan().map(|member| {
        let state = &member.state;
        json!({
            "Name": state.name,
            "Address": state.address,
            "Port": state.port,
            "Status": status_word(state.status),
            "Type": member.kind(),
        })
    });
    let known = |count: usize| are_votes_known(model).then_some(count);
    json!({
        "Verdict": verdict_word(verdict),
        "Leader": leader_name(model, verdict),
        "Voters": known(quorum.voters),
        "VotersUp": known(quorum.up),
        "VotersUnseen": known(quorum.unseen),
        "VotersUnhealthy": known(quorum.unhealthy),
        "Need": known(quorum.need()),
        "CanLose": known(quorum.spare()),
        "Members": (!model.sees_no_members()).then(|| members.collect::<Vec<_>>()),
    })
}

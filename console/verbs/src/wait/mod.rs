//! `console wait`: waits for a spare server, a leader, a healthy service or the rows of a list, also while the agent
//! restarts.

mod rows;

use std::time::Duration;

use color_eyre::eyre::{Result, bail};
use console_client::base::settings::REQUEST_TIMEOUT;
use console_client::reach::quorum_check::{self, Wanted};
use console_client::session::headless::{Observer, Target};
use console_config::options::Options;
use console_platform::clock;
use console_ui::messages::Source;
use console_ui::messages::connection::ConnectionState;
use console_ui::model::Model;
use serde::de::IgnoredAny;
use serde_json::json;
use shared_client::Client;
use shared_cluster::quorum::{Quorum, Verdict};
use shared_text::format::{self, clean};

use self::rows::RowCondition;
use crate::output::remark;
use crate::status::Report;

const PERIOD: Duration = Duration::from_millis(200);
/// A wait shows no progress before this time, in which it connects.
const QUIET_MS: u64 = 1_000;

/// Whether a condition holds, and the state in words.
type State = (bool, String);

/// Waits for the conditions of the options, and prints each new state on standard error. Exit codes: 0 when all
/// conditions hold, 2 at the time-out. Fails if the token can never tell.
pub fn report(target: &Target, options: &Options) -> Result<Report> {
    let mut rows = RowCondition::of(options)?;
    if options.can_lose.is_none() && !options.leader && options.service.is_none() && rows.is_none() {
        bail!("wait needs a condition: a list such as instances, --can-lose N, --leader or --service NAME");
    }
    if options.service.as_deref().map_or(options.instances.is_some(), str::is_empty) {
        bail!("--service needs the name of a service");
    }
    let began = clock::now();
    let deadline = clock::after(options.timeout());
    let clients = target.agents.iter().map(Client::new).collect::<Result<Vec<_>, _>>()?;
    let mut observer = Observer::unconnected(target)?;
    let mut pause = PERIOD;
    let mut shown = String::new();
    loop {
        observer.follow_until(clock::after(pause).min(deadline).max(clock::after(PERIOD)), |_| false);
        let mut states = Vec::new();
        if let Some(rows) = &mut rows {
            states.push(rows.read(target, &observer)?);
            pause = rows.pause().max(PERIOD);
        }
        if options.leader || options.can_lose.is_some() {
            states.push(confirmed_servers(&mut observer, options.can_lose)?);
        }
        if let Some(name) = &options.service {
            let limit = Duration::from_micros(deadline.micros_since(clock::now())).clamp(PERIOD * 5, REQUEST_TIMEOUT);
            let (holds, state) = observer.block_on(service(&clients, name, options.instances.unwrap_or(1), limit))?;
            let is_partial = !holds && observer.model.cluster.has_access_control();
            states.push((
                holds,
                if is_partial { state + "; ACLs hide those without service:read and node:read" } else { state },
            ));
        }
        let now = clock::now();
        let holds = states.iter().all(|(holds, _)| *holds);
        let state = states.into_iter().map(|(_, text)| text).collect::<Vec<_>>().join("; ");
        let waited_ms = now.micros_since(began) / 1_000;
        if holds || now >= deadline {
            let text = outcome(holds, &state, waited_ms, rows, options.json)?;
            return Ok(Report { text, code: if holds { 0 } else { 2 } });
        }
        if state != shown && waited_ms >= QUIET_MS {
            remark(&format!("after {}: {}", format::millis(waited_ms), clean(&state)));
            shown = state;
        }
    }
}

fn outcome(holds: bool, state: &str, waited_ms: u64, rows: Option<RowCondition>, is_json: bool) -> Result<String> {
    if is_json {
        let mut fields = json!({ "Met": holds, "State": state, "WaitedMs": waited_ms });
        if let Some(rows) = rows {
            rows.add_json(&mut fields)?;
        }
        return Ok(format!("{fields:#}\n"));
    }
    if holds {
        return Ok(format!("{}\n", clean(state)));
    }
    let in_the_way = rows.map(RowCondition::into_text).transpose()?.unwrap_or_default();
    Ok(format!("timed out after {}: {}\n{in_the_way}", format::millis(waited_ms), clean(state)))
}

/// Describes why no agent is connected, if none is. Fails if the token is invalid.
fn disconnection(model: &Model) -> Result<Option<String>> {
    if model.cluster.is_live() {
        return Ok(None);
    }
    match model.cluster.agent().map(|agent| (&agent.address, &agent.connection)) {
        Some((address, ConnectionState::Lost { error, .. })) if error.is_token_invalid() => bail!("{address} {error}"),
        Some((address, ConnectionState::Lost { error, .. })) => Ok(Some(format!("{address} {error}"))),
        _ => Ok(Some("no agent has answered".to_owned())),
    }
}

/// The state of the condition about the servers. Their reports may date from before one of them stopped, so a condition
/// that holds by the reports must also pass a quorum check.
fn confirmed_servers(observer: &mut Observer, can_lose: Option<usize>) -> Result<State> {
    let reported = servers(&observer.model, can_lose)?;
    if !reported.0 {
        return Ok(reported);
    }
    let client = observer.http()?;
    let holds = |observer: &Observer| servers(&observer.model, can_lose).is_ok_and(|(holds, _)| holds);
    match observer.follow_during(quorum_check::run(&client, Wanted::Spare(can_lose.unwrap_or(0))), holds) {
        Some(Err(unconfirmed)) => Ok((false, unconfirmed.to_string())),
        Some(Ok(())) | None => servers(&observer.model, can_lose),
    }
}

fn servers(model: &Model, can_lose: Option<usize>) -> Result<State> {
    if let Some(cause) = disconnection(model)? {
        return Ok((false, cause));
    }
    let verdict = model.cluster.verdict();
    let is_led = model.cluster.raft.has_leader() && verdict != Verdict::Waiting;
    let leader = if is_led { model.cluster.raft.leader_name() } else { None };
    let Some(leader) = leader else { return Ok((false, "no leader".to_owned())) };
    let Some(wanted) = can_lose else { return Ok((true, format!("{leader} leads"))) };
    if model.cluster.is_forbidden(Source::RaftConfiguration) && !model.cluster.are_votes_known() {
        bail!("the voters are unknown: the token needs operator:read");
    }
    let quorum = Quorum::of(&model.cluster.servers);
    let healthy = quorum.healthy();
    let voters = format::counted(quorum.voters, "voter");
    let spare = quorum.spare();
    let holds = verdict.has_writes() == Some(true) && spare >= wanted;
    Ok((holds, format!("{leader} leads, {healthy} of {voters} healthy, can lose {spare}")))
}

/// The state of the condition on a service, from the first agent that answers.
async fn service(clients: &[Client], name: &str, wanted: usize, limit: Duration) -> Result<State> {
    let mut state = String::new();
    for client in clients {
        let request = client
            .get(&format!("/v1/health/service/{name}"))
            .query("passing", "")
            .query("consistent", "")
            .within(limit);
        match request.json::<Vec<IgnoredAny>>().await {
            Ok(passing) => {
                let count = format::counted(passing.len(), "passing instance");
                return Ok((passing.len() >= wanted, format!("{name} has {count}")));
            }
            Err(error @ (shared_client::Error::Status { code: 400..500, .. } | shared_client::Error::Path(_))) => {
                bail!("read the service {name:?}: {error}")
            }
            Err(error) => state = error.to_string(),
        }
    }
    Ok((false, state))
}

//! Lists the requests that ACLs have refused, one row for each token and missing permission.
//!
//! No agent knows them all. The agent in use and the servers have their own logs, the servers also the calls of client
//! agents, and the conditions have the refusals that repeat at any agent. Consul keeps none, so its log is followed.

mod refusal;

use std::collections::BTreeMap;
use std::time::Duration;

use console_ui::messages::answer::{Answer, AnswerRow, Subject};
use futures_util::future::join_all;
use shared_api::acl::Token;
use shared_api::address;
use shared_api::agent::AgentMember;
use shared_api::conditions::{self, Conditions};
use shared_api::self_test::{self, SelfTest};
use shared_client::{Client, Error};
use shared_cluster::dependents::{ANONYMOUS, token_label};
use shared_cluster::mark::Mark;
use shared_events::consul_server::ServerTags;
use shared_i18n::t;
use shared_text::format;
use tokio::time::timeout;

use self::refusal::{Caller, Refusal};
use super::labelled;
use super::reader::are_acls_off;
use crate::base::inquiry_error::InquiryError;
use crate::base::json;
use crate::base::member_status::ALIVE;
use crate::follow::monitor::{LineSplitter, is_own_request};

/// How long the log of a Consul agent is followed.
const LISTEN: Duration = Duration::from_secs(5);
/// The most refusals that are taken from that log.
const LINES_MAX: usize = 10_000;
const SELF_TEST_LIMIT: Duration = Duration::from_secs(15);
/// The most distinct requests in the details of a row.
const DETAILS_MAX: usize = 20;
/// The endpoints that screens and doctor read unasked, whatever the token may do.
const EXAMINED_PREFIXES: [&str; 4] =
    ["GET /v1/acl/", "GET /v1/agent/host", "GET /v1/agent/self-test", "GET /v1/operator/"];

/// The refusals that were found, and the notes on those that may be missing.
#[derive(Default)]
struct Findings {
    refusals: Vec<Refusal>,
    gaps: Vec<String>,
    /// The accessor of the console's own token.
    own: Option<String>,
    /// The refusals in logs that may be those of a console, and are not listed.
    probes: Vec<Refusal>,
}

pub(super) async fn ask(client: &Client) -> Result<Answer, InquiryError> {
    if address::datacenter(client.address()).is_some() {
        return Err(InquiryError::RemoteDatacenter);
    }
    let titles = ["TOKEN", "LACKS", "REQUEST"].map(str::to_owned);
    let own = json::token(client.get("/v1/acl/token/self").query("stale", "")).await;
    if own.as_ref().is_err_and(are_acls_off) {
        let summary = vec![(Mark::Good, t!("ACLs are off: no request is refused").to_owned())];
        return Ok(Answer { summary, titles, rows: Vec::new() });
    }
    let mut findings = Findings { own: own.ok().map(|token| token.accessor_id), ..Findings::default() };
    let members = json::members(client.get("/v1/agent/members")).await?;
    let has_kept = findings.read_kept(client, &members).await?;
    if !has_kept {
        findings.listen(client).await?;
    }
    let has_accessors = findings.refusals.iter().any(|it| matches!(it.caller, Caller::Accessor(_)));
    // Without `acl:read`, the rows have accessors instead of descriptions.
    let tokens =
        if has_accessors { json::tokens(client.get("/v1/acl/tokens").query("stale", "")).await.ok() } else { None };
    let rows = rows(&findings.refusals, &tokens.unwrap_or_default());
    let verdict = match rows.len() {
        0 if findings.gaps.is_empty() => (Mark::Good, t!("no refused request in the last 15 minutes").to_owned()),
        0 => (Mark::Unknown, t!("no refused request was found").to_owned()),
        count if has_kept => (Mark::Warning, t!("refusals in the last 15 minutes: {count}", count)),
        count => (Mark::Warning, t!("refusals: {count}", count)),
    };
    let has_probes = !findings.probes.is_empty();
    let doubt = has_probes.then(|| (Mark::Quiet, t!("requests that may be a console's own are not listed").to_owned()));
    let gaps = findings.gaps.into_iter().map(|text| (Mark::Unknown, text));
    Ok(Answer { summary: std::iter::once(verdict).chain(gaps).chain(doubt).collect(), titles, rows })
}

impl Findings {
    /// Reads what Quorate's agents keep. Returns false if the agent in use keeps nothing.
    async fn read_kept(&mut self, client: &Client, members: &[AgentMember]) -> Result<bool, Error> {
        let read = async |agent: Client| agent.get(self_test::PATH).within(SELF_TEST_LIMIT).json::<SelfTest>().await;
        let is_server = |member: &&AgentMember| member.status == ALIVE && ServerTags::parse(&member.tags).is_some();
        let servers: Vec<&str> = members.iter().filter(is_server).map(|member| member.name.as_str()).collect();
        let at_servers = join_all(servers.iter().map(|name| read(client.gateway().for_node(name))));
        let (here, at_servers) = tokio::join!(read(client.clone()), at_servers);
        let here = match here {
            Err(error) if error.status() == Some(404) => return Ok(false),
            here => here?,
        };
        self.add_self_test(&here);
        if servers.is_empty() {
            self.gaps.push(t!("the token sees no live server, so none was asked").to_owned());
        }
        for (name, test) in servers.iter().zip(at_servers).filter(|(name, _)| **name != here.node) {
            match test {
                Ok(test) => self.add_self_test(&test),
                Err(cause) => self.gaps.push(t!("{name} was not read: {cause}", name, cause)),
            }
        }
        if let Some(agent) = members.iter().find(|member| member.name == here.node) {
            self.drop_calls_of_probes(agent);
        }
        match client.get(conditions::PATH).json::<Conditions>().await {
            Ok(all) => self.add_conditions(&all),
            Err(cause) => self.gaps.push(t!("{name} was not read: {cause}", name = conditions::PATH, cause)),
        }
        Ok(true)
    }

    fn add_self_test(&mut self, test: &SelfTest) {
        for line in &test.log {
            self.add_line(&test.node, &line.message, line.age_milliseconds);
        }
        let calls = test.misses.iter().flat_map(|miss| Refusal::of_miss(&test.node, miss));
        self.refusals.extend(calls);
    }

    fn add_conditions(&mut self, all: &Conditions) {
        let refused = all.conditions.iter().filter(|condition| condition.kind == conditions::Kind::CallerRefused);
        self.refusals.extend(refused.filter_map(Refusal::of_condition));
        if all.filtered {
            self.gaps.push(t!("ACLs hide rows from this token").to_owned());
        }
    }

    /// Adds the refusal in a line of a log, unless it may be that of a console's poll or of its probe without a token.
    /// If a program repeats the same request, a condition has it.
    fn add_line(&mut self, node: &str, line: &str, age_ms: u64) {
        let Some(refusal) = Refusal::of_log_line(node, line, age_ms) else { return };
        let is_probe = match &refusal.caller {
            caller if self.is_own_token(caller) => {
                is_own_request(line) || EXAMINED_PREFIXES.iter().any(|prefix| refusal.request.starts_with(prefix))
            }
            Caller::Accessor(id) => id == ANONYMOUS && is_own_request(line),
            Caller::Unnamed => is_own_request(line),
            Caller::UnknownToken => false,
        };
        if is_probe { &mut self.probes } else { &mut self.refusals }.push(refusal);
    }

    fn is_own_token(&self, caller: &Caller) -> bool {
        matches!(caller, Caller::Accessor(id) if Some(id) == self.own.as_ref())
    }

    /// Drops the calls with which a client agent has passed the probes on to the servers. A program that lacks the same
    /// permission at that agent has its own line in the agent's log.
    fn drop_calls_of_probes(&mut self, agent: &AgentMember) {
        let probes: Vec<&Refusal> = self.probes.iter().filter(|probe| probe.node == agent.name).collect();
        let is_from_agent = |call: &Refusal| call.is_call() && call.address == agent.addr;
        self.refusals.retain(|it| !(is_from_agent(it) && probes.iter().any(|probe| probe.may_have_caused(it))));
    }

    async fn listen(&mut self, client: &Client) -> Result<(), Error> {
        let follow = async {
            let mut answer = client.get("/v1/agent/monitor").query("loglevel", "error").streaming().send().await?;
            let mut lines = LineSplitter::default();
            while self.refusals.len() + self.probes.len() < LINES_MAX
                && let Some(chunk) = answer.chunk().await?
            {
                lines.feed(&chunk, |line| self.add_line("", line, 0));
            }
            Ok::<_, Error>(())
        };
        // The time limit is the usual end. Consul: 1.8 sends even the head of the response only with the first line.
        timeout(LISTEN, follow).await.unwrap_or(Ok(()))?;
        let seconds = LISTEN.as_secs();
        self.gaps.push(t!("this agent keeps no past requests, so its log was followed for {seconds} s", seconds));
        Ok(())
    }
}

/// One row for each token and permission, or for each request that names no permission; the newest first.
fn rows(refusals: &[Refusal], tokens: &[Token]) -> Vec<AnswerRow> {
    let mut groups: BTreeMap<(&Caller, &str), Vec<&Refusal>> = BTreeMap::new();
    for refusal in refusals {
        groups
            .entry((&refusal.caller, refusal.permission.as_ref().unwrap_or(&refusal.request)))
            .or_default()
            .push(refusal);
    }
    let mut groups: Vec<Vec<&Refusal>> = groups.into_values().collect();
    // A request says more than the call that it has caused.
    groups.iter_mut().for_each(|group| group.sort_by_key(|it| (it.is_call(), it.age_ms.unwrap_or(u64::MAX))));
    groups.sort_by_key(|group| last_age_ms(group).unwrap_or(u64::MAX));
    let labels = tokens.iter().map(|token| (token.accessor_id.as_str(), token_label(token))).collect();
    groups.iter().filter_map(|group| row(group, &labels)).collect()
}

fn last_age_ms(group: &[&Refusal]) -> Option<u64> {
    group.iter().filter_map(|it| it.age_ms).min()
}

fn row(group: &[&Refusal], labels: &BTreeMap<&str, String>) -> Option<AnswerRow> {
    let first = group.first()?;
    let (token, subject) = match &first.caller {
        Caller::Accessor(id) => {
            let unlisted = || if id == ANONYMOUS { "anonymous".to_owned() } else { format!("{id:.8}") };
            (labels.get(id.as_str()).cloned().unwrap_or_else(unlisted), Subject::Token(id.clone()))
        }
        Caller::UnknownToken => (t!("unknown or expired").to_owned(), Subject::None),
        Caller::Unnamed => ("?".to_owned(), Subject::None),
    };
    let none = if first.caller == Caller::UnknownToken { "-" } else { "?" };
    let permission = first.permission.as_deref().unwrap_or(none).to_owned();
    let request = t!("{request} from {address}", request = first.request, address = first.address);
    let request = match last_age_ms(group) {
        Some(ms) => t!("{age} ago: {request}", age = format::age_whole(ms.saturating_mul(1_000)), request),
        None => request,
    };
    let mut seen: Vec<String> = Vec::new();
    for Refusal { request, address, node, .. } in group {
        let text = t!("{request} from {address}", request, address);
        let text = if node.is_empty() { text } else { format!("{node}: {text}") };
        if seen.len() < DETAILS_MAX && !seen.contains(&text) {
            seen.push(text);
        }
    }
    let details = labelled(t!("seen"), seen);
    Some(AnswerRow { mark: Mark::Warning, cells: [token, permission, request], subject, details })
}

//! The running cluster: the agent in use, the servers in reach, and reads with retries.

use std::net::SocketAddr;
use std::time::Duration;

use console_client::base::member_status::LEFT;
use console_client::reach::discovery::settings_at_host;
use console_client::session::headless::Target;
use console_ui::messages::effect::Discover;
use futures_util::future::join_all;
use serde_json::Value;
use shared_api::agent::AgentMember;
use shared_api::operator::RaftConfiguration;
use shared_api::query::TOKEN;
use shared_client::{Answer, Client, Settings};

use crate::Error;
use crate::diff::Shape;
use crate::findings::{self, STAY};
use crate::outcome::{Finding, Level, Topic, redact};
use crate::query::{Method, Query, Response, Token, items, text};
use crate::settings::AgentSelf;
use crate::succession::{self, Unfit};

const SNAPSHOT_LIMIT: Duration = Duration::from_secs(900);
/// The time for a login by ssh and a first request.
const CONTACT_LIMIT: Duration = Duration::from_secs(10);
/// The pauses before a read is repeated. With the agent's own wait for a leader, they outlast an election.
const RETRY_PAUSES: [Duration; 3] = [Duration::from_millis(200), Duration::from_secs(1), Duration::from_secs(3)];

pub(crate) struct Cluster {
    pub client: Client,
    /// The other end of the HTTP connection, if that is TCP.
    pub peer: Option<SocketAddr>,
    pub agent: AgentSelf,
    /// The `/v1/agent/self` of each server that has answered.
    pub servers: Vec<AgentSelf>,
    pub members: Vec<AgentMember>,
    /// The operator's token, which is empty without ACLs.
    pub token: Token,
    /// Whether the default ACL policy of the servers is `deny`.
    pub denies_by_default: bool,
}

impl Cluster {
    /// Uses the first of the given agents that answers.
    pub(crate) async fn find(target: &Target) -> Result<Self, Error> {
        let mut failure = Error::NoAddress;
        let mut answered = Vec::new();
        for (settings, result) in target.agents.iter().zip(join_all(target.agents.iter().map(Self::contact)).await) {
            match result {
                Ok(cluster) => answered.push((settings, cluster)),
                Err(error) if error.status() == Some(403) => failure = Error::Denied("the agent's configuration"),
                Err(error) => failure = error.into(),
            }
        }
        let given: Vec<_> = answered.iter().map(|(_, cluster)| cluster.agent.clone()).collect();
        let (settings, mut cluster) = answered.into_iter().next().ok_or(failure)?;
        cluster.members = cluster.client.get("/v1/agent/members").json().await?;
        cluster.members.retain(|member| member.status != LEFT);
        cluster.members.sort_by(|a, b| a.name.cmp(&b.name));
        let servers = cluster.members.iter().filter(|member| findings::is_server(member));
        let servers = join_all(servers.map(|member| server(member, &given, settings, target.discover))).await;
        cluster.servers = servers.into_iter().flatten().collect();
        if cluster.agent.has_acls() {
            cluster.token = Token::from_record(&cluster.get("acl/token/self", None).await?.body);
            cluster.denies_by_default = cluster.find_default_policy().await?;
        } else if !cluster.agent.is_server() && cluster.denies_anonymous().await? {
            return Err(Error::ClientWithoutAcls);
        }
        Ok(cluster)
    }

    async fn contact(settings: &Settings) -> Result<Self, shared_client::Error> {
        let client = Client::new(settings)?;
        let answer = client.get("/v1/agent/self").within(CONTACT_LIMIT).send().await?;
        Ok(Self {
            peer: answer.peer_address(),
            agent: AgentSelf(answer.json().await?),
            client,
            servers: Vec::new(),
            members: Vec::new(),
            token: Token::default(),
            denies_by_default: false,
        })
    }

    /// Finds out whether the servers deny by default. A client often lacks that setting; the servers then show it by
    /// what they deny to the anonymous token.
    async fn find_default_policy(&self) -> Result<bool, Error> {
        let is_denying = self.server_or_agent().denies_by_default();
        if is_denying || !self.servers.is_empty() {
            return Ok(is_denying);
        }
        self.denies_anonymous().await
    }

    async fn denies_anonymous(&self) -> Result<bool, Error> {
        for path in ["operator/autopilot/configuration", "kv/quorate-rehearsal"] {
            // A 403 counts only if the operator's token gets through, because a blocked endpoint refuses everybody.
            if self.get(path, Some("anonymous")).await?.status == 403 && self.get(path, None).await?.status != 403 {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The record of the token that the agent uses for requests without one. Null if that token is invalid.
    pub(crate) async fn default_token(&self) -> Result<Value, Error> {
        let own = self.get("acl/token/self", Some("")).await?;
        // Consul: `acl/token/self` fails without a token even if the anonymous token applies, so that case is
        // recognised by another read.
        let is_anonymous = own.status != 200 && self.get("catalog/service/consul", Some("")).await?.status == 200;
        Ok(if is_anonymous { self.get("acl/token/self", Some("anonymous")).await?.body } else { own.body })
    }

    pub(crate) fn server_or_agent(&self) -> &AgentSelf {
        self.servers.first().unwrap_or(&self.agent)
    }

    /// Reports servers out of reach, other datacenters and Consul Enterprise.
    pub(crate) async fn findings(&self) -> Result<Vec<Finding>, Error> {
        let mut found = Vec::new();
        let servers = || self.members.iter().filter(|member| findings::is_server(member));
        for member in servers().filter(|member| self.servers.iter().all(|server| server.node() != member.name)) {
            let reason = "the settings that these servers run with: their HTTP API is out of reach, or got no token";
            found.push(Finding::not_checked(
                &member.name,
                reason,
                "add their --addr, or use --send-token or --ssh-servers",
            ));
        }
        let datacenters = self.get("catalog/datacenters", None).await?.body;
        for name in items(&datacenters).iter().map(text).filter(|name| *name != self.agent.datacenter()) {
            let reason = "requests and replication between datacenters";
            found.push(Finding::not_checked(name, reason, "run the check in each datacenter, and move one at a time"));
        }
        if let Some(server) = servers().find(|member| findings::version(member).contains("ent")) {
            let evidence = "the snapshot agent, redundancy zones, network areas and Sentinel would end";
            found.push(Finding::new(Level::Warning, "enterprise-edition", findings::version(server), evidence, ""));
        }
        for list in ["namespaces", "partitions"] {
            let all = self.get(list, None).await?.body;
            for name in items(&all).iter().map(|it| text(&it["Name"])).filter(|name| *name != "default") {
                found.push(Finding::new(Level::Blocker, "enterprise", name, &format!("{list} are in use"), STAY));
            }
        }
        Ok(found)
    }

    /// Reports the servers that a migration would refuse.
    pub(crate) async fn succession(&self) -> Result<Vec<Finding>, Error> {
        const SUBJECT: &str = "the servers";
        let raft = self.get("operator/raft/configuration", None).await?;
        let raft = if raft.status == 200 { serde_json::from_value::<RaftConfiguration>(raft.body).ok() } else { None };
        let Some(RaftConfiguration { servers: peers, .. }) = raft else {
            return Ok(vec![Finding::not_checked(SUBJECT, "whether all are voters", "use a management token")]);
        };
        if peers.len() == 1 {
            let evidence = "console migrate cannot fence the writes of a single server";
            let fix = "add two servers, or move it by hand as in migrate.md";
            return Ok(vec![Finding::new(Level::Warning, "single-server", SUBJECT, evidence, fix)]);
        }
        let leaving = self.servers.iter().filter(|server| server.leaves_on_terminate());
        let leaving = leaving.map(|server| Unfit::LeavesOnTerminate(server.node().to_owned()));
        let unfit = succession::plan(&peers, &self.members).err().into_iter().chain(leaving);
        let blockers = unfit.map(|unfit| Finding::new(Level::Blocker, "server-unfit", SUBJECT, &unfit.to_string(), ""));
        let start = Finding::not_checked(
            "the new servers",
            "their start on their hosts",
            "the migration tries it with --trial",
        );
        Ok(blockers.chain([start]).collect())
    }

    /// Consul: a request that is forwarded over TLS is now and then reset, so status 500 is retried.
    pub(crate) async fn snapshot(&self) -> Result<Answer, Error> {
        let request = || self.client.get("/v1/snapshot").within(SNAPSHOT_LIMIT).send();
        let mut answer = request().await;
        for pause in RETRY_PAUSES {
            if answer.as_ref().is_err_and(|error| error.status() == Some(500)) {
                tokio::time::sleep(pause).await;
                answer = request().await;
            }
        }
        match answer {
            Err(error) if error.status() == Some(403) => Err(Error::Denied("a snapshot, which needs acl:write")),
            answer => answer.map_err(Error::Snapshot),
        }
    }

    /// Reads a path below `/v1/`. It is sent with `secret`, or with the operator's token if that is `None`. An empty
    /// secret selects the agent's default token.
    pub(crate) async fn get(&self, path: &str, secret: Option<&str>) -> Result<Response, Error> {
        let token = secret.map(|secret| Token { secret: secret.to_owned(), ..Token::default() });
        let query = Query { token, ..Query::get(Topic::Operator, path, Shape::Record) };
        let response = self.read(&query).await?;
        if response.has_failed() {
            Err(unanswered(&query, &format!("status {}", response.status)))
        } else {
            Ok(response)
        }
    }

    /// Sends a query to the running cluster, and retries it after a failure. The last response is returned whatever its
    /// status.
    pub(crate) async fn read(&self, query: &Query) -> Result<Response, Error> {
        for pause in RETRY_PAUSES {
            match self.read_once(query).await {
                Ok(response) if !response.has_failed() => return Ok(response),
                _ => tokio::time::sleep(pause).await,
            }
        }
        self.read_once(query).await.map_err(|error| unanswered(query, &error.to_string()))
    }

    async fn read_once(&self, query: &Query) -> Result<Response, shared_client::Error> {
        let path = format!("/v1/{}", query.name);
        let mut request = match &query.method {
            Method::Post(body) => self.client.post(&path).body(body.clone()),
            // `?leader` overrides `discovery_max_stale`, because a stale response could be older than the snapshot.
            _ => self.client.get(&path).query("leader", ""),
        };
        for (name, value) in &query.parameters {
            request = request.query(name, value);
        }
        if let Some(token) = &query.token {
            request = request.header(TOKEN, &token.secret);
        }
        let answer = request.send_any().await?;
        Ok(Response::new(answer.status(), answer.index().unwrap_or(0), &answer.bytes().await?))
    }
}

pub(crate) fn unanswered(query: &Query, reason: &str) -> Error {
    Error::Unanswered { query: redact(&query.to_string()), reason: redact(reason) }
}

async fn server(member: &AgentMember, given: &[AgentSelf], like: &Settings, discover: Discover) -> Option<AgentSelf> {
    let known = given.iter().find(|agent| agent.node() == member.name);
    if known.is_some() || discover == Discover::Off {
        return known.cloned();
    }
    let settings = settings_at_host(like, &member.addr, discover == Discover::WithToken).ok()?;
    Some(Cluster::contact(&settings).await.ok()?.agent).filter(|agent| agent.node() == member.name)
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Write};
    use std::net::TcpListener;

    use super::*;

    /// Answers one request after another with these statuses.
    fn agent_with(statuses: [u16; 3]) -> Settings {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = listener.local_addr().expect("an address").to_string();
        std::thread::spawn(move || {
            for (status, mut caller) in statuses.into_iter().zip(listener.incoming().flatten()) {
                BufReader::new(&caller).lines().map_while(Result::ok).find(String::is_empty);
                let response = format!("HTTP/1.1 {status} -\r\nConnection: close\r\nContent-Length: 2\r\n\r\n{{}}");
                caller.write_all(response.as_bytes()).expect("sent");
            }
        });
        Settings { address, ..Settings::default() }
    }

    #[tokio::test]
    async fn a_failed_snapshot_is_retried_and_a_denied_one_is_not() {
        let cluster = Cluster::contact(&agent_with([200, 500, 200])).await.expect("an agent");
        assert!(cluster.snapshot().await.is_ok());
        let cluster = Cluster::contact(&agent_with([200, 403, 200])).await.expect("an agent");
        assert!(matches!(cluster.snapshot().await, Err(Error::Denied(_))));
    }
}

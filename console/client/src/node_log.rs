//! Follows the log of one node: finds a way to its agent, and streams `/v1/agent/monitor`.
//!
//! Clients have no RPC port, so no agent can relay their logs. They are reached at their HTTP port, or by ssh.

use std::time::Duration;

use console_platform::clock;
use console_ui::connection::{ConnectionError, Identity, Route};
use console_ui::msg::Msg;
use console_ui::subjects::events::node_log::{Consent, Link, LogReport, LogWatch};
use console_ui::subjects::events::state::level_word;
use rand::SeedableRng;
use rand::rngs::SmallRng;
use shared_api::address;
use shared_client::{Client, Settings};
use shared_events::{Body, Event, LogEvent};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::agent_session::REQUEST_TIMEOUT;
use crate::backoff::Backoff;
use crate::discovery::settings_at_host;
use crate::monitor::{LASTING, LineSplitter, is_own_request};
use crate::request_error::classify;
use crate::{past_events, route};

/// The interval at which the agent is asked whether it is alive, since a quiet log cannot be told from a dead host.
const LIVENESS_PERIOD: Duration = Duration::from_secs(10);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(30);

/// The task that follows the watched log.
#[derive(Debug, Default)]
pub(crate) struct LogTask {
    watch: Option<LogWatch>,
    task: JoinSet<()>,
}

impl LogTask {
    pub(crate) fn watch(&self) -> Option<&LogWatch> {
        self.watch.as_ref()
    }

    /// Starts to follow the watched log, if there is one, and ends the previous task.
    pub(crate) fn start(&mut self, watch: Option<LogWatch>, agent: Option<Settings>, messages: &mpsc::Sender<Msg>) {
        *self = Self { watch: watch.clone(), task: JoinSet::new() };
        if let Some((watch, agent)) = watch.zip(agent) {
            self.task.spawn(Follower { watch, agent, messages: messages.clone() }.run());
        }
    }
}

struct Follower {
    watch: LogWatch,
    agent: Settings,
    messages: mpsc::Sender<Msg>,
}

impl Follower {
    async fn run(self) {
        let mut backoff = Backoff::default();
        let mut rng = SmallRng::from_os_rng();
        loop {
            let mut failures = Vec::new();
            let through = self.through_agent().await;
            let address = address::with_node(&self.agent.address, &self.watch.node);
            match through {
                Ok(client) => failures.push((address, self.follow(&client).await)),
                Err(error) if error.is_denial() => failures.push((address, error)),
                // Other errors are not reported, because most nodes cannot be reached through the agent in use.
                Err(_) => {}
            }
            for settings in ways_to_host(&self.agent, &self.watch) {
                let error = match self.connect(&settings).await {
                    Ok(client) => self.follow(&client).await,
                    Err(error) => error,
                };
                failures.push((settings.address, error));
            }
            self.report(LogReport::Link(Link::Failed(failures))).await;
            sleep(backoff.failed(&mut rng, RETRY_PAUSE_MAX)).await;
        }
    }

    /// Returns a client for the node's log, if the agent in use is the node's own or relays requests to it.
    async fn through_agent(&self) -> Result<Client, ConnectionError> {
        let gateway = self.agent.at(address::gateway(&self.agent.address));
        let named = Client::new(&gateway).map_err(|error| classify(&error))?.for_node(&self.watch.node);
        match route::sample(&named, REQUEST_TIMEOUT).await {
            Ok(sample) => self.check(&sample.identity).map(|()| named),
            Err(error) if error.is_denial() => Err(error),
            Err(_) => self.connect(&gateway).await,
        }
    }

    /// Returns a client for these settings, if the node's agent is the only one that answers at their address.
    async fn connect(&self, settings: &Settings) -> Result<Client, ConnectionError> {
        let client = Client::new(settings).map_err(|error| classify(&error))?;
        match route::find(&client).await? {
            (Route::Balancer(_), _) => Err(ConnectionError::Other("is a load balancer".to_owned())),
            (_, sample) => self.check(&sample.identity).map(|()| client),
        }
    }

    fn check(&self, Identity { node, datacenter, .. }: &Identity) -> Result<(), ConnectionError> {
        let is_same_datacenter = self.watch.datacenter.is_empty() || *datacenter == self.watch.datacenter;
        if *node == self.watch.node && is_same_datacenter {
            return Ok(());
        }
        Err(ConnectionError::Other(format!("is the agent of {node} in {datacenter}")))
    }

    /// Reports the log until the agent is lost.
    async fn follow(&self, client: &Client) -> ConnectionError {
        let past = client.get(past_events::PATH).query("level", level_word(self.watch.level)).within(REQUEST_TIMEOUT);
        if let Some(mut events) = past_events::read(past, "log").await {
            events.retain(|event| !is_about_own_request(event));
            self.report(LogReport::Past(events)).await;
        }
        // Consul: 1.8 sends the head of the response only with the first line, so the link is reported as open before
        // the response arrives.
        self.report(LogReport::Link(Link::Open { address: client.address().to_owned() })).await;
        let error = tokio::select! {
            error = self.stream(client) => error,
            error = self.until_lost(client) => error,
        };
        self.report(LogReport::Link(Link::Connecting)).await;
        error
    }

    async fn stream(&self, client: &Client) -> ConnectionError {
        loop {
            let opened = Instant::now();
            let request = client.get("/v1/agent/monitor").query("loglevel", level_word(self.watch.level));
            let mut answer = match request.streaming().send().await {
                Ok(answer) => answer,
                // Consul: `http_config.write_timeout` also ends a stream that has no head yet.
                Err(error) if classify(&error) == ConnectionError::Ended && opened.elapsed() >= LASTING => continue,
                Err(error) => return classify(&error),
            };
            let mut splitter = LineSplitter::default();
            while let Ok(Some(chunk)) = answer.chunk().await {
                let mut lines = Vec::new();
                splitter.feed(&chunk, |line| lines.extend((!is_own_request(line)).then(|| line.to_owned())));
                if !lines.is_empty() {
                    self.report(LogReport::Lines(lines)).await;
                }
            }
            if opened.elapsed() < LASTING {
                return ConnectionError::Ended;
            }
        }
    }

    async fn until_lost(&self, client: &Client) -> ConnectionError {
        loop {
            sleep(LIVENESS_PERIOD).await;
            if let Err(error) = route::sample(client, REQUEST_TIMEOUT).await.and_then(|it| self.check(&it.identity)) {
                return error;
            }
        }
    }

    /// Sends a report to the main loop, and waits while its queue is full. The agent then drops lines, and logs how
    /// many.
    async fn report(&self, report: LogReport) {
        let _ = self.messages.send(Msg::NodeLog { at: clock::now(), node: self.watch.node.clone(), report }).await;
    }
}

fn is_about_own_request(event: &Event) -> bool {
    matches!(&event.body, Body::Log(LogEvent::Line { message, .. }) if is_own_request(message))
}

/// The connection settings to try for the agent on the node's host: those of the agent in use with the node's address,
/// and then ssh. Token and ssh are used only if the operator has agreed.
fn ways_to_host(agent: &Settings, LogWatch { host, consent, .. }: &LogWatch) -> Vec<Settings> {
    let Some(host) = host else { return Vec::new() };
    let alike = settings_at_host(agent, host, *consent != Consent::None).ok();
    let adds_ssh = *consent == Consent::TokenAndSsh && !address::is_ssh(&agent.address) && alike.is_some();
    let ssh = adds_ssh.then(|| agent.accepted_at(&address::at_host("ssh://", host)));
    alike.into_iter().chain(ssh).collect()
}

#[cfg(test)]
mod tests {
    use console_ui::connection::AgentId;
    use shared_events::Level;

    use super::*;

    /// Asserts the addresses that are tried, and for each whether it gets the token and an ssh login.
    #[track_caller]
    fn check(address: &str, host: &str, consent: Consent, expected: &[(&str, bool)]) {
        let agent = Settings { address: address.to_owned(), token: Some("t".to_owned()), ..Settings::default() };
        let host = Some(host.to_owned());
        let watch = LogWatch {
            agent: AgentId(0),
            node: "n".into(),
            datacenter: "dc1".into(),
            host,
            level: Level::Info,
            consent,
        };
        let ways = ways_to_host(&agent, &watch);
        assert_eq!(ways.iter().map(|way| (way.address.as_str(), way.is_trusted())).collect::<Vec<_>>(), expected);
    }

    #[test]
    fn token_and_ssh_need_consent() {
        check("127.0.0.1:8500", "10.0.0.4", Consent::None, &[("10.0.0.4:8500", false)]);
        check("https://a:8501", "10.0.0.4", Consent::Token, &[("https://10.0.0.4:8501", true)]);
        check("127.0.0.1:8500", "10.0.0.4", Consent::TokenAndSsh, &[("10.0.0.4:8500", true), ("ssh://10.0.0.4", true)]);
        check("ssh://ops@a", "10.0.0.4", Consent::None, &[("ssh://ops@10.0.0.4", false)]);
        check("ssh://ops@a", "10.0.0.4", Consent::TokenAndSsh, &[("ssh://ops@10.0.0.4", true)]);
        check("127.0.0.1:8500", "no-address", Consent::TokenAndSsh, &[]);
    }
}

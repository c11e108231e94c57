//! Follows the log of one node: streams `/v1/agent/monitor` of its own agent.

use std::time::Duration;

use console_platform::clock;
use console_ui::cluster::event_log::level_word;
use console_ui::messages::Msg;
use console_ui::messages::connection::ConnectionError;
use console_ui::messages::node_agent::{Attempt, WayError};
use console_ui::messages::node_log::{Link, LogReport, LogWatch};
use rand::rngs::SmallRng;
use shared_client::{Client, Settings};
use shared_events::{Body, Event, LogEvent};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::monitor::{LASTING, LineSplitter, is_own_request};
use super::past_events;
use crate::base::backoff::Backoff;
use crate::base::request_error::{classify, explain_denial};
use crate::base::settings::REQUEST_TIMEOUT;
use crate::reach::own_agent::{self, Found, way_error};
use crate::reach::route;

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
        let mut rng: SmallRng = rand::make_rng();
        loop {
            let failures = self.follow_each_way().await;
            self.report(LogReport::Link(Link::Failed(failures))).await;
            sleep(backoff.failed(&mut rng, RETRY_PAUSE_MAX)).await;
        }
    }

    /// Follows the log until no way is left. A way may lead to the agent and not to its log, as a relay at its limit
    /// does.
    async fn follow_each_way(&self) -> Vec<Attempt> {
        let mut target = self.watch.agent.clone();
        let mut failures = Vec::new();
        loop {
            match own_agent::find(&self.agent, &target).await {
                Ok(Found { client, address }) => {
                    let error = self.follow(&client).await;
                    target.ways.retain(|way| way.address != address);
                    failures.push(Attempt { address, error });
                }
                Err(attempts) => return [failures, attempts].concat(),
            }
        }
    }

    /// Reports the log until the agent is lost.
    async fn follow(&self, client: &Client) -> WayError {
        let past = client.get(past_events::PATH).query("level", level_word(self.watch.level)).within(REQUEST_TIMEOUT);
        if let Some(mut events) = past_events::read(past, "log").await {
            events.retain(|event| !is_about_own_request(event));
            self.report(LogReport::Past(events)).await;
        }
        // Consul: 1.8 sends the head of the response only with the first line, so the link is reported as open before
        // the response arrives.
        self.report(LogReport::Link(Link::Open { address: client.address().to_owned() })).await;
        let error = tokio::select! {
            error = self.stream(client) => way_error(explain_denial(client, error)),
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

    async fn until_lost(&self, client: &Client) -> WayError {
        loop {
            sleep(LIVENESS_PERIOD).await;
            let sample = route::sample(client, REQUEST_TIMEOUT).await.map_err(way_error);
            if let Err(error) = sample.and_then(|it| own_agent::check(&self.watch.agent, &it.identity)) {
                return error;
            }
        }
    }

    /// Sends a report to the main loop, and waits while its queue is full. The agent then drops lines, and logs how
    /// many.
    async fn report(&self, report: LogReport) {
        let node = self.watch.agent.node.clone();
        let _ = self.messages.send(Msg::NodeLog { at: clock::now(), node, report }).await;
    }
}

pub(crate) fn is_about_own_request(event: &Event) -> bool {
    matches!(&event.body, Body::Log(LogEvent::Line { message, .. }) if is_own_request(message))
}

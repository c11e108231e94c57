//! Connects to the agents as the screen does, but without one, until the data of a screen are complete.

use std::collections::BTreeSet;
use std::time::Duration;

use color_eyre::eyre::{Result, WrapErr, bail};
use shared::http::Settings;
use tokio::runtime::Runtime;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};

use crate::client::{Client, QUEUE_CAPACITY};
use crate::clock;
use crate::connection::ConnectionState;
use crate::model::{Model, Setup};
use crate::msg::{Effect, Msg, Screen, Source, StreamFrame};
use crate::update::{refresh_derived, update};

/// After this time, data that are still missing are printed as unknown.
const DEADLINE: Duration = Duration::from_secs(5);
/// Size of the screen that the model believes in: the instances of as many services are requested.
const SCREEN: (u16, u16) = (200, 1_000);

pub struct Observer {
    runtime: Runtime,
    client: Client,
    messages: mpsc::Receiver<Msg>,
    pub model: Model,
    /// Endpoints that answered, or refused to.
    seen: BTreeSet<Source>,
}

impl Observer {
    /// Connects, and returns when the data of this screen are complete. Fails if no agent can be reached.
    pub fn connect(agents: &[Settings], screen: Screen) -> Result<Self> {
        let runtime =
            tokio::runtime::Builder::new_current_thread().enable_all().build().wrap_err("start the runtime")?;
        let (sender, messages) = mpsc::channel(QUEUE_CAPACITY);
        let client = runtime.block_on(async { Client::start(agents, &sender) })?;
        let addresses = agents.iter().map(|agent| agent.address.clone()).collect();
        let setup = Setup { addresses, utc_offset_s: clock::utc_offset_s(), ..Setup::default() };
        let mut model = Model::new(setup);
        (model.width, model.height) = SCREEN;
        model.screen = screen;
        let mut observer = Self { runtime, client, messages, model, seen: BTreeSet::new() };
        let deadline = Instant::now() + DEADLINE;
        while !observer.is_complete() && observer.next(deadline) {
            observer.fail_if_unreachable()?;
        }
        if !observer.model.has_data() {
            observer.fail_if_unreachable()?;
            bail!("{}: no answer within {} seconds", observer.addresses(), DEADLINE.as_secs());
        }
        Ok(observer)
    }

    /// Applies the next messages. Returns false when the deadline has passed.
    fn next(&mut self, deadline: Instant) -> bool {
        let received = self.runtime.block_on(async { timeout_at(deadline, self.messages.recv()).await });
        let Ok(Some(msg)) = received else { return false };
        self.apply(msg);
        while let Ok(msg) = self.messages.try_recv() {
            self.apply(msg);
        }
        self.refresh();
        true
    }

    /// Waits for more messages, for as long as it takes.
    pub fn follow(&mut self) {
        let tick = Instant::now() + Duration::from_secs(1);
        if !self.next(tick) {
            self.refresh();
        }
    }

    fn apply(&mut self, msg: Msg) {
        match &msg {
            Msg::Polled { polled, .. } => self.seen.extend(Source::of(polled)),
            Msg::PollFailed { source, .. } => {
                self.seen.insert(*source);
            }
            // The snapshot contains what other agents answer to polls.
            Msg::Frame { frame: StreamFrame::SnapshotEnd, .. } => {
                self.seen.extend([Source::Leader, Source::Members, Source::RaftConfiguration, Source::Stats]);
            }
            _ => {}
        }
        update(&mut self.model, msg);
    }

    fn refresh(&mut self) {
        update(&mut self.model, Msg::Tick { now: clock::now() });
        for effect in refresh_derived(&mut self.model) {
            if let Effect::Watch(watch) = effect {
                let _guard = self.runtime.enter();
                self.client.watch(watch);
            }
        }
    }

    fn is_complete(&self) -> bool {
        let needed: &[Source] = match self.model.screen {
            Screen::Members => &[Source::Coordinates, Source::Registrations],
            Screen::Raft => &[Source::Autopilot, Source::Stats],
            Screen::Services => &[Source::Services, Source::Checks],
            _ => &[],
        };
        let always = [Source::Leader, Source::Members, Source::RaftConfiguration];
        let is_counting = self.model.screen == Screen::Services
            && !self.seen.contains(&Source::Instances)
            && self.model.services.count() > 0;
        self.model.is_live()
            && always.iter().chain(needed).all(|source| self.seen.contains(source))
            && !is_counting
            && (self.model.screen != Screen::Services || self.model.services.services_to_count().is_empty())
    }

    /// Fails when every agent refused the first attempt.
    fn fail_if_unreachable(&self) -> Result<()> {
        let mut errors = Vec::new();
        for agent in &self.model.agents {
            match &agent.connection {
                ConnectionState::Lost { error, .. } if !self.model.has_data() => {
                    errors.push(format!("{} {error}", agent.address));
                }
                _ => return Ok(()),
            }
        }
        bail!("{}", errors.join("\n"))
    }

    fn addresses(&self) -> String {
        self.model.setup.addresses.join(", ")
    }
}

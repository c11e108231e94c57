//! `console record`: writes what agents report, without a screen, until it is stopped.

use std::io::Write;
use std::path::Path;
use std::time::Duration;

use color_eyre::eyre::{Result, WrapErr, eyre};
use console_client::base::settings::QUEUE_CAPACITY;
use console_client::session::Client;
use console_platform::{Termination, clock};
use console_ui::messages::connection::ConnectionState;
use console_ui::messages::effect::Discover;
use console_ui::messages::{CatalogPurpose, Effect, Msg};
use console_ui::model::{Model, Setup};
use console_ui::update::{refresh_derived, runtime, update};
use shared_client::Settings;
use shared_time::WallTime;
use tokio::sync::mpsc;
use tokio::time::{MissedTickBehavior, interval};

use crate::{Limits, Writer, public_address};

/// How often buffered lines are written to the file. A crash of the machine loses no more than this and what the system
/// buffers.
const FLUSH_PERIOD: Duration = Duration::from_secs(1);
/// The screen size that the recorder's model assumes.
const SCREEN: Msg = Msg::Resize { width: 120, height: 500 };

/// Feeds messages to a writer, and to a model that knows which data are still missing.
#[derive(Debug)]
pub struct Recorder {
    model: Model,
    writer: Writer,
}

impl Recorder {
    pub fn new(writer: Writer, agents: &[Settings], discover: Discover) -> Self {
        let addresses = agents.iter().map(|agent| agent.address.clone()).collect();
        let mut model = Model::new(Setup { addresses, discover, ..Setup::default() });
        update(&mut model, SCREEN);
        runtime::begin_recording(&mut model);
        Self { model, writer }
    }

    pub fn add(&mut self, msg: Msg) {
        self.writer.add(&msg);
        update(&mut self.model, msg);
    }

    /// Writes what was added. Returns requests for more data, and notes for the operator.
    pub fn flush(&mut self, now: WallTime) -> (Vec<Effect>, Vec<String>) {
        update(&mut self.model, Msg::Tick { now });
        let effects = refresh_derived(&mut self.model);
        (effects, self.writer.flush(now, &self.model.history.steps))
    }
}

/// Records until SIGTERM or SIGINT.
pub fn record(agents: &[Settings], discover: Discover, directory: &Path, limits: Limits) -> Result<()> {
    let writer = Writer::open(directory, limits, agents, clock::now())
        .map_err(|error| eyre!("record to {}: {error}", directory.display()))?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().wrap_err("start the runtime")?;
    let days = limits.age.as_secs_f64() / 86_400.0;
    say(&format!("recording to {}, at most {days:.1} days and {} MiB", directory.display(), limits.bytes >> 20));
    let result = runtime.block_on(run(agents, Recorder::new(writer, agents, discover)));
    runtime.shutdown_timeout(Duration::from_millis(100));
    result
}

async fn run(agents: &[Settings], mut recorder: Recorder) -> Result<()> {
    let (sender, mut messages) = mpsc::channel(QUEUE_CAPACITY);
    let mut client = Client::start(agents, CatalogPurpose::Recording, &sender)?;
    let mut termination = Termination::new().wrap_err("listen for signals")?;
    let mut flush = interval(FLUSH_PERIOD);
    flush.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut is_stopping = false;
    while !is_stopping {
        tokio::select! {
            Some(msg) = messages.recv() => {
                report_connection(agents, &msg);
                recorder.add(msg);
                continue;
            }
            _ = flush.tick() => {}
            () = termination.requested() => is_stopping = true,
        }
        let (effects, notes) = recorder.flush(clock::now());
        notes.iter().for_each(|note| say(note));
        for effect in effects {
            // Effects that the client does not perform need a screen, and are dropped.
            client.perform(effect);
        }
    }
    Ok(())
}

fn report_connection(agents: &[Settings], msg: &Msg) {
    let Msg::Connection { agent, state, .. } = msg else { return };
    let address = agents.get(usize::from(agent.0)).map_or_else(String::new, public_address);
    match state {
        ConnectionState::Live { .. } => say(&format!("{address} is connected")),
        ConnectionState::Lost { error, attempt: 1, .. } => say(&format!("{address} {error}")),
        _ => {}
    }
}

/// Writes to standard error, which a service manager adds to its log.
fn say(text: &str) {
    let _ = writeln!(std::io::stderr(), "console: {}", shared_text::format::clean(text));
}

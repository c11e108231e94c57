//! The main loop: take a message, update the model, perform the effects, and draw if anything changed.
//!
//! One thread reads keys, updates the model and draws. Another does all network I/O, so that neither waits for the
//! other. One bounded queue connects them.

use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use color_eyre::eyre::{Result, WrapErr, ensure};
use console_client::base::settings::{Contexts, Periods, QUEUE_CAPACITY};
use console_client::session::Client;
use console_client::session::headless::Target;
use console_config::configuration::Configuration;
use console_config::options::Options;
use console_doctor::{Examination, examine};
use console_platform::{Replies, SignalAction, Signals, TerminalInput, clock};
use console_ui::messages::backup::Backup;
use console_ui::messages::connection::{AgentId, ConnectionState};
use console_ui::messages::effect::Discover;
use console_ui::messages::lookup::Lookup;
use console_ui::messages::user_command::Invocation;
use console_ui::messages::{Action, DemoAction, DemoFault, Diagnosis, Effect, Motion, Msg, Seek};
use console_ui::model::history::LoadedSegment;
use console_ui::model::{Model, Preferences, Recording, Setup};
use console_ui::update;
use console_ui::update::alerts::Alerts;
use console_ui::update::visit::{self, Kept};
use console_ui::widget::capabilities::{Colors, TerminalCapabilities};
use console_ui::{keymap, view};
use crossterm::event::{Event as Input, KeyEventKind, MouseButton, MouseEventKind};
use shared_client::Settings;
use shared_i18n::Language;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use crate::migration::{self, Migrator};
use crate::terminal::{self, Guard};
use crate::{editor, notification, token_prompt, user_command};

/// The shortest time between two frames while the operator presses keys. [`FRAME_TIME`] applies otherwise.
const FRAME_TIME_TYPING: Duration = Duration::from_millis(16);
const FRAME_TIME: Duration = Duration::from_millis(33);
/// How long after a key the shorter frame time applies.
const TYPING_PAUSE: Duration = Duration::from_millis(250);
const SECOND: Duration = Duration::from_secs(1);
const COUNTDOWN_TICK: Duration = Duration::from_millis(250);
/// The most messages from the client that are processed before keys are read again.
const BATCH_MAX: usize = 256;
/// The number of keys in one read from which they count as pasted text, in a terminal without bracketed paste. Fast
/// typing over a slow line can deliver fewer.
const BURST_MIN: usize = 4;

#[derive(Clone, Debug)]
pub struct Launch {
    /// The configured agents. A replay has none, and a backup needs none.
    pub agents: Vec<Settings>,
    pub capabilities: TerminalCapabilities,
    pub read_only: bool,
    pub discover: Discover,
    pub preferences: Preferences,
    pub periods: Periods,
    pub contexts: Contexts,
    /// Why the configuration file was not used, or a datacenter was not opened.
    pub fault: Option<String>,
    pub recording: RecordingSource,
    pub backup: Option<Arc<Backup>>,
    pub migration: console_migration::Options,
}

impl Launch {
    pub fn new(agents: Vec<Settings>, options: &Options, configuration: &Configuration) -> Self {
        let mut capabilities = terminal::capabilities(options.colors, options.ascii);
        shared_i18n::set_language(match options.language {
            _ if capabilities.ascii => Language::English,
            Some(language) => language,
            None => terminal::language(),
        });
        capabilities.mark_colors = configuration.colors;
        let mut preferences = configuration.preferences.clone();
        preferences.mouse |= options.mouse;
        preferences.restart = options.restart();
        Self {
            agents,
            capabilities,
            read_only: options.read_only || configuration.read_only,
            discover: options.discover(),
            preferences,
            periods: configuration.periods.clone(),
            contexts: configuration.contexts(),
            fault: configuration.fault.clone(),
            recording: RecordingSource::None,
            backup: None,
            migration: options.migration(),
        }
    }

    /// Removes the configured contexts, for a screen that cannot change to another cluster.
    #[must_use]
    pub fn without_contexts(mut self) -> Self {
        self.preferences.contexts = Vec::new();
        self.preferences.context = None;
        self.contexts.clear();
        self
    }
}

/// The recording that the console can step into.
#[derive(Clone, Debug, Default)]
pub enum RecordingSource {
    #[default]
    None,
    /// Directories of recorders on this machine. The first one that holds a recording is used.
    Beside(Vec<PathBuf>),
    /// A recording that is shown instead of agents, and its first part.
    Replay { path: PathBuf, seek: Seek, loaded: Box<LoadedSegment> },
}

impl RecordingSource {
    fn kind(&self) -> Recording {
        match self {
            Self::None => Recording::None,
            Self::Beside(_) => Recording::Beside,
            Self::Replay { .. } => Recording::Replay,
        }
    }

    fn directories(&self) -> Vec<PathBuf> {
        match self {
            Self::None => Vec::new(),
            Self::Beside(directories) => directories.clone(),
            Self::Replay { path, .. } => vec![path.clone()],
        }
    }
}

/// Controls the processes of a demo. Called on the main thread, so it must not block.
pub trait DemoControl {
    /// Returns what was done, or why it failed, as the rest of a sentence that begins with the node's name.
    fn apply(&mut self, node: &str, action: DemoAction) -> std::result::Result<String, String>;

    /// Makes the health check of the canary instance fail, or pass again.
    fn set_canary_failing(&mut self, is_failing: bool);

    /// The faults that the nodes have now.
    fn faults(&mut self) -> Vec<DemoFault>;
}

/// The state when the screen was closed.
#[derive(Clone, Debug)]
pub struct Closed {
    /// Address of the agent in use.
    pub address: String,
    pub was_live: bool,
    pub next: Option<Next>,
}

/// The cluster to open after this one.
#[derive(Clone, Debug)]
pub enum Next {
    Context(String),
    Datacenter(String),
}

/// Runs the screen until it is closed. Must be called on the main thread, outside of any tokio runtime.
pub fn run(launch: Launch, demo: Option<&mut dyn DemoControl>) -> Result<Closed> {
    Ok(resume(launch, demo, None)?.0)
}

/// Runs the screen like [`run`], starting from `kept`, the state of the cluster from an earlier screen. Also returns
/// that state for a later screen.
pub(crate) fn resume(launch: Launch, demo: Option<&mut dyn DemoControl>, kept: Option<Kept>) -> Result<(Closed, Kept)> {
    terminal::check()?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .thread_name("console-client")
        .enable_all()
        .build()
        .wrap_err("start the runtime")?;
    let closed = runtime.block_on(run_screen(launch, demo, kept));
    // Limit the shutdown of the runtime, which a pending DNS lookup would otherwise block.
    runtime.shutdown_timeout(Duration::from_millis(100));
    closed
}

struct Console<'s> {
    demo: Option<&'s mut dyn DemoControl>,
    guard: Guard,
    model: Model,
    client: Client,
    alerts: Alerts,
    /// The directories that may hold a recording.
    recordings: Vec<PathBuf>,
    seeks: JoinSet<(Seek, std::result::Result<Box<LoadedSegment>, console_recording::ReadError>)>,
    /// The tasks that run on other threads: the doctor, and lookups in the recording.
    blocking_tasks: JoinSet<Msg>,
    migration: console_migration::Options,
    migrator: Option<Migrator>,
    messages: mpsc::Receiver<Msg>,
    terminal_input: TerminalInput,
    signals: Signals,
    has_drawn_data: bool,
    drawn_at: Instant,
    key_at: Instant,
    /// Whether the next keys belong to the same burst, because the terminal had more input than was read at once.
    is_burst: bool,
    /// Whether a key of the current burst was refused, so that the remaining ones are dropped.
    is_refused: bool,
    is_closed: bool,
    next: Option<Next>,
}

async fn run_screen(
    launch: Launch,
    mut demo: Option<&mut dyn DemoControl>,
    kept: Option<Kept>,
) -> Result<(Closed, Kept)> {
    let (sender, messages) = mpsc::channel(QUEUE_CAPACITY);
    let client = Client::start_with_periods(&launch.agents, launch.periods, &sender)?.with_contexts(launch.contexts);
    let signals = Signals::new().wrap_err("listen for signals")?;
    let guard = Guard::take(launch.preferences.mouse)?;
    let capabilities = launch.capabilities;
    let mut terminal_input = TerminalInput::default();
    // Only the palette of 256 colours has a light variant, and the ASCII glyphs have no ★.
    terminal_input.probe(capabilities.colors == Colors::Indexed, !capabilities.ascii).wrap_err("probe the terminal")?;
    let addresses = launch.agents.iter().map(|agent| agent.address.clone()).collect();
    let mut model = Model::new(Setup {
        is_headless: false,
        addresses,
        utc_offset_s: clock::utc_offset_s(),
        capabilities,
        read_only: launch.read_only,
        demo: demo.is_some(),
        discover: launch.discover,
        recording: launch.recording.kind(),
        preferences: launch.preferences,
    });
    let resumed = kept.map(|kept| visit::resume(&mut model, kept)).unwrap_or_default();
    update::runtime::set_demo_faults(&mut model, demo.as_mut().map(|demo| demo.faults()).unwrap_or_default());
    let size = guard.screen.size().wrap_err("ask the terminal for its size")?;
    update::update(&mut model, Msg::Tick { now: clock::now() });
    update::update(&mut model, Msg::Resize { width: size.width, height: size.height });
    if let Some(text) = launch.fault {
        update::update(&mut model, Msg::ConfigurationFault { at: clock::now(), text });
    }
    if let Some(backup) = launch.backup {
        update::open_backup(&mut model, backup);
    }
    let recordings = launch.recording.directories();
    if let RecordingSource::Replay { seek, loaded, .. } = launch.recording {
        update::runtime::open_replay(&mut model, seek, loaded);
    }
    let now = Instant::now();
    let mut console = Console {
        demo,
        guard,
        model,
        client,
        alerts: Alerts::default(),
        recordings,
        seeks: JoinSet::new(),
        blocking_tasks: JoinSet::new(),
        migration: launch.migration,
        migrator: None,
        messages,
        terminal_input,
        signals,
        has_drawn_data: false,
        drawn_at: now - FRAME_TIME,
        key_at: now - TYPING_PAUSE,
        is_burst: false,
        is_refused: false,
        is_closed: false,
        next: None,
    };
    console.use_replies()?;
    console.perform(resumed)?;
    run_to_end(console).await
}

/// Runs the main loop, gives the terminal back, and waits for a migration that is still under way.
async fn run_to_end(mut console: Console<'_>) -> Result<(Closed, Kept)> {
    let result = console.run().await;
    drop(console.terminal_input);
    drop(console.guard);
    if let Some(migrator) = console.migrator {
        migrator.finish().await;
    }
    result?;
    let agent = console.model.cluster.agent();
    let closed = Closed {
        address: agent.map(|agent| agent.address.clone()).unwrap_or_default(),
        was_live: agent.is_some_and(|agent| matches!(agent.connection, ConnectionState::Live { .. })),
        next: console.next.take(),
    };
    Ok((closed, visit::leave(console.model)))
}

impl Console<'_> {
    async fn run(&mut self) -> Result<()> {
        let mut tick = Instant::now() + to_next_second();
        while !self.is_closed {
            if terminal::has_panicked() {
                // Draw nothing more after a panic. The panic hook ends the process once it has written its report.
                std::future::pending::<()>().await;
            }
            let draw_at = self.drawn_at + self.frame_time();
            if self.model.dirty && Instant::now() >= draw_at {
                self.draw()?;
            }
            tokio::select! {
                // Keys come first: they must not wait for network data.
                biased;
                inputs = self.terminal_input.read() => self.inputs(inputs)?,
                signal = self.signals.next() => match signal {
                    SignalAction::End => self.is_closed = true,
                    #[cfg(unix)]
                    SignalAction::Suspend => self.suspend()?,
                    #[cfg(unix)]
                    SignalAction::Resize => self.resize()?,
                },
                () = sleep_until(draw_at), if self.model.dirty => {}
                Some(found) = self.seeks.join_next() => {
                    let (seek, result) = found.wrap_err("read the recording")?;
                    let effects = update::sought(&mut self.model, seek, result);
                    self.perform(effects)?;
                }
                Some(msg) = self.blocking_tasks.join_next() => self.handle(msg.wrap_err("an internal task failed")?)?,
                Some(msg) = migration::next_event(&mut self.migrator) => self.handle(msg)?,
                Some(msg) = self.messages.recv() => self.handle_batch(msg)?,
                () = sleep_until(tick) => {
                    self.handle(Msg::Tick { now: clock::now() })?;
                    tick = Instant::now() + if self.has_countdown() { COUNTDOWN_TICK } else { to_next_second() };
                }
            }
        }
        Ok(())
    }

    /// Adapts colours and glyphs to the terminal's replies, which may arrive at any time.
    fn use_replies(&mut self) -> Result<()> {
        let Replies { is_star_wide, is_light } = self.terminal_input.replies();
        let guessed = self.model.setup.capabilities;
        let light = is_light.unwrap_or(guessed.light);
        let capabilities = TerminalCapabilities { ascii: guessed.ascii || is_star_wide, light, ..guessed };
        if capabilities != guessed {
            update::runtime::set_capabilities(&mut self.model, capabilities);
            self.resize()?;
        }
        Ok(())
    }

    fn frame_time(&self) -> Duration {
        if self.model.cluster.has_data() && !self.has_drawn_data {
            // Draw the first data at once, without waiting for the next frame.
            return Duration::ZERO;
        }
        if self.key_at.elapsed() < TYPING_PAUSE { FRAME_TIME_TYPING } else { FRAME_TIME }
    }

    /// Whether the screen needs more than one frame per second: it shows the time until the next connection attempt,
    /// or plays a recording.
    fn has_countdown(&self) -> bool {
        !self.model.cluster.is_live() || self.model.shown().playhead.is_some_and(|playhead| playhead.speed > 0)
    }

    fn draw(&mut self) -> Result<()> {
        update::runtime::begin_frame(&mut self.model);
        self.has_drawn_data |= self.model.cluster.has_data();
        let mut effects = update::refresh_derived(&mut self.model);
        effects.extend(update::permissions::request(&mut self.model));
        self.perform(effects)?;
        if let Some(demo) = &mut self.demo {
            demo.set_canary_failing(self.model.demo.tour.fails_canary());
        }
        for text in self.alerts.due(&mut self.model) {
            notification::send(&self.model.setup.preferences.alerts.by, &text).wrap_err("notify the terminal")?;
        }
        let model = &self.model;
        let mut hidden_lines = 0;
        self.guard.draw(|frame| hidden_lines = view::draw(model, frame)).wrap_err("draw the screen")?;
        update::runtime::end_frame(&mut self.model, hidden_lines);
        self.drawn_at = Instant::now();
        if cfg!(debug_assertions) && std::env::var_os("QUORATE_CONSOLE_PANIC").is_some() {
            panic!("asked for by QUORATE_CONSOLE_PANIC");
        }
        Ok(())
    }

    /// Processes the input of one read.
    fn inputs(&mut self, inputs: io::Result<Vec<Input>>) -> Result<()> {
        if inputs.as_ref().is_err_and(|error| error.kind() == ErrorKind::UnexpectedEof) {
            self.is_closed = true;
            return Ok(());
        }
        let inputs = inputs.wrap_err("read from the terminal")?;
        self.use_replies()?;
        let is_more = self.terminal_input.has_more();
        let is_press = |input: &&Input| matches!(input, Input::Key(key) if key.kind != KeyEventKind::Release);
        let is_burst = self.is_burst || inputs.iter().filter(is_press).count() >= BURST_MIN;
        for input in inputs {
            // After a refused key, drop the rest of the burst: it could open a dialog that hides the error message.
            if !self.is_refused || !matches!(input, Input::Key(_)) {
                self.is_refused |= self.input(input, is_burst)?;
            }
        }
        self.is_burst = is_burst && is_more;
        self.is_refused &= is_more;
        Ok(())
    }

    /// Processes one input. Returns whether it was a key that is refused in a burst.
    fn input(&mut self, input: Input, is_burst: bool) -> Result<bool> {
        match input {
            // Keys after the one that closed the console are ignored.
            _ if self.is_closed => {}
            #[cfg(windows)]
            Input::Resize(..) => self.resize()?,
            Input::Paste(text) => self.handle_key(Msg::Paste(text))?,
            Input::Mouse(event) => {
                let action = match event.kind {
                    MouseEventKind::Down(MouseButton::Left) => {
                        view::click::action(&self.model, (event.column, event.row))
                    }
                    // The wheel moves nothing while a dialog, the palette or a filter is open.
                    _ if self.model.shown().is_typing() => None,
                    MouseEventKind::ScrollDown => Some(Action::Move(Motion::Down)),
                    MouseEventKind::ScrollUp => Some(Action::Move(Motion::Up)),
                    _ => None,
                };
                if let Some(action) = action {
                    self.handle_key(Msg::Action(action))?;
                }
            }
            Input::Key(key) => {
                if let Some(action) = keymap::action(&self.model, key) {
                    self.handle_key(if is_burst { Msg::Burst(action) } else { Msg::Action(action) })?;
                    return Ok(is_burst && action.is_refused_in_burst());
                }
                // In a burst, the first refusal stays on screen.
                if !is_burst && let Some(text) = keymap::unbound(&self.model, key) {
                    self.handle_key(Msg::Unbound { text })?;
                }
            }
            _ => {}
        }
        Ok(false)
    }

    /// Handles a key after updating the model's time, because operations and deadlines start at the time of the key.
    fn handle_key(&mut self, msg: Msg) -> Result<()> {
        self.key_at = Instant::now();
        self.handle(Msg::Tick { now: clock::now() })?;
        self.handle(msg)
    }

    /// Processes the messages in the queue, up to a limit, before the next frame.
    fn handle_batch(&mut self, first: Msg) -> Result<()> {
        self.handle(first)?;
        for _ in 1..BATCH_MAX {
            match self.messages.try_recv() {
                Ok(msg) => self.handle(msg)?,
                Err(_) => break,
            }
        }
        Ok(())
    }

    fn handle(&mut self, msg: Msg) -> Result<()> {
        let effects = update::update(&mut self.model, msg);
        self.perform(effects)
    }

    fn perform(&mut self, effects: Vec<Effect>) -> Result<()> {
        effects.into_iter().try_for_each(|effect| self.perform_one(effect))
    }

    fn perform_one(&mut self, effect: Effect) -> Result<()> {
        match effect {
            Effect::Quit => self.is_closed = true,
            Effect::OpenContext(name) => self.switch_to(Next::Context(name)),
            Effect::OpenDatacenter(name) if self.model.cluster.datacenter.as_ref() == Some(&name) => {}
            Effect::OpenDatacenter(name) => self.switch_to(Next::Datacenter(name)),
            Effect::Suspend => self.suspend()?,
            Effect::Redraw => self.guard.clear().wrap_err("clear the screen")?,
            Effect::LogIn { like, address } => self.log_in(like, &address)?,
            Effect::AskToken => self.ask_token()?,
            Effect::Demo { node, action } => self.apply_to_demo(node, action)?,
            Effect::Copy(text) => terminal::copy(&text).wrap_err("copy a text to the clipboard")?,
            Effect::Edit { name, text } => self.edit(&name, &text)?,
            Effect::RunCommand(invocation) => self.run_command(&invocation)?,
            Effect::Seek(seek) => self.seek(seek),
            Effect::Examine { agent, discover } => self.examine(agent, discover),
            Effect::PlanMigration { discover } => {
                let target = Target::new(self.client.agents_starting_with(AgentId(0)), discover);
                self.migrator = Some(Migrator::start(target, self.migration.clone()));
            }
            Effect::ConfirmMigration => self.migrator.iter().for_each(Migrator::confirm),
            Effect::InterruptMigration => self.migrator.iter().for_each(Migrator::interrupt),
            Effect::Lookup { lookup: Lookup::CheckHistory { node, checks }, .. } => {
                self.read_check_history(node, checks);
            }
            Effect::PollNow(_)
            | Effect::Attach(_)
            | Effect::Compare(_)
            | Effect::Discover { .. }
            | Effect::ProbeRaftPorts(_)
            | Effect::AskPublicStatus { .. }
            | Effect::Connect { .. }
            | Effect::Disconnect(_)
            | Effect::LogLevel(_)
            | Effect::Send { .. }
            | Effect::Authorize { .. }
            | Effect::WatchProcesses(_)
            | Effect::Run { .. }
            | Effect::Apply { .. }
            | Effect::StopPlan
            | Effect::Lookup { .. }
            | Effect::Query { .. }
            | Effect::Forecast { .. }
            | Effect::Probe(_)
            | Effect::Reach(_)
            | Effect::SaveConsent { .. }
            | Effect::Watch(_)
            | Effect::Save { .. } => ensure!(self.client.perform(effect).is_none(), "the client left an effect undone"),
        }
        Ok(())
    }

    fn switch_to(&mut self, next: Next) {
        self.next = Some(next);
        self.is_closed = true;
    }

    /// Reads a part of the recording on another thread.
    fn seek(&mut self, seek: Seek) {
        let recordings = self.recordings.clone();
        self.seeks.spawn_blocking(move || (seek, console_recording::read(&recordings, seek).map(Box::new)));
    }

    /// Runs the doctor on another thread. The model starts one examination at a time.
    fn examine(&mut self, in_use: AgentId, discover: Discover) {
        let target = Target::new(self.client.agents_starting_with(in_use), discover);
        let recordings = self.recordings.clone();
        self.blocking_tasks.spawn_blocking(move || {
            let diagnosis = match examine(&target, &recordings) {
                Ok(Examination { findings, well, .. }) => Diagnosis::Made { findings, well },
                Err(error) => Diagnosis::Failed(format!("{error:#}")),
            };
            Msg::Examined { at: clock::now(), diagnosis }
        });
    }

    fn read_check_history(&mut self, node: String, checks: Vec<String>) {
        let recordings = self.recordings.clone();
        self.blocking_tasks.spawn_blocking(move || {
            let details = console_recording::check_history(&recordings, &node, &checks);
            Msg::LookedUp { lookup: Lookup::CheckHistory { node, checks }, details }
        });
    }

    fn apply_to_demo(&mut self, node: String, action: DemoAction) -> Result<()> {
        let Some(demo) = &mut self.demo else { return Ok(()) };
        let result = demo.apply(&node, action);
        let faults = demo.faults();
        self.handle(Msg::DemoDone { at: clock::now(), node, result, faults })
    }

    /// Gives the terminal to another program. Meanwhile nothing is drawn, and messages wait in the queue.
    fn lend_terminal<T>(&mut self, run: impl FnOnce(&mut TerminalInput) -> T) -> Result<T> {
        self.terminal_input.release();
        let result = self.guard.outside(|| run(&mut self.terminal_input));
        // Listen anew, to discard the signals that were meant for the other program and reached this process too.
        self.signals = Signals::new().wrap_err("listen for signals")?;
        self.handle(Msg::Tick { now: clock::now() })?;
        Ok(result)
    }

    fn run_command(&mut self, invocation: &Invocation) -> Result<()> {
        let agents = self.client.agents_starting_with(invocation.agent);
        let result = self.lend_terminal(|input| user_command::run(invocation, agents.first(), input))?;
        update::user_command::ended(&mut self.model, &invocation.command.name, result);
        self.resize()
    }

    fn log_in(&mut self, like: AgentId, address: &str) -> Result<()> {
        let login = self.client.login(like, address);
        self.lend_terminal(|_| login())?;
        self.resize()
    }

    fn edit(&mut self, name: &str, text: &str) -> Result<()> {
        let began = clock::now();
        let result = self.lend_terminal(|_| editor::edit(name, text))?.map_err(|error| error.to_string());
        let at = clock::now();
        let advice = editor::advice(at.micros_since(began)).filter(|_| result == Ok(None));
        self.handle(Msg::Edited { at, result })?;
        if let Some(text) = advice {
            self.handle(Msg::Unbound { text })?;
        }
        self.resize()
    }

    /// Lets the operator type a token. Meanwhile nothing is drawn, and messages wait in the queue.
    fn ask_token(&mut self) -> Result<()> {
        let agents = self.client.agents_starting_with(self.model.cluster.active);
        let has_token = agents.first().is_some_and(|agent| agent.token.is_some() || agent.token_file.is_some());
        let reason = token_prompt::reason(&self.model.cluster, has_token);
        let token = self.guard.outside(|| token_prompt::ask(&reason, &mut self.terminal_input));
        self.use_replies()?;
        self.handle(Msg::Tick { now: clock::now() })?;
        if let Some(Err(error)) = token.map(|token| self.client.authenticate(&token, self.model.cluster.active)) {
            self.handle(Msg::Unbound { text: error.to_string() })?;
        }
        self.resize()
    }

    /// Stops the process until the shell continues it, then redraws the screen.
    fn suspend(&mut self) -> Result<()> {
        if !self.guard.suspend()? {
            return self.handle(Msg::NotSuspended { at: clock::now() });
        }
        self.handle(Msg::Tick { now: clock::now() })?;
        self.resize()
    }

    /// Redraws the whole screen for the terminal's current size. A terminal may lose its content when its size
    /// changes, even if the size changes back.
    fn resize(&mut self) -> Result<()> {
        self.guard.clear().wrap_err("clear the screen")?;
        let size = self.guard.screen.size().wrap_err("ask the terminal for its size")?;
        self.handle(Msg::Resize { width: size.width, height: size.height })
    }
}

/// Time until the clock on screen changes.
fn to_next_second() -> Duration {
    let second = i64::try_from(SECOND.as_micros()).unwrap_or(i64::MAX);
    let left = second - clock::now().micros().rem_euclid(second);
    Duration::from_micros(u64::try_from(left).unwrap_or(0))
}

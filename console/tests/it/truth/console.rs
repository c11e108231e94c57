//! The console's screen without a terminal: the real client, keymap, `update` and `view`.
//!
//! It stands in for the main loop, which reads its terminal by system calls that the simulator does not have. No other
//! file of the judge uses the console's packages.

use std::time::Duration;

use console_client::base::settings::{Periods, QUEUE_CAPACITY};
use console_client::session::Client;
use console_platform::clock;
use console_ui::messages::effect::Discover;
use console_ui::messages::{Effect, Msg};
use console_ui::model::{Model, Setup};
use console_ui::{keymap, update, view};
use crossterm::event::KeyCode;
use ratatui::Terminal;
use ratatui::backend::TestBackend;
use ratatui::buffer::Buffer;
use shared_client::Settings;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::mpsc;

use super::model::Time;

/// Room for all columns.
const WIDTH: u16 = 220;
const HEIGHT: u16 = 40;
const FRAME_TIME: Duration = Duration::from_millis(250);

pub(super) struct Console {
    model: Model,
    client: Client,
    messages: mpsc::Receiver<Msg>,
    runtime: Runtime,
}

pub(super) fn now() -> Time {
    clock::now().micros() / 1_000
}

impl Console {
    pub(super) fn open(address: &str, token: &str) -> Self {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().expect("a runtime");
        let (sender, messages) = mpsc::channel(QUEUE_CAPACITY);
        let agent = Settings { address: address.to_owned(), token: Some(token.into()), ..Settings::default() };
        let client = runtime.block_on(async { Client::start_with_periods(&[agent], Periods::new(), &sender) });
        let setup = Setup { addresses: vec![address.to_owned()], discover: Discover::Off, ..Setup::default() };
        let mut console = Self { model: Model::new(setup), client: client.expect("a client"), messages, runtime };
        console.handle(Msg::Resize { width: WIDTH, height: HEIGHT });
        console.catch_up();
        console
    }

    /// Follows the cluster for this many milliseconds.
    pub(super) fn watch(&mut self, time: Time) {
        let end = now() + time;
        while now() < end {
            std::thread::sleep(FRAME_TIME);
            self.catch_up();
        }
    }

    pub(super) fn press(&mut self, key: KeyCode) {
        if let Some(action) = keymap::action(&self.model, key.into()) {
            self.handle(Msg::Action(action));
        }
        self.catch_up();
    }

    pub(super) fn paste(&mut self, text: &str) {
        self.handle(Msg::Paste(text.to_owned()));
        self.catch_up();
    }

    /// Draws the screen in a terminal of this height.
    pub(super) fn draw(&mut self, height: u16) -> Buffer {
        self.handle(Msg::Resize { width: WIDTH, height });
        self.catch_up();
        let mut terminal = Terminal::new(TestBackend::new(WIDTH, height)).expect("a terminal");
        view::draw(&self.model, &mut terminal.get_frame());
        std::mem::take(terminal.current_buffer_mut())
    }

    pub(super) fn catch_up(&mut self) {
        while let Ok(msg) = self.messages.try_recv() {
            self.handle(msg);
        }
        self.handle(Msg::Tick { now: clock::now() });
        let mut effects = update::refresh_derived(&mut self.model);
        effects.extend(update::permissions::request(&mut self.model));
        self.perform(effects);
    }

    fn handle(&mut self, msg: Msg) {
        let effects = update::update(&mut self.model, msg);
        self.perform(effects);
    }

    /// Drops the effects that need a terminal.
    fn perform(&mut self, effects: Vec<Effect>) {
        let _guard = self.runtime.enter();
        for effect in effects {
            self.client.perform(effect);
        }
    }
}

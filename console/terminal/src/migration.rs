//! Runs a migration on a thread of its own, and passes its steps to the screen.

use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

use console_client::session::headless::Target;
use console_migration::{Ending, Operator, Options};
use console_platform::clock;
use console_ui::messages::Msg;
use console_ui::messages::job::MigrationEvent;
use shared_cluster::mark::Mark;
use shared_text::format::clean;
use tokio::sync::mpsc;

/// The capacity of the queue to the screen. It is far above the lines of a migration, which must not block while the
/// operator is in an editor.
const EVENTS_MAX: usize = 4_096;

pub(crate) struct Migrator {
    events: mpsc::Receiver<Msg>,
    answer: SyncSender<bool>,
    is_interrupted: Arc<AtomicBool>,
}

impl Migrator {
    pub(crate) fn start(target: Target, options: Options) -> Self {
        let (event_sender, events) = mpsc::channel(EVENTS_MAX);
        let (answer, answer_receiver) = sync_channel(1);
        let is_interrupted = Arc::<AtomicBool>::default();
        let screen = Screen { events: event_sender, answer: answer_receiver, is_interrupted: is_interrupted.clone() };
        std::thread::spawn(move || {
            let ending = console_migration::migrate(target, options, &screen);
            if let Err(error) = &ending {
                screen.report(Mark::Failed, error.to_string());
            }
            screen.send(MigrationEvent::Ended { has_failed: !matches!(ending, Ok(Ending::Migrated)) });
        });
        Self { events, answer, is_interrupted }
    }

    pub(crate) fn confirm(&self) {
        let _ = self.answer.try_send(true);
    }

    pub(crate) fn interrupt(&self) {
        self.is_interrupted.store(true, Ordering::Relaxed);
        let _ = self.answer.try_send(false);
    }

    /// Interrupts the migration after the screen has closed, and prints its steps until the cluster is whole again.
    pub(crate) async fn finish(mut self) {
        self.interrupt();
        while let Some(msg) = self.events.recv().await {
            if let Msg::Migration { event: MigrationEvent::Step(_, text), .. } = msg {
                let _ = writeln!(std::io::stderr(), "{}", clean(&text));
            }
        }
    }
}

/// Waits for the next step of a running migration. Returns `None` unless a migration runs. Cancel-safe.
pub(crate) async fn next_event(migrator: &mut Option<Migrator>) -> Option<Msg> {
    migrator.as_mut()?.events.recv().await
}

struct Screen {
    events: mpsc::Sender<Msg>,
    answer: Receiver<bool>,
    is_interrupted: Arc<AtomicBool>,
}

impl Screen {
    fn send(&self, event: MigrationEvent) {
        let _ = self.events.try_send(Msg::Migration { at: clock::now(), event });
    }
}

impl Operator for Screen {
    fn report(&self, mark: Mark, text: String) {
        self.send(MigrationEvent::Step(mark, text));
    }

    fn confirm(&self) -> bool {
        self.send(MigrationEvent::Planned);
        self.answer.recv() == Ok(true)
    }

    fn is_interrupted(&self) -> bool {
        self.is_interrupted.load(Ordering::Relaxed)
    }
}

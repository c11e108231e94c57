//! `console migrate`: prints the plan, asks, and prints the steps as lines.

use std::io::{self, IsTerminal, Write};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use color_eyre::eyre::{Result, bail};
use console_client::session::headless::Target;
use console_config::options::Options;
use console_migration::{Ending, Error, Operator};
use console_platform::executor::Executor;
use console_platform::{SignalAction, Signals, clock};
use console_ui::model::operation::Step;
use shared_cluster::mark::Mark;
use shared_text::format::clean;

use crate::restart::print;

pub fn run(target: Target, options: &Options) -> Result<ExitCode> {
    let migration = options.migration();
    migration.validate()?;
    if !options.yes && !io::stdin().is_terminal() {
        bail!("migrate needs --yes, or a terminal at which you confirm its plan");
    }
    let shell = Shell { is_json: options.json, asks: !options.yes, is_interrupted: Arc::default() };
    let code = match console_migration::migrate(target, migration, &shell) {
        Ok(Ending::Migrated) => 0,
        Ok(Ending::Undone) => 2,
        Ok(Ending::Unfinished) => 3,
        Ok(Ending::Different) => 4,
        // A migration that is already done counts as success, since a script may run the command again until it
        // succeeds.
        Err(done @ Error::AlreadyThere(_)) => {
            shell.report(Mark::Good, done.to_string());
            0
        }
        Err(refusal @ Error::NoGo) => {
            shell.report(Mark::Failed, refusal.to_string());
            2
        }
        // Print only the error's own text, which already includes its cause because the screen needs that.
        Err(error) => bail!("{}", clean(&error.to_string())),
    };
    Ok(ExitCode::from(code))
}

struct Shell {
    is_json: bool,
    asks: bool,
    is_interrupted: Arc<AtomicBool>,
}

impl Shell {
    /// Catches the signals, so that neither a closed terminal nor Control-Z can leave the cluster without a quorum. A
    /// signal to end only marks the migration as interrupted.
    fn catch_signals(&self) -> Result<()> {
        let executor = Executor::new()?;
        let mut signals = executor.block_on(async { Signals::new() })?;
        let is_interrupted = self.is_interrupted.clone();
        std::thread::spawn(move || {
            while !matches!(executor.block_on(signals.next()), SignalAction::End) {}
            is_interrupted.store(true, Ordering::Relaxed);
        });
        Ok(())
    }
}

impl Operator for Shell {
    fn report(&self, mark: Mark, text: String) {
        print(&Step { at: clock::now(), mark, text }, self.is_json);
    }

    fn confirm(&self) -> bool {
        if self.asks && !ask() {
            return false;
        }
        self.catch_signals()
            .inspect_err(|error| self.report(Mark::Failed, format!("listen for signals: {error:#}")))
            .is_ok()
    }

    fn is_interrupted(&self) -> bool {
        self.is_interrupted.load(Ordering::Relaxed)
    }
}

fn ask() -> bool {
    let _ = write!(io::stderr(), "Type yes to carry out this plan: ");
    let mut answer = String::new();
    io::stdin().read_line(&mut answer).is_ok() && answer.trim() == "yes"
}

//! `console restart`: the rolling restart of the screen, with its steps as lines.

use std::io::{IsTerminal, Write};
use std::process::ExitCode;
use std::time::Duration;

use color_eyre::eyre::{Result, WrapErr, bail};
use console_client::session::headless::{Observer, Target};
use console_config::options::Options;
use console_platform::{Termination, clock};
use console_ui::model::operation::Step;
use console_ui::model::rollout::Rollout;
use console_ui::model::task::{TaskRun, TaskState};
use console_ui::update::task;
use futures_util::FutureExt;
use serde_json::json;
use shared_cluster::change_request::quoted;
use shared_cluster::mark::Mark;
use shared_cluster::operation::Task;
use shared_text::format::{self, clean};

const PERIOD: Duration = Duration::from_millis(100);
/// The time for a login by ssh and a first request at each server.
const DISCOVERY_LIMIT: Duration = Duration::from_secs(10);

/// Restarts the servers one by one. Exit codes: 0 when all servers are done, 2 if it has stopped. Fails if it cannot
/// begin.
pub fn run(target: &Target, options: &Options) -> Result<ExitCode> {
    if options.exec.is_none() && !std::io::stdin().is_terminal() {
        bail!("restart needs --exec COMMAND, or a terminal at which you confirm each server");
    }
    let mut observer = Observer::quorum(target)?;
    observer.follow_until(clock::after(DISCOVERY_LIMIT), Observer::has_all_reports);
    let mut rollout = Rollout::plan(&observer.model, &options.arguments, options.restart())?;
    rollout.is_attached = true;
    let mut termination = observer.block_on(async { Termination::new() }).wrap_err("listen for signals")?;
    let mut run = TaskRun::new(Task::Restart, None);
    run.step(clock::now(), Mark::Quiet, format!("to restart: {}", rollout.remaining().join(" ")));
    if let Some(warning) = rollout.trust_warning() {
        run.step(clock::now(), Mark::Warning, warning);
    }
    task::begin(&mut observer.model, TaskRun { rollout: Some(rollout), ..run });
    let mut printed = 0;
    let mut answer = None;
    while let Some(run) = &observer.model.activity.task {
        run.steps.iter().skip(printed).for_each(|step| print(step, options.json));
        printed = run.steps.len();
        match &run.state {
            TaskState::Ended { has_failed: false, .. } => break,
            TaskState::Ended { .. } if run.rollout.as_ref().is_some_and(|it| it.needs_authorization) => {
                return Ok(ExitCode::FAILURE);
            }
            TaskState::Ended { has_failed: true, .. } => {
                let remaining = run.rollout.as_ref().map(Rollout::remaining).unwrap_or_default();
                if !remaining.is_empty() {
                    let nodes: Vec<String> = remaining.iter().map(|node| quoted(node)).collect();
                    let _ = writeln!(
                        std::io::stderr(),
                        "console: to resume, run it again for these servers: console restart … {}",
                        nodes.join(" ")
                    );
                }
                return Ok(ExitCode::from(2));
            }
            TaskState::Asking { question, .. } if answer.is_none() => {
                let _ = write!(std::io::stderr(), "{} [enter] ", clean(question));
                answer = Some(std::thread::spawn(|| {
                    std::io::stdin().read_line(&mut String::new()).is_ok_and(|count| count > 0)
                }));
            }
            _ => {}
        }
        match answer.take_if(|answer| answer.is_finished()).map(|answer| answer.join().unwrap_or(false)) {
            Some(true) => drop(task::proceed(&mut observer.model)),
            Some(false) => drop(task::stop(&mut observer.model)),
            None => {}
        }
        if observer.block_on(async { termination.requested().now_or_never().is_some() }) {
            task::stop(&mut observer.model);
        }
        observer.follow_until(clock::after(PERIOD), |_| false);
    }
    Ok(ExitCode::SUCCESS)
}

pub(crate) fn print(Step { at, mark, text }: &Step, is_json: bool) {
    let line = if is_json {
        json!({ "time": at, "failed": *mark == Mark::Failed, "text": text }).to_string()
    } else {
        format!("{}  {}", format::clock(*at, clock::utc_offset_s()), clean(text))
    };
    crate::output::print(&format!("{line}\n"));
}

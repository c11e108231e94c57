//! Writes the log to a file and to syslog, on a thread of its own: a slow or full disk then only loses lines, and never
//! blocks the agent.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};
use std::time::Duration;
use std::{io, thread};

use agent_runtime::conditions::{self, EXPLAINED};
use agent_runtime::scope::spawn_thread;
use agent_runtime::write_watch::WriteWatch;
use shared_api::conditions::Kind;

use super::LogLine;
use super::file::LogFile;
use super::syslog::Syslog;

/// Lines that wait for the disk. Further ones are lost and counted.
const QUEUE: usize = 8_192;
/// How often the request to flush is retried while the queue is full.
const END_TRIES: usize = 100;
const END_PAUSE: Duration = Duration::from_millis(10);
const END_MAX: Duration = Duration::from_secs(1);

enum Message {
    Line(Arc<LogLine>),
    /// A request to flush, which is answered when all lines before it are written.
    End(SyncSender<()>),
}

pub(super) struct Outputs {
    queue: SyncSender<Message>,
    watches: [Arc<WriteWatch>; 2],
}

impl Outputs {
    pub(super) fn start(file: Option<LogFile>, syslog: Option<Syslog>, as_json: bool) -> io::Result<Self> {
        let (queue, lines) = sync_channel(QUEUE);
        let states = ["log_file", "syslog"].map(Health::new);
        let watches = states.each_ref().map(|state| Arc::clone(&state.watch));
        spawn_thread("log", move || run(&lines, file, syslog, states, as_json))?;
        Ok(Self { queue, watches })
    }

    pub(super) fn send(&self, line: &Arc<LogLine>) {
        self.watches.iter().for_each(|watch| watch.check());
        if let Err(TrySendError::Full(_)) = self.queue.try_send(Message::Line(Arc::clone(line))) {
            count_lost();
        }
    }

    /// Waits until the lines are written, but not for a disk that hangs.
    pub(super) fn finish(&self) {
        let (done, written) = sync_channel(1);
        for _ in 0..END_TRIES {
            match self.queue.try_send(Message::End(done.clone())) {
                Err(TrySendError::Full(_)) => thread::sleep(END_PAUSE),
                _ => break,
            }
        }
        let _ = written.recv_timeout(END_MAX);
    }
}

fn count_lost() {
    metrics::counter!("quorate.log.lost").increment(1);
}

fn run(
    lines: &Receiver<Message>,
    mut file: Option<LogFile>,
    mut syslog: Option<Syslog>,
    [mut file_state, mut syslog_state]: [Health; 2],
    as_json: bool,
) {
    for message in lines {
        let line = match message {
            Message::Line(line) => line,
            Message::End(done) => {
                let _ = done.try_send(());
                continue;
            }
        };
        if let Some(file) = &mut file {
            let text = if as_json { line.to_json() } else { line.to_string() };
            file_state.observe(|| file.write(&text));
        }
        if let Some(syslog) = &mut syslog {
            // Leave out time and level, which syslog adds itself.
            let text = if as_json { line.to_json() } else { format!("{}: {}", line.logger, line.message) };
            syslog_state.observe(|| syslog.write(&line, &text));
        }
    }
}

/// Tracks the failures of one output, so that only the start and the end of an outage are reported, and not each lost
/// line.
struct Health {
    output: &'static str,
    lost: u64,
    watch: Arc<WriteWatch>,
}

impl Health {
    fn new(output: &'static str) -> Self {
        Self { output, lost: 0, watch: Arc::new(WriteWatch::new(output)) }
    }

    fn observe(&mut self, write: impl FnOnce() -> io::Result<()>) {
        let output = self.output;
        match self.watch.during(write) {
            Ok(()) if self.lost == 0 => {}
            Ok(()) => {
                let lost = std::mem::take(&mut self.lost);
                conditions::clear(Kind::WriteFailed, output);
                tracing::warn!(name: EXPLAINED, target: "agent", output, lost, "the log is written again, lines are missing");
            }
            Err(error) => {
                count_lost();
                self.lost += 1;
                conditions::set(Kind::WriteFailed, output, || {
                    format!("the log cannot be written, lines are lost: {error}")
                });
                if self.lost == 1 {
                    tracing::error!(name: EXPLAINED, target: "agent", output, %error, "cannot write the log, lines are lost until it works");
                }
            }
        }
    }
}

//! Runs the commands of `consul exec` on this host, unless `disable_remote_exec` is set.
//!
//! An event announces a command, which is a key in the key-value store. Output and exit code are written to other keys,
//! which the session of the caller must hold: when it ends, so does the command.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use agent_backend::calls::kv::KvGet;
use agent_backend::{Backend, Consistency, ReadOptions};
use agent_runtime::limits::REMOTE_COMMANDS;
use agent_runtime::output_tail::Tail;
use agent_runtime::subprocess::{self, Program, Subprocess, shell_words};
use agent_runtime::tasks::Tasks;
use agent_store::command::{KvCommand, LockFields};
use bytes::Bytes;
use shared_api::remote_exec::{Announcement, Job, output_name};
use shared_files::{Access, IfExists};
use tokio::sync::{Semaphore, mpsc};
use tokio::time::timeout;

use crate::payload::ConsulEvent;

/// The size of one part of a command's output, as in Consul. An incomplete part waits `PART_TIME` for more.
const PART_BYTES: usize = 4096;
const PART_TIME: Duration = Duration::from_millis(500);
/// The shortest interval between the empty answers that show that a quiet command still runs.
const HEARTBEAT_MIN: Duration = Duration::from_millis(100);
/// The most parts of output of one command, 16 MiB in all. A command that writes more is ended.
const PARTS_MAX: u32 = 4096;
/// Consul: the exit code of a command that did not start or was interrupted.
const NOT_RUN: i32 = 255;

pub struct Settings {
    pub node_name: String,
    pub backend: Backend,
    /// The limit of open files for commands, if it is not that of this process.
    pub descriptors: Option<u64>,
}

/// Why a command did not run to its end, or its result was not stored. Nothing is retried.
#[derive(Debug, thiserror::Error)]
enum Error {
    #[error("decode the event")]
    InvalidEvent(#[source] serde_json::Error),
    #[error("read the job")]
    ReadJob(#[source] agent_backend::Error),
    #[error("decode the job")]
    InvalidJob(#[source] serde_json::Error),
    #[error("the job is missing")]
    MissingJob,
    #[error("write the script")]
    WriteScript(#[source] io::Error),
    #[error(transparent)]
    Program(#[from] subprocess::Error),
    #[error("the command wrote more than {} MiB", (PARTS_MAX as usize * PART_BYTES) >> 20)]
    OutputTooLong,
    /// Writing an answer failed. `name` is the last part of its key.
    #[error("write {name}")]
    Write { name: String, source: agent_backend::Error },
    #[error("write {name}: the session has expired or was destroyed")]
    SessionLost { name: String },
}

impl Error {
    fn log(&self, event: &ConsulEvent) {
        tracing::error!(target: "agent", id = %event.id, error = self as &dyn std::error::Error, "remote exec failed");
    }
}

/// Starts the task that runs commands. Returns the sender for the events that announce them.
pub fn start(settings: Settings, tasks: &Tasks) -> mpsc::Sender<ConsulEvent> {
    let (events, mut announced) = mpsc::channel::<ConsulEvent>(REMOTE_COMMANDS.max());
    let host = Arc::new(settings);
    let group = tasks.clone();
    tasks.spawn("remote exec", async move {
        let token = group.token();
        let slots = Arc::new(Semaphore::new(REMOTE_COMMANDS.max()));
        loop {
            let Some(Some(event)) = token.run_until_cancelled(announced.recv()).await else { return };
            // A command cannot wait, since `exec` gives up on a node that does not acknowledge it within seconds.
            let Ok(slot) = Arc::clone(&slots).try_acquire_owned() else {
                REMOTE_COMMANDS.reached();
                continue;
            };
            let host = Arc::clone(&host);
            let token = token.clone();
            group.spawn("remote command", async move {
                if let Some(Err(error)) = token.run_until_cancelled(host.handle(&event)).await {
                    error.log(&event);
                }
                drop(slot);
            });
        }
    });
    events
}

impl Settings {
    async fn handle(&self, event: &ConsulEvent) -> Result<(), Error> {
        tracing::debug!(target: "agent", id = %event.id, "received remote exec event");
        let announcement: Announcement = serde_json::from_slice(&event.payload).map_err(Error::InvalidEvent)?;
        let job = self.job(&announcement).await?;
        self.answer(&announcement, "ack", Bytes::new()).await?;
        let code = match self.run(&announcement, &job).await {
            Ok(code) => code,
            Err(error) => {
                error.log(event);
                NOT_RUN
            }
        };
        self.answer(&announcement, "exit", code.to_string().into()).await
    }

    /// Reads the job with a stale read, and again from the leader if the first server does not have the job yet.
    async fn job(&self, announcement: &Announcement) -> Result<Job, Error> {
        for consistency in [Consistency::Stale, Consistency::Default] {
            let call = KvGet { key: announcement.job_key() };
            let reply = self.backend.call(call, ReadOptions { consistency, ..ReadOptions::default() }).await;
            if let Some(entry) = reply.map_err(Error::ReadJob)?.answer {
                return serde_json::from_slice(&entry.value).map_err(Error::InvalidJob);
            }
        }
        Err(Error::MissingJob)
    }

    async fn answer(&self, announcement: &Announcement, name: &str, value: Bytes) -> Result<(), Error> {
        let key = announcement.answer_key(&self.node_name, name);
        let fields = LockFields { key, value, flags: 0, session: announcement.session };
        match self.backend.apply(KvCommand::Lock(Box::new(fields))).await {
            Ok(Some(true)) => Ok(()),
            Ok(_) => Err(Error::SessionLost { name: name.to_owned() }),
            Err(source) => Err(Error::Write { name: name.to_owned(), source }),
        }
    }

    async fn run(&self, announcement: &Announcement, job: &Job) -> Result<i32, Error> {
        let script = job.script().map(ScriptFile::create).transpose()?;
        let words = match &script {
            Some(ScriptFile(path)) => shell_words(&path.to_string_lossy()).to_vec(),
            None if !job.args.is_empty() => job.args.clone(),
            None => shell_words(&job.command).to_vec(),
        };
        tracing::info!(target: "agent", script = words.last().map_or("", String::as_str), "remote exec script");
        let mut command = Program { words: &words, descriptors: self.descriptors, ..Program::default() }.start()?;
        self.send_output(announcement, job, &mut command).await?;
        let exit = command.ended(&mut Tail::new(0)).await.map_err(subprocess::Error::Wait)?;
        // As in Go, the exit code is -1 if a signal ended the command.
        Ok(exit.code().unwrap_or(-1))
    }

    /// Writes the command's output to keys, in parts. While the command is silent, empty parts are written, so that the
    /// caller knows that it still runs.
    async fn send_output(&self, announcement: &Announcement, job: &Job, command: &mut Subprocess) -> Result<(), Error> {
        let mut part = Vec::with_capacity(PART_BYTES);
        let mut chunk = [0; PART_BYTES];
        let mut is_over = false;
        for number in 0..PARTS_MAX {
            while part.len() < PART_BYTES && !is_over {
                let pause = if part.is_empty() { job.wait().max(HEARTBEAT_MIN) } else { PART_TIME };
                match timeout(pause, command.read(&mut chunk[..PART_BYTES - part.len()])).await {
                    Ok(Ok(Some(count))) => part.extend_from_slice(&chunk[..count]),
                    Ok(_) => is_over = true,
                    Err(_) => break,
                }
            }
            if is_over && part.is_empty() {
                return Ok(());
            }
            self.answer(announcement, &output_name(number), std::mem::take(&mut part).into()).await?;
        }
        metrics::counter!("quorate.remote_exec.output_over_limit").increment(1);
        Err(Error::OutputTooLong)
    }
}

/// A script in the temporary directory. Removed when dropped.
struct ScriptFile(PathBuf);

impl ScriptFile {
    fn create(script: Vec<u8>) -> Result<Self, Error> {
        let path = std::env::temp_dir().join(format!("rexec-{}", uuid::Uuid::new_v4()));
        shared_files::write(&path, Access::OwnerExecutable, IfExists::Fail, script).map_err(Error::WriteScript)?;
        Ok(Self(path))
    }
}

impl Drop for ScriptFile {
    fn drop(&mut self) {
        // A failed removal is ignored: it only leaves a file in the temporary directory.
        let _ = std::fs::remove_file(&self.0);
    }
}

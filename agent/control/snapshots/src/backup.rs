//! The `backup` block: this server follows the schedule while it leads, and reports the age of its last good backup.

use std::path::{Path, PathBuf};
use std::time::Duration;

use agent_backend::{Backend, Consistency};
use agent_runtime::clock;
use agent_runtime::output_tail::Tail;
use agent_runtime::subprocess::{self, Program};
use agent_runtime::tasks::Tasks;
use futures_util::future::{BoxFuture, join};
use futures_util::{StreamExt, stream};
use parking_lot::Mutex;
use shared_backup::{Archive, Cause, POLL_INTERVAL, Schedule, Settings, Source, Writer};
use shared_time::WallTime;
use tokio::time::{sleep, timeout};
use uuid::Uuid;

use crate::{SnapshotReader, save};

/// How often the role is read and the age reported.
const TICK: Duration = Duration::from_secs(1);
/// How much of the end of the backup command's output is logged.
const OUTPUT_BYTES_MAX: usize = 400;

pub struct Backups {
    /// The backend with the agent's own permissions, which need no token on the leader.
    pub backend: Backend,
    pub datacenter: String,
    pub settings: Settings,
    pub command_timeout: Duration,
    /// The command's limit of open files.
    pub descriptors: Option<u64>,
}

#[derive(Debug, thiserror::Error)]
enum CommandError {
    #[error("backup.command has failed, with the output {output:?}")]
    Failed { output: String, source: subprocess::Error },
    #[error("backup.command was killed at backup.command_timeout, with the output {output:?}")]
    TimedOut { output: String },
}

impl Backups {
    pub fn start(self, tasks: &Tasks) {
        let end = tasks.token();
        tasks.spawn("backups", async move {
            metrics::gauge!("quorate.backup.interval").set(self.settings.interval);
            let last_good = Mutex::new(None);
            end.run_until_cancelled(join(self.run(&last_good), report_age(&last_good))).await;
        });
    }

    async fn run(&self, last_good: &Mutex<Option<WallTime>>) {
        let mut schedule = match Schedule::new(self.settings.clone(), &self.datacenter, Writer::Servers) {
            Ok(schedule) => schedule,
            Err(error) => return report(Err(error)),
        };
        loop {
            let saves = self.saves();
            let cluster_id = self.cluster_id();
            if let Some(id) = cluster_id {
                schedule.set_cluster(&id.to_string());
            }
            let result = if saves {
                schedule.step(self, clock::wall()).await
            } else {
                schedule.refresh(clock::wall()).await.map(|()| None)
            };
            *last_good.lock() = schedule.last_good();
            report(result);
            let pause = if saves { schedule.pause(clock::wall()) } else { POLL_INTERVAL };
            let role_changes = async {
                while self.saves() == saves && self.cluster_id() == cluster_id {
                    sleep(TICK).await;
                }
            };
            let _ = timeout(pause, role_changes).await;
        }
    }

    /// Whether this server saves the backups. The first leader waits for the ID that it is about to assign, since that
    /// is part of each name.
    fn saves(&self) -> bool {
        self.backend.is_leader() && self.cluster_id().is_some()
    }

    fn cluster_id(&self) -> Option<Uuid> {
        self.backend.local_server()?.store().cluster_id()
    }
}

impl Source for Backups {
    fn open(&self) -> BoxFuture<'_, Result<Archive, Cause>> {
        Box::pin(async move {
            let reader = save(&self.backend, Consistency::Default).await?.answer;
            let next = |mut reader: SnapshotReader| async move {
                let chunk = reader.next_chunk().await?;
                Ok::<_, Cause>(chunk.map(|chunk| (chunk, reader)))
            };
            Ok(stream::try_unfold(reader, next).boxed())
        })
    }

    fn ship<'a>(&'a self, command: &'a str, file: &'a Path) -> BoxFuture<'a, Result<(), Cause>> {
        Box::pin(async move {
            // Use `/bin/sh` and not `$SHELL`, which is `nologin` for the user of a service.
            let words = &["/bin/sh", "-c", command].map(str::to_owned);
            let environment = &[("QUORATE_FILE", file.display().to_string())];
            let program = Program { words, environment, descriptors: self.descriptors, ..Program::default() };
            let mut running = program.start()?;
            let mut tail = Tail::new(OUTPUT_BYTES_MAX);
            let ended = timeout(self.command_timeout, running.ended(&mut tail)).await;
            let output = tail.into_text().trim().to_owned();
            let Ok(ended) = ended else { return Err(CommandError::TimedOut { output }.into()) };
            Ok(subprocess::check_exit(ended).map_err(|source| CommandError::Failed { output, source })?)
        })
    }
}

fn report(result: Result<Option<PathBuf>, shared_backup::Error>) {
    metrics::gauge!("quorate.backup.failing").set(u8::from(result.is_err()));
    match result {
        Ok(Some(file)) => tracing::info!(target: "agent.backup", file = %file.display(), "Saved backup"),
        Ok(None) => {}
        Err(error) => {
            tracing::error!(target: "agent.backup", error = &error as &dyn std::error::Error, "Backup failed")
        }
    }
}

/// Reports the age of the last good backup. Runs beside the schedule, so that the age keeps growing while a disk or the
/// command hangs.
async fn report_age(last_good: &Mutex<Option<WallTime>>) {
    loop {
        if let Some(at) = *last_good.lock() {
            metrics::gauge!("quorate.backup.age").set(Duration::from_micros(clock::wall().micros_since(at)));
        }
        sleep(TICK).await;
    }
}

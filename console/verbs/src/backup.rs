//! `console backup`: saves verified backups by the HTTP API, once or on a schedule.

use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use color_eyre::eyre::{Result, bail, eyre};
use console_client::base::job_error::JobError;
use console_client::base::settings::REQUEST_TIMEOUT;
use console_client::jobs::{SNAPSHOT_TIMEOUT, exec};
use console_config::options::Options;
use console_platform::executor::Executor;
use console_platform::{Termination, clock};
use futures_util::future::BoxFuture;
use futures_util::{StreamExt, stream};
use shared_api::address;
use shared_backup::{Archive, Cause, Error, INTERVAL_MIN, Schedule, Source, Writer};
use shared_client::{Answer, Client, Settings};
use shared_text::{error, format};

use crate::output::{print, remark};

/// The number of backups that a schedule keeps by default, the same as for the agent's `backup.retain`.
const RETAIN_DEFAULT: usize = 48;

pub(crate) fn run(agents: &[Settings], options: &Options) -> Result<ExitCode> {
    let settings = settings(options)?;
    Executor::new()?.block_on(async {
        let mut termination = Termination::new()?;
        tokio::select! {
            code = follow_schedule(agents, settings, options) => return code,
            () = termination.requested() => {}
        }
        if options.interval.is_none() {
            bail!("the backup was interrupted");
        }
        Ok(ExitCode::SUCCESS)
    })
}

fn settings(options: &Options) -> Result<shared_backup::Settings> {
    let [directory] = options.arguments.as_slice() else {
        bail!("backup needs one directory; see console backup --help");
    };
    if options.keep.is_some() || options.size.is_some() {
        bail!("--keep and --size are for recordings; use --retain");
    }
    if options.timeout.is_some() && options.exec.is_none() {
        bail!("--timeout limits the command of --exec, which is missing");
    }
    if options.interval.is_some_and(|interval| interval < INTERVAL_MIN) {
        bail!("--interval must be at least {INTERVAL_MIN:?}");
    }
    let retain = options.retain.unwrap_or(if options.interval.is_some() { RETAIN_DEFAULT } else { usize::MAX });
    let interval = options.interval.unwrap_or_default();
    Ok(shared_backup::Settings { directory: directory.into(), interval, retain, command: options.exec.clone() })
}

async fn follow_schedule(
    agents: &[Settings],
    settings: shared_backup::Settings,
    options: &Options,
) -> Result<ExitCode> {
    let cluster = Cluster::find(agents, options.timeout()).await?;
    let writer = if options.interval.is_some() { Writer::Schedule } else { Writer::Single };
    let mut schedule = Schedule::new(settings, &cluster.datacenter, writer)?;
    loop {
        let result = schedule.step(&cluster, clock::now()).await;
        match &result {
            Ok(Some(file)) if options.json => {
                print(&format!("{}\n", serde_json::json!({ "file": file.to_string_lossy() })))
            }
            Ok(Some(file)) => print(&format!("{}\n", file.display())),
            Ok(None) => {}
            Err(failure) => remark(&format::clean(&error::chain(failure))),
        }
        if options.interval.is_none() {
            return Ok(match result {
                Ok(_) => ExitCode::SUCCESS,
                Err(Error::Ship { .. }) => ExitCode::from(2),
                Err(_) => ExitCode::FAILURE,
            });
        }
        tokio::time::sleep(schedule.pause(clock::now())).await;
    }
}

struct Cluster<'a> {
    /// The agents to ask for a snapshot, tried in this order.
    agents: &'a [Settings],
    datacenter: String,
    command_timeout: Duration,
}

impl<'a> Cluster<'a> {
    async fn find(agents: &'a [Settings], command_timeout: Duration) -> Result<Self> {
        let mut failures = Vec::new();
        for agent in agents {
            match datacenter(&Client::new(agent)?).await {
                Ok(datacenter) => return Ok(Self { agents, datacenter, command_timeout }),
                Err(failure) => failures.push(failure.to_string()),
            }
        }
        bail!("find the datacenter: {}", format::clean(&failures.join("; ")))
    }

    /// Requests a snapshot with a new client, so that the files of token and certificates are read again for each
    /// backup.
    async fn request(&self, agent: &Settings) -> Result<Answer> {
        let client = Client::new(agent)?;
        let found = datacenter(&client).await?;
        if found != self.datacenter {
            bail!("{} is in the datacenter {found}, not in {}", client.host(), self.datacenter);
        }
        match client.get("/v1/snapshot").within(SNAPSHOT_TIMEOUT).send().await {
            Err(error) if error.status() == Some(403) => {
                bail!("{}; give a token with acl:write", JobError::from(error))
            }
            answer => Ok(answer.map_err(JobError::from)?),
        }
    }
}

impl Source for Cluster<'_> {
    fn open(&self) -> BoxFuture<'_, Result<Archive, Cause>> {
        Box::pin(async move {
            let next = |mut answer: Answer| async move {
                let chunk = answer.chunk().await?;
                Ok::<_, Cause>(chunk.map(|chunk| (chunk, answer)))
            };
            let mut failures = Vec::new();
            for agent in self.agents {
                match self.request(agent).await {
                    Ok(answer) => return Ok(stream::try_unfold(answer, next).boxed()),
                    Err(failure) => failures.push(failure.to_string()),
                }
            }
            Err(failures.join("; ").into())
        })
    }

    fn ship<'a>(&'a self, command: &'a str, file: &'a Path) -> BoxFuture<'a, Result<(), Cause>> {
        Box::pin(async move {
            Ok(exec::ship(command, &self.datacenter, &file.to_string_lossy(), self.command_timeout).await?)
        })
    }
}

/// The agent's datacenter. It is taken from the list of datacenters, which begins with the agent's own and needs no
/// permission.
async fn datacenter(client: &Client) -> Result<String> {
    if let Some(name) = address::datacenter(client.address()) {
        return Ok(name.to_owned());
    }
    let request = client.get("/v1/catalog/datacenters").within(REQUEST_TIMEOUT);
    let names: Vec<String> = request.json().await.map_err(JobError::from)?;
    names.into_iter().next().ok_or_else(|| eyre!("{} knows no datacenter", client.host()))
}

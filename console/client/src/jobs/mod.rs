//! Runs the jobs of tasks. Each ends with lines for the operator.

pub mod exec;
pub mod forecast;
mod keyring;
mod keys;
mod object;
mod snapshot_restore;

use std::fmt::Display;
use std::fs::File;
use std::io::{self, BufReader, Write};
use std::process::Stdio;
use std::time::Duration;

use console_plan::document::instance_id;
use console_ui::messages::job::{InstanceAt, Job, NewSecret, Outcome};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use shared_client::{Client, Request, Settings};
use shared_cluster::mark::Mark;
use shared_files::{Access, IfExists};
use shared_i18n::t;
use shared_snapshot::Metadata;
use shared_text::format;

use self::exec::Input;
use crate::base::job_error::{JobError, of_file};
use crate::inquiry::explain_token;
use crate::objects::{self, Registry};
use crate::reach::quorum_check::{self, Wanted};
use crate::reach::{datacenters, own_agent, permissions};

pub use keyring::NewKey;

pub const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(3_600);
/// The timeout of one request. It is long because servers hold a request during an election.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(30);

pub fn run<'a>(settings: &'a Settings, job: Job, new_key: &'a NewKey) -> BoxFuture<'a, Outcome> {
    run_for_secret(settings, job, new_key).map(|(outcome, _)| outcome).boxed()
}

/// Runs a job. Besides the outcome, it returns the secret of a token that the job has created; the outcome never
/// contains that secret.
pub async fn run_for_secret(settings: &Settings, job: Job, new_key: &NewKey) -> (Outcome, Option<NewSecret>) {
    let mut secret = None;
    let outcome = try_run(settings, job, new_key, &mut secret).boxed().await;
    (outcome.unwrap_or_else(|error| vec![(Mark::Failed, error.to_string())]), secret)
}

async fn try_run(
    settings: &Settings,
    job: Job,
    new_key: &NewKey,
    new_secret: &mut Option<NewSecret>,
) -> Result<Outcome, JobError> {
    let good = |text| vec![(Mark::Good, text)];
    let client = Client::new(settings)?;
    Ok(match job {
        Job::AuthorizeTransfer => {
            if !permissions::may_write_any(&client, &[("operator", "")]).await? {
                let text = t!("the token lacks operator:write, which the transfer of the leadership needs");
                return Err(JobError::Refused(text.to_owned()));
            }
            Vec::new()
        }
        Job::QuorumCheck => match quorum_check::run(&client, Wanted::All).await {
            Ok(()) => Vec::new(),
            Err(unconfirmed) => vec![(Mark::Quiet, unconfirmed.to_string())],
        },
        Job::Transfer { to } => {
            client.post("/v1/operator/raft/transfer-leader").query("id", to).send().await?;
            good(t!("the leadership is transferred").to_owned())
        }
        Job::Exec { command, node, address, limit_us, is_attached } => {
            let values = exec::Values { node: &node, address: &address, file: None };
            let input = if is_attached { Input::Terminal } else { Input::Detached(Stdio::null()) };
            good(exec::run(&command, values, Duration::from_micros(limit_us), input).await?)
        }
        Job::Snapshot { file } => good(snapshot(&client, &file).await?),
        Job::RestoreSnapshot { file, id, index } => snapshot_restore::run(&client, &file, &id, index).await?,
        Job::Keyring(step) => good(keyring::run(&client, step, new_key).await?),
        Job::Deregister(instances) => {
            let steps =
                instances.iter().map(|it| (format!("{}/{}", it.node, it.id), deregister(settings, &client, it)));
            one_by_one(steps.collect()).await
        }
        Job::ExportKeys { from, file } => good(keys::export(&client, &from, &file).await?),
        Job::WriteObject(write) => {
            let (text, secret) = object::write(settings, &client, &write).await?;
            *new_secret = secret;
            good(text)
        }
        Job::EditToken { accessor, index, draft } => good(object::edit_token(&client, &accessor, index, &draft).await?),
        Job::DeleteObjects(kind, targets) => {
            let steps = targets.iter().map(|it| (it.label.clone(), object::delete(&client, kind, it)));
            one_by_one(steps.collect()).await
        }
        Job::Datacenters { service } => {
            datacenters::lines(&datacenters::read(&client, &service, datacenters::REQUEST_LIMIT).await?)
        }
        Job::ExplainToken { accessor, question } => explain_token::run(&client, &accessor, &question).await?,
    })
}

/// Runs all steps, and gives each a line with its label. Failures are listed last, because the status line shows the
/// last line.
async fn one_by_one<T: Display>(steps: Vec<(String, impl Future<Output = Result<T, JobError>>)>) -> Outcome {
    let mut outcome = Vec::new();
    for (label, step) in steps {
        outcome.push(match step.await {
            Ok(text) => (Mark::Good, format!("{label}: {text}")),
            Err(error) => (Mark::Failed, format!("{label}: {error}")),
        });
    }
    outcome.sort_by_key(|(mark, _)| *mark == Mark::Failed);
    outcome
}

/// Creates a new file, and fails if one exists at this path.
fn create(path: &str) -> Result<File, JobError> {
    shared_files::create(path.as_ref(), Access::Owner, IfExists::Fail).map_err(of_file(path))
}

async fn snapshot(client: &Client, path: &str) -> Result<String, JobError> {
    let (metadata, bytes) = save_snapshot(client.get("/v1/snapshot").within(SNAPSHOT_TIMEOUT), path).await?;
    let bytes = format::count(bytes);
    Ok(t!("saved and verified {path}: {bytes} bytes, up to index {index}", path, bytes, index = metadata.index))
}

/// Saves and verifies a snapshot, and returns its metadata and the size of the file. After a failure, the file is
/// removed.
pub async fn save_snapshot(request: Request<'_>, path: &str) -> Result<(Metadata, u64), JobError> {
    let mut file = create(path)?;
    let verified = async {
        let mut answer = request.send().await?;
        while let Some(chunk) = answer.chunk().await? {
            file.write_all(&chunk).map_err(of_file(path))?;
        }
        let saved = File::open(path).map_err(of_file(path))?;
        let verify = move || {
            let bytes = file.sync_all().and_then(|()| file.metadata())?.len();
            io::Result::Ok((bytes, shared_snapshot::verify(&mut BufReader::new(saved))))
        };
        let (bytes, read) =
            tokio::task::spawn_blocking(verify).await.map_err(io::Error::from).flatten().map_err(of_file(path))?;
        Ok((read?, bytes))
    };
    verified.await.inspect_err(|_: &JobError| drop(std::fs::remove_file(path)))
}

async fn deregister(settings: &Settings, here: &Client, instance: &InstanceAt) -> Result<&'static str, JobError> {
    let InstanceAt { node, id, agent } = instance;
    let mut own = None;
    if let Some(address) = agent {
        let reached = own_agent::reach(&settings.at(address), node).await;
        own = Some(reached.map_err(|error| JobError::Refused(error.text(address, node)))?.0);
    }
    Ok(match objects::deregister_instance(here, own.as_ref(), &instance_id(node, id), None).await? {
        Registry::Agent => t!("deregistered at its agent; if a file defines it, it returns with the next reload"),
        Registry::Catalog => t!("deregistered in the catalog"),
    })
}

//! Rehearses a migration: takes a snapshot of a running cluster, starts the bundled agent from it in a sandbox, and
//! compares the responses of both. The cluster is only read.
//!
//! `cluster` and `sandbox` are the two sides. `survey` chooses the queries, and `comparison` sends them. The decisions
//! are pure: `diff`, `findings`, `query`, `sampling`, `settings`, `permissions`, `succession` and `outcome`.

mod cluster;
mod comparison;
mod diff;
mod dns;
mod error;
mod findings;
mod outcome;
mod permissions;
mod query;
mod sampling;
mod sandbox;
mod settings;
pub mod succession;
mod survey;

use std::net::SocketAddr;
use std::path::Path;

use console_client::session::headless::Target;
use console_platform::executor::Executor;
use shared_api::sandbox::{Inventory, Request};
use tokio::time::Instant;

use self::cluster::Cluster;
use self::comparison::Comparison;
use self::outcome::{Finding, Level, Pause};
use self::sandbox::Sandbox;

pub use self::error::Error;
pub use self::outcome::Outcome;

/// Rehearses the migration of the target's cluster. `server_configs` are files and directories of the servers. `dns`
/// replaces the DNS address that the agent reports.
pub fn rehearse(target: &Target, server_configs: &[String], dns: Option<SocketAddr>) -> Result<Outcome, Error> {
    Executor::new()?.block_on(async {
        let began = Instant::now();
        let sandbox = Sandbox::start().await?;
        let mut outcome = Outcome::default();
        review_files(&sandbox, server_configs, &mut outcome).await?;
        let cluster = Cluster::find(target).await?;
        outcome.datacenter = cluster.agent.datacenter().to_owned();
        (outcome.servers, outcome.clients) = findings::versions(&cluster.members);
        outcome.add(findings::of_members(&cluster.members));
        outcome.add(cluster.findings().await?);
        outcome.add(cluster.succession().await?);
        for server in &cluster.servers {
            let review = sandbox.ask(Request::ReviewSettings(server.reviewed_settings())).await?;
            outcome.add(findings::of_review(server.node(), review));
            outcome.add(findings::of_idle_policy(server));
        }
        match load(&cluster, &sandbox, &mut outcome).await {
            Ok(inventory) => {
                outcome.add(findings::of_inventory(&inventory));
                outcome.add(findings::of_acls(&inventory, &cluster.members));
                let comparison = Comparison::new(&cluster, &sandbox, inventory.index, &mut outcome);
                survey::run(comparison, &inventory, dns).await?;
            }
            Err(Error::StateRefused(reason)) => {
                let fix = "correct or delete that record; nothing was compared";
                outcome.add([Finding::new(Level::Blocker, "snapshot-refused", "the snapshot", &reason, fix)]);
            }
            Err(error) => return Err(error),
        }
        outcome.duration = began.elapsed();
        Ok(outcome)
    })
}

/// Has the sandbox review the servers' configuration files. A directory is the configuration of one server, and so are
/// all single files together.
async fn review_files(sandbox: &Sandbox, paths: &[String], outcome: &mut Outcome) -> Result<(), Error> {
    if paths.is_empty() {
        let fix = "copy each server's directory here, and name it with --server-config";
        outcome.add([Finding::not_checked("the servers' configuration files", "none was given", fix)]);
    }
    if let Some(pipe) = paths.iter().find(|path| shared_files::pipe::is_pipe(Path::new(path))) {
        return Err(Error::ServerConfigPipe(pipe.clone()));
    }
    let (directories, files): (Vec<_>, Vec<_>) = paths.iter().cloned().partition(|path| Path::new(path).is_dir());
    for paths in directories.chunks(1).chain([files.as_slice()]).filter(|paths| !paths.is_empty()) {
        let review = sandbox.ask(Request::ReviewFiles(paths.to_vec())).await;
        let review = review.map_err(|error| Error::ServerConfig(Box::new(error)))?;
        outcome.add(findings::of_review(&paths.join(" "), review));
    }
    Ok(())
}

/// Streams a snapshot into the sandbox, and starts its server.
async fn load(cluster: &Cluster, sandbox: &Sandbox, outcome: &mut Outcome) -> Result<Inventory, Error> {
    let began = Instant::now();
    let mut snapshot = cluster.snapshot().await?;
    while let Some(chunk) = snapshot.chunk().await.map_err(Error::Snapshot)? {
        outcome.snapshot_bytes += chunk.len() as u64;
        sandbox.call::<()>(Request::Append, &chunk).await?;
    }
    let save = began.elapsed();
    let settings = cluster.agent.sandbox_settings(cluster.server_or_agent(), cluster.denies_by_default);
    let inventory: Inventory = sandbox.ask(Request::Start { settings, token: cluster.token.secret.clone() }).await?;
    outcome.snapshot_index = inventory.index;
    let step_down = cluster.server_or_agent().leader_lease();
    outcome.pause = Some(Pause { step_down, save, load: inventory.restore_time });
    Ok(inventory)
}

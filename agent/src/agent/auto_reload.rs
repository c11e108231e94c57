//! Implements `auto_reload_config`: reloads the configuration when a file or a certificate has changed.
//!
//! Polls, because inotify misses changes on network file systems and in the nested symbolic links of Kubernetes.

use std::path::PathBuf;
use std::time::Duration;

use agent_config::{FileStamps, file_stamps};
use agent_runtime::tasks::Tasks;

use super::control::Control;
use super::start_context::StartContext;

const INTERVAL: Duration = Duration::from_millis(500);

pub(super) fn start(start: &StartContext, control: Control, tasks: &Tasks) {
    let token = tasks.token();
    let paths: Vec<PathBuf> = start.config_paths.iter().map(PathBuf::from).collect();
    let certificates = start.certificates.clone();
    let mut applied = (start.config_stamps.clone(), file_stamps(&certificates.paths()));
    tasks.spawn("auto-reload", async move {
        let mut last = applied.clone();
        while token.run_until_cancelled(tokio::time::sleep(INTERVAL)).await.is_some() {
            let watched = certificates.paths();
            let now = (stamps(paths.clone()).await, stamps(watched.clone()).await);
            // Wait for a poll without changes: a file that still changes may be incomplete.
            if now == last && now != applied {
                applied.clone_from(&now);
                tracing::info!(target: "agent", "configuration files changed, reloading");
                // The agent's main loop logs a failed reload, and the next change triggers another attempt.
                let _ = control.reload().await;
                if certificates.paths() != watched {
                    applied.1 = stamps(certificates.paths()).await;
                }
            }
            last = now;
        }
    });
}

async fn stamps(paths: Vec<PathBuf>) -> FileStamps {
    tokio::task::spawn_blocking(move || file_stamps(&paths)).await.unwrap_or_default()
}

//! `server_rejoin_age_max`: a server notes when it last ran, and does not start after too long a time, in which the
//! cluster may have been replaced. The file is Consul's.

use std::path::PathBuf;
use std::time::Duration;

use agent_config::Config;
use agent_runtime::tasks::Tasks;
use agent_runtime::{atomic_file, clock};
use serde_json::{Value, json};

const FILE: &str = "server_metadata.json";
const FIELD: &str = "last_seen_unix";
/// How many times within `server_rejoin_age_max` the server updates the file that says when it last ran.
const NOTES_PER_AGE: u32 = 20;

#[derive(Debug, thiserror::Error)]
#[error(
    "refusing to rejoin cluster because server has been offline for more than the configured server_rejoin_age_max \
     ({age_max}): move the contents of the data directory aside to join as a new server, or delete {} to rejoin as \
     before",
    file.display()
)]
pub(super) struct TooOld {
    age_max: String,
    file: PathBuf,
}

fn file(config: &Config) -> Option<PathBuf> {
    if config.server { config.cluster_dir().map(|path| path.join(FILE)) } else { None }
}

fn now_seconds() -> i64 {
    clock::wall().micros() / 1_000_000
}

pub(super) fn check(config: &Config) -> Result<(), TooOld> {
    let Some(file) = file(config) else { return Ok(()) };
    let age_max = config.server_rejoin_age_max;
    if age_max.is_zero() {
        // Remove the file while there is no limit. Its time would be outdated when `server_rejoin_age_max` is set
        // again.
        let _ = std::fs::remove_file(file);
        return Ok(());
    }
    let seen = std::fs::read(&file).ok().and_then(|text| serde_json::from_slice::<Value>(&text).ok()?[FIELD].as_i64());
    match seen.and_then(|seen| u64::try_from(now_seconds().saturating_sub(seen)).ok()) {
        Some(age) if Duration::from_secs(age) > age_max => {
            Err(TooOld { age_max: shared_go::duration::format(age_max), file })
        }
        _ => Ok(()),
    }
}

/// Keeps the time in the file current, if there is a limit.
pub(super) fn keep_current(config: &Config, tasks: &Tasks) {
    if config.server_rejoin_age_max.is_zero() {
        return;
    }
    let Some(file) = file(config) else { return };
    let pause = (config.server_rejoin_age_max / NOTES_PER_AGE).max(Duration::from_secs(1));
    let end = tasks.token();
    tasks.spawn("note the last run", async move {
        loop {
            let file = file.clone();
            let text = json!({ FIELD: now_seconds() }).to_string();
            let written = tokio::task::spawn_blocking(move || atomic_file::replace(&file, text.as_bytes())).await;
            if let Ok(Err(error)) = written {
                tracing::error!(target: "agent", %error, "failed to write server metadata");
            }
            if end.run_until_cancelled(tokio::time::sleep(pause)).await.is_none() {
                return;
            }
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_server_with_a_limit_that_was_down_for_longer_is_refused() {
        let dir = tempfile::tempdir().expect("a directory");
        let starts = |down_hours: i64, limit_hours: u64| {
            let text = json!({ FIELD: now_seconds() - down_hours * 3_600 }).to_string();
            std::fs::write(dir.path().join(FILE), text).expect("written");
            let data_dir = Some(dir.path().into());
            let server_rejoin_age_max = Duration::from_secs(limit_hours * 3_600);
            let config = Config { dev: false, data_dir, server_rejoin_age_max, ..crate::agent::dev_config() };
            check(&config).is_ok()
        };
        assert_eq!([starts(9, 8), starts(7, 8), starts(-9, 8), starts(999, 0)], [false, true, true, true]);
    }
}

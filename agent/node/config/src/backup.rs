//! Reads the `backup` block.

use std::time::Duration;

use shared_backup::{INTERVAL_MIN, Settings};

use super::values::Values;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Backup {
    pub settings: Settings,
    pub command_timeout: Duration,
}

pub(super) fn read(v: &mut Values<'_>) -> Option<Backup> {
    let Some(directory) = v.path("backup.directory") else {
        let given = v.settings.iter().map(|(key, _)| key).find(|key| key.starts_with("backup."))?;
        v.refuse_secret(given, "'backup' requires 'backup.directory'");
        return None;
    };
    if !v.bool("server") {
        v.refuse("backup.directory", "'backup' requires 'server = true'; elsewhere, run console backup");
    }
    let interval = v.duration("backup.interval");
    if interval < INTERVAL_MIN {
        v.refuse("backup.interval", format!("backup.interval must be at least {INTERVAL_MIN:?}"));
    }
    let retain = usize::try_from(v.int("backup.retain")).unwrap_or(0);
    if retain == 0 {
        v.refuse("backup.retain", "backup.retain must be at least 1");
    }
    let command_timeout = v.duration("backup.command_timeout");
    if command_timeout.is_zero() {
        v.refuse("backup.command_timeout", "backup.command_timeout must be positive");
    }
    let command = v.text_if_filled("backup.command");
    Some(Backup { settings: Settings { directory, interval, retain, command }, command_timeout })
}

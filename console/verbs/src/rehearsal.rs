//! `console migrate --check`: prints the result of the rehearsal.

use color_eyre::eyre::Result;
use console_client::session::headless::Target;
use console_config::options::Options;

use crate::status::Report;

/// Rehearses a migration, which only reads the cluster. Exit codes: 0 for go, 2 for no go. Fails if it could not
/// rehearse.
pub fn report(target: &Target, options: &Options) -> Result<Report> {
    let outcome =
        console_rehearsal::rehearse(target, &options.migration.server_configs, options.migration.dns_address)?;
    let text = if options.json { format!("{:#}\n", outcome.to_json()) } else { outcome.to_string() };
    Ok(Report { text, code: if outcome.is_go() { 0 } else { 2 } })
}

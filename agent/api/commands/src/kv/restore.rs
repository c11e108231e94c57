//! The command `kv restore`.

use agent_runtime::clock;
use shared_api::kv_history::{RESTORE_PATH, RestorePlan};
use shared_go::flags::{Flag, Kind};
use shared_text::format::{clean, counted};
use shared_time::WallTime;

use super::history::{answer, key_argument, number};
use crate::{Call, Command, Output, Target, format};

pub(super) const RESTORE: Command = Command {
    path: "kv restore",
    synopsis: "Puts keys back from their history",
    arguments: "[options] KEY_OR_PREFIX",
    description: "  Puts a key back as it was just after a write that \"kv history\" lists, or at\n  \
            a time. With -recurse it also deletes the keys that did not exist then.\n  \
            All changes are one new write.\n\n      $ {program} kv restore -index 41 app/db/url\n\n      \
            $ {program} kv restore -recurse -at 10m -dry-run app/",
    flags: &[
        Flag::new("at", Kind::String, "A time such as 2026-01-31T14:00:00Z, or an age such as 10m.").value("time"),
        Flag::new("dry-run", Kind::Bool, "List the changes without making them."),
        format::FLAG,
        Flag::new("index", Kind::Uint, "Index of the last write to keep."),
        Flag::new("preview-index", Kind::Uint, "Refuse if a key has changed since the -dry-run that printed this."),
        Flag::new("recurse", Kind::Bool, "Restore all keys with the prefix."),
    ],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(restore(call).await) }),
};

async fn restore(call: &Call) -> Result<Output, Output> {
    let name = key_argument(call)?;
    let is_json = format::is_json(call)?;
    let is_dry_run = call.flags.is_on("dry-run");
    let preview_index = number(call, "preview-index");
    let (flag, parameter, point) = match (number(call, "index"), call.flags.given_text("at")) {
        (Some(index), None) => ("index", "to-index", index.to_string()),
        (None, Some(time)) => ("at", "at", absolute(time)),
        _ => return Err(Output::failure("Error! Give either -index or -at")),
    };
    if is_dry_run && preview_index.is_some() {
        return Err(Output::failure("Error! Cannot use -preview-index with -dry-run"));
    }
    let client = call.client()?;
    let path = format!("{RESTORE_PATH}{name}");
    let request = if is_dry_run {
        call.scoped(client.get(&path))
    } else {
        call.scoped_to_datacenter(client.put(&path)).query_some("cas", preview_index)
    };
    let is_prefix = call.flags.is_on("recurse");
    let plan: RestorePlan = answer(request.query(parameter, &point).query("recurse", is_prefix)).await?;
    if is_json {
        return format::json(&plan);
    }
    let RestorePlan { created, updated, deleted, preview_index, changes } = &plan;
    let summary = format!("{}: {created} created, {updated} updated, {deleted} deleted", counted(plan.total(), "key"));
    let text = match plan.total() {
        0 if is_prefix => "Nothing to restore: the keys are as they were then\n".to_owned(),
        0 => "Nothing to restore: the key is as it was then; for a folder, add -recurse\n".to_owned(),
        _ if is_dry_run => {
            let lines: String = changes.iter().map(|it| format!("{} {}\n", it.action, clean(&it.key))).collect();
            format!(
                "{lines}Would restore {summary}\nTo do just this, use -{flag}={point} -preview-index={preview_index}\n"
            )
        }
        _ => format!("Success! Restored {summary}\n"),
    };
    Ok(Output::success(text))
}

/// Converts an age to an absolute time. Any other text is passed on unchanged for the agent to validate.
fn absolute(text: &str) -> String {
    let Ok(age) = shared_go::duration::parse(text) else { return text.to_owned() };
    WallTime::from_micros(clock::wall().micros() - shared_go::duration::to_nanos(age) / 1_000).to_string()
}

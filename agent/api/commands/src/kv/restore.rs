//! The command `kv restore`.

use agent_runtime::clock;
use shared_api::kv_history::{RESTORE_PATH, RestorePlan};
use shared_api::trash::{Deletions, Report};
use shared_go::flags::{Flag, Kind};
use shared_text::format::{clean, counted};
use shared_time::WallTime;

use super::history::{answer, key_argument, number};
use crate::{Call, Command, Output, Target, format};

pub(super) const RESTORE: Command = Command {
    path: "kv restore",
    synopsis: "Puts keys back from the trash or their history",
    arguments: "[options] KEY_OR_PREFIX",
    description: "  Undoes the newest deletion that covered the keys, which the trash keeps\n  \
            for a day. Keys that exist again stay as they are. Exits with 1 if the\n  \
            trash lacks some keys.\n\n      $ {program} kv restore -recurse app/\n\n  \
            With -index or -at, puts a key back as it was just after a write that\n  \
            \"kv history\" lists, or at a time. With -recurse it also deletes the keys\n  \
            that did not exist then. If no history knows that moment, it undoes only\n  \
            the later recursive deletes. All changes are one new write.\n\n      $ {program} kv restore -index 41 app/db/url\n\n      \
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
    let index = number(call, "index");
    let time = call.flags.given_text("at").map(absolute);
    let point = match (index, &time) {
        (None, None) => String::new(),
        (Some(index), None) => format!("-index={index} "),
        (None, Some(time)) => format!("-at={time} "),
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
    let request = request.query_some("to-index", index).query_some("at", time).query("recurse", is_prefix);
    let plan: RestorePlan = answer(request).await?;
    let code = plan.missing().is_some().into();
    let missing =
        plan.missing().map(|missing| format!("Error! The restore is not whole: {}", clean(&missing.to_string())));
    if is_json {
        return Ok(Output { stderr: missing.unwrap_or_default(), code, ..format::json(&plan)? });
    }
    let RestorePlan { created, updated, deleted, preview_index, changes, from_trash, existing, trash } = &plan;
    let summary = format!("{}: {created} created, {updated} updated, {deleted} deleted", counted(plan.total(), "key"));
    let text = match plan.total() {
        0 if *from_trash => "Nothing to restore: the deleted keys exist again\n".to_owned(),
        0 if is_prefix => "Nothing to restore: the keys are as they were then\n".to_owned(),
        0 => "Nothing to restore: the key is as it was then; for a prefix, add -recurse\n".to_owned(),
        _ if is_dry_run => {
            let lines: String = changes.iter().map(|it| format!("{} {}\n", it.action, clean(&it.key))).collect();
            format!("{lines}Would restore {summary}\nTo do just this, use {point}-preview-index={preview_index}\n")
        }
        _ if missing.is_some() => format!("Restored only {summary}\n"),
        _ => format!("Success! Restored {summary}\n"),
    };
    let mut notes = Vec::new();
    if *from_trash && !point.is_empty() {
        notes.push("No history knows that moment, so this undoes only the later recursive deletes".to_owned());
    }
    if let Some(Report { undone, others, .. }) = trash.as_deref() {
        notes.extend(listed("From the trash", undone));
        notes.extend(listed("Not undone; name a longer prefix, or give -index with one less than its index", others));
    }
    if *existing > 0 {
        let keys = counted(*existing, "key");
        notes.push(format!("Left as they are, since they exist again: {keys}; `kv history KEY` shows a deleted value"));
    }
    notes.extend(missing);
    Ok(Output { stderr: notes.join("\n"), code, ..Output::success(text) })
}

fn listed(title: &str, deletions: &Deletions) -> Option<String> {
    let lines: String = deletions.lines().map(|line| format!("\n  {}", clean(&line))).collect();
    (deletions.total > 0).then(|| format!("{title}:{lines}"))
}

/// Converts an age to an absolute time. Any other text is passed on unchanged for the agent to validate.
fn absolute(text: &str) -> String {
    let Ok(age) = shared_go::duration::parse(text) else { return text.to_owned() };
    WallTime::from_micros(clock::wall().micros() - shared_go::duration::to_nanos(age) / 1_000).to_string()
}

//! The command `kv history`.

use serde::de::DeserializeOwned;
use shared_api::kv_history::{HISTORY_PATH, History, PURGE_PATH, Prefix, TrashContents, TrashStatus, Version, View};
use shared_api::trash::ServerTrash;
use shared_client::{Client, Request};
use shared_go::flags::{Flag, Kind};
use shared_text::format::{clean, counted};

use crate::table::{columns, row};
use crate::{Call, Command, Output, Target, failure, format};

const VALUE_CHARS_SHOWN: usize = 40;
const LIMITS: [&str; 3] = ["max-age", "max-bytes", "max-versions"];

/// The flags that select a mode of `kv history`, each with the other flags that are allowed in that mode.
const MODES: [(&str, &[&str]); 6] = [
    ("disable", &[]),
    ("disable-trash", &[]),
    ("enable", &LIMITS),
    ("enable-trash", &[]),
    ("purge", &["recurse"]),
    ("status", &["format"]),
];
const LIST_FLAGS: &[&str] = &["deleted", "format", "limit", "offset", "recurse"];

pub(super) const HISTORY: Command = Command {
    path: "kv history",
    synopsis: "Lists the versions of keys, and who wrote them",
    arguments: "[options] [KEY_OR_PREFIX]",
    description: "  Lists the versions of a key, the newest first. First turn the history on\n  \
            for a prefix; \"/\" stands for all keys:\n\n      $ {program} kv history -enable app/\n\n      \
            $ {program} kv history app/db/url\n\n  \
            List the latest writes below a prefix:\n\n      $ {program} kv history -recurse app/\n\n  \
            Recursive deletes need no history: the trash keeps their keys for a day,\n  \
            and a token with acl:write finds them in the same lists.",
    flags: &[
        Flag::new("deleted", Kind::Bool, "List the keys with the prefix that were deleted."),
        Flag::new("disable", Kind::Bool, "Turn the history of the prefix off, and drop it."),
        Flag::new("disable-trash", Kind::Bool, "Stop keeping the keys of recursive deletes, and drop them."),
        Flag::new("enable", Kind::Bool, "Turn the history of the prefix on, or change its limits."),
        Flag::new("enable-trash", Kind::Bool, "Keep the keys of recursive deletes again, which is the default."),
        format::FLAG,
        Flag::new("limit", Kind::Uint, "Number of rows to list, instead of 100."),
        Flag::new("max-age", Kind::String, "With -enable: how long versions are kept, such as 720h.").value("duration"),
        Flag::new("max-bytes", Kind::Uint, "With -enable: memory for the versions of all keys of the prefix."),
        Flag::new("max-versions", Kind::Uint, "With -enable: versions kept for all keys of the prefix together."),
        Flag::new("offset", Kind::Uint, "Number of rows to skip."),
        Flag::new("purge", Kind::Bool, "Erase the former values of the key. Overwrite or delete it first."),
        Flag::new("recurse", Kind::Bool, "Take the argument as a prefix."),
        Flag::new("status", Kind::Bool, "List the prefixes that have a history, and what each server keeps for undo."),
    ],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(history(call).await) }),
};

async fn history(call: &Call) -> Result<Output, Output> {
    let mode = mode(call)?;
    if let Some(flag @ ("disable-trash" | "enable-trash")) = mode {
        return switch_trash(call, flag == "enable-trash").await;
    }
    let is_json = format::is_json(call)?;
    let name = if mode == Some("status") && call.flags.rest().is_empty() { "" } else { key_argument(call)? };
    let client = call.client()?;
    let path = format!("{HISTORY_PATH}{name}");
    let (request, done) = match mode {
        None => return list(call, &client, name, is_json).await,
        Some("status") => {
            let request = call.scoped(client.get(&path)).query("recurse", "").query("view", View::Writes);
            let History { prefixes, trash, .. } = answer(request.query("limit", 0)).await?;
            if is_json {
                return format::json(&prefixes);
            }
            // Standard output has only the table, for scripts.
            return Ok(Output { stderr: trash_status(call, &client, trash).await?, ..status(&prefixes) });
        }
        Some("enable") => {
            let request = client.put(&path).query_some("max-age", call.flags.given_text("max-age"));
            (with_numbers(call, request, &["max-bytes", "max-versions"]), "Enabled the history of")
        }
        Some("disable") => (client.delete(&path), "Disabled and dropped the history of"),
        Some(_) => return purge(call, &client, name).await,
    };
    answer::<bool>(call.scoped_to_datacenter(request)).await?;
    Ok(Output::success(format!("Success! {done}: {}\n", shown_prefix(name))))
}

async fn switch_trash(call: &Call, is_on: bool) -> Result<Output, Output> {
    if !call.flags.rest().is_empty() {
        return Err(Output::failure("Error! There is one trash for all keys: give no prefix"));
    }
    let client = call.client()?;
    let (request, done) = if is_on {
        (client.put(HISTORY_PATH), "Enabled")
    } else {
        (client.delete(HISTORY_PATH), "Disabled and emptied")
    };
    answer::<bool>(call.scoped_to_datacenter(request.query("trash", ""))).await?;
    Ok(Output::success(format!("Success! {done} the trash\n")))
}

/// Purges the history of a key or prefix. Fails if the name selects no version, so that a user who mistypes the name
/// does not believe that a secret is gone.
async fn purge(call: &Call, client: &Client, name: &str) -> Result<Output, Output> {
    let is_prefix = call.flags.is_on("recurse");
    // List first, since a purge leaves no trace in the trash.
    let request = client.get(&format!("{HISTORY_PATH}{name}")).query("recurse", is_prefix).query("limit", 0);
    let view = if is_prefix { View::Writes } else { View::Versions };
    let history: History = answer(call.scoped(request.query("view", view))).await?;
    let request = client.put(&format!("{PURGE_PATH}{name}")).query("recurse", is_prefix);
    answer::<bool>(call.scoped_to_datacenter(request)).await?;
    let (subject, advice) =
        if is_prefix { ("keys with the prefix", "") } else { ("key", "; for a prefix, add -recurse") };
    let name = shown_prefix(name);
    // Without a history, the servers accept a purge only if the trash has the keys, which the token may not see.
    if history.total == 0 && !history.prefixes.is_empty() {
        return Err(Output::failure(format!("Error! Nothing was purged: the history has no {subject} {name}{advice}")));
    }
    let text = format!("Success! Purged the former values, but not the current ones, of the {subject}: {name}\n");
    let may_mean_folder = !is_prefix && name.ends_with('/');
    let stderr = if may_mean_folder { "The keys below it were not purged: add -recurse" } else { "" };
    Ok(Output { stderr: stderr.to_owned(), ..Output::success(text) })
}

/// Returns the flag of [`MODES`] that was given, or `None` if the command only lists versions.
fn mode(call: &Call) -> Result<Option<&'static str>, Output> {
    let chosen = MODES.into_iter().find(|(mode, _)| call.flags.is_on(mode));
    let mode = chosen.map(|(mode, _)| mode);
    let permitted = chosen.map_or(LIST_FLAGS, |(_, flags)| flags);
    let mut given = call.command.flags.iter().map(|flag| flag.name).filter(|name| call.flags.is_given(name));
    match (given.find(|name| Some(*name) != mode && !permitted.contains(name)), mode) {
        (None, _) => Ok(mode),
        (Some(flag), Some(mode)) => Err(Output::failure(format!("Error! Cannot use -{flag} with -{mode}"))),
        (Some(flag), None) => Err(Output::failure(format!("Error! Cannot use -{flag} to list versions: see -help"))),
    }
}

async fn list(call: &Call, client: &Client, name: &str, is_json: bool) -> Result<Output, Output> {
    let lists_deleted = call.flags.is_on("deleted");
    let is_prefix = lists_deleted || call.flags.is_on("recurse");
    let view = if lists_deleted {
        View::Deleted
    } else if is_prefix && !is_json {
        View::Writes
    } else {
        View::Versions
    };
    let request = call.scoped(client.get(&format!("{HISTORY_PATH}{name}"))).query("recurse", is_prefix);
    let history: History = answer(with_numbers(call, request.query("view", view), &["limit", "offset"])).await?;
    let gap = (history.unknown_deletions > 0).then(|| {
        let deletions = counted(history.unknown_deletions as usize, "deletion");
        format!("The servers that have answered lack {deletions} of the last day, perhaps of these keys")
    });
    if history.prefixes.is_empty() && history.total == 0 {
        let advice = format!("turn it on with `{} kv history -enable PREFIX`", call.program);
        let trash = match history.trash.map(|trash| trash.contents) {
            _ if let Some(gap) = &gap => gap,
            None => "The trash is off too",
            Some(None) => "Recursive deletes are in the trash for a day, which only a token with acl:write may read",
            Some(Some(_)) if is_prefix => "The trash has no recursive delete of these keys",
            Some(Some(_)) => "The trash has no such key; for a prefix, add -recurse",
        };
        return Err(Output::failure(format!(
            "Error! The history is off for {}: {advice}\n{trash}",
            shown_prefix(name)
        )));
    }
    let output = if is_json { format::json(&history.versions)? } else { table(&history.versions) };
    let listed = call.flags.uint("offset") + history.versions.len() as u64;
    let stderr = match history.total as u64 {
        0 if !is_prefix => "The history has no such key; for a prefix, add -recurse".to_owned(),
        total if total > listed => format!("{} more: continue with -offset={listed}, or raise -limit", total - listed),
        _ => String::new(),
    };
    let notes: Vec<String> = [stderr].into_iter().filter(|it| !it.is_empty()).chain(gap).collect();
    Ok(Output { stderr: notes.join("\n"), ..output })
}

fn table(versions: &[Version]) -> Output {
    let mut rows = vec![row(["Index", "Time", "Operation", "Key", "Author", "Flags", "Value"])];
    for version in versions {
        let author = version.author.as_ref().map(|it| format!("{} {}", it.accessor_id, clean(&it.description)));
        let others = if version.keys > 1 { format!(" and {} more", version.keys - 1) } else { String::new() };
        rows.push([
            version.index.to_string(),
            version.time.map_or_else(|| "-".to_owned(), |time| time.to_string()),
            version.operation.to_string(),
            format!("{}{others}", clean(&version.key)),
            author.unwrap_or_else(|| "-".to_owned()),
            version.flags.to_string(),
            shown_value(version),
        ]);
    }
    Output::success(columns(&rows))
}

fn shown_value(version: &Version) -> String {
    match std::str::from_utf8(&version.value) {
        _ if version.dropped => "(deleted, and dropped from the trash)".to_owned(),
        _ if version.deleted => "(deleted)".to_owned(),
        _ if version.purged => "(purged)".to_owned(),
        Ok(text) => match text.char_indices().nth(VALUE_CHARS_SHOWN) {
            Some((end, _)) => format!("{}... ({} bytes)", clean(&text[..end]), text.len()),
            None => clean(text).into_owned(),
        },
        Err(_) => format!("({} bytes of binary data)", version.value.len()),
    }
}

fn status(prefixes: &[Prefix]) -> Output {
    let mut rows = vec![row(["Prefix", "Versions", "Bytes", "MaxAge", "SinceIndex", "SinceTime"])];
    for prefix in prefixes {
        rows.push([
            shown_prefix(&prefix.prefix),
            format!("{}/{}", prefix.versions, prefix.limits.versions),
            format!("{}/{}", prefix.bytes, prefix.limits.bytes),
            shared_go::duration::format(std::time::Duration::from_nanos(prefix.limits.age.unsigned_abs())),
            prefix.since_index.to_string(),
            prefix.since_time.to_string(),
        ]);
    }
    Output::success(columns(&rows))
}

async fn trash_status(call: &Call, client: &Client, trash: Option<TrashStatus>) -> Result<String, Output> {
    let Some(TrashStatus { max_bytes, contents, .. }) = trash else {
        return Ok("The trash is off, or waits until all servers are upgraded".to_owned());
    };
    let Some(TrashContents { bytes, deletions }) = contents else {
        return Ok(format!("The trash is on, with up to {max_bytes} bytes"));
    };
    let servers: Vec<ServerTrash> =
        answer(call.scoped_to_datacenter(client.get(HISTORY_PATH).query("trash", ""))).await?;
    let summary = format!("The trash is on, with {bytes}/{max_bytes} bytes; recursive deletes in it: {deletions}");
    Ok([summary].into_iter().chain(servers.iter().flat_map(server_lines)).collect::<Vec<_>>().join("\n"))
}

fn server_lines(server: &ServerTrash) -> Vec<String> {
    let ServerTrash { node, error, deletions, bytes, max_bytes, dropped_deletions, states, dropped_states } = server;
    let kept = format!("{bytes}/{max_bytes} bytes; deletions kept: {deletions}, dropped: {dropped_deletions}");
    let mut lines = vec![error.as_ref().map_or(kept, |error| format!("unknown: {error}"))];
    lines.extend(states.iter().map(|file| format!("keeps {file}")));
    lines.extend(dropped_states.iter().map(|file| format!("has dropped {file}")));
    lines.iter().map(|line| format!("  {}: {}", clean(node), clean(line))).collect()
}

fn shown_prefix(prefix: &str) -> String {
    if prefix.is_empty() { "/".to_owned() } else { clean(prefix).into_owned() }
}

fn with_numbers<'a>(call: &Call, request: Request<'a>, flags: &[&'static str]) -> Request<'a> {
    flags.iter().fold(request, |request, flag| request.query_some(flag, number(call, flag)))
}

pub(super) fn number(call: &Call, flag: &str) -> Option<u64> {
    call.flags.is_given(flag).then(|| call.flags.uint(flag))
}

/// Returns the key or prefix argument. An empty one is refused, since it may be an unset variable of a script; `/`
/// selects all keys.
pub(super) fn key_argument(call: &Call) -> Result<&str, Output> {
    match call.at_most_one()? {
        None | Some("") => Err(Output::failure("Error! Missing KEY argument; \"/\" is the prefix of all keys")),
        Some(name) => Ok(name.strip_prefix('/').unwrap_or(name)),
    }
}

pub(super) async fn answer<T: DeserializeOwned>(request: Request<'_>) -> Result<T, Output> {
    let failed = failure("Error querying the history");
    let answer = request.send_any().await.map_err(&failed)?;
    match answer.status() {
        200 | 206 => answer.json().await.map_err(&failed),
        400 | 409 => Err(Output::failure(format!("Error! {}", clean(answer.text().await.map_err(&failed)?.trim())))),
        404 => Err(Output::failure("Error! This agent has no history of keys: ask an agent of Quorate")),
        _ => Err(failed(answer.into_error().await)),
    }
}

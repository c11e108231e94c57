//! The commands `kv get` and `kv delete`. `write` has `kv put`, `tree` has `kv export` and `kv import`.

mod history;
mod import;
mod restore;
mod tree;
mod write;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use shared_api::kv::KvPair;
use shared_client::Error;
use shared_go::flags::{Flag, Kind};

use super::{Call, Command, Entry, Group, Output, Target, failure};

pub(super) const GROUP: Group = Group {
    path: "kv",
    synopsis: "Reads and writes the key-value store",
    arguments: "[options]",
    description: "  Reads and writes the key-value store.\n\n  \
            Write the key \"redis/config/connections\":\n\n      $ {program} kv put redis/config/connections 5\n\n  \
            Read it:\n\n      $ {program} kv get redis/config/connections\n\n  \
            Read it with its metadata:\n\n      $ {program} kv get -detailed redis/config/connections\n\n  \
            Delete it:\n\n      $ {program} kv delete redis/config/connections",
    commands: &[
        Entry::Command(&DELETE),
        Entry::Command(&tree::EXPORT),
        Entry::Command(&GET),
        Entry::Command(&history::HISTORY),
        Entry::Command(&tree::IMPORT),
        Entry::Command(&write::PUT),
        Entry::Command(&restore::RESTORE),
    ],
};

const GET: Command = Command {
    path: "kv get",
    synopsis: "Reads or lists keys",
    arguments: "[options] [KEY_OR_PREFIX]",
    description: "  Prints the value of a key. With -recurse or -keys the argument is a prefix,\n  \
            and the default is the whole store.\n\n      $ {program} kv get foo\n\n      \
            $ {program} kv get -recurse foo/\n\n      $ {program} kv get -keys foo/",
    flags: &[
        Flag::new("base64", Kind::Bool, "Print values in base64."),
        Flag::new("detailed", Kind::Bool, "Also print the metadata of a key, such as its ModifyIndex and flags."),
        Flag::new("keys", Kind::Bool, "Print the names of all keys with the prefix, up to the next separator."),
        Flag::new("recurse", Kind::Bool, "Print all keys with the prefix, and their values unless -keys is given."),
        Flag::new("separator", Kind::String, "Separator at which -keys cuts names. Empty: print full names.")
            .default("/"),
    ],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(get(call).await) }),
};

const CAS: Flag = Flag::new("cas", Kind::Bool, "Check-and-set: do nothing if the key has changed since -modify-index.");
const MODIFY_INDEX: Flag =
    Flag::new("modify-index", Kind::Uint, "ModifyIndex that the key must have for -cas. In kv put, 0 means a new key.");

const DELETE: Command = Command {
    path: "kv delete",
    synopsis: "Deletes keys",
    arguments: "[options] KEY_OR_PREFIX",
    description: "  Deletes a key, or with -recurse all keys that start with the argument. It is\n  \
            not an error if there are none.\n\n      $ {program} kv delete foo\n\n      $ {program} kv delete -recurse foo/",
    flags: &[CAS, MODIFY_INDEX, Flag::new("recurse", Kind::Bool, "Delete all keys with the prefix.")],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(delete(call).await) }),
};

/// Removes a leading slash. Stored keys never start with one.
fn without_slash(key: &str) -> &str {
    key.strip_prefix('/').unwrap_or(key)
}

fn read_failure(error: Error) -> Output {
    failure("Error querying Consul agent")(error)
}

/// Returns all keys with a prefix. There may be none.
async fn get_recursively(call: &Call, client: &shared_client::Client, prefix: &str) -> Result<Vec<KvPair>, Output> {
    let request = call.scoped(client.get(&format!("/v1/kv/{prefix}")).query("recurse", ""));
    Ok(request.json_if_found().await.map_err(read_failure)?.unwrap_or_default())
}

async fn get(call: &Call) -> Result<Output, Output> {
    let key = without_slash(call.at_most_one()?.unwrap_or_default());
    let is_keys = call.flags.is_on("keys");
    let is_recurse = call.flags.is_on("recurse");
    if key.is_empty() && !is_keys && !is_recurse {
        return Err(Output::failure("Error! Missing KEY argument"));
    }
    let client = call.client()?;
    let path = format!("/v1/kv/{key}");
    if is_keys && !is_recurse {
        let separator = Some(call.flags.text("separator")).filter(|text| !text.is_empty());
        let separator = if call.flags.given_text("separator") == Some("") { None } else { separator };
        let request = call.scoped(client.get(&path).query("keys", "").query_some("separator", separator));
        let keys: Vec<String> = request.json_if_found().await.map_err(read_failure)?.unwrap_or_default();
        return Ok(Output::success(keys.iter().map(|key| format!("{key}\n")).collect::<String>()));
    }
    if is_recurse {
        return Ok(format_all(call, &get_recursively(call, &client, key).await?));
    }
    let found: Option<Vec<KvPair>> = call.scoped(client.get(&path)).json_if_found().await.map_err(read_failure)?;
    let Some(pair) = found.into_iter().flatten().next() else {
        return Err(Output::failure(format!("Error! No key exists at: {key}")));
    };
    let mut out = if call.flags.is_on("detailed") { format_details(call, &pair) } else { format_value(call, &pair) };
    out.push(b'\n');
    Ok(Output::success(out))
}

fn format_all(call: &Call, pairs: &[KvPair]) -> Output {
    let mut out = Vec::new();
    for (at, pair) in pairs.iter().enumerate() {
        if call.flags.is_on("detailed") {
            if at > 0 {
                out.push(b'\n');
            }
            out.extend(format_details(call, pair));
        } else if call.flags.is_on("keys") {
            out.extend(pair.key.as_bytes());
        } else {
            out.extend(format!("{}:", pair.key).into_bytes());
            out.extend(format_value(call, pair));
        }
        out.push(b'\n');
    }
    Output::success(out)
}

/// The value, in base64 if requested.
fn format_value(call: &Call, pair: &KvPair) -> Vec<u8> {
    if call.flags.is_on("base64") { STANDARD.encode(&pair.value).into_bytes() } else { pair.value.to_vec() }
}

/// The value with its metadata, without a final line end.
fn format_details(call: &Call, pair: &KvPair) -> Vec<u8> {
    let session = pair.session.as_deref().unwrap_or("-");
    let mut out = format!(
        "CreateIndex      {}\nFlags            {}\nKey              {}\nLockIndex        {}\nModifyIndex      {}\n\
         Session          {session}\n",
        pair.create_index, pair.flags, pair.key, pair.lock_index, pair.modify_index
    )
    .into_bytes();
    if call.flags.is_on("keys") {
        return out;
    }
    out.extend(b"Value");
    let value = format_value(call, pair);
    if !value.is_empty() {
        out.extend(b"            ");
        out.extend(value);
    }
    out
}

async fn delete(call: &Call) -> Result<Output, Output> {
    let key = call.at_most_one()?.map(without_slash);
    let is_cas = call.flags.is_on("cas");
    let is_recurse = call.flags.is_on("recurse");
    let index = call.flags.uint("modify-index");
    let key = match key {
        Some("") | None if !is_recurse => return Err(Output::failure("Error! Missing KEY argument")),
        key => key.unwrap_or_default(),
    };
    if is_cas && index == 0 {
        return Err(Output::failure("Must specify -modify-index with -cas!"));
    }
    if !is_cas && index != 0 {
        return Err(Output::failure("Cannot specify -modify-index without -cas!"));
    }
    if is_cas && is_recurse {
        return Err(Output::failure("Cannot specify both -cas and -recurse!"));
    }
    let client = call.client()?;
    let request = call.scoped(client.delete(&format!("/v1/kv/{key}")));
    if is_recurse {
        request.query("recurse", "").send().await.map_err(failure(&format!("Error! Did not delete prefix {key}")))?;
        return Ok(Output::success(format!("Success! Deleted keys with prefix: {key}\n")));
    }
    if is_cas {
        let context = format!("Error! Did not delete key {key}");
        let deleted: bool = request.query("cas", index).json().await.map_err(failure(&context))?;
        if !deleted {
            return Err(Output::failure(format!("{context}: CAS failed")));
        }
    } else {
        request.send().await.map_err(failure(&format!("Error deleting key {key}")))?;
    }
    Ok(Output::success(format!("Success! Deleted key: {key}\n")))
}

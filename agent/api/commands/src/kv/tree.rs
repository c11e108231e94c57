//! The commands `kv export` and `kv import`, with the JSON format of Consul's commands.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use shared_api::kv::KvPair;
use shared_api::query::{DEFAULT_ACL_POLICY, FILTERED_BY_ACLS};
use shared_client::{Client, Error};
use shared_go::flags::{Flag, Kind};
use shared_kv_export::{BYTES_MAX, Entry, Export};

use super::super::{Call, Command, Output, Target, argument};
use super::import::Import;
use super::{read_failure, without_slash};

/// The accessor ID of the token that stands for none.
const ANONYMOUS: &str = "00000000-0000-0000-0000-000000000002";

pub(super) const EXPORT: Command = Command {
    path: "kv export",
    synopsis: "Exports keys as JSON",
    arguments: "[options] [KEY_OR_PREFIX]",
    description: "  Prints all keys that start with the argument as JSON, for \"{program} kv import\".\n  \
            Fails if ACLs hide some of them from the token.\n\n      \
            $ {program} kv export vault",
    flags: &[Flag::new("partial", Kind::Bool, "Succeed if ACLs hide some of the keys, but not all.")],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(export(call).await) }),
};

pub(super) const IMPORT: Command = Command {
    path: "kv import",
    synopsis: "Imports keys from JSON",
    arguments: "[DATA]",
    description: "  Writes the keys of an export by \"{program} kv export\".\n\n  \
            From a file or from standard input:\n\n      $ {program} kv import @filename.json\n\n      \
            $ cat filename.json | {program} kv import -",
    flags: &[Flag::new("prefix", Kind::String, "Prefix under which the keys are written.")],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(import(call).await) }),
};

async fn export(call: &Call) -> Result<Output, Output> {
    let prefix = without_slash(call.at_most_one()?.unwrap_or_default());
    let client = call.client()?;
    let (pairs, is_complete) = read_tree(call, &client, prefix).await.map_err(read_failure)?;
    if !is_complete && pairs.is_empty() {
        return Err(Output::failure(format!(
            "Error! Nothing was exported: the token may read no key with the prefix {prefix:?}; \
             give one with key:read in -token or CONSUL_HTTP_TOKEN"
        )));
    }
    let mut entries = Vec::new();
    for pair in pairs {
        let value = Some(STANDARD.encode(&pair.value));
        entries.push(Entry { key: pair.key, flags: Some(pair.flags), value });
    }
    let stdout = shared_go::json::encode_indented(&entries, b"\t").expect("plain data, written to memory");
    if is_complete || call.flags.is_on("partial") {
        return Ok(Output::success(stdout));
    }
    let failure = Output::failure(format!(
        "Error! The export is incomplete: the token may read only some keys with the prefix {prefix:?}; \
         use another token or a longer prefix, or accept that with -partial"
    ));
    Err(Output { stdout, ..failure })
}

/// Returns the keys with a prefix that the token may read, and whether those are all.
async fn read_tree(call: &Call, client: &Client, prefix: &str) -> Result<(Vec<KvPair>, bool), Error> {
    let answer = call.scoped(client.get(&format!("/v1/kv/{prefix}")).query("recurse", "")).send_any().await?;
    let is_filtered = answer.header(FILTERED_BY_ACLS) == Some("true");
    // Consul: early releases report no hidden keys, and lack this header too.
    let reports_filtering = answer.header(DEFAULT_ACL_POLICY).is_some();
    let pairs = match answer.status() {
        200 => answer.json().await?,
        404 => Vec::new(),
        _ => return Err(answer.into_error().await),
    };
    if is_filtered {
        return Ok((pairs, false));
    }
    // Consul: a request without a token never learns of hidden keys.
    let is_complete = may_read(call, client, prefix).await? || (reports_filtering && has_token(call, client).await?);
    Ok((pairs, is_complete))
}

/// Whether the token may read the prefix, or the folder of that name.
async fn may_read(call: &Call, client: &Client, prefix: &str) -> Result<bool, Error> {
    let question = |name: &str| json!({ "Resource": "key", "Segment": name, "Access": "read" });
    let questions = [question(prefix), question(&format!("{prefix}/"))];
    let request = call.scoped_to_datacenter(client.post("/v1/internal/acl/authorize")).json_body(&questions);
    match request.json::<Vec<Value>>().await {
        Ok(decisions) => Ok(decisions.iter().any(|decision| decision["Allow"] == true)),
        // ACLs are disabled, or the agent or a proxy before it does not serve the question.
        Err(Error::Status { code: 401 | 403..=405, .. }) => Ok(true),
        Err(error) => Err(error),
    }
}

async fn has_token(call: &Call, client: &Client) -> Result<bool, Error> {
    match call.scoped(client.get("/v1/acl/token/self")).json::<Value>().await {
        Ok(token) => Ok(token["AccessorID"] != ANONYMOUS),
        Err(Error::Status { code: 400..=404, .. }) => Ok(false),
        Err(error) => Err(error),
    }
}

async fn import(call: &Call) -> Result<Output, Output> {
    let source = match call.flags.rest() {
        [] => return Err(Output::failure("Error! Missing DATA argument")),
        [data] if data.is_empty() => return Err(Output::failure("Error! Empty DATA argument")),
        [data] => data,
        more => return Err(Output::failure(format!("Error! Too many arguments (expected 1, got {})", more.len()))),
    };
    let unreadable = |error: argument::LoadError| Output::failure(format!("Error! {error}"));
    let bytes = argument::load_up_to(source, BYTES_MAX).map_err(unreadable)?;
    let text = argument::decode(source, &bytes).map_err(unreadable)?;
    let client = call.client()?;
    let invalid = |reason: shared_kv_export::Error| Output::failure(format!("Cannot unmarshal data: {reason}"));
    let export = Export::parse(&text).map_err(invalid)?;
    // An invalid entry is found before any key is written.
    export.entries().try_for_each(|entry| entry.map(drop)).map_err(invalid)?;
    let mut import = Import::new(call, &client);
    let prefix = call.flags.text("prefix").trim_matches('/');
    let written = async {
        for Entry { key, flags, value } in export.entries().flatten() {
            let key = if prefix.is_empty() { key } else { format!("{prefix}/{}", without_slash(&key)) };
            import.add(key, flags.unwrap_or(0), &value.unwrap_or_default()).await?;
        }
        import.flush().await
    };
    // After an error, the output still lists the keys that were written before it.
    match written.await {
        Ok(()) => Ok(Output::success(import.printed)),
        Err(failure) => Err(Output { stdout: import.printed, ..failure }),
    }
}

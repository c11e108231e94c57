//! The command `kv put`.

use shared_client::{Client, Error, Request};
use shared_go::base64::decode;
use shared_go::flags::{Flag, Kind};

use super::super::{Call, Command, Output, Target, argument, failure};
use super::{CAS, MODIFY_INDEX};

pub(super) const PUT: Command = Command {
    path: "kv put",
    synopsis: "Writes a key",
    arguments: "[options] KEY [DATA]",
    description: "  Writes a value to a key. Without data the value is empty.\n\n      \
            $ {program} kv put config/redis/maxconns 5\n\n  \
            Read the data from a file or from standard input:\n\n      \
            $ {program} kv put config/license @license.lic\n\n      \
            $ echo \"abcd1234\" | {program} kv put config/license -",
    flags: &[
        Flag::new("acquire", Kind::Bool, "Acquire the lock of the key. Needs -session."),
        Flag::new("base64", Kind::Bool, "Decode the data from base64."),
        CAS,
        Flag::new("flags", Kind::Uint, "Number to store with the key, for use by applications."),
        MODIFY_INDEX,
        Flag::new("release", Kind::Bool, "Release the lock of the key. Needs the -session that holds it."),
        Flag::new("session", Kind::String, "Session for -acquire and -release."),
    ],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(put(call).await) }),
};

async fn put(call: &Call) -> Result<Output, Output> {
    let (key, data) = match call.flags.rest() {
        [] => return Err(Output::failure("Error! Missing KEY argument")),
        [key] => (key, Vec::new()),
        [key, data] => (key, read(data)?),
        more => {
            return Err(Output::failure(format!("Error! Too many arguments (expected 1 or 2, got {})", more.len())));
        }
    };
    let data = if call.flags.is_on("base64") {
        // Invalid base64 ends the command. Consul prints the same error, but then writes an empty value.
        decode(&data).map_err(|e| Output::failure(format!("Error! Cannot base 64 decode data: {e}")))?
    } else {
        data
    };
    let is_cas = call.flags.is_on("cas");
    let index = call.flags.uint("modify-index");
    let is_acquire = call.flags.is_on("acquire");
    let is_release = call.flags.is_on("release");
    let session = call.flags.text("session");
    if (is_acquire || is_release) && session.is_empty() {
        return Err(Output::failure("Error! Missing -session (required with -acquire and -release)"));
    }
    let client = call.client()?;
    check_key(key).map_err(|e| Output::failure(format!("Error! Failed writing data: {e}")))?;
    let request = put_request(call, &client, key, call.flags.uint("flags")).body(data);
    let context = "Error! Failed writing data";
    let success = if is_cas {
        let context = format!("Error! Did not write to {key}");
        if !is_written(request.query("cas", index)).await.map_err(failure(&context))? {
            let reason = if index == 0 { "CAS performed with index=0 and key already exists." } else { "CAS failed" };
            return Err(Output::failure(format!("{context}: {reason}")));
        }
        "Data written to"
    } else if is_acquire {
        if !is_written(request.query("acquire", session)).await.map_err(failure(context))? {
            return Err(Output::failure("Error! Did not acquire lock"));
        }
        "Lock acquired on"
    } else if is_release {
        if !is_written(request.query("release", session)).await.map_err(failure(context))? {
            return Err(Output::failure("Error! Did not release lock"));
        }
        "Lock released on"
    } else {
        request.send().await.map_err(failure(context))?;
        "Data written to"
    };
    Ok(Output::success(format!("Success! {success}: {key}\n")))
}

#[derive(Debug, thiserror::Error)]
#[error("Invalid key. Key must not begin with a '/': {key}")]
pub(super) struct LeadingSlash {
    key: String,
}

pub(super) fn check_key(key: &str) -> Result<(), LeadingSlash> {
    if key.starts_with('/') { Err(LeadingSlash { key: key.to_owned() }) } else { Ok(()) }
}

/// The request to write a key, without its data.
pub(super) fn put_request<'a>(call: &Call, client: &'a Client, key: &str, flags: u64) -> Request<'a> {
    call.scoped_to_datacenter(client.put(&format!("/v1/kv/{key}"))).query_some("flags", (flags != 0).then_some(flags))
}

/// Sends a conditional write. Returns false if its condition does not hold.
async fn is_written(request: Request<'_>) -> Result<bool, Error> {
    request.json().await
}

/// Reads the data of an argument: `@FILE`, `-` for standard input, or the text itself.
fn read(argument: &str) -> Result<Vec<u8>, Output> {
    argument::load(argument).map_err(|error| Output::failure(format!("Error! {error}")))
}

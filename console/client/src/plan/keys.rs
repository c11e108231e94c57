//! Reads and writes the keys of a plan, whatever their names are.

use std::collections::BTreeSet;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use console_plan::Step;
use console_plan::object::{Content, Name, State, Stored, has_plain_path};
use console_plan::transaction::Size;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use serde::Deserialize;
use serde_json::{Value, json};
use shared_api::kv::KvPair;
use shared_api::query::FILTERED_BY_ACLS;
use shared_api::trash::PLAN;
use shared_api::txn::{TxnError, TxnResult};
use shared_client::{Client, Error};
use shared_i18n::t;

use super::{Store, TRANSACTION_MAX, WriteError};
use crate::base::job_error::JobError;

/// The most requests for reading a list of keys. A longer list is read by the common prefixes of its names.
const READS_MAX: usize = 32;
/// The error texts of a transaction that mean a stale index. Consul: only the text tells such a conflict from a denial.
const CONFLICTS: [&str; 3] = ["index is stale", "current modify index", "doesn't exist"];

/// The key-value store of a datacenter, for one plan.
#[derive(Clone, Copy, Debug)]
pub struct Keys<'a> {
    client: &'a Client,
    /// Names the plan in its transactions, so that the trash keeps their deletions as one.
    plan: u64,
}

impl<'a> Keys<'a> {
    pub fn new(client: &'a Client) -> Self {
        Self { client, plan: rand::random() }
    }
}

#[derive(Debug, Default)]
pub struct Found {
    pub state: State,
    /// Whether the agent says that ACLs hide some of the keys.
    pub is_filtered: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct TxnResponse {
    results: Option<Vec<TxnResult>>,
    errors: Option<Vec<TxnError>>,
}

impl Store for Keys<'_> {
    fn read<'a>(&'a self, steps: &'a [Step]) -> BoxFuture<'a, Result<State, JobError>> {
        let relied_on = steps.iter().flat_map(|step| &step.conditions).map(|(name, _)| name);
        let names = steps.iter().map(|step| &step.name).chain(relied_on);
        let names: Vec<&str> = names.map(|name| name.text.as_str()).collect();
        async move { named(self.client, &names).await }.boxed()
    }

    fn write<'a>(&'a self, steps: &'a [Step]) -> BoxFuture<'a, Result<State, WriteError>> {
        async move {
            // A single write may have to go without a transaction, because the largest values exceed its size limit
            // once they are in Base64.
            let alone = match steps {
                [step] if step.after.is_some() && step.conditions.is_empty() && has_plain_path(&step.name.text) => step,
                _ => return transact(*self, steps).await,
            };
            if Size::of(steps).bytes > TRANSACTION_MAX.bytes {
                return put(self.client, alone).await;
            }
            match transact(*self, steps).await {
                Err(WriteError::TooLarge(..)) => put(self.client, alone).await,
                result => result,
            }
        }
        .boxed()
    }
}

/// The keys that begin with `prefix`. Fails if the name of one is not UTF-8, since no transaction can name it.
pub fn under<'a>(client: &'a Client, prefix: &'a str) -> BoxFuture<'a, Result<Found, JobError>> {
    async move {
        let mut found = get(client, addressable_prefix(prefix), true).await?;
        found.state.retain(|name, _| name.text.starts_with(prefix));
        for (name, stored) in &found.state {
            if name.text.contains(char::REPLACEMENT_CHARACTER) {
                check_name(client, name, stored.index).await?;
            }
        }
        Ok(found)
    }
    .boxed()
}

/// Reads the keys with these names. The result omits a key that does not exist.
pub fn named<'a>(client: &'a Client, names: &'a [&'a str]) -> BoxFuture<'a, Result<State, JobError>> {
    async move {
        let wanted: BTreeSet<&str> = names.iter().copied().collect();
        let mut state = State::new();
        for (path, is_prefix) in reads(&wanted) {
            let found = get(client, path, is_prefix).await?.state;
            state.extend(found.into_iter().filter(|(name, _)| wanted.contains(name.text.as_str())));
        }
        Ok(state)
    }
    .boxed()
}

/// The longest beginning of a name that a URL can have. Consul: a path with an unprintable character is refused.
fn addressable_prefix(name: &str) -> &str {
    let is_printable = |c: char| c == ' ' || c.is_ascii_graphic() || c.is_alphanumeric();
    let printable = name.split(|c| !is_printable(c)).next().unwrap_or_default();
    let plain = printable.split_inclusive('/').take_while(|segment| has_plain_path(segment));
    &name[..plain.map(str::len).sum()]
}

/// Chooses the requests that read these names and few other keys. Each is a path, with `true` if it is read as a
/// prefix.
fn reads<'a>(names: &BTreeSet<&'a str>) -> BTreeSet<(&'a str, bool)> {
    let names: Vec<&str> = names.iter().copied().collect();
    let mut depths: Vec<usize> = names.windows(2).map(|pair| common_prefix(pair[0], pair[1]).len()).collect();
    depths.sort_unstable();
    // Neighbouring names whose common prefix is shorter than `depth` are read by separate requests.
    let depth = depths.get(READS_MAX - 1).copied().unwrap_or(usize::MAX);
    let read = |range: &[&'a str]| {
        let common = common_prefix(range.first()?, range.last()?);
        let path = addressable_prefix(common);
        Some((path, range.len() > 1 || path != common))
    };
    names.chunk_by(|one, next| common_prefix(one, next).len() >= depth).filter_map(read).collect()
}

fn common_prefix<'a>(one: &'a str, other: &str) -> &'a str {
    let same = one.bytes().zip(other.bytes()).take_while(|(a, b)| a == b).count();
    &one[..one.floor_char_boundary(same)]
}

async fn get(client: &Client, path: &str, is_prefix: bool) -> Result<Found, Error> {
    let request = client.get(&format!("/v1/kv/{path}")).query_some("recurse", is_prefix.then_some(""));
    let answer = request.query("consistent", "").send_any().await?;
    let is_filtered = answer.header(FILTERED_BY_ACLS).is_some();
    let pairs: Vec<KvPair> = match answer.status() {
        200 => answer.json().await?,
        404 => Vec::new(),
        _ => return Err(answer.into_error().await),
    };
    Ok(Found { state: pairs.into_iter().map(entry).collect(), is_filtered })
}

fn entry(pair: KvPair) -> (Name, Stored) {
    let version = Stored::new(Content::Value { bytes: pair.value, flags: pair.flags }, pair.modify_index);
    (Name::key(pair.key), Stored { is_locked: pair.session.is_some(), ..version })
}

/// Fails if no key has this name and index, which suggests that the real name is not UTF-8: a JSON response replaces
/// the invalid bytes of a name, and no key has the resulting name.
async fn check_name(client: &Client, name: &Name, index: u64) -> Result<(), JobError> {
    let request = client.put("/v1/txn").query("consistent", "").json_body(&[condition("check-index", name, index)]);
    match request.send().await {
        Ok(_) => Ok(()),
        Err(Error::Status { code: 409, .. }) => {
            Err(JobError::Refused(t!("the name of {key} is not UTF-8: use the `kv` commands", key = name.text)))
        }
        Err(error) => Err(error.into()),
    }
}

async fn transact(Keys { client, plan }: Keys<'_>, steps: &[Step]) -> Result<State, WriteError> {
    let mut operations = Vec::new();
    let mut owners = Vec::new();
    for step in steps {
        for (name, index) in &step.conditions {
            operations.push(condition("check-index", name, *index));
            owners.push(name);
        }
        operations.extend(operations_of(step)?);
        owners.resize(operations.len(), &step.name);
    }
    let plan = steps.iter().any(|step| step.after.is_none()).then_some(plan);
    let answer = client.put("/v1/txn").query_some(PLAN, plan).json_body(&operations).send_any().await?;
    let status = answer.status();
    if !matches!(status, 200 | 409) {
        return Err(answer.into_error().await.into());
    }
    let TxnResponse { results, errors } = answer.json().await?;
    if status == 409 {
        return Err(refusal(errors.iter().flatten().next(), &owners));
    }
    let results = results.into_iter().flatten().filter_map(|result| result.kv?.into_text());
    let mut versions: State = results.map(entry).collect();
    // The results of a transaction have no values, so each step's own content is combined with the returned version.
    let left = |step: &Step| {
        let version = Stored { content: step.after.clone()?, ..versions.remove(&step.name)? };
        Some((step.name.clone(), version))
    };
    Ok(steps.iter().filter_map(left).collect())
}

fn refusal(error: Option<&TxnError>, owners: &[&Name]) -> WriteError {
    let what = error.map_or("409", |error| &error.what);
    match error.and_then(|error| owners.get(error.op_index)) {
        Some(name) if CONFLICTS.iter().any(|text| what.contains(text)) => WriteError::conflict(name),
        Some(name) => WriteError::Refused(JobError::Refused(format!("{}: {what}", name.text))),
        None => WriteError::Refused(JobError::Refused(what.to_owned())),
    }
}

fn operations_of(step: &Step) -> Result<Vec<Value>, WriteError> {
    let index = step.expected_index();
    if step.after.is_none() {
        return Ok(vec![condition("check-index", &step.name, index), condition("delete-cas", &step.name, index)]);
    }
    let (bytes, flags) = value(step)?;
    let text = STANDARD.encode(bytes);
    Ok(vec![json!({ "KV": { "Verb": "cas", "Key": step.name.text, "Value": text, "Flags": flags, "Index": index } })])
}

fn condition(verb: &str, name: &Name, index: u64) -> Value {
    json!({ "KV": { "Verb": verb, "Key": name.text, "Index": index } })
}

fn value(step: &Step) -> Result<(&[u8], u64), WriteError> {
    let Some(Content::Value { bytes, flags }) = &step.after else {
        return Err(WriteError::Refused(JobError::Refused(t!(
            "the plan has no value for {key}",
            key = step.name.text
        ))));
    };
    Ok((bytes, *flags))
}

async fn put(client: &Client, step: &Step) -> Result<State, WriteError> {
    let (bytes, flags) = value(step)?;
    let request = client.put(&format!("/v1/kv/{}", step.name.text)).query("flags", flags).body(bytes.to_vec());
    let is_applied: bool = request.query("cas", step.expected_index()).json().await.map_err(|error| match error {
        Error::Status { code: code @ 400..500, .. } if code != 429 => {
            WriteError::Refused(JobError::Refused(format!("{}: {}", step.name.text, JobError::from(error))))
        }
        error => error.into(),
    })?;
    if !is_applied {
        return Err(WriteError::conflict(&step.name));
    }
    // Read the key back, because the response to a plain write has no index.
    named(client, &[&step.name.text]).await.map_err(WriteError::Unknown)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_that_no_url_can_have_is_read_by_its_beginning() {
        for (name, prefix) in [
            ("a/b/", "a/b/"),
            ("a//b", "a/"),
            ("/a", ""),
            ("a/..", "a/"),
            ("a/.x", "a/.x"),
            ("é/a\nb", "é/a"),
            ("a/.\n", "a/"),
        ] {
            assert_eq!(addressable_prefix(name), prefix, "{name:?}");
        }
    }

    #[test]
    fn many_names_are_read_by_few_prefixes() {
        let names: Vec<String> = (0..200).flat_map(|at| [format!("app/old/{at:03}"), format!("new/{at:03}")]).collect();
        let wanted = names.iter().map(String::as_str).chain(["alone", "b//c"]).collect();
        let reads = reads(&wanted);
        assert!(reads.len() <= READS_MAX, "{reads:?}");
        assert!(wanted.iter().all(|name| reads.iter().any(|(path, _)| name.starts_with(path))), "{reads:?}");
        for read in [("alone", false), ("app/old/", true), ("b/", true), ("new/19", true)] {
            assert!(reads.contains(&read), "{read:?} is not in {reads:?}");
        }
    }
}

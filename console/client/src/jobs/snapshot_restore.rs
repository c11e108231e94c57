//! Restores a whole snapshot, and compares it with the datacenter beforehand.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fs::File;
use std::io::{self, BufReader, Read, Seek};
use std::path::Path;

use agent_state_file::{Record, StateError, StateReader};
use console_plan::document::ObjectType;
use console_ui::messages::forecast::{Count, SnapshotPreview, TokenFate};
use console_ui::messages::job::Outcome;
use serde::Deserialize;
use serde::de::IgnoredAny;
use shared_api::query;
use shared_api::snapshot::KeptState;
use shared_client::{Client, Error};
use shared_cluster::change_request::quoted;
use shared_cluster::mark::Mark;
use shared_i18n::t;

use super::{CHANGE_TIMEOUT, SNAPSHOT_TIMEOUT};
use crate::base::job_error::{JobError, of_file};
use crate::base::own_token::OWN_TOKEN;
use crate::base::request_error::describe;
use crate::inquiry::backup_file;

/// The kinds of objects that are counted, in the order in which the dialog lists them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Counted {
    Keys,
    Nodes,
    Instances,
    Sessions,
    Queries,
    Tokens,
    Policies,
    Roles,
}

#[derive(Default)]
struct Contents {
    counts: BTreeMap<Counted, u64>,
    datacenter: String,
    /// The names of the policies and roles that the token in use has in the snapshot; `None` if the snapshot lacks that
    /// token.
    grants: Option<Vec<String>>,
}

#[derive(Deserialize)]
struct OwnToken {
    #[serde(rename = "SecretID")]
    secret: String,
}

#[derive(Deserialize)]
struct NodeDump {
    #[serde(rename = "Services")]
    services: Option<Vec<IgnoredAny>>,
}

pub(super) async fn preview(client: &Client, path: &str) -> Result<SnapshotPreview, JobError> {
    check_is_file(path)?;
    let own = client.get(OWN_TOKEN).within(CHANGE_TIMEOUT).json::<OwnToken>().await;
    // The token in use is looked up in the snapshot by its secret, because each cluster gives a configured token a
    // different accessor ID.
    let secret = own.as_ref().ok().map(|token| token.secret.clone());
    let file = path.to_owned();
    let read = move || backup_file::read_with(Path::new(&file), |state| read_contents(state, secret.as_deref()));
    let read = tokio::task::spawn_blocking(read).await.map_err(io::Error::from).map_err(of_file(path))?;
    let (metadata, contents) = read.map_err(|error| JobError::Refused(format!("{path}: {error}")))?;
    let token = match own {
        Ok(_) => contents.grants.map_or(TokenFate::Lost, TokenFate::Kept),
        // Consul: a cluster without ACLs answers 401.
        Err(Error::Status { code: 401, .. }) => TokenFate::Unused,
        Err(error) => TokenFate::Unknown(describe(&error)),
    };
    let mut counts = Vec::new();
    for (counted, objects, present) in present_counts(client, token != TokenFate::Unused).await {
        counts.push(Count { objects, saved: contents.counts.get(&counted).copied().unwrap_or(0), present });
    }
    let time = metadata.time();
    Ok(SnapshotPreview { index: metadata.index, id: metadata.id, time, datacenter: contents.datacenter, counts, token })
}

/// Restores the snapshot in the file, provided that the file still has the snapshot with this ID and index.
pub(super) async fn run(client: &Client, path: &str, id: &str, index: u64) -> Result<Outcome, JobError> {
    check_is_file(path)?;
    let mut file = File::open(path).map_err(of_file(path))?;
    let verify = move || {
        let verified = shared_snapshot::verify(&mut BufReader::new(&file));
        file.rewind().map(|()| (verified, file))
    };
    let (verified, file) =
        tokio::task::spawn_blocking(verify).await.map_err(io::Error::from).flatten().map_err(of_file(path))?;
    let metadata = verified?;
    if metadata.id != id || metadata.index != index {
        return Err(JobError::Refused(t!("not restored: {path} has changed since it was shown", path)));
    }
    let answer = match client.put("/v1/snapshot").body_file(file).within(SNAPSHOT_TIMEOUT).send().await {
        Err(error @ Error::Request { .. }) => {
            return Err(JobError::Refused(t!("{error}; the restore may still happen", error = describe(&error))));
        }
        answer => answer?,
    };
    let mut outcome = vec![(Mark::Good, t!("restored the state of index {index}", index))];
    if let Some(KeptState { server, file }) = KeptState::from_headers(|name| answer.header(name)) {
        let text = t!(
            "the replaced state is kept for a week; to put it back, on {server}: `agent snapshot restore {file}`",
            server,
            file = quoted(&file)
        );
        outcome.push((Mark::Good, text));
    }
    outcome.extend(answer.header(query::WARNING).map(|warning| (Mark::Warning, warning.to_owned())));
    Ok(outcome)
}

/// Fails unless the path is a regular file. Opening a pipe would block, and its contents cannot be read twice.
fn check_is_file(path: &str) -> Result<(), JobError> {
    let is_file = std::fs::metadata(path).map_err(of_file(path))?.is_file();
    if is_file { Ok(()) } else { Err(JobError::Refused(t!("{path} is not a file", path))) }
}

fn read_contents(state: &mut dyn Read, secret: Option<&str>) -> Result<Contents, StateError> {
    let mut reader = StateReader::new(state)?;
    let mut contents = Contents::default();
    let mut nodes = HashSet::new();
    let mut names = HashMap::new();
    let mut links = None;
    while let Some(record) = reader.next_record()? {
        let counted = match record {
            Record::Key(_) => Counted::Keys,
            // A node has a record for itself, and one for each instance and check.
            Record::Registration(it) if it.peer_name.is_empty() => {
                nodes.insert(it.node);
                if contents.datacenter.is_empty() {
                    contents.datacenter = it.datacenter;
                }
                if it.service.is_none() {
                    continue;
                }
                Counted::Instances
            }
            Record::Session(_) => Counted::Sessions,
            Record::PreparedQuery(_) => Counted::Queries,
            Record::AclToken(token) => {
                if secret.is_some() && token.secret_id.as_deref() == secret {
                    links = Some([token.policies, token.roles].concat());
                }
                Counted::Tokens
            }
            Record::AclPolicy(policy) => {
                names.insert(policy.id, policy.name);
                Counted::Policies
            }
            Record::AclRole(role) => {
                names.insert(role.id, format!("role:{}", role.name));
                Counted::Roles
            }
            _ => continue,
        };
        *contents.counts.entry(counted).or_default() += 1;
    }
    contents.counts.insert(Counted::Nodes, nodes.len() as u64);
    contents.grants = links.map(|links| links.iter().filter_map(|link| names.get(&link.id).cloned()).collect());
    Ok(contents)
}

async fn present_counts(client: &Client, has_acls: bool) -> Vec<(Counted, &'static str, Option<u64>)> {
    let get = |path| client.get(path).within(CHANGE_TIMEOUT);
    let nodes: Option<Vec<NodeDump>> = get(ObjectType::Instance.list_path()).json().await.ok();
    let instances = |nodes: &Vec<NodeDump>| nodes.iter().flat_map(|node| node.services.iter().flatten()).count() as u64;
    let mut counts = vec![
        (Counted::Keys, t!("keys"), count(get("/v1/kv/").query("keys", "")).await),
        (Counted::Nodes, t!("nodes"), nodes.as_ref().map(|nodes| nodes.len() as u64)),
        (Counted::Instances, t!("instances"), nodes.as_ref().map(instances)),
    ];
    let mut lists = vec![
        (Counted::Sessions, t!("sessions"), ObjectType::Session),
        (Counted::Queries, t!("prepared queries"), ObjectType::Query),
    ];
    if has_acls {
        lists.extend([
            (Counted::Tokens, t!("tokens"), ObjectType::Token),
            (Counted::Policies, t!("policies"), ObjectType::Policy),
            (Counted::Roles, t!("roles"), ObjectType::Role),
        ]);
    }
    for (counted, word, object) in lists {
        counts.push((counted, word, count(get(object.list_path())).await));
    }
    counts
}

async fn count(request: shared_client::Request<'_>) -> Option<u64> {
    let rows = request.json_if_found::<Option<Vec<IgnoredAny>>>().await.ok()?;
    Some(rows.flatten().map_or(0, |rows| rows.len() as u64))
}

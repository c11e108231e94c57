//! Finds tokens, policies and roles by the beginning of their ID or by name, and reads the flags that name them.

use serde_json::{Value, json};
use shared_api::acl::{Link, NodeIdentity, ServiceIdentity};
use shared_client::Client;
use shared_go::flags::{self, Flag};

use crate::{Call, Output};

const ID_LENGTH: usize = 36;
const ANONYMOUS_TOKEN: &str = "00000000-0000-0000-0000-000000000002";

pub(super) const TOKEN_ID: Flag =
    Flag::new("id", flags::Kind::String, "Accessor ID of the token, or its unique beginning, or anonymous.");

/// The kinds of objects that commands find.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Token,
    Policy,
    Role,
}

impl Kind {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Token => "token",
            Self::Policy => "policy",
            Self::Role => "role",
        }
    }

    fn list(self) -> (&'static str, &'static str) {
        match self {
            Self::Token => ("/v1/acl/tokens", "AccessorID"),
            Self::Policy => ("/v1/acl/policies", "ID"),
            Self::Role => ("/v1/acl/roles", "ID"),
        }
    }
}

/// `kind` is `token`, `policy` or `role`.
#[derive(Debug, thiserror::Error)]
pub(super) enum SelectionError {
    #[error(transparent)]
    Request(#[from] shared_client::Error),
    #[error("No such {kind} ID with prefix: {prefix}")]
    UnknownPrefix { kind: &'static str, prefix: String },
    #[error("Partial {kind} ID is not unique")]
    AmbiguousPrefix { kind: &'static str },
    #[error("No such {kind} with name {name}")]
    UnknownName { kind: &'static str, name: String },
}

/// Returns the whole ID for its beginning.
pub(super) async fn complete_id(
    call: &Call,
    client: &Client,
    kind: Kind,
    start: &str,
) -> Result<String, SelectionError> {
    if kind == Kind::Token && start == "anonymous" {
        return Ok(ANONYMOUS_TOKEN.to_owned());
    }
    if start.len() == ID_LENGTH {
        return Ok(start.to_owned());
    }
    let (path, field) = kind.list();
    let found: Vec<Value> = call.scoped(client.get(path)).json().await?;
    let mut ids = found.iter().filter_map(|one| one[field].as_str()).filter(|id| id.starts_with(start));
    match (ids.next(), ids.next()) {
        (Some(id), None) => Ok(id.to_owned()),
        (None, _) => Err(SelectionError::UnknownPrefix { kind: kind.name(), prefix: start.to_owned() }),
        _ => Err(SelectionError::AmbiguousPrefix { kind: kind.name() }),
    }
}

/// The accessor ID of the token that `-id` selects.
pub(super) async fn token_id(call: &Call, client: &Client) -> Result<String, Output> {
    let id = complete_id(call, client, Kind::Token, call.flags.text("id")).await;
    id.map_err(|error| Output::failure(format!("Error determining token ID: {error}")))
}

async fn id_of_name(call: &Call, client: &Client, kind: Kind, name: &str) -> Result<String, SelectionError> {
    let (path, field) = kind.list();
    let found: Vec<Value> = call.scoped(client.get(path)).json().await?;
    let found = found.iter().find(|one| one["Name"].as_str() == Some(name)).and_then(|one| one[field].as_str());
    found.map(str::to_owned).ok_or_else(|| SelectionError::UnknownName { kind: kind.name(), name: name.to_owned() })
}

/// The object that `-id` or `-name` selects. Consul: `-id` counts first.
pub(super) async fn selected_id(call: &Call, client: &Client, kind: Kind) -> Result<String, Output> {
    let found = match (call.flags.text("id"), call.flags.text("name")) {
        ("", name) => id_of_name(call, client, kind, name).await,
        (start, _) => complete_id(call, client, kind, start).await,
    };
    found.map_err(|error| Output::failure(format!("Error determining {} ID: {error}", kind.name())))
}

/// The policies or roles of `-policy-id`, `-policy-name` and so on.
pub(super) async fn links(call: &Call, client: &Client, kind: Kind) -> Result<Vec<Link>, Output> {
    let (ids, names) = match kind {
        Kind::Role => ("role-id", "role-name"),
        Kind::Policy | Kind::Token => ("policy-id", "policy-name"),
    };
    let by_name = |name: &String| Link { name: name.clone(), ..Link::default() };
    let mut links: Vec<Link> = call.flags.list(names).iter().map(by_name).collect();
    for start in call.flags.list(ids) {
        let id = complete_id(call, client, kind, start).await;
        let failed = |error| Output::failure(format!("Error resolving {} ID {start}: {error}", kind.name()));
        links.push(Link { id: id.map_err(failed)?, ..Link::default() });
    }
    Ok(links)
}

/// The values of `-service-identity`.
pub(super) fn service_identities(call: &Call) -> Result<Vec<ServiceIdentity>, Output> {
    let parse = |text: &String| match *text.split(':').collect::<Vec<_>>() {
        [name] => Ok(ServiceIdentity { service: name.to_owned(), datacenters: Vec::new() }),
        [name, datacenters] => {
            let datacenters = datacenters.split(',').map(str::to_owned).collect();
            Ok(ServiceIdentity { service: name.to_owned(), datacenters })
        }
        _ => Err(Output::failure(format!("Malformed -service-identity argument: {text:?}"))),
    };
    call.flags.list("service-identity").iter().map(parse).collect()
}

/// The values of `-node-identity`.
pub(super) fn node_identities(call: &Call) -> Result<Vec<NodeIdentity>, Output> {
    let parse = |text: &String| match *text.split(':').collect::<Vec<_>>() {
        [name, datacenter] => Ok(NodeIdentity { node: name.to_owned(), datacenter: datacenter.to_owned() }),
        _ => Err(Output::failure(format!("Malformed -node-identity argument: {text:?}"))),
    };
    call.flags.list("node-identity").iter().map(parse).collect()
}

/// Whether one of the flags has a value.
pub(super) fn has_any(call: &Call, flags: &[&str]) -> bool {
    flags.iter().any(|flag| !call.flags.list(flag).is_empty())
}

/// The permissions that a command grants to a token or role.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Grants {
    pub(super) policies: Vec<Link>,
    pub(super) service_identities: Vec<ServiceIdentity>,
    pub(super) node_identities: Vec<NodeIdentity>,
}

impl Grants {
    pub(super) async fn of(call: &Call, client: &Client) -> Result<Self, Output> {
        Ok(Self {
            service_identities: service_identities(call)?,
            node_identities: node_identities(call)?,
            policies: links(call, client, Kind::Policy).await?,
        })
    }

    /// The fields of a request.
    pub(super) fn fields(&self) -> Value {
        json!({
            "Policies": self.policies,
            "ServiceIdentities": self.service_identities,
            "NodeIdentities": self.node_identities,
        })
    }
}

/// Adds the links that are not there yet.
pub(super) fn merge_links(present: &mut Vec<Link>, added: Vec<Link>) {
    for link in added {
        let is_same = |other: &Link| if link.id.is_empty() { other.name == link.name } else { other.id == link.id };
        if !present.iter().any(is_same) {
            present.push(link);
        }
    }
}

/// Adds identities. One of a service that is there already is replaced.
pub(super) fn merge_services(present: &mut Vec<ServiceIdentity>, added: Vec<ServiceIdentity>) {
    for identity in added {
        present.retain(|other| other.service != identity.service);
        present.push(identity);
    }
}

pub(super) fn merge_nodes(present: &mut Vec<NodeIdentity>, added: Vec<NodeIdentity>) {
    for identity in added {
        if !present.contains(&identity) {
            present.push(identity);
        }
    }
}

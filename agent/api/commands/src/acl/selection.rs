//! Finds ACL objects by an ID prefix or by name, and parses the flags that grant permissions to a token or role.

use serde_json::{Value, json};
use shared_api::acl::{Link, NodeIdentity, ServiceIdentity, TemplatedPolicy};
use shared_client::Client;

use crate::{Call, Output};

const ID_LENGTH: usize = 36;
/// The built-in tokens and policies whose names are accepted in place of their IDs.
const BUILT_IN: [(Kind, &str, &str); 3] = [
    (Kind::Token, "anonymous", "00000000-0000-0000-0000-000000000002"),
    (Kind::Policy, "global-management", "00000000-0000-0000-0000-000000000001"),
    (Kind::Policy, "builtin/global-read-only", "00000000-0000-0000-0000-000000000002"),
];

/// The value of `-accessor-id` or `-id`.
pub(super) fn given_id(call: &Call) -> &str {
    call.flags.given_text("accessor-id").unwrap_or_else(|| call.flags.text("id"))
}

/// The kinds of objects that commands find.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Token,
    Policy,
    Role,
    BindingRule,
    AuthMethod,
}

impl Kind {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Token => "token",
            Self::Policy => "policy",
            Self::Role => "role",
            Self::BindingRule => "binding rule",
            Self::AuthMethod => "auth method",
        }
    }

    pub(super) fn title(self) -> &'static str {
        match self {
            Self::Token => "Token",
            Self::Policy => "Policy",
            Self::Role => "Role",
            Self::BindingRule => "Binding rule",
            Self::AuthMethod => "Auth method",
        }
    }

    /// Returns the API path that lists objects of this kind, and the JSON field that holds an object's ID.
    pub(super) fn list(self) -> (&'static str, &'static str) {
        match self {
            Self::Token => ("/v1/acl/tokens", "AccessorID"),
            Self::Policy => ("/v1/acl/policies", "ID"),
            Self::Role => ("/v1/acl/roles", "ID"),
            Self::BindingRule => ("/v1/acl/binding-rules", "ID"),
            Self::AuthMethod => ("/v1/acl/auth-methods", "Name"),
        }
    }

    /// The path of the object with this ID.
    pub(super) fn path(self, id: &str) -> String {
        format!("/v1/acl/{}/{id}", self.name().replace(' ', "-"))
    }
}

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

/// Expands a unique ID prefix, or the name of a built-in object, to the full ID.
async fn complete_id(call: &Call, client: &Client, kind: Kind, start: &str) -> Result<String, SelectionError> {
    if let Some((.., id)) = BUILT_IN.iter().find(|(of, name, _)| *of == kind && *name == start) {
        return Ok((*id).to_owned());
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

async fn id_of_name(call: &Call, client: &Client, kind: Kind, name: &str) -> Result<String, SelectionError> {
    let (path, field) = kind.list();
    let found: Vec<Value> = call.scoped(client.get(path)).json().await?;
    let found = found
        .iter()
        .find(|one| one["Name"].as_str().is_some_and(|it| it.eq_ignore_ascii_case(name)))
        .and_then(|one| one[field].as_str());
    found.map(str::to_owned).ok_or_else(|| SelectionError::UnknownName { kind: kind.name(), name: name.to_owned() })
}

/// Returns the ID of the object that `-id` or `-name` selects; the ID of an auth method is its name.
/// Consul: `-id` takes precedence.
pub(super) async fn selected_id(call: &Call, client: &Client, kind: Kind) -> Result<String, Output> {
    if kind == Kind::AuthMethod {
        return Ok(call.flags.text("name").to_owned());
    }
    let found = match given_id(call) {
        "" => id_of_name(call, client, kind, call.flags.text("name")).await,
        start => complete_id(call, client, kind, start).await,
    };
    found.map_err(|error| Output::failure(format!("Error determining {} ID: {error}", kind.name())))
}

/// Returns the values of `-FLAG`, followed by those of `-append-FLAG`.
fn values<'a>(call: &'a Call, flag: &str) -> impl Iterator<Item = &'a String> + use<'a> {
    call.flags.list(flag).iter().chain(call.flags.list(&format!("append-{flag}")))
}

/// The policies or roles of `-policy-id`, `-policy-name` and so on.
pub(super) async fn links(call: &Call, client: &Client, kind: Kind) -> Result<Vec<Link>, Output> {
    let (ids, names) = match kind {
        Kind::Role => ("role-id", "role-name"),
        _ => ("policy-id", "policy-name"),
    };
    let by_name = |name: &String| Link { name: name.clone(), ..Link::default() };
    let mut links: Vec<Link> = values(call, names).map(by_name).collect();
    for start in values(call, ids) {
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
    values(call, "service-identity").map(parse).collect()
}

/// The values of `-node-identity`.
pub(super) fn node_identities(call: &Call) -> Result<Vec<NodeIdentity>, Output> {
    let parse = |text: &String| match *text.split(':').collect::<Vec<_>>() {
        [name, datacenter] => Ok(NodeIdentity { node: name.to_owned(), datacenter: datacenter.to_owned() }),
        _ => Err(Output::failure(format!("Malformed -node-identity argument: {text:?}"))),
    };
    values(call, "node-identity").map(parse).collect()
}

/// The permissions that a command grants to a token or role.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Grants {
    pub(super) policies: Vec<Link>,
    pub(super) service_identities: Vec<ServiceIdentity>,
    pub(super) node_identities: Vec<NodeIdentity>,
    pub(super) templated_policies: Vec<TemplatedPolicy>,
}

impl Grants {
    pub(super) async fn of(call: &Call, client: &Client) -> Result<Self, Output> {
        let templated = ["", "append-", "replace-"].map(|prefix| super::template::given(call, prefix));
        let templated_policies = templated.into_iter().collect::<Result<Vec<_>, _>>()?.concat();
        if !call.flags.list("var").is_empty() && templated_policies.is_empty() {
            return Err(Output::failure("-var needs the name of a templated policy"));
        }
        Ok(Self {
            templated_policies,
            service_identities: service_identities(call)?,
            node_identities: node_identities(call)?,
            policies: links(call, client, Kind::Policy).await?,
        })
    }

    /// Adds the grants of `added` that are missing. A service identity replaces an existing one for the same service.
    pub(super) fn merge(&mut self, added: Self) {
        merge_links(&mut self.policies, added.policies);
        // Duplicate templated policies need no check here, because the servers drop them.
        self.templated_policies.extend(added.templated_policies);
        for identity in added.service_identities {
            self.service_identities.retain(|other| other.service != identity.service);
            self.service_identities.push(identity);
        }
        for identity in added.node_identities {
            if !self.node_identities.contains(&identity) {
                self.node_identities.push(identity);
            }
        }
    }

    /// Returns the grants as the JSON fields of a request that writes a token or role.
    pub(super) fn fields(&self) -> Value {
        let mut fields = json!({
            "Policies": self.policies,
            "ServiceIdentities": self.service_identities,
            "NodeIdentities": self.node_identities,
        });
        // `TemplatedPolicies` is sent only when needed, because older Consul agents refuse the field.
        if !self.templated_policies.is_empty() {
            fields["TemplatedPolicies"] = json!(self.templated_policies);
        }
        fields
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

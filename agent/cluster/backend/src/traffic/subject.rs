//! PURE: the key, service or node that a request is about, and how much of it a token may see.

use agent_rpc::msgpack::{decode, field, items};
use shared_acl::{Access, Authorizer, Permission, Resource, Scope};
use shared_text::stray_tokens;

use self::SubjectKind::{Acl, Event, Key, Node, Query, Service};

const NAME_BYTES_MAX: usize = 128;
/// The start of a UUID, with `x` for a hexadecimal digit. The rest may have been cut off.
const UUID_START: &[u8] = b"xxxxxxxx-xxxx-";

/// The fields of Consul's arguments that are subjects, by the prefix of the method. The first that is set counts.
/// Other methods have secrets in fields of the same names.
const CONSUL_FIELDS: [(&str, SubjectKind, &str); 11] = [
    ("KVS.", Key, "Key DirEnt.Key Prefix"),
    ("KeyHistory.", Key, "Key"),
    ("Txn.", Key, "Ops.0.KV.DirEnt.Key"),
    ("Health.", Service, "ServiceName"),
    ("Health.", Node, "Node"),
    ("Catalog.", Service, "ServiceName Service.Service Check.ServiceName Checks.0.ServiceName"),
    ("Catalog.", Node, "Node"),
    ("Coordinate.", Node, "Node"),
    ("Session.", Node, "Session.Node Node"),
    ("PreparedQuery.", Query, "QueryIDOrName"),
    ("Internal.EventFire", Event, "Name"),
];
/// The fields that are subjects in the arguments of all calls between Quorate agents.
const OWN_FIELDS: [(SubjectKind, &str); 4] =
    [(Key, "Key Prefix"), (Service, "service"), (Node, "Node"), (Query, "id_or_name")];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SubjectKind {
    Key,
    Service,
    Node,
    Query,
    Event,
    /// A policy, role or auth method.
    Acl,
}

impl SubjectKind {
    /// The kinds that a text of unknown meaning may name.
    pub const ALL: [Self; 6] = [Key, Service, Node, Query, Event, Acl];
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Subject {
    pub(super) kind: SubjectKind,
    pub(super) name: Box<str>,
    /// Whether `name` is a prefix that stands for longer names.
    pub(super) is_prefix: bool,
}

impl Subject {
    pub fn new(kind: SubjectKind, name: &str) -> Self {
        let kept = before_secret(name);
        Self { kind, name: kept.into(), is_prefix: kept.len() < name.len() }
    }

    /// Returns a subject that stands for a name that is not known exactly. Only a token that may read all subjects of
    /// this kind sees it.
    pub fn any(kind: SubjectKind) -> Self {
        Self { kind, name: "".into(), is_prefix: true }
    }

    pub(super) fn text(&self) -> String {
        [&*self.name, if self.is_prefix { "*" } else { "" }].concat()
    }

    pub(super) fn in_consul_call(method: &str, arguments: &[u8]) -> Option<Self> {
        let mut fields = CONSUL_FIELDS.iter().filter(|(prefix, ..)| method.starts_with(prefix));
        fields.find_map(|(_, kind, paths)| Self::at(*kind, paths, arguments))
    }

    pub(super) fn in_own_call(arguments: &[u8]) -> Option<Self> {
        OWN_FIELDS.iter().find_map(|(kind, paths)| Self::at(*kind, paths, arguments))
    }

    fn at(kind: SubjectKind, paths: &str, arguments: &[u8]) -> Option<Self> {
        paths.split(' ').find_map(|path| text_at(arguments, path)).map(|name| Self::new(kind, &name))
    }

    /// Whether the token may read the subject, and `block_endpoints` does not cover the path that reads it.
    pub(super) fn is_visible(&self, token: &Authorizer, blocked: &[String]) -> bool {
        let (resource, endpoint) = match self.kind {
            Key => (Resource::Key, "/v1/kv/"),
            Service => (Resource::Service, "/v1/catalog/service/"),
            Node => (Resource::Node, "/v1/catalog/node/"),
            Query => (Resource::Query, "/v1/query/"),
            Event => (Resource::Event, "/v1/event/list?name="),
            Acl => return may_see_tokens(token, blocked),
        };
        let allows = if self.is_prefix { Authorizer::allows_all_below } else { Authorizer::allows };
        allows(token, resource, &self.name, token.access_to_list(resource))
            && !is_blocked(&[endpoint, &self.name].concat(), blocked)
    }
}

/// The permission that a denial names. Its name keeps enough bytes to show that a [`Subject`] cuts it.
pub(super) fn lacked_permission(cause: &str) -> Option<Permission> {
    Some(match Permission::parse(cause)? {
        Permission::Named(resource, name, access) => {
            Permission::Named(resource, super::cut(&name, 2 * NAME_BYTES_MAX).to_owned(), access)
        }
        scope @ Permission::Scope(..) => scope,
    })
}

/// The text of a permission, with `*` for a name that the token may not read.
pub(super) fn permission_for(mut permission: Permission, token: &Authorizer, blocked: &[String]) -> String {
    if let Permission::Named(resource, name, _) = &mut permission {
        let kind = match resource {
            Resource::Key => Key,
            Resource::Service => Service,
            Resource::Node | Resource::Agent | Resource::Session => Node,
            Resource::Query => Query,
            Resource::Event => Event,
        };
        let subject = Subject::new(kind, name);
        *name = if subject.is_visible(token, blocked) { subject.text() } else { "*".to_owned() };
    }
    permission.to_string()
}

pub(super) fn may_see_tokens(token: &Authorizer, blocked: &[String]) -> bool {
    token.allows_scope(Scope::Acl, Access::Read) && !is_blocked("/v1/acl/tokens", blocked)
}

/// Cuts a name before a token that was put into it by mistake, and before a UUID. The keys of a semaphore contain the
/// IDs of sessions, and the ID of a prepared query is a secret.
fn before_secret(name: &str) -> &str {
    let start = super::cut(name, NAME_BYTES_MAX);
    let fits = |(byte, shape): (&u8, &u8)| if *shape == b'x' { byte.is_ascii_hexdigit() } else { byte == shape };
    let uuid = start.as_bytes().windows(UUID_START.len()).position(|it| it.iter().zip(UUID_START).all(fits));
    &start[..uuid.into_iter().chain(stray_tokens::find(start)).min().unwrap_or(start.len())]
}

/// Cuts a name as [`before_secret`] does, and puts `*` in place of the rest.
pub(super) fn without_secret(name: &str) -> String {
    let kept = before_secret(name);
    [kept, if kept.len() < name.len() { "*" } else { "" }].concat()
}

fn is_blocked(path: &str, blocked: &[String]) -> bool {
    blocked.iter().any(|prefix| path.starts_with(prefix))
}

/// Returns the text at a dotted path in a MessagePack map. In the path, `0` is the first item of a list.
pub(super) fn text_at(map: &[u8], path: &str) -> Option<String> {
    let step = |value, name| if name == "0" { items(value)?.first().copied() } else { field(value, name) };
    decode::<String>(path.split('.').try_fold(map, step)?).ok().filter(|text| !text.is_empty())
}

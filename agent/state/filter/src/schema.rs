//! Schemas of the rows that `?filter=` applies to: the selectors of each Consul response, and the operators that
//! each type of field allows.

use super::Operator;

/// The type of a value in a row.
#[derive(Debug, PartialEq, Eq)]
pub enum Schema {
    Text,
    Number,
    Bool,
    TextList,
    /// An object with arbitrary keys.
    Map(&'static Self),
    /// A list of objects. Selectors apply to each element.
    List(&'static Self),
    Fields(&'static [(&'static str, Self)]),
}

use Schema::{Bool, Fields, List, Map, Number, Text, TextList};

const MODE: Schema = Fields(&[("Mode", Text)]);
const ADDRESS: Schema = Fields(&[("Address", Text), ("Port", Number)]);
const WEIGHTS: Schema = Fields(&[("Passing", Number), ("Warning", Number)]);
const PORT: Schema = Fields(&[("Name", Text), ("Port", Number), ("Default", Bool)]);
const LOCALITY: Schema = Fields(&[("Region", Text), ("Zone", Text)]);
const CONNECT: Schema = Fields(&[("Native", Bool)]);
const UPSTREAM: Schema = Fields(&[
    ("DestinationType", Text),
    ("DestinationNamespace", Text),
    ("DestinationPartition", Text),
    ("DestinationPeer", Text),
    ("DestinationName", Text),
    ("Datacenter", Text),
    ("LocalBindAddress", Text),
    ("LocalBindPort", Number),
    ("LocalBindSocketPath", Text),
    ("LocalBindSocketMode", Text),
    ("MeshGateway", MODE),
]);
const EXPOSED: Schema = Fields(&[
    ("ListenerPort", Number),
    ("Path", Text),
    ("LocalPathPort", Number),
    ("Protocol", Text),
    ("ParsedFromCheck", Bool),
]);
const EXTENSION: Schema =
    Fields(&[("Name", Text), ("Required", Bool), ("ConsulVersion", Text), ("EnvoyVersion", Text)]);
const ACCESS_LOGS: Schema = Fields(&[
    ("Enabled", Bool),
    ("DisableListenerLogs", Bool),
    ("Type", Text),
    ("Path", Text),
    ("JSONFormat", Text),
    ("TextFormat", Text),
]);
const PROXY: Schema = Fields(&[
    ("DestinationServiceName", Text),
    ("DestinationServiceID", Text),
    ("LocalServiceAddress", Text),
    ("LocalServicePort", Number),
    ("LocalServiceSocketPath", Text),
    ("Mode", Text),
    ("TransparentProxy", Fields(&[("OutboundListenerPort", Number), ("DialedDirectly", Bool)])),
    ("EnvoyExtensions", List(&EXTENSION)),
    ("AccessLogs", ACCESS_LOGS),
    ("Upstreams", List(&UPSTREAM)),
    ("MeshGateway", MODE),
    ("Expose", Fields(&[("Checks", Bool), ("Paths", List(&EXPOSED))])),
]);

/// The selectors of a member of a gossip pool.
pub static MEMBER: Schema = Fields(&[
    ("Name", Text),
    ("Addr", Text),
    ("Port", Number),
    ("Tags", Map(&Text)),
    ("Status", Number),
    ("ProtocolMin", Number),
    ("ProtocolMax", Number),
    ("ProtocolCur", Number),
    ("DelegateMin", Number),
    ("DelegateMax", Number),
    ("DelegateCur", Number),
]);

/// The selectors of a node.
pub static NODE: Schema = Fields(NODE_FIELDS);
const NODE_FIELDS: &[(&str, Schema)] = &[
    ("ID", Text),
    ("Node", Text),
    ("Address", Text),
    ("Datacenter", Text),
    ("TaggedAddresses", Map(&Text)),
    ("Meta", Map(&Text)),
    ("Partition", Text),
    ("PeerName", Text),
];

/// The selectors of a service of a node.
pub static SERVICE: Schema = Fields(SERVICE_FIELDS);
const SERVICE_FIELDS: &[(&str, Schema)] = &[
    ("Kind", Text),
    ("ID", Text),
    ("Service", Text),
    ("Tags", TextList),
    ("Address", Text),
    ("TaggedAddresses", Map(&ADDRESS)),
    ("Meta", Map(&Text)),
    ("Port", Number),
    ("Weights", WEIGHTS),
    ("EnableTagOverride", Bool),
    ("Ports", List(&PORT)),
    ("SocketPath", Text),
    ("Locality", LOCALITY),
    ("Proxy", PROXY),
    ("Connect", CONNECT),
    ("PeerName", Text),
];

/// A service instance joined with its node.
pub static SERVICE_NODE: Schema = Fields(&[
    ("ID", Text),
    ("Node", Text),
    ("Address", Text),
    ("Datacenter", Text),
    ("TaggedAddresses", Map(&Text)),
    ("NodeMeta", Map(&Text)),
    ("ServiceKind", Text),
    ("ServiceID", Text),
    ("ServiceName", Text),
    ("ServiceTags", TextList),
    ("ServiceAddress", Text),
    ("ServiceTaggedAddresses", Map(&ADDRESS)),
    ("ServiceWeights", WEIGHTS),
    ("ServiceMeta", Map(&Text)),
    ("ServicePort", Number),
    ("ServiceEnableTagOverride", Bool),
    ("ServicePorts", List(&PORT)),
    ("ServiceSocketPath", Text),
    ("ServiceLocality", LOCALITY),
    ("ServiceProxy", PROXY),
    ("ServiceConnect", CONNECT),
    ("PeerName", Text),
]);

/// The selectors of a check.
pub static CHECK: Schema = Fields(CHECK_FIELDS);
const CHECK_FIELDS: &[(&str, Schema)] = &[
    ("Node", Text),
    ("CheckID", Text),
    ("Name", Text),
    ("Status", Text),
    ("Notes", Text),
    ("Output", Text),
    ("ServiceID", Text),
    ("ServiceName", Text),
    ("ServiceTags", TextList),
    ("Type", Text),
    ("Interval", Text),
    ("Timeout", Text),
    ("ExposedPort", Number),
    ("PeerName", Text),
];

/// A service instance, its node, and the checks of both.
pub static INSTANCE: Schema =
    Fields(&[("Node", Fields(NODE_FIELDS)), ("Service", Fields(SERVICE_FIELDS)), ("Checks", List(&CHECK))]);

/// A node with its services and checks.
pub static NODE_INFO: Schema = Fields(&[
    ("ID", Text),
    ("Node", Text),
    ("Address", Text),
    ("TaggedAddresses", Map(&Text)),
    ("Meta", Map(&Text)),
    ("Partition", Text),
    ("PeerName", Text),
    ("Services", List(&SERVICE)),
    ("Checks", List(&CHECK)),
]);

impl Schema {
    /// The schema of the value that a selector addresses.
    pub(super) fn resolve(&self, selector: &[String]) -> Option<&Self> {
        let Some((first, rest)) = selector.split_first() else { return Some(self) };
        match self {
            Fields(fields) => fields.iter().find(|(name, _)| name == first)?.1.resolve(rest),
            Map(schema) => schema.resolve(rest),
            List(schema) => schema.resolve(selector),
            Text | Number | Bool | TextList => None,
        }
    }

    pub(super) fn allows(&self, operator: Operator) -> bool {
        use Operator::{Equal, In, IsEmpty, IsNotEmpty, Matches, NotEqual, NotIn, NotMatches};
        match operator {
            Equal | NotEqual => matches!(self, Text | Number | Bool),
            In | NotIn => matches!(self, Text | TextList | Map(_)),
            IsEmpty | IsNotEmpty => matches!(self, TextList | Map(_) | List(_)),
            Matches | NotMatches => matches!(self, Text),
        }
    }
}

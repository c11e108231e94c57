//! The Go structs into which Consul decodes the services of requests, with the checks of an agent's services.

use agent_config::check_definition::FIELDS;
use agent_config::service_ai;
use shared_go::unmarshal::{Decoding, Field, GoType, INDEX, INT, Struct, TEXT, TEXT_LIST, TEXT_MAP, aliased, field};

use super::mesh::{CONNECT, PROXY};

const PORT: GoType = GoType::Integer("int", 0, u16::MAX as i128);

/// The types of fields that current client libraries send, but that Quorate accepts only when empty.
pub const ENTERPRISE: GoType = GoType::Unsupported("it is a feature of Consul Enterprise");
pub const PEERING: GoType = GoType::Unsupported("cluster peering is not supported");
pub(super) const MESH: GoType = GoType::Unsupported("the service mesh is not supported");

const PORTS: GoType = GoType::List("structs.ServicePorts", &GoType::Struct(&NAMED_PORT));

static NAMED_PORT: Struct = Struct {
    name: "ServicePort",
    go_type: "structs.ServicePort",
    decoding: Decoding::Inline,
    fields: &[field("Name", TEXT), field("Port", PORT), field("Default", GoType::Bool)],
};

pub(super) static LOCALITY: Struct = Struct {
    name: "Locality",
    go_type: "structs.Locality",
    decoding: Decoding::Inline,
    fields: &[field("Region", TEXT), field("Zone", TEXT)],
};

/// A service as the catalog and transactions take it.
pub(super) static CATALOG_SERVICE: Struct = Struct {
    name: "NodeService",
    go_type: "structs.NodeService",
    decoding: Decoding::Inline,
    fields: &[
        field("Kind", GoType::Text("structs.ServiceKind")),
        field("ID", TEXT),
        field("Service", TEXT),
        field("Tags", TEXT_LIST),
        field("Address", TEXT),
        field("TaggedAddresses", GoType::Map("map[string]structs.ServiceAddress", &GoType::Struct(&CATALOG_ADDRESS))),
        field("Meta", TEXT_MAP),
        field("Port", INT),
        field("Weights", GoType::Struct(&WEIGHTS)),
        field("EnableTagOverride", GoType::Bool),
        field("Proxy", GoType::Struct(&PROXY)),
        field("Connect", GoType::Struct(&CONNECT)),
        field("Ports", PORTS),
        aliased("SocketPath", &["socket_path"], TEXT),
        field("Locality", GoType::Struct(&LOCALITY)),
        service_ai::FIELD,
        field("Namespace", ENTERPRISE),
        field("Partition", ENTERPRISE),
        field("PeerName", PEERING),
        // An agent shows its services with `ContentHash` and `Datacenter`, and clients put such a service into a
        // transaction unchanged.
        field("ContentHash", TEXT),
        field("Datacenter", TEXT),
        field("CreateIndex", INDEX),
        field("ModifyIndex", INDEX),
    ],
};

static CATALOG_ADDRESS: Struct = Struct {
    name: "ServiceAddress",
    go_type: "structs.ServiceAddress",
    decoding: Decoding::Inline,
    fields: &[field("Address", TEXT), field("Port", INT)],
};

static WEIGHTS: Struct = Struct {
    name: "Weights",
    go_type: "structs.Weights",
    decoding: Decoding::Inline,
    fields: &[field("Passing", INT), field("Warning", INT)],
};

static AGENT_ADDRESS: Struct = Struct {
    name: "ServiceAddress",
    go_type: "structs.ServiceAddress",
    decoding: Decoding::Inline,
    fields: &[field("Address", TEXT), field("Port", INT)],
};

/// The fields that all check definitions share, besides those of the table.
const CHECK_OUTSIDE_TABLE: &[Field] = &[
    field("Name", TEXT),
    field("Status", TEXT),
    field("Notes", TEXT),
    aliased("ServiceID", &["service_id"], TEXT),
    aliased("H2PingUseTLS", &["h2ping_use_tls"], GoType::Bool),
    aliased("OSService", &["os_service"], GoType::Unsupported("checks of Windows services are not supported")),
    field("Namespace", ENTERPRISE),
    field("Partition", ENTERPRISE),
];
const SHARED_COUNT: usize = CHECK_OUTSIDE_TABLE.len() + FIELDS.len();

/// Joins `own`, in which a service's checks and standalone checks differ, with the shared fields. A wrong `COUNT` does
/// not compile.
const fn check_fields<const COUNT: usize>(own: &[Field]) -> [Field; COUNT] {
    let mut all = [field("", TEXT); COUNT];
    let (first, shared) = all.split_at_mut(own.len());
    let (table, last) = shared.split_at_mut(FIELDS.len());
    first.copy_from_slice(own);
    last.copy_from_slice(CHECK_OUTSIDE_TABLE);
    let mut at = 0;
    while at < FIELDS.len() {
        table[at] = FIELDS[at].in_request();
        at += 1;
    }
    all
}

static SERVICE_CHECK: Struct = Struct {
    name: "CheckType",
    go_type: "structs.CheckType",
    decoding: Decoding::Separate,
    fields: &check_fields::<{ SHARED_COUNT + 3 }>(&[
        field("CheckID", GoType::Text("types.CheckID")),
        field("ProxyHTTP", MESH),
        field("ProxyGRPC", MESH),
    ]),
};

/// A standalone check. Go decodes it, like a service, to an anonymous struct.
pub static AGENT_CHECK: Struct = Struct {
    name: "",
    go_type: "structs.CheckDefinition",
    decoding: Decoding::Separate,
    fields: &check_fields::<{ SHARED_COUNT + 2 }>(&[field("ID", GoType::Text("types.CheckID")), field("Token", TEXT)]),
};

/// A service as an agent takes it.
pub static AGENT_SERVICE: Struct = Struct {
    name: "",
    go_type: "structs.ServiceDefinition",
    decoding: Decoding::Separate,
    fields: &[
        field("ID", TEXT),
        field("Name", TEXT),
        field("Kind", GoType::Text("structs.ServiceKind")),
        field("Tags", TEXT_LIST),
        field("Address", TEXT),
        aliased(
            "TaggedAddresses",
            &["tagged_addresses"],
            GoType::Map("map[string]structs.ServiceAddress", &GoType::Struct(&AGENT_ADDRESS)),
        ),
        field("Meta", TEXT_MAP),
        field("Port", INT),
        field("Check", GoType::Struct(&SERVICE_CHECK)),
        field("Checks", GoType::List("structs.CheckTypes", &GoType::Struct(&SERVICE_CHECK))),
        field("Weights", GoType::Struct(&WEIGHTS)),
        field("Token", TEXT),
        aliased("EnableTagOverride", &["enable_tag_override"], GoType::Bool),
        field("Proxy", GoType::Struct(&PROXY)),
        field("Connect", GoType::Struct(&CONNECT)),
        field("Ports", PORTS),
        aliased("SocketPath", &["socket_path"], TEXT),
        field("Locality", GoType::Struct(&LOCALITY)),
        service_ai::FIELD,
        field("Namespace", ENTERPRISE),
        field("Partition", ENTERPRISE),
    ],
};

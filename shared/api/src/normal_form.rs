//! Consul's JSON of the settings that the agent stores for clients without using them: the proxy of a service in
//! the mesh, and the definition of a check that an external monitor runs.
//!
//! Fields are in the order of Consul's declarations, without those that Go's `omitempty` leaves out. Clients compare
//! this JSON, so it has to be the same whichever way the settings came.

use std::time::Duration;

use serde_json::{Map, Value, json};
use shared_go::json::{is_blank, is_empty};
use shared_go::unmarshal::{Decoding, GoType, Struct, TEXT, TEXT_LIST, TEXT_LIST_MAP, aliased, field};

type Fields = Map<String, Value>;

/// Settings of a proxy. Upstreams without a type get `upstream_type`. An empty `Config` and empty `Upstreams` are kept,
/// because HashiCorp's clients tell them from absent ones; [`hide_empty`] removes them for Consul's JSON.
pub fn proxy(given: &Fields, upstream_type: &str) -> Value {
    let names = ["DestinationServiceName", "DestinationServiceID", "LocalServiceAddress", "LocalServicePort"];
    let mut proxy = set_fields(given, &names);
    if let Some(config) = given.get("Config").filter(|config| config.is_object()) {
        proxy.insert("Config".to_owned(), sorted(config));
    }
    if given.get("Upstreams").is_some_and(Value::is_array) {
        let upstreams = objects(given, "Upstreams").map(|given| upstream(given, upstream_type)).collect();
        proxy.insert("Upstreams".to_owned(), upstreams);
    }
    proxy.insert("MeshGateway".to_owned(), gateway(given));
    let nothing = Fields::new();
    let expose = given.get("Expose").and_then(Value::as_object).unwrap_or(&nothing);
    let mut exposed = set_fields(expose, &["Checks"]);
    let names = ["ListenerPort", "Path", "LocalPathPort", "Protocol", "ParsedFromCheck"];
    let zeros = json!({"ListenerPort": 0, "Path": "", "LocalPathPort": 0, "Protocol": "", "ParsedFromCheck": false});
    let path = |given: &Fields| -> Value {
        let field = |name: &str| given.get(name).filter(|value| !value.is_null()).unwrap_or(&zeros[name]).clone();
        names.iter().map(|name| ((*name).to_owned(), field(name))).collect::<Fields>().into()
    };
    let paths: Vec<Value> = objects(expose, "Paths").map(path).collect();
    if !paths.is_empty() {
        exposed.insert("Paths".to_owned(), paths.into());
    }
    proxy.insert("Expose".to_owned(), exposed.into());
    with_later_fields(proxy, given)
}

/// Adds the fields of `given` that are not empty and that `fields` lacks, sorted by name. These are fields of later
/// releases of Consul, which are passed on whether or not this version knows them.
fn with_later_fields(mut fields: Fields, given: &Fields) -> Value {
    let mut later: Vec<_> =
        given.iter().filter(|(name, value)| !fields.contains_key(*name) && !is_blank(value)).collect();
    later.sort_by_key(|(name, _)| *name);
    fields.extend(later.into_iter().map(|(name, value)| (name.clone(), sorted(value))));
    fields.into()
}

/// Removes the fields of a proxy that [`proxy`] keeps although they are empty.
pub fn hide_empty(proxy: &mut Value) {
    if let Value::Object(fields) = proxy {
        fields.retain(|name, value| !(matches!(&**name, "Config" | "Upstreams") && is_empty(value)));
    }
}

/// The settings of a service outside the mesh.
pub fn default_proxy() -> Value {
    json!({"MeshGateway": {}, "Expose": {}})
}

fn upstream(given: &Fields, default_type: &str) -> Value {
    let text = |name: &str| given.get(name).and_then(Value::as_str).unwrap_or_default();
    let mut upstream = Map::new();
    let kind = Some(text("DestinationType")).filter(|kind| !kind.is_empty());
    upstream.insert("DestinationType".to_owned(), kind.unwrap_or(default_type).into());
    upstream.extend(set_fields(given, &["DestinationNamespace"]));
    upstream.insert("DestinationName".to_owned(), text("DestinationName").into());
    upstream.insert("Datacenter".to_owned(), text("Datacenter").into());
    upstream.extend(set_fields(given, &["LocalBindAddress"]));
    let port = given.get("LocalBindPort").and_then(Value::as_i64).unwrap_or(0);
    upstream.insert("LocalBindPort".to_owned(), port.into());
    upstream.insert("Config".to_owned(), given.get("Config").map_or(Value::Null, sorted));
    upstream.insert("MeshGateway".to_owned(), gateway(given));
    with_later_fields(upstream, given)
}

fn gateway(given: &Fields) -> Value {
    let gateway = given.get("MeshGateway").and_then(Value::as_object);
    gateway.map(|gateway| set_fields(gateway, &["Mode"])).unwrap_or_default().into()
}

fn objects<'a>(given: &'a Fields, name: &str) -> impl Iterator<Item = &'a Fields> {
    given.get(name).and_then(Value::as_array).into_iter().flatten().filter_map(Value::as_object)
}

/// The fields of a check's definition in the catalog. Their order is that of the stored JSON: add new ones at the end.
pub static CHECK_DEFINITION: Struct = Struct {
    name: "HealthCheckDefinition",
    go_type: "struct { Interval interface {}; Timeout interface {}; DeregisterCriticalServiceAfter interface {}; TTL interface {}; *structs.Alias }",
    decoding: Decoding::Lenient,
    fields: &[
        // The names with `Duration` are those of a check in a transaction.
        aliased("Interval", &["IntervalDuration"], GoType::Duration),
        field("OutputMaxSize", GoType::Integer("uint", 0, u64::MAX as i128)),
        aliased("Timeout", &["TimeoutDuration"], GoType::Duration),
        aliased("DeregisterCriticalServiceAfter", &["DeregisterCriticalServiceAfterDuration"], GoType::Duration),
        field("HTTP", TEXT),
        field("TLSSkipVerify", GoType::Bool),
        field("Header", TEXT_LIST_MAP),
        field("Method", TEXT),
        field("Body", TEXT),
        field("TCP", TEXT),
        field("ScriptArgs", TEXT_LIST),
        field("DockerContainerID", TEXT),
        field("Shell", TEXT),
        field("GRPC", TEXT),
        field("GRPCUseTLS", GoType::Bool),
        field("AliasNode", TEXT),
        field("AliasService", TEXT),
        field("TTL", GoType::Duration),
        field("TLSServerName", TEXT),
        field("DisableRedirects", GoType::Bool),
        field("TCPUseTLS", GoType::Bool),
        field("UDP", TEXT),
        field("H2PING", TEXT),
        field("H2PingUseTLS", GoType::Bool),
        field("OSService", TEXT),
        field("SessionName", TEXT),
    ],
};

/// The durations of a check's definition that Consul shows as a text such as `10s`.
pub const SHOWN_DURATIONS: [&str; 3] = ["Interval", "Timeout", "DeregisterCriticalServiceAfter"];

/// The definition of a check. Durations are given in nanoseconds.
pub fn check_definition(given: &Fields) -> Fields {
    let mut fields = set_fields(given, CHECK_DEFINITION.fields.iter().map(|field| &field.name));
    for name in SHOWN_DURATIONS {
        if let Some(value) = fields.get_mut(name)
            && let Some(nanos) = value.as_i64()
        {
            *value = duration(nanos).into();
        }
    }
    fields
}

fn duration(nanos: i64) -> String {
    let magnitude = shared_go::duration::format(Duration::from_nanos(nanos.unsigned_abs()));
    if nanos < 0 { format!("-{magnitude}") } else { magnitude }
}

/// Copies the named fields in this order, without those that Go's `omitempty` leaves out.
fn set_fields<'a>(given: &Fields, names: impl IntoIterator<Item = &'a &'a str>) -> Fields {
    let set =
        names.into_iter().filter_map(|name| Some(((*name).to_owned(), given.get(*name).filter(|v| !is_empty(v))?)));
    set.map(|(name, value)| (name, sorted(value))).collect()
}

/// Sorts the keys of all maps in a value, as Go does when it writes JSON.
fn sorted(value: &Value) -> Value {
    match value {
        Value::Object(map) => {
            let mut pairs: Vec<_> = map.iter().map(|(name, value)| (name.clone(), sorted(value))).collect();
            pairs.sort_by(|(a, _), (b, _)| a.cmp(b));
            pairs.into_iter().collect::<Fields>().into()
        }
        Value::Array(list) => list.iter().map(sorted).collect(),
        other => other.clone(),
    }
}

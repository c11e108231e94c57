//! The hash of a service definition. It is that of Consul 1.21, bit for bit, unless the service has named ports, a
//! locality or settings of the service mesh.
//!
//! 64-bit FNV-1. A field's hash combines the hashes of its name and value. Hashes of fields and map entries are
//! combined independently of their order, those of list elements in order.

use std::collections::BTreeMap;

use serde_json::Value;
use shared_api::agent::AgentService;
use shared_api::catalog::ServiceAddress;

const BASIS: u64 = 0xcbf2_9ce4_8422_2325;
const PRIME: u64 = 0x0100_0000_01b3;

/// The hash in hexadecimal, without leading zeros.
pub(super) fn compute(service: &AgentService) -> String {
    let weight = |weight: i64| integer(weight.cast_unsigned());
    let weights = [("Passing", weight(service.weights.passing)), ("Warning", weight(service.weights.warning))];
    let fields = [
        ("Kind", text(&service.kind)),
        ("ID", text(&service.id)),
        ("Service", text(&service.service)),
        ("Tags", service.tags.iter().fold(0, |all, tag| combine(all, text(tag)))),
        ("Meta", map_entries(&service.meta, |value| text(value))),
        ("Port", integer(service.port.cast_unsigned())),
        ("Address", text(&service.address)),
        ("TaggedAddresses", map_entries(&service.tagged_addresses, address)),
        ("Weights", struct_hash("AgentWeights", &weights)),
        ("CreateIndex", integer(0)),
        ("ModifyIndex", integer(0)),
        ("ContentHash", text("")),
        ("PeerName", text("")),
        ("Proxy", mesh_settings(service.proxy.as_ref())),
        ("Connect", mesh_settings(service.connect.as_ref())),
    ];
    let mut options = service.options.to_consul();
    options.entry("SocketPath").or_insert_with(|| "".into());
    let fields: Vec<_> = options.iter().map(|(name, value)| (name.as_str(), option(value))).chain(fields).collect();
    format!("{:x}", struct_hash("AgentService", &fields))
}

/// Hashes the value of an option. Only the hashes of booleans and strings equal Consul's.
fn option(value: &Value) -> u64 {
    match value {
        Value::Bool(is_set) => bytes(&[u8::from(*is_set)]),
        Value::String(value) => text(value),
        other => text(&other.to_string()),
    }
}

fn address(address: &ServiceAddress) -> u64 {
    struct_hash(
        "ServiceAddress",
        &[("Address", text(&address.address)), ("Port", integer(address.port.cast_unsigned()))],
    )
}

/// Hashes settings of the service mesh. In Consul, absent settings are nil pointers, which hash like the number 0. The
/// hash of present settings differs from Consul's.
fn mesh_settings(settings: Option<&Value>) -> u64 {
    settings.map_or_else(|| integer(0), |settings| text(&settings.to_string()))
}

fn bytes(bytes: &[u8]) -> u64 {
    bytes.iter().fold(BASIS, |hash, byte| hash.wrapping_mul(PRIME) ^ u64::from(*byte))
}

fn text(text: &str) -> u64 {
    bytes(text.as_bytes())
}

fn integer(number: u64) -> u64 {
    bytes(&number.to_le_bytes())
}

fn combine(first: u64, second: u64) -> u64 {
    let mut both = [0; 16];
    both[..8].copy_from_slice(&first.to_le_bytes());
    both[8..].copy_from_slice(&second.to_le_bytes());
    bytes(&both)
}

fn struct_hash(name: &str, fields: &[(&str, u64)]) -> u64 {
    fields.iter().fold(text(name), |all, (field, value)| all ^ combine(text(field), *value))
}

fn map_entries<T>(map: &BTreeMap<String, T>, value: impl Fn(&T) -> u64) -> u64 {
    map.iter().fold(0, |all, (key, one)| all ^ combine(text(key), value(one)))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::compute;

    /// The expected hash is that of Consul 1.21.4.
    #[test]
    fn hash_equals_consuls() {
        let service = json!({
            "ID": "foo", "Service": "foo", "Tags": ["bar", "baz"], "Meta": {}, "Port": 8000, "Address": "",
            "Weights": {"Passing": 1, "Warning": 1}, "EnableTagOverride": false,
        });
        assert_eq!(compute(&serde_json::from_value(service).expect("a service")), "3e352f348d44f7eb");
    }
}

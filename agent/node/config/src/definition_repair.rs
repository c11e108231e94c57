//! PURE: removes the values of service and check definitions that Consul takes from a file and this agent cannot use,
//! so that the rest is registered, and finds likely typos. `definition_parser` logs the returned warnings.

use serde_json::Value;

pub(super) fn service(service: &mut Value) -> Vec<String> {
    let name = service["name"].as_str().unwrap_or_default().to_owned();
    let is_mesh_gateway = service["kind"] == "mesh-gateway";
    let mut warnings = Vec::new();
    let Some(keys) = service.as_object_mut() else { return warnings };
    let mut named_ports = keys.get("ports").and_then(Value::as_array).into_iter().flatten();
    if let Some(port) = named_ports.find_map(|entry| invalid_port(&entry["port"])) {
        keys.shift_remove("ports");
        warnings.push(format!("{name:?} is registered without ports: {port} is no port"));
    }
    // Consul allows the reserved metadata key `consul-wan-federation` on a mesh gateway. It is removed without a
    // warning of its own, since the unsupported `kind` already causes one.
    if is_mesh_gateway && let Some(Value::Object(meta)) = keys.get_mut("meta") {
        meta.remove("consul-wan-federation");
    }
    if let Some(Value::Array(checks)) = keys.get("checks") {
        warnings.extend(checks.iter().flat_map(check));
    }
    warnings.extend(keys.get("check").into_iter().flat_map(check));
    warnings
}

pub(super) fn check(check: &Value) -> Vec<String> {
    if matches!(check["status"].as_str(), None | Some("" | "passing" | "warning" | "critical")) {
        return Vec::new();
    }
    vec![format!(
        "a check's status {} is not passing, warning or critical: correct it if it is a typo",
        check["status"]
    )]
}

fn invalid_port(port: &Value) -> Option<i64> {
    port.as_i64().filter(|port| u16::try_from(*port).is_err())
}

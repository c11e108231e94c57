//! The fields `Kind`, `Proxy` and `Connect` of services. They are stored in Consul's normal form for clients to read,
//! and have no other effect, since this agent has no service mesh. Used by everything that registers services.

use agent_store::command::ServiceFields;
use serde_json::{Value, json};
use shared_api::normal_form::{self, default_proxy};
use shared_go::json::is_empty;
use shared_go::unmarshal::{Decoding, Fields, GoType, INT, Struct, TEXT, aliased, field};

pub(super) static PROXY: Struct = Struct {
    name: "ConnectProxyConfig",
    go_type: "structs.ConnectProxyConfig",
    decoding: Decoding::Separate,
    fields: &[
        aliased("DestinationServiceName", &["destination_service_name"], TEXT),
        aliased("DestinationServiceID", &["destination_service_id"], TEXT),
        aliased("LocalServiceAddress", &["local_service_address"], TEXT),
        aliased("LocalServicePort", &["local_service_port"], INT),
        field("Config", OPEN_MAP),
        field("Upstreams", GoType::List("structs.Upstreams", &GoType::Struct(&UPSTREAM))),
        aliased("MeshGateway", &["mesh_gateway"], GoType::Struct(&GATEWAY)),
        field("Expose", GoType::Struct(&EXPOSE)),
        aliased("LocalServiceSocketPath", &["local_service_socket_path"], TEXT),
        field("Mode", GoType::Text("structs.ProxyMode")),
        aliased("TransparentProxy", &["transparent_proxy"], OPEN_MAP),
        aliased("MutualTLSMode", &["mutual_tls_mode"], TEXT),
        aliased("EnvoyExtensions", &["envoy_extensions"], GoType::List("[]structs.EnvoyExtension", &OPEN_MAP)),
        aliased("AccessLogs", &["access_logs"], OPEN_MAP),
    ],
};

const OPEN_MAP: GoType = GoType::Map("map[string]interface {}", &GoType::Any);

static UPSTREAM: Struct = Struct {
    name: "Upstream",
    go_type: "structs.Upstream",
    decoding: Decoding::Separate,
    fields: &[
        aliased("DestinationType", &["destination_type"], TEXT),
        aliased("DestinationNamespace", &["destination_namespace"], TEXT),
        aliased("DestinationName", &["destination_name"], TEXT),
        field("Datacenter", TEXT),
        aliased("LocalBindAddress", &["local_bind_address"], TEXT),
        aliased("LocalBindPort", &["local_bind_port"], INT),
        aliased("DestinationPartition", &["destination_partition"], TEXT),
        aliased("DestinationPeer", &["destination_peer"], TEXT),
        aliased("LocalBindSocketPath", &["local_bind_socket_path"], TEXT),
        aliased("LocalBindSocketMode", &["local_bind_socket_mode"], TEXT),
        field("CentrallyConfigured", GoType::Bool),
        field("Config", OPEN_MAP),
        aliased("MeshGateway", &["mesh_gateway"], GoType::Struct(&GATEWAY)),
    ],
};

static GATEWAY: Struct = Struct {
    name: "MeshGatewayConfig",
    go_type: "structs.MeshGatewayConfig",
    decoding: Decoding::Inline,
    fields: &[field("Mode", GoType::Text("structs.MeshGatewayMode"))],
};

static EXPOSE: Struct = Struct {
    name: "ExposeConfig",
    go_type: "structs.ExposeConfig",
    decoding: Decoding::Inline,
    fields: &[
        field("Checks", GoType::Bool),
        field("Paths", GoType::List("[]structs.ExposePath", &GoType::Struct(&EXPOSED_PATH))),
    ],
};

static EXPOSED_PATH: Struct = Struct {
    name: "ExposePath",
    go_type: "structs.ExposePath",
    decoding: Decoding::Separate,
    fields: &[
        aliased("ListenerPort", &["listener_port"], INT),
        field("Path", TEXT),
        aliased("LocalPathPort", &["local_path_port"], INT),
        field("Protocol", TEXT),
        aliased("ParsedFromCheck", &["parsed_from_check"], GoType::Bool),
    ],
};

pub(super) static CONNECT: Struct = Struct {
    name: "ServiceConnect",
    go_type: "structs.ServiceConnect",
    decoding: Decoding::Lenient,
    fields: &[field("Native", GoType::Bool), aliased("SidecarService", &["sidecar_service"], GoType::Any)],
};

const CONNECT_PROXY: &str = "connect-proxy";

/// The proxy settings as Consul's agent API shows them: only for proxies and gateways, and without empty fields of
/// upstreams.
pub fn agent_proxy(service: &ServiceFields) -> Option<Value> {
    if !matches!(
        &*service.kind,
        CONNECT_PROXY | "mesh-gateway" | "terminating-gateway" | "ingress-gateway" | "api-gateway"
    ) {
        return None;
    }
    let mut proxy = serde_json::from_str(&service.proxy).unwrap_or_else(|_| default_proxy());
    normal_form::hide_empty(&mut proxy);
    for upstream in proxy.get_mut("Upstreams").and_then(Value::as_array_mut).into_iter().flatten() {
        if let Value::Object(upstream) = upstream {
            upstream.retain(|name, value| !(matches!(&**name, "Datacenter" | "Config") && is_empty(value)));
        }
    }
    Some(proxy)
}

/// Copies `Kind`, `Proxy` and `Connect` from a service's definition. Default settings are stored as empty texts.
/// Upstreams without a type get `upstream_type`.
pub fn apply(given: &Fields, upstream_type: &str, service: &mut ServiceFields) {
    service.kind = given.text("Kind").replace('\0', "");
    let proxy = given.object("Proxy").map(|proxy| normal_form::proxy(proxy.as_map(), upstream_type));
    service.proxy = proxy.filter(|proxy| *proxy != default_proxy()).map_or_else(String::new, |json| json.to_string());
    let is_native = given.object("Connect").is_some_and(|connect| connect.bool("Native"));
    service.connect = if is_native { json!({"Native": true}).to_string() } else { String::new() };
}

/// Whether the definition asks for a sidecar proxy.
pub fn has_sidecar(given: &Fields) -> bool {
    given.object("Connect").is_some_and(|connect| connect.get("SidecarService").is_some())
}

/// Validates the settings of a proxy or gateway. Returns Consul's error text if any are missing or contradict each
/// other.
pub fn fault(service: &ServiceFields) -> Option<String> {
    let mut faults = Vec::new();
    let proxy: Value = serde_json::from_str(&service.proxy).unwrap_or_else(|_| default_proxy());
    if service.kind == CONNECT_PROXY {
        if proxy["DestinationServiceName"].as_str().is_none_or(|name| name.trim().is_empty()) {
            faults.push("Proxy.DestinationServiceName must be non-empty for Connect proxy services".to_owned());
        }
        if service.port == 0 && service.options.socket_path.is_empty() {
            faults.push("Port or SocketPath must be set for a connect-proxy".to_owned());
        }
        if !service.connect.is_empty() {
            faults.push("A Proxy cannot also be Connect Native, only typical services".to_owned());
        }
        for upstream in proxy["Upstreams"].as_array().into_iter().flatten() {
            let kind = upstream["DestinationType"].as_str().unwrap_or_default();
            let is_bound = upstream["LocalBindPort"] != 0 || upstream.get("LocalBindSocketPath").is_some();
            if !matches!(kind, "" | "service" | "prepared_query") {
                faults.push(format!("unknown upstream destination type: {kind:?}"));
            } else if upstream["DestinationName"] == "" {
                faults.push("upstream destination name cannot be empty".to_owned());
            } else if !is_bound && upstream["CentrallyConfigured"] != true {
                faults.push("upstream local bind port or local socket path must be defined and nonzero".to_owned());
            }
        }
    }
    if service.kind == "terminating-gateway" && service.port == 0 {
        faults.push("Port must be non-zero for a terminating-gateway".to_owned());
    }
    if faults.is_empty() {
        return None;
    }
    let plural = if faults.len() == 1 { " error" } else { " errors" };
    let list: String = faults.iter().map(|fault| format!("\t* {fault}\n")).collect();
    Some(format!("{}{plural} occurred:\n{list}\n", faults.len()))
}

#[cfg(test)]
mod tests {
    use shared_go::unmarshal;

    use super::*;

    static SERVICE: Struct = Struct {
        name: "NodeService",
        go_type: "structs.NodeService",
        decoding: Decoding::Inline,
        fields: &[
            field("Kind", TEXT),
            field("Proxy", GoType::Struct(&PROXY)),
            field("Connect", GoType::Struct(&CONNECT)),
        ],
    };

    fn service(body: &Value) -> ServiceFields {
        let mut service = ServiceFields { port: 5, ..ServiceFields::default() };
        apply(&unmarshal::parse(body.to_string().as_bytes(), &SERVICE).expect("a valid body"), "", &mut service);
        service
    }

    #[track_caller]
    fn check(proxy: &Value, expected: &str) {
        assert_eq!(service(&json!({"Proxy": proxy})).proxy, expected, "{proxy}");
    }

    /// The expected texts are those of Consul 1.8.7.
    #[test]
    fn settings_are_stored_in_consuls_normal_form() {
        check(&json!({"MeshGateway": {}, "Upstreams": null, "Config": null}), "");
        check(
            &json!({"MeshGateway": {}, "Upstreams": [], "Config": {}}),
            r#"{"Config":{},"Upstreams":[],"MeshGateway":{},"Expose":{}}"#,
        );
        check(
            &json!({"destination_service_name": "w", "Config": {"b": 1.5, "a": 5, "c": [1, {"z": "x"}]}, "MeshGateway": {"mode": "local"}}),
            r#"{"DestinationServiceName":"w","Config":{"a":5,"b":1.5,"c":[1,{"z":"x"}]},"MeshGateway":{"Mode":"local"},"Expose":{}}"#,
        );
        check(
            &json!({"Upstreams": [{"destination_name": "db", "local_bind_port": 9, "local_bind_address": "z"}]}),
            r#"{"Upstreams":[{"DestinationType":"","DestinationName":"db","Datacenter":"","LocalBindAddress":"z","LocalBindPort":9,"Config":null,"MeshGateway":{}}],"MeshGateway":{},"Expose":{}}"#,
        );
        check(
            &json!({"Expose": {"Checks": true, "Paths": [{"path": "/a", "ListenerPort": 5, "Protocol": "http"}]}}),
            r#"{"MeshGateway":{},"Expose":{"Checks":true,"Paths":[{"ListenerPort":5,"Path":"/a","LocalPathPort":0,"Protocol":"http","ParsedFromCheck":false}]}}"#,
        );
        let native = service(&json!({"Kind": "x", "Connect": {"native": true}}));
        assert_eq!((&*native.kind, &*native.connect), ("x", r#"{"Native":true}"#));
        assert_eq!(service(&json!({"Connect": {"Native": false}})).connect, "");
    }

    #[test]
    fn contradictions_are_listed() {
        let check = |body: Value, expected: Option<&str>| {
            assert_eq!(fault(&service(&body)).as_deref(), expected, "{body}");
        };
        check(json!({"Proxy": {"Upstreams": [{}]}}), None);
        check(json!({"Kind": "connect-proxy", "Proxy": {"DestinationServiceName": "w"}}), None);
        check(
            json!({"Kind": "connect-proxy", "Connect": {"Native": true}}),
            Some(
                "2 errors occurred:\n\t* Proxy.DestinationServiceName must be non-empty for Connect proxy services\n\
                 \t* A Proxy cannot also be Connect Native, only typical services\n\n",
            ),
        );
        check(
            json!({"Kind": "connect-proxy", "Proxy": {"DestinationServiceName": "w", "Upstreams": [{"DestinationName": "x"}]}}),
            Some(
                "1 error occurred:\n\t* upstream local bind port or local socket path must be defined and nonzero\n\n",
            ),
        );
    }
}

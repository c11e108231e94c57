//! The registrations that a Consul agent stores in its data directory: a JSON file for each service, check and TTL
//! report. `files` parses them when an agent starts on such a directory, and `handover` writes them.

use std::collections::BTreeMap;
use std::time::Duration;

use agent_config::check_definition::{Check, Probe};
use agent_config::service_definition::validate_weights;
use agent_store::command::{CheckStatus, Secret, ServiceFields};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use shared_api::catalog::NodeService;
use shared_api::service_options::{InService, ServiceOptions};

use super::check_report::CheckReport;
use super::file_error::FileError;
use super::record::StoredService;

/// The contents of Consul's file `services/HASH`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ServiceFile {
    service: Service,
    #[serde(default)]
    token: Secret,
}

/// A service in Consul's file. Lists and maps are optional, because Go writes an empty one as `null`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Service {
    #[serde(rename = "ID")]
    id: String,
    service: String,
    #[serde(default)]
    kind: String,
    tags: Option<Vec<String>>,
    #[serde(default)]
    address: String,
    tagged_addresses: Option<BTreeMap<String, Address>>,
    meta: Option<BTreeMap<String, String>>,
    #[serde(default)]
    port: u16,
    weights: Option<Weights>,
    #[serde(flatten, with = "InService")]
    options: ServiceOptions,
    #[serde(default)]
    proxy: Value,
    connect: Option<Connect>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Address {
    address: String,
    port: u16,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Weights {
    passing: i64,
    warning: i64,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Connect {
    #[serde(default)]
    native: bool,
}

/// The contents of Consul's file `checks/HASH`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct CheckFile {
    check: Entry,
    /// How the check is run; `None` for maintenance checks.
    chk_type: Option<Definition>,
    #[serde(default)]
    token: Secret,
}

/// The check as in the catalog, with its generated ID and name if none were given.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Entry {
    #[serde(rename = "CheckID")]
    id: String,
    name: String,
    #[serde(default)]
    notes: String,
    #[serde(rename = "ServiceID", default)]
    service_id: String,
    /// The check's type, which only Consul 1.7 and later write.
    #[serde(rename = "Type", default)]
    kind: String,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Definition {
    status: String,
    script_args: Option<Vec<String>>,
    #[serde(rename = "HTTP")]
    http: String,
    header: Option<BTreeMap<String, Vec<String>>>,
    method: String,
    body: String,
    #[serde(rename = "TCP")]
    tcp: String,
    #[serde(rename = "UDP")]
    udp: String,
    #[serde(rename = "GRPC")]
    grpc: String,
    #[serde(rename = "GRPCUseTLS")]
    grpc_use_tls: bool,
    #[serde(rename = "TLSSkipVerify")]
    tls_skip_verify: bool,
    alias_node: String,
    alias_service: String,
    #[serde(rename = "DockerContainerID")]
    docker_container_id: String,
    shell: String,
    /// The interval in nanoseconds, the unit of all durations in these files.
    interval: i64,
    timeout: i64,
    #[serde(rename = "TTL")]
    ttl: i64,
    deregister_critical_service_after: i64,
    success_before_passing: i64,
    failures_before_critical: i64,
    failures_before_warning: i64,
    #[serde(rename = "TLSServerName")]
    tls_server_name: String,
    disable_redirects: bool,
    #[serde(rename = "TCPUseTLS")]
    tcp_use_tls: bool,
    #[serde(rename = "H2PING")]
    h2ping: String,
    #[serde(rename = "H2PingUseTLS")]
    h2ping_use_tls: Option<bool>,
    output_max_size: i64,
}

/// The contents of Consul's file `checks/state/HASH`: the last report of a TTL check.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ReportFile {
    #[serde(rename = "CheckID")]
    id: String,
    #[serde(default)]
    output: String,
    status: String,
    /// When the report expires, in seconds since 1970.
    expires: i64,
}

pub(super) fn service(text: &[u8]) -> Result<StoredService, FileError> {
    let ServiceFile { service: given, token } = parse(text)?;
    let weights = match given.weights {
        None => (1, 1),
        Some(given) => validate_weights(given.passing, given.warning)?,
    };
    let tagged_addresses = given.tagged_addresses.unwrap_or_default();
    let has_proxy = given.proxy.is_object() && given.proxy != json!({"MeshGateway": {}, "Expose": {}});
    let is_native = given.connect.is_some_and(|connect| connect.native);
    let fields = ServiceFields {
        has_empty_tags: given.tags.as_ref().is_some_and(Vec::is_empty),
        has_empty_meta: given.meta.as_ref().is_some_and(BTreeMap::is_empty),
        kind: given.kind,
        proxy: if has_proxy { given.proxy.to_string() } else { String::new() },
        connect: if is_native { json!({"Native": true}).to_string() } else { String::new() },
        id: given.id,
        name: given.service,
        tags: given.tags.unwrap_or_default(),
        address: given.address,
        tagged_addresses: tagged_addresses.into_iter().map(|(tag, one)| (tag, (one.address, one.port))).collect(),
        meta: given.meta.unwrap_or_default(),
        port: given.port,
        weights,
        options: given.options,
    };
    Ok(StoredService { fields, token })
}

pub(super) fn check(text: &[u8]) -> Result<Check, FileError> {
    let CheckFile { check: entry, chk_type, token } = parse(text)?;
    let is_maintenance = chk_type.is_none();
    let given = chk_type.unwrap_or_default();
    let status = if given.status.is_empty() { None } else { Some(status(&given.status)?) };
    let check = Check {
        id: entry.id,
        name: entry.name,
        notes: entry.notes,
        service_id: entry.service_id,
        status: if is_maintenance { Some(CheckStatus::Critical) } else { status },
        args: given.script_args.unwrap_or_default(),
        shell: given.shell,
        docker_container_id: given.docker_container_id,
        http: given.http,
        method: given.method,
        header: given.header.unwrap_or_default(),
        body: given.body,
        tls_skip_verify: given.tls_skip_verify,
        tcp: given.tcp,
        udp: given.udp,
        grpc: given.grpc,
        grpc_use_tls: given.grpc_use_tls,
        alias_node: given.alias_node,
        alias_service: given.alias_service,
        interval: nanos(given.interval),
        timeout: nanos(given.timeout),
        ttl: nanos(given.ttl),
        deregister_critical_service_after: nanos(given.deregister_critical_service_after),
        output_max_size: given.output_max_size,
        success_before_passing: given.success_before_passing,
        failures_before_critical: given.failures_before_critical,
        failures_before_warning: given.failures_before_warning,
        tls_server_name: given.tls_server_name,
        disable_redirects: given.disable_redirects,
        tcp_use_tls: given.tcp_use_tls,
        h2ping_is_plain: !given.h2ping.is_empty() && given.h2ping_use_tls == Some(false),
        h2ping: given.h2ping,
        token,
    };
    match check.fault() {
        _ if is_maintenance => Ok(check),
        // Newer agents have kinds of checks whose fields this version does not know.
        Some(_) if check.probe() == Probe::Fixed && !entry.kind.is_empty() => {
            Err(FileError::UnknownCheckType { id: check.id, kind: entry.kind })
        }
        Some(cause) => Err(FileError::InvalidCheck { id: check.id, cause }),
        None => Ok(check),
    }
}

pub(super) fn report(text: &[u8]) -> Result<CheckReport, FileError> {
    let ReportFile { id, output, status: given, expires } = parse(text)?;
    Ok(CheckReport { id, status: status(&given)?, output, expires_at: expires.saturating_mul(1_000_000) })
}

pub(super) fn to_service_file(service: &StoredService) -> Value {
    json!({"Token": service.token, "Service": NodeService::from(&service.fields), "Source": "remote"})
}

pub(super) fn to_check_file(check: &Check, service: Option<&ServiceFields>) -> Value {
    let entry = json!({
        "CheckID": check.id,
        "Name": check.name,
        "Status": "critical",
        "Notes": check.notes,
        "ServiceID": check.service_id,
        "ServiceName": service.map(|service| &service.name),
        "ServiceTags": service.map(|service| &service.tags),
        "Type": check.kind(),
    });
    let definition = (check.probe() != Probe::Fixed).then(|| to_sparse_definition(check));
    json!({"Check": entry, "ChkType": definition, "Token": check.token, "Source": "remote"})
}

/// Converts a check to Consul's definition without the fields that have their defaults, because Consul skips a check
/// with a field that its release does not know.
fn to_sparse_definition(check: &Check) -> Value {
    let defaults =
        json!(Definition { failures_before_warning: check.failures_before_critical, ..Definition::default() });
    let mut definition = json!(to_definition(check.clone()));
    if let Some(fields) = definition.as_object_mut() {
        fields.retain(|name, value| *value != defaults[name] && *value != 0);
    }
    definition
}

fn to_definition(check: Check) -> Definition {
    let nanos = |span: Duration| i64::try_from(span.as_nanos()).unwrap_or(i64::MAX);
    Definition {
        status: check.status.map(|status| status.as_str().to_owned()).unwrap_or_default(),
        script_args: Some(check.args),
        header: Some(check.header),
        h2ping_use_tls: check.h2ping_is_plain.then_some(false),
        h2ping: check.h2ping,
        http: check.http,
        method: check.method,
        body: check.body,
        tcp: check.tcp,
        udp: check.udp,
        grpc: check.grpc,
        grpc_use_tls: check.grpc_use_tls,
        tls_skip_verify: check.tls_skip_verify,
        alias_node: check.alias_node,
        alias_service: check.alias_service,
        docker_container_id: check.docker_container_id,
        shell: check.shell,
        success_before_passing: check.success_before_passing,
        failures_before_critical: check.failures_before_critical,
        failures_before_warning: check.failures_before_warning,
        tls_server_name: check.tls_server_name,
        disable_redirects: check.disable_redirects,
        tcp_use_tls: check.tcp_use_tls,
        output_max_size: check.output_max_size,
        interval: nanos(check.interval),
        timeout: nanos(check.timeout),
        ttl: nanos(check.ttl),
        deregister_critical_service_after: nanos(check.deregister_critical_service_after),
    }
}

pub(super) fn to_report_file(report: &CheckReport) -> Value {
    let expires = report.expires_at / 1_000_000;
    json!({"CheckID": report.id, "Output": report.output, "Status": report.status.as_str(), "Expires": expires})
}

/// Parses a file as Consul does: a field that is `null` has its default, and the last of two equal keys wins.
fn parse<T: DeserializeOwned>(text: &[u8]) -> Result<T, FileError> {
    let mut file: Value = serde_json::from_slice(text)?;
    if let Some(fields) = file.as_object_mut() {
        fields.retain(|_, value| !value.is_null());
        for record in fields.values_mut().filter_map(Value::as_object_mut) {
            record.retain(|_, value| !value.is_null());
        }
    }
    Ok(serde_json::from_value(file)?)
}

fn status(text: &str) -> Result<CheckStatus, FileError> {
    let all = [CheckStatus::Passing, CheckStatus::Warning, CheckStatus::Critical];
    all.into_iter().find(|status| status.as_str() == text).ok_or_else(|| FileError::InvalidStatus(text.to_owned()))
}

fn nanos(nanos: i64) -> Duration {
    Duration::from_nanos(u64::try_from(nanos).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_file_of_consul_1_8_7_is_parsed() {
        let text = br#"{"Token":"s3","Service":{"ID":"web-1","Service":"web","Tags":["a"],"Address":"10.0.0.5","TaggedAddresses":{"lan":{"Address":"10.0.0.5","Port":81}},"Meta":{"v":"1"},"Port":80,"Weights":{"Passing":5,"Warning":2},"EnableTagOverride":true,"Proxy":{"MeshGateway":{},"Expose":{}},"Connect":{},"CreateIndex":0,"ModifyIndex":0},"Source":"remote"}"#;
        let expected = ServiceFields {
            id: "web-1".to_owned(),
            name: "web".to_owned(),
            tags: vec!["a".to_owned()],
            address: "10.0.0.5".to_owned(),
            tagged_addresses: [("lan".to_owned(), ("10.0.0.5".to_owned(), 81))].into(),
            meta: [("v".to_owned(), "1".to_owned())].into(),
            port: 80,
            weights: (5, 2),
            options: ServiceOptions::from_consul(json!({"EnableTagOverride": true}).as_object().expect("an object")),
            ..ServiceFields::default()
        };
        assert_eq!(service(text).expect("a valid file"), StoredService { fields: expected, token: "s3".into() });
        let bare = br#"{"Token":"","Service":{"ID":"a","Service":"a","Tags":null,"Address":"","Meta":null,"Port":0}}"#;
        assert_eq!(
            service(bare).map(|service| (service.fields.tags.len(), service.fields.weights)).expect("a valid file"),
            (0, (1, 1))
        );
    }

    #[test]
    fn null_is_the_default_and_the_last_of_two_keys_counts() {
        let text = br#"{"Token":null,"Service":{"ID":"a","Service":"a","Address":null,"Port":1,"Port":2}}"#;
        let fields = service(text).expect("a valid file").fields;
        assert_eq!((fields.address.as_str(), fields.port), ("", 2));
    }

    #[test]
    fn settings_of_the_service_mesh_and_empty_lists_are_kept() {
        let text = br#"{"Service":{"Kind":"connect-proxy","ID":"p","Service":"p","Tags":[],"Meta":{},"Port":1,"Proxy":{"DestinationServiceName":"web","MeshGateway":{},"Expose":{}},"Connect":{"Native":true}}}"#;
        let expected = ServiceFields {
            id: "p".to_owned(),
            name: "p".to_owned(),
            port: 1,
            weights: (1, 1),
            kind: "connect-proxy".to_owned(),
            proxy: r#"{"DestinationServiceName":"web","MeshGateway":{},"Expose":{}}"#.to_owned(),
            connect: r#"{"Native":true}"#.to_owned(),
            has_empty_tags: true,
            has_empty_meta: true,
            ..ServiceFields::default()
        };
        assert_eq!(service(text).map(|service| service.fields).expect("a valid file"), expected);
    }

    #[test]
    fn a_check_file_keeps_the_definition_and_the_generated_id() {
        let text = br#"{"Check":{"Node":"c1","CheckID":"service:web-1:2","Name":"h","Status":"critical","Notes":"n","Output":"","ServiceID":"web-1","ServiceName":"web","ServiceTags":["a","b"],"Type":"http","Definition":{},"CreateIndex":0,"ModifyIndex":0},"ChkType":{"CheckID":"","Name":"h","Status":"","Notes":"","ScriptArgs":null,"HTTP":"http://127.0.0.1:1/","Header":{"X":["1","2"]},"Method":"POST","Body":"b","TCP":"","Interval":10000000000,"GRPCUseTLS":false,"TLSSkipVerify":true,"Timeout":2000000000,"TTL":0,"SuccessBeforePassing":2,"FailuresBeforeCritical":3,"DeregisterCriticalServiceAfter":5400000000000,"OutputMaxSize":0},"Token":"","Source":"remote"}"#;
        let expected = Check {
            id: "service:web-1:2".to_owned(),
            name: "h".to_owned(),
            notes: "n".to_owned(),
            service_id: "web-1".to_owned(),
            http: "http://127.0.0.1:1/".to_owned(),
            method: "POST".to_owned(),
            header: [("X".to_owned(), vec!["1".to_owned(), "2".to_owned()])].into(),
            body: "b".to_owned(),
            tls_skip_verify: true,
            interval: Duration::from_secs(10),
            timeout: Duration::from_secs(2),
            deregister_critical_service_after: Duration::from_secs(5400),
            success_before_passing: 2,
            failures_before_critical: 3,
            ..Check::default()
        };
        assert_eq!(check(text).expect("a valid file"), expected);
    }

    #[test]
    fn a_maintenance_check_has_no_definition() {
        let text = br#"{"Check":{"Node":"c1","CheckID":"_service_maintenance:plain","Name":"Service Maintenance Mode","Status":"critical","Notes":"why","Output":"","ServiceID":"plain","ServiceName":"plain","ServiceTags":null,"Type":"maintenance","Definition":{},"CreateIndex":0,"ModifyIndex":0},"ChkType":null,"Token":"","Source":"local"}"#;
        assert_eq!(check(text).expect("a valid file"), Check::maintenance(Some("plain"), "why"));
    }

    #[track_caller]
    fn refused<T: std::fmt::Debug>(outcome: Result<T, FileError>, why: &str) {
        let reason = outcome.expect_err("refused").to_string();
        assert!(reason.contains(why), "{reason}");
    }

    #[test]
    fn a_docker_check_is_taken_over() {
        let docker = br#"{"Check":{"CheckID":"c","Name":"c","Type":"docker"},"ChkType":{"ScriptArgs":["a"],"DockerContainerID":"d","Interval":5}}"#;
        assert_eq!(check(docker).map(|check| check.kind()).expect("a valid file"), "docker");
    }

    #[test]
    fn unsupported_registrations_are_refused_by_name() {
        refused(service(br#"{"Service":{"ID":"s","Service":"s","Port":70000}}"#), "70000");
        refused(service(b"{\"Service\":{\"ID\":\"s\""), "EOF");
        let of_windows =
            br#"{"Check":{"CheckID":"c","Name":"c","Type":"os_service"},"ChkType":{"OSService":"a","Interval":5}}"#;
        refused(check(of_windows), r#"check "c" is of type os_service"#);
        refused(
            report(br#"{"CheckID":"c","Output":"","Status":"well","Expires":1}"#),
            r#""well" is not a check status"#,
        );
    }
}

//! The registrations that a Consul agent stores in its data directory: a JSON file for each service, check and TTL
//! report. `files` parses them when an agent starts on such a directory, and `handover` writes them.

use std::collections::BTreeMap;

use agent_config::check_definition::{Check, Probe};
use agent_config::service_definition::validate_weights;
use agent_store::command::{CheckStatus, Secret, ServiceFields, WidePorts};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};
use shared_api::catalog::NodeService;
use shared_api::service_options::{InService, ServiceOptions};
use shared_go::duration::to_nanos;
use shared_go::json::{is_blank, is_empty};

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
    port: i64,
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
    port: i64,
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

#[derive(Default, Deserialize)]
#[serde(default)]
struct Definition {
    #[serde(rename = "Status")]
    status: String,
    #[serde(rename = "H2PingUseTLS")]
    h2ping_use_tls: Option<bool>,
    /// All other fields. Durations are in nanoseconds.
    #[serde(flatten)]
    fields: Map<String, Value>,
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
    let has_proxy = given.proxy.is_object() && !is_blank(&given.proxy);
    let is_native = given.connect.is_some_and(|connect| connect.native);
    let mut wide_ports = WidePorts::default();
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
        tagged_addresses: tagged_addresses
            .into_iter()
            .map(|(tag, one)| (tag, (one.address, wide_ports.narrow(one.port))))
            .collect(),
        meta: given.meta.unwrap_or_default(),
        port: wide_ports.narrow(given.port),
        wide_ports,
        weights,
        options: given.options,
    };
    Ok(StoredService { fields, token })
}

pub(super) fn check(text: &[u8]) -> Result<Check, FileError> {
    let CheckFile { check: entry, chk_type, token } = parse(text)?;
    let is_maintenance = chk_type.is_none();
    let given = chk_type.unwrap_or_default();
    let defined = Check::from_consul_file(&given.fields)?;
    let status = if given.status.is_empty() { None } else { Some(status(&given.status)?) };
    let check = Check {
        id: entry.id,
        name: entry.name,
        notes: entry.notes,
        service_id: entry.service_id,
        status: if is_maintenance { Some(CheckStatus::Critical) } else { status },
        h2ping_is_plain: !defined.h2ping.is_empty() && given.h2ping_use_tls == Some(false),
        token,
        ..defined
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
    let mut fields = json!(NodeService::from(&service.fields));
    // Consul before 1.10 cannot read a proxy with a mode.
    if let Value::Object(proxy) = &mut fields["Proxy"] {
        proxy.retain(|name, value| name != "Mode" || !is_empty(value));
    }
    json!({"Token": service.token, "Service": fields, "Source": "remote"})
}

pub(super) fn to_check_file(check: &Check, node: &str, service: Option<&ServiceFields>) -> Value {
    let entry = json!({
        "Node": node,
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
fn to_sparse_definition(check: &Check) -> Map<String, Value> {
    let mut fields = check.to_consul(|span| to_nanos(span).into());
    fields.retain(|_, value| value.is_array() || value.is_object() || !is_empty(value));
    if check.failures_before_warning == check.failures_before_critical {
        fields.shift_remove("FailuresBeforeWarning");
    }
    if check.h2ping_is_plain {
        fields.insert("H2PingUseTLS".to_owned(), false.into());
    }
    fields.extend(check.status.map(|status| ("Status".to_owned(), status.as_str().into())));
    fields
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

#[cfg(test)]
mod tests {
    use std::time::Duration;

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
    fn a_definition_is_written_as_it_was_read() {
        let definition = r#"{"Status":"passing","ScriptArgs":[],"Header":{},"TLSSkipVerify":true,"Shell":"sh","Interval":5,"FailuresBeforeCritical":3,"FailuresBeforeWarning":2,"H2PING":"a:1","H2PingUseTLS":false,"OutputMaxSize":9}"#;
        let text = format!(r#"{{"Check":{{"CheckID":"c","Name":"c"}},"ChkType":{definition}}}"#);
        let read = check(text.as_bytes()).expect("a valid file");
        let expected: Value = serde_json::from_str(definition).expect("JSON");
        assert_eq!(to_check_file(&read, "one", None)["ChkType"], expected);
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
    fn a_service_is_handed_back_with_any_port_and_without_later_fields_of_a_proxy() {
        let stored = service(br#"{"Service":{"ID":"s","Service":"s","Port":70000,"Proxy":{"Mode":"","Expose":{}}}}"#);
        let file = to_service_file(&stored.expect("a service"));
        assert_eq!(file["Service"]["Port"], 70_000);
        assert_eq!(file["Service"]["Proxy"], json!({"MeshGateway": {}, "Expose": {}}));
    }

    #[test]
    fn unsupported_registrations_are_refused_by_name() {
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

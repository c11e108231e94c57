//! Check definitions of catalog registrations. They are stored in Consul's normal form for external monitors, and never
//! executed. Called by `catalog`.

use serde_json::{Map, Value};
use shared_api::normal_form;
use shared_go::unmarshal::Fields;

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct CheckDefinition {
    /// The check's type, derived from the fields that are set; empty if they imply none.
    pub(super) kind: &'static str,
    /// The definition in Consul's JSON; empty if no field is set.
    pub(super) json: String,
}

/// Converts fields of [`normal_form::CHECK_DEFINITION`] to Consul's normal form.
pub(super) fn normalize(given: Option<&Fields>) -> CheckDefinition {
    let fields = given.map(|given| normal_form::check_definition(given.as_map())).unwrap_or_default();
    let kind = infer_kind(&fields);
    let json = if fields.is_empty() { String::new() } else { Value::Object(fields).to_string() };
    CheckDefinition { kind, json }
}

fn infer_kind(fields: &Map<String, Value>) -> &'static str {
    let has = |name: &str| fields.contains_key(name);
    let is_repeated = fields.get("Interval").and_then(Value::as_str).is_some_and(|text| !text.starts_with('-'));
    if has("GRPC") && is_repeated {
        "grpc"
    } else if has("HTTP") && is_repeated {
        "http"
    } else if fields.get("TTL").and_then(Value::as_i64).is_some_and(|nanos| nanos > 0) {
        "ttl"
    } else if has("TCP") && is_repeated {
        "tcp"
    } else if has("UDP") && is_repeated {
        "udp"
    } else if has("H2PING") && is_repeated {
        "h2ping"
    } else if has("AliasNode") || has("AliasService") {
        "alias"
    } else if has("ScriptArgs") && has("DockerContainerID") && is_repeated {
        "docker"
    } else if has("ScriptArgs") {
        "script"
    } else if has("OSService") && is_repeated {
        "os_service"
    } else {
        ""
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use shared_api::normal_form::CHECK_DEFINITION;
    use shared_go::unmarshal;

    use super::*;

    #[track_caller]
    fn check(given: Value, kind: &'static str, definition: &str) {
        let fields =
            unmarshal::parse(given.to_string().as_bytes(), &CHECK_DEFINITION).map(|fields| normalize(Some(&fields)));
        assert_eq!(fields, Ok(CheckDefinition { kind, json: definition.to_owned() }), "{given}");
    }

    #[test]
    fn definition_is_normalized_as_by_consul() {
        check(
            json!({"TCP": "localhost:8888", "Timeout": "1s", "Interval": "5s", "DeregisterCriticalServiceAfter": "30s"}),
            "tcp",
            r#"{"Interval":"5s","Timeout":"1s","DeregisterCriticalServiceAfter":"30s","TCP":"localhost:8888"}"#,
        );
        check(
            json!({"Header": {"b": ["1"], "a": ["x"]}, "HTTP": "http://x", "Interval": 90_000_000_000_i64, "Timeout": 1.5}),
            "http",
            r#"{"Interval":"1m30s","Timeout":"1ns","HTTP":"http://x","Header":{"a":["x"],"b":["1"]}}"#,
        );
        check(
            json!({"TCP": "a:1", "IntervalDuration": "5s", "TimeoutDuration": 1_000_000_000, "DeregisterCriticalServiceAfterDuration": "1m"}),
            "tcp",
            r#"{"Interval":"5s","Timeout":"1s","DeregisterCriticalServiceAfter":"1m0s","TCP":"a:1"}"#,
        );
        check(json!({"TTL": "10s"}), "ttl", r#"{"TTL":10000000000}"#);
        check(json!({"GRPC": "x:1"}), "", r#"{"GRPC":"x:1"}"#);
        check(json!({"Interval": -5}), "", r#"{"Interval":"-5ns"}"#);
        check(json!({"AliasService": "x"}), "alias", r#"{"AliasService":"x"}"#);
        check(
            json!({"ScriptArgs": ["a"], "DockerContainerID": "x"}),
            "script",
            r#"{"ScriptArgs":["a"],"DockerContainerID":"x"}"#,
        );
        check(json!({"HTTP": "", "Interval": "0s", "TLSSkipVerify": false}), "", "");
        check(json!({"Bogus": 1}), "", "");
    }
}

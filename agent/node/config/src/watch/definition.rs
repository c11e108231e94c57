//! PURE: the entries of `watches` in the configuration.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Map, Value};

use super::error::{DefinitionError, DefinitionWarning, ParameterError};
use super::plan::{Plan, refuse_unknown, text, texts};

/// The warning of Consul 1.8.7 for entries with `handler`.
pub const DEPRECATED_HANDLER: &str = "The 'handler' field in watches has been deprecated and replaced with the 'args' \
                                      field. See https://www.consul.io/docs/agent/watches.html";

/// Consul: the default of `timeout` of an HTTP handler.
const HTTP_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a handler program may run. Consul has no such limit.
const PROGRAM_TIMEOUT: Duration = Duration::from_secs(3600);

/// A watch with its handler.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Definition {
    pub plan: Plan,
    pub handler: Handler,
    /// How long one call of the handler may take.
    pub timeout: Duration,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Handler {
    /// A program with its arguments.
    Program(Vec<String>),
    /// A command line for the shell, the deprecated form.
    Shell(String),
    Http(HttpHandler),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpHandler {
    pub url: String,
    pub method: String,
    pub headers: BTreeMap<String, Vec<String>>,
    pub tls_skip_verify: bool,
}

/// A parsed entry of `watches` that has no error. It may still have warnings, and be unable to run.
#[derive(Debug)]
pub struct Parsed {
    /// The watch, or `None` if it cannot run, in which case a warning has the reason.
    pub definition: Option<Definition>,
    pub warnings: Vec<DefinitionWarning>,
}

/// Returns the watches that can run, or the first error.
pub fn parse_all(entries: &[Value]) -> Result<Vec<Definition>, DefinitionError> {
    entries.iter().filter_map(|entry| parse(entry).map(|parsed| parsed.definition).transpose()).collect()
}

pub fn parse(entry: &Value) -> Result<Parsed, DefinitionError> {
    let skipped = |reason| Ok(Parsed { definition: None, warnings: vec![reason] });
    let mut remaining = entry.as_object().cloned().unwrap_or_default();
    let names_handler = remaining.contains_key("args") || remaining.contains_key("handler");
    let kind = remaining.remove("handler_type").unwrap_or_else(|| "script".into());
    if kind != "http" && kind != "script" {
        let kind = kind.as_str().map_or_else(|| kind.to_string(), str::to_owned);
        return Err(DefinitionError::UnknownHandlerType(kind));
    }
    let is_http = kind == "http";
    let mut warnings = Vec::new();
    let parts = parse_parts(&mut remaining, is_http, &mut warnings)
        .map_err(|cause| DefinitionError::Parameter { entry: Box::new(without_secrets(entry)), cause })?;
    let Parts { plan, http, args, line, timeout } = parts;
    let given = usize::from(is_http) + usize::from(args.is_some()) + usize::from(line.is_some());
    let handler = match (http, args, line) {
        _ if given > 1 => return Err(DefinitionError::SeveralHandlers),
        (Some(http), ..) => Handler::Http(http),
        (_, Some(args), _) => Handler::Program(args),
        (.., Some(line)) => Handler::Shell(line),
        _ if names_handler => return skipped(DefinitionWarning::EmptyHandler),
        _ => return Err(DefinitionError::NoHandler),
    };
    let default = if is_http { HTTP_TIMEOUT } else { PROGRAM_TIMEOUT };
    Ok(Parsed { definition: Some(Definition { plan, handler, timeout: timeout.unwrap_or(default) }), warnings })
}

struct Parts {
    plan: Plan,
    http: Option<HttpHandler>,
    args: Option<Vec<String>>,
    line: Option<String>,
    timeout: Option<Duration>,
}

fn parse_parts(
    remaining: &mut Map<String, Value>,
    is_http: bool,
    warnings: &mut Vec<DefinitionWarning>,
) -> Result<Parts, ParameterError> {
    let mut timeout = timeout(remaining)?;
    let mut http = None;
    if is_http {
        let config = remaining.remove("http_handler_config");
        let config = config.ok_or(ParameterError::NoHttpConfig)?;
        let parsed = parse_http(config, warnings).map_err(|error| ParameterError::InHttpConfig(Box::new(error)))?;
        timeout = parsed.1.or(timeout);
        http = Some(parsed.0);
    }
    let plan = Plan::parse(remaining)?;
    let args = remaining.contains_key("args").then(|| texts(remaining, "args")).transpose()?;
    let line = text(remaining, "handler")?;
    refuse_unknown(remaining)?;
    Ok(Parts { plan, http, args: args.filter(|args| !args.is_empty()), line, timeout })
}

/// Reads `timeout`. A value that is not positive counts as unset, since no call could succeed with it.
fn timeout(from: &mut Map<String, Value>) -> Result<Option<Duration>, ParameterError> {
    let Some(text) = text(from, "timeout")? else { return Ok(None) };
    let timeout = shared_go::duration::parse_signed(&text).map_err(ParameterError::Timeout)?;
    Ok((!timeout.is_zero()).then_some(timeout))
}

/// Parses `http_handler_config` into the handler and its time limit. As in Consul, its keys may be in any letter case,
/// null or unknown, which the keys of the watch itself may not.
fn parse_http(
    config: Value,
    warnings: &mut Vec<DefinitionWarning>,
) -> Result<(HttpHandler, Option<Duration>), ParameterError> {
    // HCL: a block is a list with one object.
    let config = match config {
        Value::Array(mut list) if list.len() == 1 => list.swap_remove(0),
        other => other,
    };
    let Value::Object(config) = config else { return Err(ParameterError::ConfigNotMap) };
    let given = config.into_iter().filter(|(_, value)| !value.is_null());
    let mut config: Map<String, Value> = given.map(|(name, value)| (name.to_lowercase(), value)).collect();
    let url = text(&mut config, "path")?.ok_or(ParameterError::NoPath)?;
    let method = text(&mut config, "method")?.unwrap_or_else(|| "POST".to_owned());
    let timeout = timeout(&mut config)?;
    let tls_skip_verify = match config.remove("tls_skip_verify") {
        None => false,
        Some(Value::Bool(skip)) => skip,
        Some(_) => return Err(ParameterError::SkipVerifyNotBool),
    };
    let mut headers = BTreeMap::new();
    let header = match config.remove("header") {
        Some(Value::Array(mut list)) if list.len() == 1 => list.swap_remove(0),
        other => other.unwrap_or_default(),
    };
    match header {
        Value::Null => {}
        Value::Object(mut header) => {
            header.retain(|_, values| !values.is_null());
            for value in header.values_mut().filter_map(Value::as_array_mut).flatten().filter(|it| it.is_null()) {
                *value = "".into();
            }
            let names: Vec<String> = header.keys().cloned().collect();
            for name in names {
                let values = texts(&mut header, &name)?;
                headers.insert(name, values);
            }
        }
        _ => return Err(ParameterError::HeaderNotMap),
    }
    warnings.extend(config.into_iter().map(|(name, _)| DefinitionWarning::UnknownHttpKey(name)));
    Ok((HttpHandler { url, method, headers, tls_skip_verify }, timeout))
}

/// Replaces the token and the headers of an entry with `hidden`, and masks its URL.
pub fn without_secrets(value: &Value) -> Value {
    let shown = |(name, value): (&String, &Value)| match name.to_lowercase().as_str() {
        "token" | "header" => (name.clone(), "hidden".into()),
        "path" => {
            (name.clone(), value.as_str().map_or_else(|| value.clone(), |url| shared_go::url::masked(url).into()))
        }
        _ => (name.clone(), without_secrets(value)),
    };
    match value {
        Value::Object(map) => Value::Object(map.iter().map(shown).collect()),
        Value::Array(list) => list.iter().map(without_secrets).collect(),
        other => other.clone(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[track_caller]
    fn refused(entry: Value, expected: &str) {
        assert_eq!(parse_all(&[entry]).expect_err("a bad watch").to_string(), expected);
    }

    fn handler(entry: Value) -> (Handler, u64) {
        let mut definitions = parse_all(&[entry]).expect("a good watch");
        let Definition { handler, timeout, .. } = definitions.remove(0);
        (handler, timeout.as_secs())
    }

    #[test]
    fn each_form_of_a_handler_is_read() {
        let program = Handler::Program(vec!["cat".to_owned(), "-n".to_owned()]);
        assert_eq!(handler(json!({"type": "nodes", "args": ["cat", "-n"]})), (program.clone(), 3600));
        let entry = json!({"type": "nodes", "args": ["cat", "-n"], "handler_type": "script", "timeout": "5s"});
        assert_eq!(handler(entry), (program, 5));
        assert_eq!(handler(json!({"type": "nodes", "args": "cat"})).0, Handler::Program(vec!["cat".to_owned()]));
        assert_eq!(handler(json!({"type": "nodes", "handler": "cat | x"})).0, Handler::Shell("cat | x".to_owned()));
        let config = json!({"path": "http://h/", "header": [{"a": ["b"]}], "timeout": "3s", "tls_skip_verify": true});
        let expected = HttpHandler {
            url: "http://h/".to_owned(),
            method: "POST".to_owned(),
            headers: [("a".to_owned(), vec!["b".to_owned()])].into(),
            tls_skip_verify: true,
        };
        for config in [config.clone(), json!([config])] {
            let entry = json!({"type": "nodes", "handler_type": "http", "http_handler_config": config});
            assert_eq!(handler(entry), (Handler::Http(expected.clone()), 3));
        }
    }

    #[test]
    fn a_wrong_entry_is_refused_with_consuls_text() {
        refused(json!({"type": "nodes"}), "Must define a watch handler");
        refused(json!({"type": "nodes", "args": ["a"], "handler": "b"}), "Only one watch handler allowed");
        refused(json!({"type": "nodes", "args": ["a"], "handler_type": "nope"}), "Handler type 'nope' not recognized");
        refused(
            json!({"type": "nope", "args": ["a"], "token": "secret"}),
            r#"Failed to parse watch ({"type":"nope","args":["a"],"token":"hidden"}): Unsupported watch type: nope"#,
        );
        let http = |config: Value, reason: &str| {
            let entry = json!({"type": "nodes", "handler_type": "http", "http_handler_config": config});
            let error = parse_all(&[entry]).expect_err("a bad handler").to_string();
            assert!(error.ends_with(&format!("): Failed to parse 'http_handler_config': {reason}")), "{error}");
        };
        http(json!({}), "Requires 'path' to be set");
        http(json!({"path": "x", "timeout": "5"}), "Failed to parse timeout: time: missing unit in duration \"5\"");
        http(json!({"path": "x", "header": 5}), "'header' expected a map");
    }

    #[test]
    fn keys_of_an_http_handler_may_be_null_unknown_or_in_any_case() {
        let config = json!({"Path": "http://h/", "method": null, "timeout": "-5s", "tls_skip_verify": null,
            "HEADER": {"a": null, "b": [null]}, "bogus": 5, "unset": null});
        let entry = json!({"type": "nodes", "handler_type": "http", "http_handler_config": config});
        assert_eq!(parse(&entry).expect("a good watch").warnings, [DefinitionWarning::UnknownHttpKey("bogus".into())]);
        let headers = [("b".to_owned(), vec![String::new()])].into();
        let expected = HttpHandler { url: "http://h/".into(), method: "POST".into(), headers, tls_skip_verify: false };
        assert_eq!(handler(entry), (Handler::Http(expected), 10));
    }

    #[test]
    fn a_watch_that_cannot_run_does_not_stop_the_others() {
        let entries = [
            json!({"type": "nodes", "args": []}),
            json!({"type": "nodes", "handler": ""}),
            json!({"type": "nodes", "args": ["a"]}),
        ];
        assert_eq!(parse_all(&entries).expect("accepted").len(), 1);
        assert_eq!(entries.map(|entry| parse(&entry).expect("accepted").warnings.len()), [1, 1, 0]);
    }
}

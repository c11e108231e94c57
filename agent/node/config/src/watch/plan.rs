//! PURE: the plan of a watch: its parameters, and the requests that it sends.

use serde_json::{Map, Value};

use super::error::{ParameterError, ResponseError};
use super::value::{self, Shape};

/// A request to the HTTP API. Neither path nor parameters are escaped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    pub path: String,
    pub parameters: Vec<(&'static str, String)>,
}

/// The parts of a response that a watch needs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Response {
    pub status: u16,
    /// The header `X-Consul-Index`, or else the 64 bits of `X-Consul-ContentHash`, or 0.
    pub index: u64,
    pub body: Vec<u8>,
}

/// The data to watch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The type of the watch, for messages.
    pub name: String,
    pub token: Option<String>,
    request: Request,
    shape: &'static Shape,
    /// Whether a 404 is a valid response, which means that the watched data does not exist yet.
    may_be_missing: bool,
}

impl Plan {
    /// Removes the parameters of the watch from `from`. The caller checks the remaining ones with [`refuse_unknown`].
    pub fn parse(from: &mut Map<String, Value>) -> Result<Self, ParameterError> {
        let datacenter = text(from, "datacenter")?;
        let token = text(from, "token")?;
        let name = text(from, "type")?.ok_or(ParameterError::NoType)?;
        let mut parameters = Vec::new();
        let (path, shape) = match name.as_str() {
            "key" => (key_path(text(from, "key")?, "key")?, &value::KEY),
            "keyprefix" => {
                parameters.push(("recurse", String::new()));
                (key_path(text(from, "prefix")?, "prefix")?, &value::KEYS)
            }
            "services" => ("/v1/catalog/services".to_owned(), &value::SERVICES),
            "nodes" => ("/v1/catalog/nodes".to_owned(), &value::NODES),
            "service" => {
                let service = text(from, "service")?.ok_or(ParameterError::NoSubject("service"))?;
                parameters.extend(texts(from, "tag")?.into_iter().map(|tag| ("tag", tag)));
                if flag(from, "passingonly")? {
                    parameters.push(("passing", "1".to_owned()));
                }
                (format!("/v1/health/service/{service}"), &value::INSTANCES)
            }
            "checks" => (checks_path(text(from, "service")?, text(from, "state")?)?, &value::CHECKS),
            "event" => {
                parameters.extend(text(from, "name")?.map(|name| ("name", name)));
                ("/v1/event/list".to_owned(), &value::EVENTS)
            }
            "agent_service" => {
                let id = text(from, "service_id")?.unwrap_or_default();
                (format!("/v1/agent/service/{id}"), &Shape::Any)
            }
            "connect_roots" => ("/v1/agent/connect/ca/roots".to_owned(), &Shape::Any),
            "connect_leaf" => {
                let service = text(from, "service")?.ok_or(ParameterError::NoSubject("service"))?;
                (format!("/v1/agent/connect/ca/leaf/{service}"), &Shape::Any)
            }
            other => return Err(ParameterError::UnsupportedType(other.to_owned())),
        };
        if matches!(name.as_str(), "services" | "nodes" | "service" | "checks") {
            parameters.extend(text(from, "filter")?.map(|filter| ("filter", filter)));
        }
        if name != "event" && flag(from, "stale")? {
            parameters.push(("stale", String::new()));
        }
        parameters.extend(datacenter.map(|datacenter| ("dc", datacenter)));
        let may_be_missing = matches!(name.as_str(), "key" | "keyprefix");
        Ok(Self { name, token, request: Request { path, parameters }, shape, may_be_missing })
    }

    /// Whether this is a watch of user events. Its values are lists of events, of which the handler gets only the new
    /// ones.
    pub fn is_of_events(&self) -> bool {
        self.name == "event"
    }

    /// Returns the request for the current value or, with an `index`, the blocking query for the next value.
    pub fn request(&self, index: Option<u64>) -> Request {
        let mut request = self.request.clone();
        if self.name == "agent_service" {
            request.parameters.extend(index.map(|hash| ("hash", format!("{hash:x}"))));
        } else {
            request.parameters.extend(index.map(|index| ("index", index.to_string())));
        }
        request
    }

    /// The value of a response as handlers get it.
    pub fn value(&self, response: &Response) -> Result<Value, ResponseError> {
        match response.status {
            200 => {}
            404 if self.may_be_missing => return Ok(Value::Null),
            status => {
                let body = String::from_utf8_lossy(&response.body).trim_end().to_owned();
                return Err(ResponseError::Status { status, body });
            }
        }
        let value = serde_json::from_slice(&response.body).map_err(ResponseError::Decode)?;
        Ok(self.shape.apply(value))
    }
}

/// Refuses parameters that no part of the watch has taken.
pub fn refuse_unknown(remaining: &Map<String, Value>) -> Result<(), ParameterError> {
    if remaining.is_empty() { Ok(()) } else { Err(ParameterError::Unknown(remaining.keys().cloned().collect())) }
}

/// The path of a key or prefix. Consul: a slash at the start does not count, and several in a row are one.
fn key_path(key: Option<String>, what: &'static str) -> Result<String, ParameterError> {
    let key = key.ok_or(ParameterError::NoSubject(what))?;
    let mut path = format!("/v1/kv/{}", key.strip_prefix('/').unwrap_or(&key));
    while path.contains("//") {
        path = path.replace("//", "/");
    }
    Ok(path)
}

fn checks_path(service: Option<String>, state: Option<String>) -> Result<String, ParameterError> {
    match (service, state) {
        (Some(_), Some(_)) => Err(ParameterError::ServiceAndState),
        (Some(service), None) => Ok(format!("/v1/health/checks/{service}")),
        (None, state) => Ok(format!("/v1/health/state/{}", state.as_deref().unwrap_or("any"))),
    }
}

/// Takes a text. Consul: an empty one counts as absent.
pub(super) fn text(from: &mut Map<String, Value>, name: &str) -> Result<Option<String>, ParameterError> {
    match from.shift_remove(name) {
        None => Ok(None),
        Some(Value::String(text)) => Ok(Some(text).filter(|text| !text.is_empty())),
        Some(_) => Err(ParameterError::WrongType { name: name.to_owned(), expected: "string" }),
    }
}

fn flag(from: &mut Map<String, Value>, name: &str) -> Result<bool, ParameterError> {
    match from.shift_remove(name) {
        None => Ok(false),
        Some(Value::Bool(on)) => Ok(on),
        Some(_) => Err(ParameterError::WrongType { name: name.to_owned(), expected: "boolean" }),
    }
}

/// Takes a list of texts, or a single one.
pub(super) fn texts(from: &mut Map<String, Value>, name: &str) -> Result<Vec<String>, ParameterError> {
    let list = match from.shift_remove(name) {
        None => return Ok(Vec::new()),
        Some(Value::String(text)) => return Ok(vec![text]),
        Some(Value::Array(list)) => list,
        Some(_) => return Err(ParameterError::WrongType { name: name.to_owned(), expected: "string or []string" }),
    };
    let text = |(index, value): (usize, Value)| match value {
        Value::String(text) => Ok(text),
        _ => Err(ParameterError::WrongItemType { name: name.to_owned(), index }),
    };
    list.into_iter().enumerate().map(text).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn parse(parameters: Value) -> Result<Plan, ParameterError> {
        let Value::Object(mut parameters) = parameters else { panic!("no object") };
        let plan = Plan::parse(&mut parameters)?;
        refuse_unknown(&parameters)?;
        Ok(plan)
    }

    #[track_caller]
    fn check(parameters: Value, expected: &str) {
        let plan = parse(parameters).expect("a good watch");
        let Request { path, parameters } = plan.request(Some(7));
        let parameters: Vec<_> = parameters.iter().map(|(name, value)| format!("{name}={value}")).collect();
        assert_eq!(format!("{path}?{}", parameters.join("&")), expected);
    }

    #[track_caller]
    fn refused(parameters: Value, expected: &str) {
        assert_eq!(parse(parameters).expect_err("a bad watch").to_string(), expected);
    }

    #[test]
    fn each_type_has_its_request() {
        check(json!({"type": "key", "key": "/a//b", "stale": true}), "/v1/kv/a/b?stale=&index=7");
        check(json!({"type": "keyprefix", "prefix": "a/", "datacenter": "dc2"}), "/v1/kv/a/?recurse=&dc=dc2&index=7");
        check(json!({"type": "services", "token": "t"}), "/v1/catalog/services?index=7");
        check(json!({"type": "nodes"}), "/v1/catalog/nodes?index=7");
        check(json!({"type": "nodes", "filter": "Node==a"}), "/v1/catalog/nodes?filter=Node==a&index=7");
        check(
            json!({"type": "service", "service": "web", "tag": ["a", "b"], "passingonly": true}),
            "/v1/health/service/web?tag=a&tag=b&passing=1&index=7",
        );
        check(json!({"type": "service", "service": "web", "tag": "a"}), "/v1/health/service/web?tag=a&index=7");
        check(json!({"type": "checks"}), "/v1/health/state/any?index=7");
        check(json!({"type": "checks", "state": "critical"}), "/v1/health/state/critical?index=7");
        check(json!({"type": "checks", "service": "web", "state": ""}), "/v1/health/checks/web?index=7");
        check(json!({"type": "event", "name": "deploy"}), "/v1/event/list?name=deploy&index=7");
        check(json!({"type": "agent_service", "service_id": "web-1"}), "/v1/agent/service/web-1?hash=7");
    }

    #[test]
    fn a_wrong_watch_is_refused_with_consuls_text() {
        refused(json!({}), "Watch type must be specified");
        refused(json!({"type": 3}), "Expecting type to be a string");
        refused(json!({"type": "nope"}), "Unsupported watch type: nope");
        refused(json!({"type": "key"}), "Must specify a single key to watch");
        refused(json!({"type": "keyprefix", "prefix": ""}), "Must specify a single prefix to watch");
        refused(json!({"type": "service"}), "Must specify a single service to watch");
        refused(json!({"type": "service", "service": "a", "tag": [1]}), "Index 0 of tag expected to be string");
        refused(json!({"type": "service", "service": "a", "tag": 1}), "Expecting tag to be a string or []string");
        refused(json!({"type": "nodes", "stale": "yes"}), "Expecting stale to be a boolean");
        refused(json!({"type": "checks", "service": "a", "state": "b"}), "Cannot specify service and state");
        refused(json!({"type": "key", "key": "a", "bogus": 1, "more": 2}), "Invalid parameters: [bogus more]");
    }

    #[test]
    fn a_missing_key_is_null_and_other_failures_are_errors() {
        let response = |status, body: &str| Response { status, index: 1, body: body.into() };
        let key = parse(json!({"type": "key", "key": "a"})).expect("a good watch");
        let error = |plan: &Plan, status, body| plan.value(&response(status, body)).expect_err(body).to_string();
        assert_eq!(key.value(&response(404, "")).expect("no key yet"), Value::Null);
        let text = "Unexpected response code: 500 (No cluster leader)";
        assert_eq!(error(&key, 500, "No cluster leader\n"), text);
        assert!(error(&key, 200, "[").starts_with("decode the response: EOF"));
        let nodes = parse(json!({"type": "nodes"})).expect("a good watch");
        assert_eq!(error(&nodes, 404, ""), "Unexpected response code: 404 ()");
    }
}

//! The keys of service and check definitions in configuration files, and the reader that checks them.
//!
//! `document` calls [`read`]; `definition_parser` later turns the checked values into definitions.

use std::sync::LazyLock;

use serde_json::{Map, Value};

use super::convert::{Format, convert, go_type, single};
use super::errors::BadFile;
use super::key::Kind::{Block, Bool, Int, Text, TextList, TextMap};
use super::key::{Key, enterprise, ignored, refused, works};
use super::lookup;
use super::table::NO_MESH;
use crate::check_definition::FIELDS;

/// The key under which all service definitions are collected, also those written as `service`.
pub(super) const SERVICES: &str = "services";
/// The key under which all checks that are defined outside of services are collected.
pub(super) const CHECKS: &str = "checks";

#[rustfmt::skip]
pub(super) const SERVICE: &[Key] = &[
    works("address", Text, "(the node's address)", "Address of the service."),
    works("ai", Block, "", "The service's role as a model, MCP server or AI agent, for its clients."),
    works("check", Block, "", "A health check of the service."),
    works("checks", Block, "", "Several health checks of the service."),
    ignored("connect", Block, NO_MESH),
    works("enable_tag_override", Bool, "false", "Keeps tags that others changed in the catalog."),
    works("id", Text, "(same as name)", "ID of the service, unique on this agent."),
    ignored("kind", Text, NO_MESH),
    works("locality", Block, "", "Where the service runs, for its clients."),
    works("meta", TextMap, "", "Metadata of the service."),
    works("name", Text, "(required)", "Name of the service."),
    enterprise("namespace", Text),
    enterprise("partition", Text),
    works("port", Int, "0", "Port of the service."),
    works("ports", Block, "", "Several named ports, instead of port."),
    ignored("proxy", Block, NO_MESH),
    works("socket_path", Text, "", "Unix socket of the service, for its clients."),
    works("tagged_addresses", Block, "", "Further addresses of the service, by tag."),
    works("tags", TextList, "", "Tags of the service."),
    works("token", Text, "", "Token that writes the service to the catalog; \
        unset: acl.tokens.config_file_service_registration, else acl.tokens.default."),
    works("weights", Block, "", "DNS weights of the service."),
];

#[rustfmt::skip]
pub(super) const TAGGED_ADDRESS: &[Key] = &[
    works("address", Text, "", "Address under this tag."),
    works("port", Int, "0", "Port under this tag."),
];

#[rustfmt::skip]
pub(super) const NAMED_PORT: &[Key] = &[
    works("default", Bool, "false", "Marks the one port that DNS returns by default."),
    works("name", Text, "(required)", "Port name for DNS, as in `web.service.NAME.port.consul`."),
    works("port", Int, "(required)", "The port."),
];

#[rustfmt::skip]
pub(super) const LOCALITY: &[Key] = &[
    works("region", Text, "", "Region of the service."),
    works("zone", Text, "", "Zone of the service."),
];

#[rustfmt::skip]
pub(super) const WEIGHTS: &[Key] = &[
    works("passing", Int, "1", "Weight while all checks pass."),
    works("warning", Int, "1", "Weight while a check is in warning state."),
];

/// All keys of a check, sorted.
pub(super) static CHECK: LazyLock<Vec<Key>> = LazyLock::new(|| {
    let mut keys: Vec<_> = FIELDS.iter().map(|field| field.key).collect();
    keys.extend(CHECK_OUTSIDE_TABLE);
    keys.sort_by_key(|key| key.path);
    keys
});

#[rustfmt::skip]
const CHECK_OUTSIDE_TABLE: &[Key] = &[
    works("h2ping_use_tls", Bool, "true", "Connects with TLS for the HTTP/2 ping."),
    works("id", Text, "(same as name)", "ID of the check, unique on this agent."),
    works("name", Text, "", "Name of the check."),
    enterprise("namespace", Text),
    works("notes", Text, "", "Free-form description of the check."),
    refused("os_service", Text, "it checks a service of Windows"),
    enterprise("partition", Text),
    works("service_id", Text, "", "ID of the service that the check belongs to."),
    works("status", Text, "critical", "State before the first result: passing, warning or critical."),
    works("token", Text, "(the service's or the agent's token)", "Token that writes the check to the catalog."),
];

/// Consul: names that older versions wrote in one word, and their present form.
const OLD_NAMES: &[(&str, &str)] = &[
    ("deregistercriticalserviceafter", "deregister_critical_service_after"),
    ("dockercontainerid", "docker_container_id"),
    ("enabletagoverride", "enable_tag_override"),
    ("scriptargs", "args"),
    ("serviceid", "service_id"),
    ("taggedaddresses", "tagged_addresses"),
    ("tlsskipverify", "tls_skip_verify"),
];

/// The known key of a definition that is most similar to an unknown one.
fn nearest(name: &str) -> Option<&'static str> {
    // Before Consul 1.1, `script` held the command line of a check, which `args` holds now.
    if name == "script" {
        return Some("args");
    }
    let known = SERVICE.iter().chain(CHECK.iter()).map(|key| key.path);
    lookup::most_similar(known.map(|known| (known, strsim::jaro_winkler(name, known))))
}

/// The key that collects the definitions at `path`; None when `path` holds none.
pub(super) fn list_key(path: &str) -> Option<&'static Key> {
    match path {
        "service" | SERVICES => lookup::key(SERVICES),
        "check" | CHECKS => lookup::key(CHECKS),
        _ => None,
    }
}

/// Reads the definitions at a path of [`list_key`] and returns them with lower-case keys. Errors go to `bad`.
pub(super) fn read(path: &str, value: &Value, format: Format, bad: &mut BadFile) -> Vec<Value> {
    let mut reader = Reader { format, bad };
    let lower = path.to_lowercase();
    let read_definition = if matches!(lower.as_str(), "check" | CHECKS) { Reader::check } else { Reader::service };
    match (matches!(lower.as_str(), "service" | "check"), value) {
        (true, value) => reader.block(path, value, read_definition).into_iter().collect(),
        (false, value) => reader.list(path, value, read_definition).unwrap_or_default(),
    }
}

type ReadBlock<'a> = fn(&mut Reader<'a>, &str, &Map<String, Value>) -> Value;

struct Reader<'a> {
    format: Format,
    bad: &'a mut BadFile,
}

impl<'a> Reader<'a> {
    fn type_error(&mut self, path: &str, text: String) {
        self.bad.add_type_errors(path, [text]);
    }

    fn block(&mut self, path: &str, value: &Value, read: ReadBlock<'a>) -> Option<Value> {
        match single(value) {
            Value::Object(object) => return Some(read(self, path, object)),
            Value::Array(_) => {
                let is_single = path.ends_with("service") || path.ends_with("check");
                let hint = if is_single { format!(": name several '{path}s'") } else { String::new() };
                self.type_error(path, format!("'{path}' expected a map, got 'slice'{hint}"));
            }
            other => {
                let found = go_type(other, self.format);
                self.type_error(path, format!("'{path}' expected a map, got '{found}'"));
            }
        }
        None
    }

    fn list(&mut self, path: &str, value: &Value, read: ReadBlock<'a>) -> Option<Vec<Value>> {
        let list = match value {
            Value::Array(list) => list.as_slice(),
            // HCL writes a list with one entry as a block.
            Value::Object(_) if self.format == Format::Hcl => std::slice::from_ref(value),
            other => {
                let found = if other.is_object() { "map" } else { go_type(other, self.format) };
                self.type_error(path, format!("'{path}': source data must be an array or slice, got {found}"));
                return None;
            }
        };
        let entries = list.iter().enumerate();
        Some(entries.filter_map(|(i, entry)| self.block(&format!("{path}[{i}]"), entry, read)).collect())
    }

    fn service(&mut self, path: &str, object: &Map<String, Value>) -> Value {
        self.keys(path, object, SERVICE, |reader, path, name, value| match name {
            "check" => reader.block(path, value, Self::check),
            "checks" => reader.list(path, value, Self::check).map(Value::Array),
            "weights" => reader.block(path, value, |reader, path, object| reader.flat(path, object, WEIGHTS)),
            "locality" => reader.block(path, value, |reader, path, object| reader.flat(path, object, LOCALITY)),
            "ports" => {
                reader.list(path, value, |reader, path, object| reader.flat(path, object, NAMED_PORT)).map(Value::Array)
            }
            "tagged_addresses" => reader.block(path, value, Self::tagged_addresses),
            _ => Some(value.clone()),
        })
    }

    fn check(&mut self, path: &str, object: &Map<String, Value>) -> Value {
        self.keys(path, object, &CHECK, |reader, path, _, value| reader.block(path, value, Self::header))
    }

    fn header(&mut self, path: &str, object: &Map<String, Value>) -> Value {
        let headers = object.iter().filter_map(|(name, value)| {
            let values = self.convert(TextList, value, &format!("{path}[{name}]"))?;
            Some((name.clone(), values))
        });
        Value::Object(headers.collect())
    }

    fn tagged_addresses(&mut self, path: &str, object: &Map<String, Value>) -> Value {
        let addresses = object.iter().filter_map(|(tag, value)| {
            let read: ReadBlock<'a> = |reader, path, object| reader.flat(path, object, TAGGED_ADDRESS);
            let address = self.block(&format!("{path}[{tag}]"), value, read)?;
            Some((tag.clone(), address))
        });
        Value::Object(addresses.collect())
    }

    /// Reads the keys of a block whose nested blocks, if any, are copied without being checked.
    fn flat(&mut self, path: &str, object: &Map<String, Value>, table: &[Key]) -> Value {
        self.keys(path, object, table, |_, _, _, value| Some(value.clone()))
    }

    fn convert(&mut self, kind: super::key::Kind, value: &Value, path: &str) -> Option<Value> {
        convert(kind, value, path, self.format, self.bad)
    }

    /// Reads the keys of one block by the rows of `table`; `read_block` reads those of kind `Block`.
    fn keys(
        &mut self,
        path: &str,
        object: &Map<String, Value>,
        table: &[Key],
        read_block: impl Fn(&mut Self, &str, &str, &Value) -> Option<Value>,
    ) -> Value {
        let mut read = Map::new();
        for (written, value) in object.iter().filter(|(_, value)| !value.is_null()) {
            let lower = written.to_lowercase();
            let path = format!("{path}.{written}");
            let name = OLD_NAMES.iter().find(|(old, _)| *old == lower).map_or(lower, |(_, now)| (*now).to_owned());
            let value = match table.iter().find(|key| key.path == name) {
                Some(key) if key.kind == Block => read_block(self, &path, &name, value),
                Some(key) => self.convert(key.kind, value, &path),
                None => {
                    self.bad.unknown.push((path, nearest(&name)));
                    None
                }
            };
            read.extend(value.map(|value| (name, value)));
        }
        Value::Object(read)
    }
}

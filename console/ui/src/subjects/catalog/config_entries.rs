//! The config entries of a Consul cluster.

use std::io::Read;

use console_plan::document::ObjectType;
use serde::{Deserialize, Serialize};
use shared_i18n::t;
use shared_lists::value::Value;

use crate::messages::field::Field;
use crate::messages::json_request::JsonRequest;
use crate::messages::{KindId, Screen};
use crate::model::kind::ObjectKind;
use crate::model::kind::column::Column;
use crate::model::kind::detail::Detail;
use crate::model::kind::resource::{self, Resource};
use crate::model::kind::verb::ListVerb;
use crate::model::kind::writable::Writable;
use crate::subjects::services::kind::SERVICES;

pub static CONFIG_ENTRIES: ObjectKind = ObjectKind {
    verb: Some(ListVerb::new("config-entries", "list the config entries of a Consul cluster")),
    writable: Some(Writable::of::<ConfigEntry>(ObjectType::ConfigEntry)),
    ..ObjectKind::of_resource::<ConfigEntry>(KindId::ConfigEntries, Screen::List(KindId::ConfigEntries), || {
        t!("config entries")
    })
};

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct ConfigEntry {
    /// The identity of the entry: its kind and name, as in its path.
    key: String,
    kind: String,
    name: String,
    protocol: String,
    modify_index: u64,
}

impl Resource for ConfigEntry {
    const PATH: &'static str = ObjectType::ConfigEntry.list_path();
    const MORE_PATHS: &'static [&'static str] = &[
        "/v1/config/api-gateway",
        "/v1/config/exported-services",
        "/v1/config/file-system-certificate",
        "/v1/config/http-route",
        "/v1/config/ingress-gateway",
        "/v1/config/inline-certificate",
        "/v1/config/jwt-provider",
        "/v1/config/mesh",
        "/v1/config/proxy-defaults",
        "/v1/config/service-intentions",
        "/v1/config/service-resolver",
        "/v1/config/service-router",
        "/v1/config/service-splitter",
        "/v1/config/tcp-route",
        "/v1/config/terminating-gateway",
    ];
    const PERMISSION: &'static str = "service:read";
    const NEEDS_ACLS: bool = false;
    const COLUMNS: &'static [Column<Self>] = &[
        Column::<Self>::new("KIND", &["kind"], (8, 24), |_, row| row.kind.as_str().into()),
        Column::<Self>::new("NAME", &["name"], (8, 48), |_, row| row.name.as_str().into()).strong().grows(),
        Column::<Self>::new("PROTOCOL", &["protocol"], (8, 8), |_, row| row.protocol.as_str().into()).rank(1),
        Column::<Self>::new("INDEX", &["index"], (5, 14), |_, row| Value::Count(row.modify_index)).number().rank(2),
    ];

    fn kind() -> &'static ObjectKind {
        &CONFIG_ENTRIES
    }

    fn title_and_hint() -> (&'static str, &'static str) {
        (t!("Config entries"), t!("enter detail"))
    }

    fn id(&self) -> &str {
        &self.key
    }

    fn copied(&self) -> Vec<String> {
        vec![self.kind.clone(), self.name.clone()]
    }

    fn detail(&self) -> Detail {
        let is_of_service = self.kind.starts_with("service-") && self.name != "*";
        let fields = vec![
            Field::new(t!("name"), &self.name).linked(is_of_service.then(|| SERVICES.object(&self.name))),
            Field::new("kind", &self.kind),
            Field::new("protocol", &self.protocol),
        ];
        Detail::new(&self.key, fields)
    }

    fn json(&self) -> JsonRequest {
        JsonRequest::new(format!("/v1/config/{}", self.key))
    }

    fn decode(body: &mut dyn Read) -> serde_json::Result<Vec<Self>> {
        let with_key = |row: Self| {
            // The only entry of the kind `mesh` has no name of its own.
            let name = if row.name.is_empty() { &row.kind } else { &row.name };
            Self { key: format!("{}/{name}", row.kind), ..row }
        };
        Ok(resource::decode_list(body)?.into_iter().map(with_key).collect())
    }
}

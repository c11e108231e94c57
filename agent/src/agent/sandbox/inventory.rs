//! Lists the contents of an archive, and the features in use that the agent lacks.
//!
//! A CA, system metadata, federation states, virtual IPs and resources are no sign of use: Consul writes them itself.

use agent_archive::Contents;
use agent_snapshots::STATE_BYTES_MAX;
use agent_state_file::{Record, StateError, StateReader};
use serde_json::json;
use shared_api::ca::BUILT_IN;
use shared_api::catalog::Registration;
use shared_api::encoding::ByteString;
use shared_api::sandbox::{Feature, Inventory};

/// The numbers of record types in Consul's snapshots, in this and the following constants.
const INTENTION: u8 = 12;
const CONFIG_ENTRY: u8 = 22;
const PEERING: u8 = 35;
/// The highest record type of Consul 1.21. Those of Consul Enterprise begin at 64.
const KNOWN_KIND_MAX: u8 = 43;

pub(super) fn read(
    archive: &[u8],
    contents: &Contents,
    token: &str,
    has_ca_key: bool,
) -> Result<Inventory, shared_snapshot::Error> {
    let mut inventory = Inventory { has_token: token.is_empty(), ..Inventory::default() };
    let (metadata, ()) = shared_snapshot::read(archive, STATE_BYTES_MAX, |state| {
        let mut reader = StateReader::new(state)?;
        while let Some(record) = reader.next_record()? {
            inventory.has_token |= matches!(&record, Record::AclToken(it) if it.secret_id.as_deref() == Some(token));
            add(&mut inventory, record, reader.value().len());
        }
        Ok::<_, StateError>(())
    })?;
    inventory.index = metadata.index.max(contents.last_index);
    inventory.has_acls = contents.access_control > 0;
    if inventory.has_built_in_ca && !has_ca_key {
        inventory.has_built_in_ca = false;
        count(&mut inventory, Feature::IntermediateCa, "a root whose key is in another datacenter", 1);
    }
    let unused = contents.unused;
    count(&mut inventory, Feature::LegacyAcl, "tokens and policies", unused.access_control);
    count(&mut inventory, Feature::BinaryKeys, "keys", unused.keys);
    count(&mut inventory, Feature::Peering, "imported records, and queries with a peer or targets", unused.of_peers);
    Ok(inventory)
}

fn add(inventory: &mut Inventory, record: Record, bytes: usize) {
    match record {
        Record::Registration(registration) if registration.peer_name.is_empty() => register(inventory, *registration),
        Record::Key(entry) => inventory.keys.extend(entry.into_text().map(|entry| (entry.key, bytes))),
        Record::Session(_) => inventory.sessions += 1,
        Record::PreparedQuery(query) if query.service.connect => count(inventory, Feature::Mesh, "prepared queries", 1),
        Record::AuthMethod(method) => {
            if let Err(error) = agent_login::Validator::new(&method) {
                count(inventory, Feature::AuthMethod, &format!("{}: {error}", method.name), 1);
            }
        }
        Record::CaConfig(config) if config.provider == BUILT_IN => inventory.has_built_in_ca = true,
        Record::CaConfig(config) if !config.provider.is_empty() => {
            count(inventory, Feature::CaProvider, &config.provider, 1);
        }
        Record::Other(INTENTION, _) => count(inventory, Feature::Mesh, "intentions", 1),
        Record::Other(CONFIG_ENTRY, value) => {
            let kind = config_entry_kind(&value).unwrap_or_else(|| "unknown".to_owned());
            let is_default = matches!(kind.as_str(), "proxy-defaults" | "mesh");
            let feature = if is_default { Feature::MeshDefaults } else { Feature::Mesh };
            count(inventory, feature, &format!("{kind} config entries"), 1);
        }
        Record::Other(PEERING, _) => count(inventory, Feature::Peering, "peerings", 1),
        Record::Other(kind, _) if kind > KNOWN_KIND_MAX => {
            count(inventory, Feature::UnknownRecords, &format!("type {kind}"), 1);
        }
        _ => {}
    }
}

fn register(inventory: &mut Inventory, registration: Registration) {
    // Comparing with the last node is enough, because the records of a node follow each other.
    if inventory.nodes.last() != Some(&registration.node) {
        inventory.nodes.push(registration.node);
    }
    let Some(service) = registration.service else { return };
    *inventory.services.entry(service.service.to_lowercase()).or_default() += 1;
    if !matches!(service.kind.as_str(), "" | "typical") {
        count(inventory, Feature::Mesh, &format!("{} instances", service.kind), 1);
    } else if json!(service.connect)["Native"] == true {
        count(inventory, Feature::Mesh, "native instances", 1);
    }
}

/// Returns the kind of a config entry. Consul: the record is a byte string whose first encoded value is the kind.
fn config_entry_kind(value: &[u8]) -> Option<String> {
    let ByteString(inner) = agent_codec::decode(value).ok()?;
    agent_codec::decode(&inner).ok()
}

fn count(inventory: &mut Inventory, feature: Feature, what: &str, records: u64) {
    if records > 0 {
        *inventory.unsupported.entry(feature).or_default().entry(what.to_owned()).or_default() += records;
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value};

    use super::*;

    #[test]
    fn only_records_of_users_count_as_use_of_a_feature() {
        let other = |kind| Record::Other(kind, vec![0x80].into());
        let entry = |kind: &str| {
            let value = ByteString([agent_codec::encode(kind), vec![0x80]].concat());
            Record::Other(CONFIG_ENTRY, agent_codec::encode(&value).into())
        };
        let service = |it: Value| Record::Registration(from_value(json!({"Node": "a", "Service": it})).unwrap());
        let ca = |provider| Record::CaConfig(from_value(json!({"Provider": provider})).unwrap());
        let aws_iam = json!({"Type": "aws-iam", "Config": {"BoundIAMPrincipalARNs": ["arn:aws:iam::1:role/a"]}});
        let of_consul = [30, 31, 32, 33, 42].map(|kind| (other(kind), None));
        for (record, expected) in of_consul.into_iter().chain([
            (Record::Registration(from_value(json!({"Check": {"Type": "session"}})).unwrap()), None),
            (ca("consul"), None),
            (ca("vault"), Some(Feature::CaProvider)),
            (service(json!({"Service": "web"})), None),
            (service(json!({"Kind": "mesh-gateway"})), Some(Feature::Mesh)),
            (service(json!({"Connect": {"Native": true}})), Some(Feature::Mesh)),
            (entry("proxy-defaults"), Some(Feature::MeshDefaults)),
            (entry("service-intentions"), Some(Feature::Mesh)),
            (other(PEERING), Some(Feature::Peering)),
            (other(64), Some(Feature::UnknownRecords)),
            (Record::AuthMethod(from_value(aws_iam).unwrap()), None),
            (Record::AuthMethod(from_value(json!({"Type": "oidc"})).unwrap()), Some(Feature::AuthMethod)),
        ]) {
            let mut inventory = Inventory::default();
            add(&mut inventory, record.clone(), 0);
            assert_eq!(inventory.unsupported.into_keys().next(), expected, "{record:?}");
        }
    }
}

//! The CA in an archive. A restore keeps its records as they are, and the leader reads them when the CA is next needed.

use agent_state_file::{Record, decode_record, kind};
use agent_store::Store;
use sha2::{Digest, Sha256};
use shared_api::ca::{Authority, BUILT_IN, PRIVATE_KEY, ProviderState};
use shared_text::format::hex_with_colons;

/// The CA of the last restored archive. Its private key is empty if another provider or another datacenter holds it.
pub fn restored_authority(view: &Store) -> Option<Authority> {
    let mut config = None;
    let mut roots = Vec::new();
    let mut keys = Vec::new();
    for (kind, value) in view.unused_records().filter(|(kind, _)| kind::CA.contains(kind)) {
        match decode_record(*kind, value) {
            Ok(Record::CaConfig(found)) => config = Some(found),
            Ok(Record::CaRoot(root)) => roots.push(*root),
            Ok(Record::CaKey(key)) => keys.push(key),
            _ => {}
        }
    }
    let mut authority = Authority { config: config?, roots, ..Authority::default() };
    let active = authority.active_root()?.root_cert.trim();
    let key = keys.into_iter().find(|key| key.root_cert.trim() == active && key.intermediate_cert.is_empty());
    if authority.config.provider == BUILT_IN
        && let Some(key) = key
    {
        authority.key = key.private_key;
    }
    Some(authority)
}

pub(super) fn records(authority: &Authority) -> impl Iterator<Item = Record> {
    let authority = authority.clone().sanitized();
    let option = |key| authority.config.config.text(key).ok().flatten().unwrap_or_default();
    // Consul finds the CA's key by this hash. Later releases hash more fields, but fall back to this form.
    let hash = Sha256::digest(format!("{},{},true", option(PRIVATE_KEY), option("RootCert")));
    let key = authority.active_root().map(|root| ProviderState {
        id: hex_with_colons(&hash),
        private_key: authority.key.clone(),
        root_cert: root.root_cert.clone(),
        intermediate_cert: String::new(),
        create_index: root.create_index,
        modify_index: root.modify_index,
    });
    let roots = authority.roots.into_iter().map(|root| Record::CaRoot(Box::new(root)));
    roots.chain(key.map(Record::CaKey)).chain([Record::CaConfig(authority.config)])
}

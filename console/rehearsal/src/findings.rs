//! Judges the features that a cluster uses, its members, and the configuration of its servers.

use shared_api::agent::AgentMember;
use shared_api::sandbox::{Feature, Inventory, Review};
use shared_events::consul_server::ServerTags;

use crate::outcome::Level::{Blocker, Warning};
use crate::outcome::{Finding, Versions};

/// The oldest release of Consul whose agents were tested together with Quorate's.
const VERSION_MIN: (u32, u32) = (1, 8);
pub(crate) const STAY: &str = "Quorate lacks this: remove it if it is unused, or stay with Consul";

pub(crate) fn of_inventory(inventory: &Inventory) -> Vec<Finding> {
    const KEPT: &str = "none if nothing reads them; they have no effect, and are kept for the way back";
    let findings = inventory.unsupported.iter().map(|(feature, records)| {
        let (level, id, subject, fix) = match feature {
            Feature::Mesh => (Blocker, "mesh", "the service mesh is in use", STAY),
            Feature::MeshDefaults => (Warning, "mesh-defaults", "global settings of the service mesh", KEPT),
            Feature::Peering => (Blocker, "peering", "cluster peering is in use", STAY),
            Feature::LegacyAcl => (Blocker, "legacy-acl", "ACLs of Consul before 1.4", "upgrade or delete them"),
            Feature::BinaryKeys => (Blocker, "binary-keys", "names that are not UTF-8", "rename or delete these keys"),
            Feature::AuthMethod => (Blocker, "auth-method", "logins would fail", "change or delete these auth methods"),
            Feature::CaProvider => {
                (Blocker, "ca-provider", "the CA would sign nothing", "change to the built-in provider, consul")
            }
            Feature::IntermediateCa => {
                let fix = "with auto_encrypt, run agent connect ca set-config after the move; see federation.md";
                (Warning, "intermediate-ca", "the CA of a secondary datacenter is not taken over", fix)
            }
            Feature::UnknownRecords => {
                (Warning, "unknown-records", "records of a later or an Enterprise release", KEPT)
            }
        };
        let counts: Vec<_> = records.iter().map(|(what, count)| format!("{what} ({count})")).collect();
        Finding::new(level, id, subject, &counts.join(", "), fix)
    });
    findings.collect()
}

/// Turns the agent's review of a configuration into findings. `source` is the name of the server, or the path of the
/// file.
pub(crate) fn of_review(source: &str, review: Review) -> Vec<Finding> {
    let fix = "change the configuration for the new servers, which would not start";
    let refused = review.refused.iter().map(|text| Finding::new(Blocker, "config-refused", source, text, fix));
    let ignored = review.without_effect.iter().map(|text| Finding::new(Warning, "config-ignored", source, text, ""));
    let unchecked = review.host_keys.iter().map(|key| {
        Finding::not_checked(
            &format!("{key} in {source}"),
            "it depends on the server's host",
            "run agent validate there",
        )
    });
    refused.chain(ignored).chain(unchecked).collect()
}

pub(crate) fn of_members(members: &[AgentMember]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for member in members {
        let has = |tag: &str| member.tags.get(tag).is_some_and(|value| !matches!(value.as_str(), "" | "default"));
        for (tag, what) in
            [("segment", "in a network segment"), ("ap", "in an admin partition"), ("nonvoter", "a read replica")]
        {
            if has(tag) {
                findings.push(Finding::new(Blocker, "enterprise", &member.name, what, STAY));
            }
        }
        if release(version(member)).is_some_and(|release| release < VERSION_MIN) {
            let evidence = "agents before Consul 1.8 were never tried with Quorate";
            findings.push(Finding::new(Warning, "old-version", &member.name, evidence, "upgrade them first"));
        }
    }
    findings
}

/// Counts the versions of the servers, and of the clients.
pub(crate) fn versions(members: &[AgentMember]) -> (Versions, Versions) {
    let mut servers = Versions::new();
    let mut clients = Versions::new();
    for member in members {
        let of_role = if is_server(member) { &mut servers } else { &mut clients };
        *of_role.entry(version(member).to_owned()).or_default() += 1;
    }
    (servers, clients)
}

pub(crate) fn is_server(member: &AgentMember) -> bool {
    ServerTags::parse(&member.tags).is_some()
}

pub(crate) fn version(member: &AgentMember) -> &str {
    member.tags.get("build").and_then(|build| build.split(':').next()).unwrap_or("an unknown version")
}

/// The major and the minor number.
pub(crate) fn release(version: &str) -> Option<(u32, u32)> {
    let mut numbers = version.split('.').map(|number| number.parse().ok());
    numbers.next()?.zip(numbers.next()?)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn members_show_enterprise_features_and_old_versions() {
        for (tags, expected) in [
            (json!({"build": "1.21.4:abc", "segment": "", "ap": "default"}), None),
            (json!({"build": "2.1.0+ent:abc"}), None),
            (json!({"build": "1.7.14:abc"}), Some((Warning, "old-version"))),
            (json!({"segment": "dmz"}), Some((Blocker, "enterprise"))),
            (json!({"nonvoter": "1"}), Some((Blocker, "enterprise"))),
        ] {
            let member = json!({
                "Name": "a", "Addr": "", "Port": 1, "Tags": tags, "Status": 1, "ProtocolMin": 1, "ProtocolMax": 5,
                "ProtocolCur": 2, "DelegateMin": 2, "DelegateMax": 5, "DelegateCur": 4,
            });
            let found = of_members(&[serde_json::from_value(member).unwrap()]);
            assert_eq!(found.first().map(|it| (it.level, it.id)), expected, "{tags}");
        }
    }
}

//! Judges the features that a cluster uses, its members, and the configuration of its servers.

use shared_api::agent::AgentMember;
use shared_api::sandbox::{Feature, Inventory, Review};
use shared_events::consul_server::ServerTags;

use crate::outcome::Level::{Blocker, Warning};
use crate::outcome::{Finding, Versions};
use crate::settings::AgentSelf;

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

/// Reports the agents without ACLs in a cluster that has some. No API tells whether `enabled = false` is written, so
/// this is only a warning.
pub(crate) fn of_acls(inventory: &Inventory, members: &[AgentMember]) -> Vec<Finding> {
    let is_off = |member: &&AgentMember| member.tags.get("acls").is_some_and(|mode| mode == "0");
    let is_enforced = members.iter().any(|member| is_server(member) && !is_off(&member));
    let finding = |member: &AgentMember| {
        let evidence = match is_server(member) {
            true if inventory.has_acls => "the snapshot has ACLs, so this server would not start without acl.enabled",
            false if is_enforced => "the servers have ACLs, so this client would enforce them without acl.enabled",
            _ => return None,
        };
        Some(Finding::new(Warning, "acls-unset", &member.name, evidence, "write acl.enabled, as true or false"))
    };
    members.iter().filter(is_off).filter_map(finding).collect()
}

/// Warns of a server that denies by default, but has ACLs off. Only its files show whether it would start.
pub(crate) fn of_idle_policy(server: &AgentSelf) -> Option<Finding> {
    let evidence = "acl.default_policy is deny, but ACLs are off, so this server would not start without acl.enabled";
    let fix = "add acl { enabled = true }, or acl { enabled = false } to run without ACLs";
    let is_idle = server.denies_by_default() && !server.has_acls();
    is_idle.then(|| Finding::new(Warning, "acls-unset", server.node(), evidence, fix))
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
    fn agents_without_acls_are_named_if_the_cluster_has_some() {
        let member = |role: &str, acls: &str| {
            let tags = [("role", role), ("acls", acls), ("port", "8300"), ("vsn", "2"), ("build", "1.8.7:")];
            let tags = tags.map(|(tag, value)| (tag.to_owned(), value.to_owned())).into();
            AgentMember { name: role.to_owned(), tags, ..AgentMember::default() }
        };
        for (has_acls, server, client, expected) in [
            (false, "0", "0", None),
            (true, "1", "1", None),
            (true, "0", "0", Some("this server")),
            (true, "1", "0", Some("this client")),
        ] {
            let inventory = Inventory { has_acls, ..Inventory::default() };
            let found = of_acls(&inventory, &[member("consul", server), member("node", client)]);
            assert_eq!(found.len(), usize::from(expected.is_some()), "{found:?}");
            assert!(found.iter().zip(expected).all(|(finding, text)| finding.evidence.contains(text)), "{found:?}");
        }
    }

    #[test]
    fn a_server_that_denies_by_default_without_acls_is_named() {
        for (is_enabled, policy, is_named) in [(false, "deny", true), (true, "deny", false), (false, "allow", false)] {
            let server = AgentSelf(json!({"DebugConfig": {"ACLsEnabled": is_enabled, "ACLDefaultPolicy": policy}}));
            assert_eq!(of_idle_policy(&server).is_some(), is_named, "{is_enabled} {policy}");
        }
    }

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

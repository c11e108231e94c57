//! Consul's hashes of tokens, policies and roles: BLAKE2b with 256 bits over their contents, in base64. Clients compare
//! them.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use blake2::Blake2b;
use blake2::digest::Digest;
use blake2::digest::consts::U32;

use super::acl::{AclGrants, AclPolicyFields, AclRoleFields, AclTokenFields};

type Hasher = Blake2b<U32>;

fn to_base64(hasher: Hasher) -> String {
    STANDARD.encode(hasher.finalize())
}

impl AclPolicyFields {
    pub(super) fn hash(&self) -> String {
        let mut hasher = Hasher::new();
        [&self.name, &self.description, &self.rules].into_iter().for_each(|text| hasher.update(text));
        self.datacenters.iter().for_each(|datacenter| hasher.update(datacenter));
        to_base64(hasher)
    }
}

impl AclRoleFields {
    pub(super) fn hash(&self) -> String {
        let mut hasher = Hasher::new();
        hasher.update(&self.name);
        hasher.update(&self.description);
        self.grants.policies.iter().for_each(|id| hasher.update(id.to_string()));
        self.grants.add_identities(&mut hasher);
        to_base64(hasher)
    }
}

impl AclTokenFields {
    pub(super) fn hash(&self) -> String {
        let mut hasher = Hasher::new();
        hasher.update(&self.name);
        hasher.update(&self.description);
        hasher.update(if self.is_local { "local" } else { "global" });
        self.grants.policies.iter().chain(&self.roles).for_each(|id| hasher.update(id.to_string()));
        self.grants.add_identities(&mut hasher);
        to_base64(hasher)
    }
}

impl AclGrants {
    fn add_identities(&self, hasher: &mut Hasher) {
        for identity in &self.service_identities {
            hasher.update(&identity.service);
            identity.datacenters.iter().for_each(|datacenter| hasher.update(datacenter));
        }
        for identity in &self.node_identities {
            hasher.update(&identity.node);
            hasher.update(&identity.datacenter);
        }
        for policy in &self.templated_policies {
            [&policy.template_id, &policy.template_name, policy.name()]
                .into_iter()
                .for_each(|text| hasher.update(text));
            policy.datacenters.iter().for_each(|datacenter| hasher.update(datacenter));
        }
    }
}

#[cfg(test)]
mod tests {
    use shared_api::acl::{NodeIdentity, ServiceIdentity};
    use uuid::Uuid;

    use super::*;

    /// The expected values are those of Consul 1.8.7.
    #[test]
    fn hashes_are_consuls() {
        let text = |text: &str| text.to_owned();
        let id = |text: &str| Uuid::try_parse(text).expect("a UUID");
        let policy = AclPolicyFields {
            name: text("web"),
            rules: text(r#"service "web" { policy = "write" }"#),
            datacenters: vec![text("dc1"), text("dc2")],
            ..AclPolicyFields::default()
        };
        assert_eq!(policy.hash(), "vFu9wxaZd6E3DwebqzpfVVgzDiHZ9EabEw1slxDteBc=");
        let service = |name: &str, datacenters: &[&str]| ServiceIdentity {
            service: text(name),
            datacenters: datacenters.iter().copied().map(text).collect(),
        };
        let node = |name: &str| NodeIdentity { node: text(name), datacenter: text("dc1") };
        let reader = id("b4fd8956-62b2-50ae-933d-531b11ff67ec");
        let grants = AclGrants {
            policies: vec![reader, id("ead26b72-d561-cdcf-128e-4f37a021aa92")],
            service_identities: vec![service("aa", &[]), service("db", &["a", "b", "c"])],
            node_identities: vec![node("m"), node("n")],
            templated_policies: Vec::new(),
        };
        let token = AclTokenFields { description: text("t"), grants, ..AclTokenFields::default() };
        assert_eq!(token.hash(), "GqG6QbqLJZzPg8tTPFNFBpWnDB/l6HnsBJHyCEAY6EY=");
        let grants = AclGrants {
            policies: vec![reader],
            service_identities: vec![service("db", &[])],
            node_identities: vec![node("n")],
            templated_policies: Vec::new(),
        };
        let role = AclRoleFields { name: text("ops"), grants, ..AclRoleFields::default() };
        assert_eq!(role.hash(), "zsqB5S16a1ual+M66W/0075B7TbOczHl+L9Wa63TG7c=");
    }
}

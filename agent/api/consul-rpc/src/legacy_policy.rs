//! `ACL.GetPolicy`: a token's rules in the format of before Consul 1.4. A Consul client asks for them in its first
//! seconds, until it notices that the servers support current tokens. If the call fails, the client applies only its
//! default policy.

use agent_rpc::msgpack::StructWriter;
use agent_store::command::Secret;
use serde::Deserialize;
use serde_json::{Map, Value, json};
use shared_acl::{Authorizer, Resource, Scope};

use super::Context;
use crate::incoming::{Answered, Incoming};

/// How long the client remembers the answer, in nanoseconds.
const TTL_NS: u64 = 1_000_000_000;
/// The legacy policy format for each kind of resource: the field that lists its rules, and the field of such a rule
/// that holds the name prefix.
const FIELDS: [(Resource, &str, &str); 7] = [
    (Resource::Agent, "Agents", "Node"),
    (Resource::Event, "Events", "Event"),
    (Resource::Key, "Keys", "Prefix"),
    (Resource::Node, "Nodes", "Name"),
    (Resource::Query, "PreparedQueries", "Prefix"),
    (Resource::Service, "Services", "Name"),
    (Resource::Session, "Sessions", "Node"),
];

#[derive(Default, Deserialize)]
#[serde(default)]
struct Request {
    #[serde(rename = "ACL")]
    secret: Secret,
}

pub(super) async fn get_policy(context: &Context, mut incoming: Incoming) -> Answered {
    let Request { secret } = incoming.take_arguments()?;
    let token = context.backend.with_sent_token(secret.as_str()).authorizer().await?;
    let parent = if context.backend.denies_by_default() { "deny" } else { "allow" };
    Ok(StructWriter::default().field("Parent", parent).field("Policy", &policy(&token)).field("TTL", &TTL_NS).finish())
}

fn policy(token: &Authorizer) -> Map<String, Value> {
    let named = FIELDS.map(|(resource, field, prefix_field)| {
        let rules = token.as_prefixes(resource).into_iter();
        (field, rules.map(|(prefix, access)| json!({prefix_field: prefix, "Policy": access.name()})).collect())
    });
    let scopes = [(Scope::Acl, "ACL"), (Scope::Keyring, "Keyring"), (Scope::Operator, "Operator")]
        .map(|(scope, field)| (field, json!(token.rule_of(scope).map_or("", |access| access.name()))));
    named.into_iter().chain(scopes).map(|(field, value)| (field.to_owned(), value)).collect()
}

#[cfg(test)]
mod tests {
    use shared_acl::{DefaultPolicy, Rules};

    use super::*;

    #[test]
    fn every_rule_becomes_one_for_a_prefix() {
        let rules = r#"service "web" { policy = "write" } service_prefix "" { policy = "read" } operator = "read"
            key "a" { policy = "write" } key_prefix "a" { policy = "deny" }"#;
        let policy = policy(&Authorizer::new([&Rules::parse(rules).expect("rules")], DefaultPolicy::Deny));
        assert_eq!(policy["Services"], json!([{"Name": "", "Policy": "read"}, {"Name": "web", "Policy": "write"}]));
        assert_eq!(policy["Keys"], json!([{"Prefix": "a", "Policy": "deny"}]));
        assert_eq!([&policy["Nodes"], &policy["Operator"], &policy["ACL"]], [&json!([]), &json!("read"), &json!("")]);
    }
}

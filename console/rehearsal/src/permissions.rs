//! Chooses the permissions to ask about for a token: those at the names in its rules, and just beyond these.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::diff::Shape;
use crate::outcome::Topic;
use crate::query::{Method, Query, items, text};
use crate::sampling::spread;

const RESOURCES: [&str; 7] = ["agent", "event", "key", "node", "query", "service", "session"];
const SCOPES: [&str; 3] = ["acl", "keyring", "operator"];
/// The most permissions that Consul checks in one request.
const PER_REQUEST_MAX: usize = 64;
const NAMES_MAX: usize = 128;

/// A text that summarises what a token links to. It is equal for tokens with the same permissions.
pub(crate) fn grants(token: &Value) -> String {
    ["Policies", "Roles", "ServiceIdentities", "NodeIdentities", "TemplatedPolicies"]
        .map(|it| token[it].to_string())
        .concat()
}

/// The queries that ask for the permissions of a token. `records` are the token, its roles and its policies.
pub(crate) fn queries(records: &[Value]) -> Vec<Query> {
    let mut names = BTreeSet::new();
    for record in records {
        names.extend(names_in_rules(text(&record["Rules"])));
        names.extend(items(&record["ServiceIdentities"]).iter().map(|it| ("service", text(&it["ServiceName"]))));
        names.extend(items(&record["NodeIdentities"]).iter().map(|it| ("node", text(&it["NodeName"]))));
        for policy in items(&record["TemplatedPolicies"]) {
            names.extend(["service", "node"].map(|resource| (resource, text(&policy["TemplateVariables"]["name"]))));
        }
    }
    let names = Vec::from_iter(names);
    let mut segments = BTreeSet::from(SCOPES.map(|scope| (scope, String::new())));
    for (resource, name) in spread(&names, NAMES_MAX).chain(&RESOURCES.map(|resource| (resource, ""))) {
        // An empty name is not asked about. Consul: in some releases it stands for any name.
        segments.extend((!name.is_empty()).then(|| (*resource, (*name).to_owned())));
        segments.insert((resource, format!("{name}x")));
    }
    let both =
        |(resource, name)| ["read", "write"].map(|it| json!({"Resource": resource, "Segment": name, "Access": it}));
    let permissions: Vec<Value> = segments.into_iter().flat_map(both).collect();
    let query =
        Query::get(Topic::Permissions, "internal/acl/authorize", Shape::List(&["Resource", "Access", "Segment"]));
    let request = |chunk| Query { method: Method::Post(json!(chunk).to_string()), ..query.clone() };
    permissions.chunks(PER_REQUEST_MAX).map(request).collect()
}

/// Finds the resource names in ACL rules, in HCL and in JSON: each quoted text counts as a name of the resource that
/// precedes it. Quorate's parser is not used, because the rehearsal tests how it reads the rules. A superfluous name
/// does no harm.
fn names_in_rules(rules: &str) -> Vec<(&'static str, &str)> {
    let resource_named = |word: &str| RESOURCES.into_iter().find(|it| *it == word.trim_end_matches("_prefix"));
    let mut names = Vec::new();
    let mut resource = None;
    for (at, part) in rules.split('"').enumerate() {
        if at % 2 == 0 {
            resource = part.split_whitespace().rev().find_map(resource_named).or(resource);
        } else if let Some(named) = resource_named(part) {
            resource = Some(named);
        } else if !matches!(part, "policy" | "read" | "write" | "list" | "deny") {
            names.extend(resource.map(|resource| (resource, part)));
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_found_in_both_notations() {
        for rules in [
            r#"acl = "read" key_prefix "app/" { policy = "write" } service "web" { policy = "deny" }"#,
            r#"{"key_prefix": {"app/": {"policy": "write"}}, "service": {"web": {"policy": "deny"}}}"#,
        ] {
            assert_eq!(names_in_rules(rules), [("key", "app/"), ("service", "web")]);
        }
    }
}

//! The rules of a policy, in Consul's HCL or as the same JSON.

use serde::de::{Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value};

use super::{Access, Resource, Scope};

/// Rules of which the service mesh or Consul Enterprise alone make use. They are valid and have no effect.
const WITHOUT_EFFECT: &[&str] = &["mesh", "peering", "namespace", "namespace_prefix", "partition", "partition_prefix"];

/// The rules of one policy or identity.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rules {
    pub(super) named: Vec<NamedRule>,
    pub(super) scopes: Vec<(Scope, Access)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct NamedRule {
    pub(super) resource: Resource,
    pub(super) name: String,
    pub(super) is_prefix: bool,
    pub(super) access: Access,
}

/// Why a text is no rules. The beginnings of the texts are Consul's.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum RulesError {
    #[error("Failed to parse ACL rules: {0}")]
    Syntax(String),
    /// Consul accepts these in silence.
    #[error("Failed to parse ACL rules: there is no rule {0:?}")]
    UnknownRule(String),
    #[error("Invalid {resource} policy: {policy:?} of {resource} {name:?}")]
    InvalidNamed { resource: &'static str, name: String, policy: String },
    #[error("Invalid {0} policy: {1:?}")]
    InvalidScope(&'static str, String),
}

impl Rules {
    /// Parses the rules of a new policy.
    pub fn parse(text: &str) -> Result<Self, RulesError> {
        Self::parse_with(text, Err)
    }

    /// Parses the rules of a stored policy. Consul stores rules of unknown kinds, and ignores them.
    pub fn parse_stored(text: &str) -> Result<Self, RulesError> {
        Self::parse_with(text, |_| Ok(()))
    }

    fn parse_with(text: &str, on_unknown: fn(RulesError) -> Result<(), RulesError>) -> Result<Self, RulesError> {
        let object = match text.trim_start_matches('\u{feff}').trim_start().starts_with('{') {
            true => parse_json(text.trim_start_matches('\u{feff}')),
            false => crate::hcl::parse(text).map_err(|error| error.to_string()),
        };
        let object: Map<String, Value> = object.map_err(RulesError::Syntax)?;
        let mut rules = Self::default();
        for (kind, value) in &object {
            // Consul: the case of keywords does not matter.
            match rules.add(&kind.to_ascii_lowercase(), value) {
                Err(unknown @ RulesError::UnknownRule(_)) => on_unknown(unknown)?,
                added => added?,
            }
        }
        Ok(rules)
    }

    /// The rules of a service identity.
    pub fn of_service(name: &str) -> Self {
        let write = |name: String| NamedRule::new(Resource::Service, &name, false, Access::Write);
        let named = vec![
            write(name.to_owned()),
            write(format!("{name}-sidecar-proxy")),
            NamedRule::new(Resource::Service, "", true, Access::Read),
            NamedRule::new(Resource::Node, "", true, Access::Read),
        ];
        Self { named, scopes: Vec::new() }
    }

    /// The rules of a node identity.
    pub fn of_node(name: &str) -> Self {
        let named = vec![
            NamedRule::new(Resource::Node, name, false, Access::Write),
            NamedRule::new(Resource::Service, "", true, Access::Read),
        ];
        Self { named, scopes: Vec::new() }
    }

    /// The rules of the token that only the agent of this node knows.
    pub fn of_agent(node: &str) -> Self {
        let named = vec![
            NamedRule::new(Resource::Agent, node, false, Access::Write),
            NamedRule::new(Resource::Node, "", true, Access::Read),
        ];
        Self { named, scopes: Vec::new() }
    }

    fn add(&mut self, kind: &str, value: &Value) -> Result<(), RulesError> {
        if let Some(scope) = Scope::named(kind) {
            let text = value.as_str().unwrap_or_default();
            return match Access::of(text) {
                Some(access) if access != Access::List => {
                    self.scopes.push((scope, access));
                    Ok(())
                }
                None if value.as_str() == Some("") => Ok(()),
                _ => Err(RulesError::InvalidScope(scope.name(), text.to_owned())),
            };
        }
        let (name, is_prefix) = kind.strip_suffix("_prefix").map_or((kind, false), |name| (name, true));
        match Resource::named(name) {
            Some(resource) => self.add_named(resource, is_prefix, value),
            None if WITHOUT_EFFECT.contains(&kind) => Ok(()),
            None => Err(RulesError::UnknownRule(kind.to_owned())),
        }
    }

    /// Adds blocks such as `{"web": {"policy": "read"}}`, one or a list of them.
    fn add_named(&mut self, resource: Resource, is_prefix: bool, blocks: &Value) -> Result<(), RulesError> {
        for block in one_or_many(blocks) {
            let Some(block) = block.as_object() else {
                let text = format!("{:?} needs a name and a block with its policy", resource.name());
                return Err(RulesError::Syntax(text));
            };
            for (name, bodies) in block {
                for body in one_or_many(bodies) {
                    let mut fields = body.as_object().into_iter().flatten();
                    let policy = fields.rfind(|(name, _)| name.eq_ignore_ascii_case("policy"));
                    let policy = policy.and_then(|(_, policy)| policy.as_str()).unwrap_or_default();
                    let is_known = |access: &Access| *access != Access::List || resource == Resource::Key;
                    let Some(access) = Access::of(policy).filter(is_known) else {
                        let (name, policy) = (name.clone(), policy.to_owned());
                        return Err(RulesError::InvalidNamed { resource: resource.name(), name, policy });
                    };
                    self.named.push(NamedRule::new(resource, name, is_prefix, access));
                }
            }
        }
        Ok(())
    }
}

impl NamedRule {
    fn new(resource: Resource, name: &str, is_prefix: bool, access: Access) -> Self {
        Self { resource, name: name.to_owned(), is_prefix, access }
    }
}

fn one_or_many(value: &Value) -> &[Value] {
    value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice)
}

/// Parses a JSON object. Blocks with the same name become a list, as in HCL: a lost one may have denied something.
pub(super) fn parse_json(text: &str) -> Result<Map<String, Value>, String> {
    match serde_json::from_str::<AllBlocks>(text).map_err(|error| error.to_string())?.0 {
        Value::Object(object) => Ok(object),
        _ => Err("expected an object".to_owned()),
    }
}

/// A JSON value that keeps the blocks of a repeated name.
struct AllBlocks(Value);

impl<'de> Deserialize<'de> for AllBlocks {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(AllBlocksVisitor).map(Self)
    }
}

struct AllBlocksVisitor;

impl<'de> Visitor<'de> for AllBlocksVisitor {
    type Value = Value;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("rules")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_u64<E>(self, value: u64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_f64<E>(self, value: f64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_str<E>(self, value: &str) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Value, A::Error> {
        let mut list = Vec::new();
        while let Some(AllBlocks(item)) = items.next_element()? {
            list.push(item);
        }
        Ok(Value::Array(list))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Value, A::Error> {
        let into_list = |value| match value {
            Value::Array(list) => list,
            one => vec![one],
        };
        let mut object = Map::new();
        while let Some((name, AllBlocks(mut value))) = entries.next_entry::<String, AllBlocks>()? {
            if let Some(before) = object.get_mut(&name).filter(|before| before.is_object() || before.is_array()) {
                let mut all = into_list(before.take());
                all.extend(into_list(value));
                value = Value::Array(all);
            }
            object.insert(name, value);
        }
        Ok(Value::Object(object))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(text: &str, expected: &[(&str, &str, Access)]) {
        let rules = Rules::parse(text).unwrap_or_else(|error| panic!("{text}: {error}"));
        let named = rules.named.iter().map(|rule| {
            let kind = format!("{}{}", rule.resource.name(), if rule.is_prefix { "_prefix" } else { "" });
            (kind, rule.name.clone(), rule.access)
        });
        let scopes = rules.scopes.iter().map(|(scope, access)| (scope.name().to_owned(), String::new(), *access));
        let found: Vec<_> = named.chain(scopes).collect();
        let expected: Vec<_> =
            expected.iter().map(|(kind, name, access)| ((*kind).to_owned(), (*name).to_owned(), *access)).collect();
        assert_eq!(found, expected, "{text}");
    }

    #[track_caller]
    fn refused(text: &str, expected: &str) {
        assert_eq!(Rules::parse(text).map_err(|error| error.to_string()), Err(expected.to_owned()), "{text}");
    }

    #[test]
    fn hcl_and_json_give_the_same_rules() {
        check("", &[]);
        let expected = [
            ("key_prefix", "a/", Access::Read),
            ("key_prefix", "b/", Access::List),
            ("service", "web", Access::Write),
            ("operator", "", Access::Read),
        ];
        check(
            "key_prefix \"a/\" { policy = \"read\" }\nkey_prefix \"b/\" { policy = \"list\" }\n\
             service \"web\" { policy = \"write\" intentions = \"read\" }\noperator = \"read\"",
            &expected,
        );
        check(
            r#" {"key_prefix": {"a/": {"policy": "read"}, "b/": {"policy": "list"}},
                "service": [{"web": [{"policy": "write"}]}], "operator": "read"}"#,
            &expected,
        );
        check("mesh = \"write\"", &[]);
    }

    #[test]
    fn a_repeated_name_in_json_loses_no_rule() {
        check(
            r#"{"key_prefix": {"a": {"policy": "deny"}}, "key_prefix": {"": {"policy": "write"}}}"#,
            &[("key_prefix", "a", Access::Deny), ("key_prefix", "", Access::Write)],
        );
        check(
            r#"{"key": {"a": {"policy": "deny"}, "a": {"policy": "write"}}}"#,
            &[("key", "a", Access::Deny), ("key", "a", Access::Write)],
        );
    }

    #[test]
    fn a_stored_policy_keeps_its_rights_beside_a_rule_of_an_unknown_kind() {
        let known = r#"key "a" { policy = "read" }"#;
        assert_eq!(Rules::parse_stored(&format!(r#"keys "b" {{ policy = "write" }} {known}"#)), Rules::parse(known));
    }

    #[test]
    fn the_case_of_keywords_does_not_matter() {
        check(r#"Key "A" { Policy = "WRITE" }"#, &[("key", "A", Access::Write)]);
    }

    #[test]
    fn invalid_rules_are_refused_by_cause() {
        refused(r#"key "a" { policy = "maybe" }"#, r#"Invalid key policy: "maybe" of key "a""#);
        refused(r#"node "a" { policy = "list" }"#, r#"Invalid node policy: "list" of node "a""#);
        refused(r#"operator = "maybe""#, r#"Invalid operator policy: "maybe""#);
        refused(r#"nonsense "a" { policy = "read" }"#, r#"Failed to parse ACL rules: there is no rule "nonsense""#);
        refused(r#"key = "read""#, r#"Failed to parse ACL rules: "key" needs a name and a block with its policy"#);
        for text in ["key \"a\" {", "{\"key\": ", "{} {}"] {
            assert!(matches!(Rules::parse(text), Err(RulesError::Syntax(_))), "{text}");
        }
    }
}

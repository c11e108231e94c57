//! The rules of a policy, in Consul's HCL or as the same JSON.

use serde::de::{DeserializeSeed, Deserializer, Error as _, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value};

use super::{Access, Resource, Scope};

/// Rules of which the service mesh or Consul Enterprise alone make use. They are valid and have no effect.
const WITHOUT_EFFECT: &[&str] = &[
    "mesh",
    "peering",
    "identity",
    "identity_prefix",
    "namespace",
    "namespace_prefix",
    "partition",
    "partition_prefix",
];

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

/// Why a text is neither HCL nor a JSON object.
#[derive(Debug, thiserror::Error)]
pub enum SyntaxError {
    #[error(transparent)]
    Hcl(#[from] shared_hcl::SyntaxError),
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error("expected an object")]
    NotObject,
}

/// Why a text is not valid as ACL rules. Each message begins with Consul's wording.
#[derive(Debug, thiserror::Error)]
pub enum RulesError {
    #[error("Failed to parse ACL rules: {0}")]
    Syntax(SyntaxError),
    #[error("Failed to parse ACL rules: {0:?} needs a name and a block with its policy")]
    WithoutBlock(&'static str),
    /// A rule of an unknown kind. Consul accepts such a rule silently.
    #[error("Failed to parse ACL rules: there is no rule {0:?}")]
    UnknownRule(String),
    #[error("Failed to parse ACL rules: the policy of {0:?} was already set: remove one")]
    TwoPolicies(String),
    #[error("Invalid {resource} policy: {policy:?} of {resource} {name:?}")]
    InvalidNamed { resource: &'static str, name: String, policy: String },
    #[error("Invalid {0} policy: {1:?}")]
    InvalidScope(&'static str, String),
}

impl Rules {
    /// Parses the rules of a new policy.
    pub fn parse(text: &str) -> Result<Self, RulesError> {
        Self::parse_with(text, false)
    }

    /// Parses the rules of a stored policy as Consul does: it stores rules of unknown kinds and ignores them, and
    /// tolerates mistakes in JSON.
    pub fn parse_stored(text: &str) -> Result<Self, RulesError> {
        Self::parse_with(text, true)
    }

    fn parse_with(text: &str, is_stored: bool) -> Result<Self, RulesError> {
        // Stored rules may begin with the byte-order mark of the file that they came from.
        let json = text.trim_start_matches('\u{feff}');
        let is_json = json.trim_start().starts_with('{');
        let object = if is_json && is_stored {
            parse_json(json).or_else(|error| shared_hcl::parse_json(json).map_err(|_| error))
        } else if is_json {
            AllBlocks { refuses_replacement: true }.parse(json)
        } else if is_stored {
            shared_hcl::parse(without_last_name(text)).map_err(SyntaxError::Hcl)
        } else {
            shared_hcl::parse_unambiguous(text).map_err(SyntaxError::Hcl)
        };
        let object: Map<String, Value> = object.map_err(RulesError::Syntax)?;
        let mut rules = Self::default();
        for (kind, value) in &object {
            // Consul: the case of keywords does not matter.
            match rules.add(&kind.to_ascii_lowercase(), value, is_stored) {
                Err(RulesError::UnknownRule(_)) if is_stored => {}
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

    fn add(&mut self, kind: &str, value: &Value, is_stored: bool) -> Result<(), RulesError> {
        if let Some(scope) = Scope::named(kind) {
            let text = value.as_str().unwrap_or_default();
            return match Access::of(text) {
                Some(access) if access != Access::List => {
                    // The parsers do not notice a keyword that is repeated in another letter case, so that conflict is
                    // checked here.
                    if !is_stored && self.scopes.iter().any(|before| before.0 == scope && before.1 != access) {
                        return Err(RulesError::TwoPolicies(scope.name().to_owned()));
                    }
                    self.scopes.push((scope, access));
                    Ok(())
                }
                None if value == "" || value.is_null() => Ok(()),
                _ => Err(RulesError::InvalidScope(scope.name(), text.to_owned())),
            };
        }
        let (name, is_prefix) = kind.strip_suffix("_prefix").map_or((kind, false), |name| (name, true));
        match Resource::named(name) {
            Some(resource) => {
                // Consul stores `key { policy = "read" }`, without a name.
                let mut blocks = one_or_many(value).iter().filter(|block| !(is_stored && block["policy"].is_string()));
                blocks.try_for_each(|block| self.add_named(resource, is_prefix, block, is_stored))
            }
            None if WITHOUT_EFFECT.contains(&kind) => Ok(()),
            None => Err(RulesError::UnknownRule(kind.to_owned())),
        }
    }

    /// Adds a block such as `{"web": {"policy": "read"}}`.
    fn add_named(
        &mut self,
        resource: Resource,
        is_prefix: bool,
        block: &Value,
        is_stored: bool,
    ) -> Result<(), RulesError> {
        let block = block.as_object().ok_or(RulesError::WithoutBlock(resource.name()))?;
        for (name, bodies) in block {
            for body in one_or_many(bodies) {
                let mut fields = body.as_object().into_iter().flatten();
                let policy = fields.rfind(|(name, _)| name.eq_ignore_ascii_case("policy"));
                let policy = policy.and_then(|(_, policy)| policy.as_str()).unwrap_or_default();
                let contradicts =
                    |(key, other): (&String, &Value)| key.eq_ignore_ascii_case("policy") && other != policy;
                if !is_stored && fields.any(contradicts) {
                    return Err(RulesError::TwoPolicies(name.clone()));
                }
                let is_known = |access: &Access| *access != Access::List || resource == Resource::Key;
                let Some(access) = Access::of(policy).filter(is_known) else {
                    let name = name.clone();
                    let policy = policy.to_owned();
                    return Err(RulesError::InvalidNamed { resource: resource.name(), name, policy });
                };
                self.named.push(NamedRule::new(resource, name, is_prefix, access));
            }
        }
        Ok(())
    }
}

impl NamedRule {
    pub(super) fn new(resource: Resource, name: &str, is_prefix: bool, access: Access) -> Self {
        Self { resource, name: name.to_owned(), is_prefix, access }
    }
}

/// Removes a dangling `name =` from the end of the rules, which Consul ignores.
fn without_last_name(text: &str) -> &str {
    let before = text.trim_end().strip_suffix('=').map(str::trim_end);
    before.map_or(text, |before| before.trim_end_matches(|c: char| c.is_alphanumeric() || c == '_'))
}

pub(super) fn one_or_many(value: &Value) -> &[Value] {
    value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice)
}

/// Parses a JSON object. Blocks with the same name become a list, as in HCL: a lost one may have denied something.
pub(super) fn parse_json(text: &str) -> Result<Map<String, Value>, SyntaxError> {
    AllBlocks { refuses_replacement: false }.parse(text)
}

/// Reads a JSON value, and keeps the blocks of a repeated name.
#[derive(Clone, Copy)]
struct AllBlocks {
    /// Whether it is an error if a name occurs twice, and its later value would replace a different string.
    refuses_replacement: bool,
}

impl AllBlocks {
    fn parse(self, text: &str) -> Result<Map<String, Value>, SyntaxError> {
        let mut input = serde_json::Deserializer::from_str(text);
        let value = self.deserialize(&mut input)?;
        input.end()?;
        match value {
            Value::Object(object) => Ok(object),
            _ => Err(SyntaxError::NotObject),
        }
    }
}

impl<'de> DeserializeSeed<'de> for AllBlocks {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for AllBlocks {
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
        while let Some(item) = items.next_element_seed(self)? {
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
        while let Some(name) = entries.next_key::<String>()? {
            let mut value = entries.next_value_seed(self)?;
            let is_replaced = |before: &Value| before.is_string() && *before != value;
            if self.refuses_replacement && object.get(&name).is_some_and(is_replaced) {
                return Err(A::Error::custom(format!("The argument {name:?} was already set: remove one")));
            }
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
        check(r#"identity "a" { policy = "write" } identity_prefix "" { policy = "read" }"#, &[]);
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
    fn a_stored_policy_keeps_its_permissions_beside_a_rule_of_an_unknown_kind() {
        let known = r#"key "a" { policy = "read" }"#;
        let stored = Rules::parse_stored(&format!(r#"keys "b" {{ policy = "write" }} {known}"#));
        assert_eq!(stored.expect("read"), Rules::parse(known).expect("valid"));
    }

    #[test]
    fn a_stored_policy_is_read_as_leniently_as_by_consul() {
        let expected = Rules::parse(r#"key_prefix "" { policy = "write" }"#).expect("valid");
        for text in [
            r#"{"key_prefix":{"":{"policy":"write"},},}"#,
            r#"{"key_prefix":{"":{"policy":"write""#,
            r#"{"key_prefix":{"":{"policy":"write"}}, "acl":null}}"#,
            r#"key_prefix "" { policy = "write" } key ="#,
            r#"key_prefix { policy = "read" } key_prefix "" { policy = "write" }"#,
            // Consul ignores the rest after a missing comma.
            r#"{"key_prefix":{"":{"policy":"write"}} "operator":"write"}"#,
        ] {
            assert_eq!(Rules::parse_stored(text).expect(text), expected, "{text}");
            assert!(Rules::parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_second_value_cannot_hide_a_denial_in_a_new_policy_and_counts_in_a_stored_one() {
        let expected = Rules::parse(r#"key "a" { policy = "write" policy = "write" } acl = "write""#).expect("valid");
        for text in [
            r#"key "a" { policy = "deny" policy = "write" } acl = "write""#,
            r#"key "a" { policy = "deny" Policy = "write" } acl = "write""#,
            r#"key "a" { policy = "write" } acl = "deny" acl = "write""#,
            r#"{"key": {"a": {"policy": "deny", "policy": "write"}}, "key": [], "acl": "write"}"#,
        ] {
            assert!(Rules::parse(text).expect_err(text).to_string().contains("was already set"), "{text}");
            assert_eq!(Rules::parse_stored(text).expect(text), expected, "{text}");
        }
    }

    #[test]
    fn a_keyword_in_another_case_cannot_give_a_new_rule_a_second_value() {
        for text in [r#"acl = "read" ACL = "write""#, r#"{"operator": "read", "Operator": "write"}"#] {
            assert!(Rules::parse(text).expect_err(text).to_string().contains("was already set"), "{text}");
            Rules::parse_stored(text).expect(text);
        }
        Rules::parse(r#"acl = "read" ACL = "read" operator = "write""#).expect("one value for each");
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

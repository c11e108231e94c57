//! Translates ACL rules from the syntax of Consul before 1.4, in which every name was a prefix.

use serde_json::{Map, Value};

use super::rules::{one_or_many, parse_json};
use super::{Resource, SyntaxError};

/// Returns the rules in the present syntax. Comments are dropped.
pub fn translate(text: &str) -> Result<String, SyntaxError> {
    let rules: Map<String, Value> =
        if text.trim_start().starts_with('{') { parse_json(text)? } else { shared_hcl::parse(text)? };
    let mut blocks = Vec::new();
    for (kind, value) in &rules {
        if let Some(access) = value.as_str() {
            blocks.push(format!("{kind} = {}", quoted(access)));
            continue;
        }
        let suffix = if Resource::ALL.iter().any(|resource| resource.name() == kind) { "_prefix" } else { "" };
        for (name, body) in one_or_many(value).iter().filter_map(Value::as_object).flatten() {
            for settings in one_or_many(body).iter().filter_map(Value::as_object) {
                let line = |(name, value): (&String, &Value)| {
                    format!("  {name} = {}\n", value.as_str().map_or_else(|| value.to_string(), quoted))
                };
                let settings: String = settings.iter().map(line).collect();
                blocks.push(format!("{kind}{suffix} {} {{\n{settings}}}", quoted(name)));
            }
        }
    }
    Ok(blocks.join("\n\n"))
}

fn quoted(text: &str) -> String {
    Value::from(text).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Rules;

    #[track_caller]
    fn check(text: &str, expected: &str) {
        assert_eq!(translate(text).expect("translated"), expected, "{text}");
        Rules::parse(expected).expect("valid rules");
    }

    #[test]
    fn names_become_prefixes() {
        check("", "");
        check(r#"key "" { policy = "write" }"#, "key_prefix \"\" {\n  policy = \"write\"\n}");
        check(
            r#"service "a" { policy = "read" } operator="read" key_prefix "b" { policy = "read" }"#,
            "service_prefix \"a\" {\n  policy = \"read\"\n}\n\noperator = \"read\"\n\n\
             key_prefix \"b\" {\n  policy = \"read\"\n}",
        );
        check(r#"{"key": {"a": {"policy": "read"}}}"#, "key_prefix \"a\" {\n  policy = \"read\"\n}");
        assert_eq!(
            translate("x {").expect_err("not closed").to_string(),
            "At 1:5: object expected closing RBRACE got: EOF"
        );
    }
}

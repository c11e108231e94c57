//! Parses a permission that an operator has typed, or has pasted as the error of a refused request.

use super::{Access, Permission, Resource, Scope};

const LACKS: &str = "lacks permission '";

/// How the text of a permission error writes the resource's name between quotes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quoting {
    /// Quorate escapes quotes, backslashes and unprintable characters.
    Escaped,
    /// Consul escapes nothing.
    Verbatim,
}

impl Permission {
    /// Parses `key:write app/db`, the `Display` form of a permission, or an error that contains
    /// `lacks permission 'key:write' on "app/db"`.
    pub fn parse(text: &str) -> Option<Self> {
        Self::parse_with(text, Quoting::Escaped)
    }

    /// Like [`Self::parse`]. `quoting` applies only to the name in a pasted error, and only if either Consul or Quorate
    /// could have written that error.
    pub fn parse_with(text: &str, quoting: Quoting) -> Option<Self> {
        if let Some((permission, rest)) = split_permission(text) {
            return with_name(permission, typed_name(rest));
        }
        if let Some((_, cause)) = text.split_once(LACKS) {
            let (permission, rest) = split_permission(cause)?;
            return with_name(permission, Some(denied_name(rest, quoting)?));
        }
        let mut words = text.match_indices([' ', '\'']).map(|(at, _)| &text[at + 1..]);
        let (permission, rest) = words.find_map(split_permission)?;
        // Consul 1.8: `Missing service:write on web`, which its commands put in parentheses.
        let unquoted = rest.strip_prefix("on ").filter(|name| !name.starts_with('"'));
        with_name(permission, typed_name(unquoted.map_or(rest, |name| name.trim_end_matches(')'))))
    }
}

/// Splits a leading `key:write` from the rest. The permission has no name yet.
fn split_permission(text: &str) -> Option<(Permission, &str)> {
    let (word, rest) = text.split_once([' ', '\'']).unwrap_or((text, ""));
    let (kind, access) = word.split_once(':')?;
    let access = [Access::Read, Access::List, Access::Write].into_iter().find(|it| it.name() == access)?;
    if access == Access::List && kind != "key" {
        return None;
    }
    let permission = match Resource::named(kind) {
        Some(resource) => Permission::Named(resource, String::new(), access),
        None => Permission::Scope(Scope::named(kind)?, access),
    };
    Some((permission, rest.trim()))
}

fn with_name(permission: Permission, name: Option<String>) -> Option<Permission> {
    match permission {
        Permission::Named(resource, _, access) => Some(Permission::Named(resource, name?, access)),
        Permission::Scope(..) => Some(permission),
    }
}

/// Parses the resource name that an operator has typed after the permission. The empty name is typed as `""`.
fn typed_name(text: &str) -> Option<String> {
    if text.starts_with("on \"") {
        return denied_name(text, Quoting::Escaped);
    }
    let quoted = escaped_name(text).filter(|(_, rest)| rest.is_empty());
    let plain = || (!text.is_empty()).then(|| text.trim_matches('"').to_owned());
    quoted.map(|(name, _)| name).or_else(plain)
}

/// The name in the text that follows the permission of an error.
fn denied_name(text: &str, quoting: Quoting) -> Option<String> {
    let after_on = text.strip_prefix("on ");
    let quoted = after_on.unwrap_or(text);
    // A log line or JSON has the whole error in a quoted string.
    let quoted = if quoted.starts_with("\\\"") { unescape(quoted) } else { quoted.to_owned() };
    if !quoted.starts_with('"') {
        // Consul: the error omits an empty name.
        return Some(after_on.unwrap_or_default().to_owned());
    }
    let escaped = escaped_name(&quoted).filter(|(_, rest)| can_follow_name(rest)).map(|(name, _)| name);
    match quoting {
        Quoting::Escaped => escaped.or_else(|| verbatim_name(&quoted)),
        Quoting::Verbatim => verbatim_name(&quoted),
    }
}

/// Returns a leading name and the rest. None unless `{:?}` writes the name in just this way.
fn escaped_name(quoted: &str) -> Option<(String, &str)> {
    let name = unescape(quoted.strip_prefix('"')?);
    let rest = quoted.strip_prefix(&format!("{name:?}"))?;
    Some((name, rest))
}

/// Reads a quoted name whose inner quotes are not escaped. They are assumed to come in pairs; otherwise the last quote
/// ends the name.
fn verbatim_name(quoted: &str) -> Option<String> {
    let text = quoted.strip_prefix('"')?;
    let mut unpaired = text.match_indices('"').map(|(at, _)| at).step_by(2);
    let end = unpaired.find(|at| can_follow_name(&text[at + 1..])).or_else(|| text.rfind('"'))?;
    Some(text[..end].to_owned())
}

fn can_follow_name(rest: &str) -> bool {
    !rest.starts_with(char::is_alphanumeric)
}

/// Decodes up to the first unescaped quote. An unknown escape stays as it is.
fn unescape(mut rest: &str) -> String {
    let mut text = String::new();
    while let Some(next) = rest.chars().next().filter(|next| *next != '"') {
        let (decoded, length) = leading_escape(rest).unwrap_or((next, next.len_utf8()));
        text.push(decoded);
        rest = &rest[length..];
    }
    text
}

/// The character of an escape, and the length of that escape.
fn leading_escape(text: &str) -> Option<(char, usize)> {
    let code = |digits: &str| char::from_u32(u32::from_str_radix(digits, 16).ok()?);
    match text.as_bytes() {
        [b'\\', literal @ (b'"' | b'\\'), ..] => Some((char::from(*literal), 2)),
        [b'\\', b'n', ..] => Some(('\n', 2)),
        [b'\\', b'r', ..] => Some(('\r', 2)),
        [b'\\', b't', ..] => Some(('\t', 2)),
        [b'\\', b'0', ..] => Some(('\0', 2)),
        [b'\\', b'u', b'{', digits @ ..] => {
            let count = digits.iter().take("10ffff}".len()).position(|byte| *byte == b'}')?;
            Some((code(text.get(3..3 + count)?)?, count + 4))
        }
        [b'\\', b'u', ..] => Some((code(text.get(2..6)?)?, 6)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::{Denial, Holder};

    fn key(name: &str) -> Permission {
        Permission::Named(Resource::Key, name.to_owned(), Access::Write)
    }

    #[test]
    fn a_permission_is_typed() {
        for (text, name) in [("app/a b", "app/a b"), (r"c\\d", r"c\\d"), (r#""c\d""#, r"c\d"), ("\"\"", "")] {
            assert_eq!(Permission::parse(&format!("key:write {text}")), Some(key(name)), "{text}");
        }
        assert_eq!(Permission::parse("operator:read"), Some(Permission::Scope(Scope::Operator, Access::Read)));
        for invalid in ["key:eat x", "Permission denied", "operator:list", "service:list web", "key:write"] {
            assert_eq!(Permission::parse(invalid), None, "{invalid}");
        }
    }

    #[test]
    fn an_error_is_read_as_quorate_and_as_consul_write_it() {
        for (end, of_quorate, of_consul) in [
            (r#" on "a b" in partition "x""#, "a b", "a b"),
            (r#" on "c\\d")"#, r"c\d", r"c\\d"),
            (r#" on "c\d""#, r"c\d", r"c\d"),
            (r#" on "c\new""#, "c\new", r"c\new"),
            (r#" on "c\""#, r"c\", r"c\"),
            (r#" on "say "hi" now". The anonymous token"#, r#"say "hi" now"#, r#"say "hi" now"#),
            (r#" on "a"b""#, "a\"b", "a\"b"),
            (r#" on \"c\\\\d\u0026\"","OpIndex":0}"#, r"c\d&", r"c\\d&"),
            (r#" on \"a\"" from=127.0.0.1"#, "a", "a"),
            ("", "", ""),
            (". The anonymous token is used implicitly", "", ""),
        ] {
            let error = format!("Permission denied: provided token lacks permission 'key:write'{end}");
            assert_eq!(Permission::parse_with(&error, Quoting::Escaped), Some(key(of_quorate)), "{end}");
            assert_eq!(Permission::parse_with(&error, Quoting::Verbatim), Some(key(of_consul)), "{end}");
        }
    }

    #[test]
    fn a_refused_registration_names_its_service() {
        for error in [
            "403 (Permission denied: Missing service:write on web)",
            r#"Missing service:write on web: provided token lacks permission 'service:write' on "web""#,
        ] {
            let expected = Permission::Named(Resource::Service, "web".to_owned(), Access::Write);
            assert_eq!(Permission::parse(error), Some(expected), "{error}");
        }
    }

    proptest! {
        #[test]
        fn every_name_is_read_back_from_its_denial_and_its_display(name in r#"([\\"'nu{}: .\n\x1b]|\PC|\pC){0,8}"#) {
            let denial = Denial::new(&Holder::Anonymous, "key", Some(&name), Access::Write);
            prop_assert_eq!(Permission::parse(&denial.to_string()), Some(key(&name)));
            prop_assert_eq!(Permission::parse(&key(&name).to_string()), Some(key(&name)));
        }
    }
}

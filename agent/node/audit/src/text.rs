//! PURE: makes the texts that a caller has chosen fit for a log.

use std::fmt::Write;

use shared_text::format::is_unsafe;

use crate::HIDDEN;

/// Hides the secret of a `token=` that a wrong separator has made part of another text, as in `?dc=fra?token=SECRET`.
pub fn hide_tokens(text: &str) -> String {
    let lower = text.to_ascii_lowercase();
    let mut shown = String::new();
    let mut copied = 0;
    for (at, name) in lower.match_indices("token") {
        let rest = &lower[at + name.len()..];
        let Some(value) = rest.strip_prefix('=').or_else(|| rest.strip_prefix("%3d")).filter(|_| at >= copied) else {
            continue;
        };
        let start = text.len() - value.len();
        shown.extend([&text[copied..start], HIDDEN]);
        copied = start + value.find(['&', ';', '?', '"', ' ']).unwrap_or(value.len());
    }
    shown + &text[copied..]
}

/// Escapes the characters that JSON permits, and that terminals or readers of lines act on.
pub(crate) fn escape_controls(json: &str) -> String {
    let mut escaped = String::with_capacity(json.len());
    for c in json.chars() {
        if !is_unsafe(c) {
            escaped.push(c);
            continue;
        }
        for unit in c.encode_utf16(&mut [0; 2]) {
            let _ = write!(escaped, "\\u{unit:04x}");
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_hidden_after_any_separator() {
        for (text, expected) in [
            ("fra?token=hush", "fra?token=<hidden>"),
            ("/v1/kv/ü&Token=hush&raw", "/v1/kv/ü&Token=<hidden>&raw"),
            ("fra%3Ftoken%3Dtoken=hush", "fra%3Ftoken%3D<hidden>"),
            ("/v1/acl/token/self", "/v1/acl/token/self"),
        ] {
            assert_eq!(hide_tokens(text), expected);
        }
    }

    #[test]
    fn an_escaped_line_has_the_same_value() {
        let text = "a\u{9b}\u{7f}\u{2028}\u{202e}\u{e0041}";
        let line = escape_controls(&serde_json::json!(text).to_string());
        assert!(line.bytes().all(|byte| byte.is_ascii_graphic()), "{line}");
        assert_eq!(serde_json::from_str::<String>(&line).expect("JSON"), text);
    }
}

//! PURE: makes the texts that a caller has chosen fit for a log.

use std::fmt::Write;

use shared_text::format::is_unsafe;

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
    fn an_escaped_line_has_the_same_value() {
        let text = "a\u{9b}\u{7f}\u{2028}\u{202e}\u{e0041}";
        let line = escape_controls(&serde_json::json!(text).to_string());
        assert!(line.bytes().all(|byte| byte.is_ascii_graphic()), "{line}");
        assert_eq!(serde_json::from_str::<String>(&line).expect("JSON"), text);
    }
}

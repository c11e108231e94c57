//! Finds the secret of a `token=` that a wrong separator has made part of another text, as in `/v1/kv/a&token=SECRET`
//! or `?dc=fra?token=SECRET`. The agent takes it for part of a name, and would show it wherever it shows names.

use std::borrow::Cow;

/// Stands for a secret, as in Consul.
pub const HIDDEN: &str = "<hidden>";

const NAME: &[u8] = b"token";
/// An equals sign, also escaped once and twice.
const ASSIGNMENTS: [&[u8]; 3] = [b"=", b"%3d", b"%253d"];

/// Returns the position of the first secret.
pub fn find(text: &str) -> Option<usize> {
    let skip = |at: usize, word: &[u8]| {
        let end = at + word.len();
        text.as_bytes().get(at..end)?.eq_ignore_ascii_case(word).then_some(end)
    };
    let mut name_ends = (0..text.len()).filter_map(|at| skip(at, NAME));
    name_ends.find_map(|at| ASSIGNMENTS.iter().find_map(|sign| skip(at, sign)))
}

/// Replaces each secret by [`HIDDEN`].
pub fn hide(text: &str) -> Cow<'_, str> {
    let mut shown = String::new();
    let mut rest = text;
    while let Some(start) = find(rest) {
        let (before, secret) = rest.split_at(start);
        shown.extend([before, HIDDEN]);
        rest = &secret[secret.find(['&', ';', '?', '"', ' ']).unwrap_or(secret.len())..];
    }
    if shown.is_empty() { text.into() } else { (shown + rest).into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_hidden_after_any_separator() {
        for (text, expected) in [
            ("fra?token=hush", "fra?token=<hidden>"),
            ("/v1/kv/ü&Token=hush&raw&token=hush", "/v1/kv/ü&Token=<hidden>&raw&token=<hidden>"),
            ("fra%3Ftoken%3Dtoken=hush", "fra%3Ftoken%3D<hidden>"),
            ("fra%253Ftoken%253Dhush", "fra%253Ftoken%253D<hidden>"),
            ("/v1/acl/token/self", "/v1/acl/token/self"),
            ("tokenü", "tokenü"),
        ] {
            assert_eq!(hide(text), expected);
        }
    }
}

//! PURE: escapes parts of a URL as Go does.

/// Escapes a path. `/` and the other characters allowed in a path are kept.
pub fn path(text: &str) -> String {
    path_bytes(text.as_bytes())
}

/// As [`path`], for a path that need not be UTF-8.
pub fn path_bytes(bytes: &[u8]) -> String {
    escape(bytes, b"-_.~$&+,/:;=@", "%20")
}

/// Escapes a name or value of the query string. A space becomes a plus.
pub fn query(text: &str) -> String {
    escape(text.as_bytes(), b"-_.~", "+")
}

fn escape(bytes: &[u8], unescaped: &[u8], space: &str) -> String {
    let mut escaped = String::with_capacity(bytes.len());
    for &byte in bytes {
        match byte {
            b' ' => escaped += space,
            _ if byte.is_ascii_alphanumeric() || unescaped.contains(&byte) => escaped.push(char::from(byte)),
            _ => escaped += &format!("%{byte:02X}"),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    #[test]
    fn names_are_escaped_as_go_escapes_them() {
        let text = "we ird/é?#%;a:b@c&d=e+f,g$h!i*j(k)l\"m<n>'";
        let expected = "we%20ird/%C3%A9%3F%23%25;a:b@c&d=e+f,g$h%21i%2Aj%28k%29l%22m%3Cn%3E%27";
        assert_eq!(super::path(text), expected);
        assert_eq!(super::query("a:b /é~*"), "a%3Ab+%2F%C3%A9~%2A");
    }
}

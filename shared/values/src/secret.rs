//! Decides which values, and which of their lines, are hidden because they may be secrets.

use crate::key_value::ValueFormat;

/// Strings that suggest a secret anywhere in a name.
const PARTS: &[&str] = &["password", "passwd", "passphrase", "secret", "credential", "connectionstring", "keystore"];
/// Strings that suggest a secret only at the end of a word, so that `tokenizer` does not.
const ENDINGS: &[&str] = &["token", "tokens", "apikey", "accesskey", "privatekey", "privkey", "pwd"];
const WORDS: &[&str] = &["pass", "pw", "creds", "private", "dsn", "pem", "p12", "pfx", "rsa", "salt", "jwt", "encrypt"];

/// The part of a value that is hidden, from the least to the most.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Hidden {
    #[default]
    Nothing,
    /// The lines that contain a whole secret, such as `password = "x"` or a URL with a password.
    Lines,
    Whole,
}

impl Hidden {
    pub fn of(key: &str, value: &[u8]) -> Self {
        if suggests_secret(key) {
            return Self::Whole;
        }
        String::from_utf8_lossy(value).lines().map(Self::of_line).max().unwrap_or_default()
    }

    fn of_line(line: &str) -> Self {
        if !suggests_secret(line) {
            return if has_password_in_url(line) || has_password_in_dsn(line) { Self::Lines } else { Self::Nothing };
        }
        if is_whole_secret_field(line) || !may_introduce_secret(line) { Self::Lines } else { Self::Whole }
    }

    /// The part that is hidden in this resolved format. The lines of a hex dump are not those of the value.
    pub fn in_format(self, format: ValueFormat) -> Self {
        if self == Self::Lines && format == ValueFormat::Hex { Self::Whole } else { self }
    }

    /// Whether this line of the value is hidden. The line must be neither cut nor wrapped.
    pub fn includes(self, line: &str) -> bool {
        match self {
            Self::Nothing => false,
            Self::Lines => Self::of_line(line) != Self::Nothing,
            Self::Whole => true,
        }
    }
}

/// Whether a line has both the name of a secret and all of its value, as in `password = "x"`.
fn is_whole_secret_field(line: &str) -> bool {
    let Some((name, value)) = line.split_once([':', '=']) else { return false };
    let value = value.trim().trim_end_matches(',');
    let is_quoted = value.starts_with('"') && value.ends_with('"') && value.matches('"').count() == 2;
    let is_plain = value.starts_with(char::is_alphanumeric) && value.ends_with(char::is_alphanumeric);
    suggests_secret(name) && (is_quoted || is_plain)
}

/// Whether a secret may follow a line that suggests one, as in PEM or a block of YAML. A word such as `private` or
/// `pass` is common in configurations, so it counts only in the place of a name.
fn may_introduce_secret(line: &str) -> bool {
    let is_nested = line.contains(['{', '[']);
    if is_nested || line.contains("-----BEGIN") || has_secret_part(&words(line)) {
        return true;
    }
    match line.split_once([':', '=']).filter(|(_, value)| !value.starts_with("//")) {
        Some((name, value)) => {
            let is_compound_name = !value.trim().contains(' ') && words(value).len() > 1;
            suggests_secret(name) || (is_compound_name && suggests_secret(value))
        }
        None => line.split_whitespace().next_back().is_some_and(suggests_secret),
    }
}

/// Whether a line has a password in the form of Go's MySQL driver, which has no scheme:
/// `user:password@tcp(host)/database`.
fn has_password_in_dsn(line: &str) -> bool {
    let mut logins = ["@tcp(", "@unix("].into_iter().filter_map(|network| Some(line.split_once(network)?.0));
    logins.any(|before| before.rsplit([' ', '"']).next().is_some_and(|login| login.contains(':')))
}

fn has_password_in_url(line: &str) -> bool {
    // Some encoders of JSON escape slashes.
    let line = line.replace("\\/", "/");
    let urls = line.split("://").skip(1).filter_map(|rest| rest.split([' ', '"']).next());
    urls.filter_map(|url| url.rsplit_once('@')).any(|(before, _)| match before.split_once('/') {
        None => before.contains(':'),
        // A colon before the first slash begins a port, or a password whose slash is not escaped.
        Some((start, _)) => start.split_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_err()),
    })
}

/// Whether the name of a key, one of its folders, or a line of a value suggests a secret.
fn suggests_secret(key: &str) -> bool {
    let words = words(key);
    let is_telling = |word: &String| WORDS.contains(&word.as_str()) || ENDINGS.iter().any(|end| word.ends_with(end));
    has_secret_part(&words) || words.iter().any(is_telling) || key.split('/').any(names_a_key)
}

fn has_secret_part(words: &[String]) -> bool {
    let joined = words.concat();
    PARTS.iter().any(|part| joined.contains(part))
}

/// Whether a segment names a cryptographic or API key, as `api_key` and `tls.key` do. The word `key` alone is too
/// common in a key-value store.
fn names_a_key(segment: &str) -> bool {
    let words = words(segment);
    words.windows(2).any(|pair| pair[0] != "public" && matches!(pair[1].as_str(), "key" | "keys"))
}

/// Splits `db_pass` and `dbPass` alike, into lower case.
fn words(name: &str) -> Vec<String> {
    let mut spaced = String::new();
    let mut follows_lower_case = false;
    for letter in name.chars() {
        if follows_lower_case && letter.is_uppercase() {
            spaced.push(' ');
        }
        follows_lower_case = letter.is_lowercase();
        spaced.push(if letter.is_alphanumeric() { letter.to_ascii_lowercase() } else { ' ' });
    }
    spaced.split_whitespace().map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_hidden_whole_if_the_end_of_its_secret_is_unclear() {
        for value in [
            "<password>x</password>",
            "password x",
            "password: |\n  x",
            "\"secrets\": {\n\"db\": \"x\"}",
            "- name: DB_PASSWORD\n  value: x",
            "- name: API_KEY\n  value: x",
            "api_key = <<EOT\nx",
            "<token>\nx",
            r#"{"a": 1, "token": {"b": "x"}}"#,
            "-----BEGIN PRIVATE KEY-----\nx",
            r#"{"host": "db", "password": "x"}"#,
        ] {
            assert_eq!(Hidden::of("app/settings", value.as_bytes()), Hidden::Whole, "{value}");
        }
        assert_eq!(Hidden::of("app/db_password", b"x"), Hidden::Whole);
    }

    #[test]
    fn only_the_line_of_a_password_is_hidden() {
        for line in [
            "password = \"x\"",
            "API_KEY=x",
            "postgres://app:x@db/shop",
            "redis://:x@db",
            "db: app:x@tcp(db:3306)/shop",
            "subnet: private",
            "proxy_pass http://web;",
            "# the partition key",
            "amqp://app:x/y+z@db/shop",
            r#""url": "postgres:\/\/app:x@db""#,
        ] {
            let hidden = Hidden::of("app/settings", format!("host = db\n{line}").as_bytes());
            assert!(hidden.includes(line) && !hidden.includes("host = db"), "{line}");
            assert_eq!(hidden.in_format(ValueFormat::Hex), Hidden::Whole);
        }
        for value in
            ["", "db: app@tcp(db:3306)/shop", "http://db:5432/a@b", "ssh://git@host:22/a", "https://host/@me:x"]
        {
            assert_eq!(Hidden::of("app/settings", value.as_bytes()), Hidden::Nothing, "{value}");
        }
    }

    #[test]
    fn names_of_secrets_are_told_from_similar_ones() {
        for key in ["app/db_password", "DBPASSWORD", "secrets/db", "a/dbPass", "a/API_KEY", "tls.key", "ci/authtoken"] {
            assert!(suggests_secret(key), "{key}");
        }
        for key in ["", "app/url", "app/key", "key-1", "ssh/public_key", "search/tokenizer", "bypass", "only_passing"] {
            assert!(!suggests_secret(key), "{key}");
        }
    }
}

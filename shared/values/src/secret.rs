//! Guesses from a name whether a value is a secret.

/// These count anywhere in a name.
const PARTS: &[&str] = &["password", "passwd", "passphrase", "secret", "credential", "connectionstring", "keystore"];
/// These count at the end of a word, so `tokenizer` is none.
const ENDINGS: &[&str] = &["token", "tokens", "apikey", "accesskey", "privatekey", "privkey", "pwd"];
const WORDS: &[&str] = &["pass", "pw", "creds", "private", "dsn", "pem", "p12", "pfx", "rsa", "salt", "jwt", "encrypt"];

/// Whether the name of a key, or of one of its folders, suggests a secret.
pub fn suggests_secret(key: &str) -> bool {
    let words = words(key);
    let joined = words.concat();
    let is_telling = |word: &String| WORDS.contains(&word.as_str()) || ENDINGS.iter().any(|end| word.ends_with(end));
    PARTS.iter().any(|part| joined.contains(part)) || words.iter().any(is_telling) || key.split('/').any(names_a_key)
}

/// Matches `api_key` and `tls.key`. The word alone is too common in a key-value store.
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
    fn names_of_secrets_are_told_from_similar_ones() {
        for key in ["app/db_password", "DBPASSWORD", "secrets/db", "a/dbPass", "a/API_KEY", "tls.key", "ci/authtoken"] {
            assert!(suggests_secret(key), "{key}");
        }
        for key in ["", "app/url", "app/key", "key-1", "ssh/public_key", "search/tokenizer", "bypass", "only_passing"] {
            assert!(!suggests_secret(key), "{key}");
        }
    }
}

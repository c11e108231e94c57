//! Reduces names and log lines to the parts that a program repeats, so that they can be counted in groups.

/// The most characters of a shape.
const SHAPE_MAX: usize = 240;
/// The fields of a log line that tell one problem from another. The others name peers, IDs and times.
const TELLING_FIELDS: [&str; 3] = ["error", "err", "method"];
const HEARTBEATS: [&str; 4] =
    ["/v1/agent/check/pass/", "/v1/agent/check/warn/", "/v1/agent/check/fail/", "/v1/agent/check/update/"];
/// A word of this length with only the letters a to f is probably a part of an ID.
const HEX_WORD_MIN: usize = 4;

/// Replaces each run of numbers and IDs by `*`: `job-17-a3f9` becomes `job-*`.
pub fn name_shape(name: &str) -> String {
    let mut shape = String::new();
    // The length of `shape` up to the last `*`, while only separators follow it.
    let mut open_run = None;
    for part in name.split_inclusive(|c: char| !c.is_alphanumeric()) {
        let word = part.trim_end_matches(|c: char| !c.is_alphanumeric());
        if is_variable(word) {
            match open_run {
                Some(length) => shape.truncate(length),
                None => shape.extend([stem(word), "*"]),
            }
            open_run = Some(shape.len());
            shape.push_str(&part[word.len()..]);
        } else {
            if !word.is_empty() {
                open_run = None;
            }
            shape.push_str(part);
        }
    }
    shape.chars().take(SHAPE_MAX).collect()
}

fn is_variable(word: &str) -> bool {
    word.contains(|c: char| c.is_ascii_digit()) || word.len() >= HEX_WORD_MIN && is_hex(word)
}

fn is_hex(word: &str) -> bool {
    word.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// The letters before a serial number: `worker` of `worker17`.
fn stem(word: &str) -> &str {
    let letters = word.trim_end_matches(|c: char| c.is_ascii_digit());
    if is_variable(letters) || is_hex(letters) { "" } else { letters }
}

/// The shape of `logger: message: key=value key="a value"`.
pub(super) fn line_shape(line: &str) -> String {
    let mut words = Vec::new();
    let mut is_telling = true;
    // Each server that forwards a call adds this prefix to the error, so it is removed.
    let line = line.replace("rpc error making call: ", "");
    for word in line.split_whitespace() {
        let field = word.split_once('=').filter(|(key, _)| key.chars().all(|c| c.is_alphabetic() || c == '_'));
        if let Some((key, value)) = field {
            is_telling = TELLING_FIELDS.contains(&key);
            if key == "url" {
                // Of a URL only the family of the endpoint is kept, such as `kv`.
                words.extend(value.split(['/', '?']).nth(2));
            }
        }
        // Quoted names are left out of the shape, since errors quote the key or service of each request.
        let is_quoted_name = word.starts_with("\\\"");
        if is_telling && !is_quoted_name {
            words.push(word);
        }
    }
    name_shape(&words.join(" ")) + heartbeat_id(&line)
}

/// The check that a heartbeat is meant for. It tells programs apart, so that the last heartbeats of many stopped
/// instances are no repetition.
fn heartbeat_id(line: &str) -> &str {
    let id = HEARTBEATS.iter().find_map(|endpoint| line.split_once(endpoint)?.1.split([' ', '?', '"']).next());
    id.map_or("", |id| &id[..id.floor_char_boundary(SHAPE_MAX)])
}

/// Hides the parts of a URL that may be secrets: its user, its UUIDs, and the query of a URL of another program.
pub fn masked(word: &str) -> String {
    if let Some((scheme, rest)) = word.split_once("://") {
        let without_query = rest.split('?').next().unwrap_or_default();
        return format!("{scheme}://{}", without_query.rsplit('@').next().unwrap_or_default());
    }
    let separators = ['/', '?', '&', '=', '"'];
    let hide = |part: &str| {
        let id = part.trim_end_matches(separators);
        let is_uuid = id.len() == 36 && id.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-');
        if is_uuid { part.replace(id, "<hidden>") } else { part.to_owned() }
    };
    if word.contains("/v1/") { word.split_inclusive(separators).map(hide).collect() } else { word.to_owned() }
}

/// Masks each word of a text, and keeps its first characters in one line.
pub(super) fn masked_line(text: &str, chars_max: usize) -> String {
    text.split_whitespace().map(masked).collect::<Vec<_>>().join(" ").chars().take(chars_max).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_and_ids_become_one_star() {
        for (name, shape) in [
            ("job-17-a3f9", "job-*"),
            ("worker17", "worker*"),
            ("lock 0b1e5f3a-cafe-4d2b-9c1d-abcdefabcdef of web", "lock * of web"),
            ("10.0.0.1:8301: refused", "*: refused"),
            ("订单-7", "订单-*"),
            ("", ""),
        ] {
            assert_eq!(name_shape(name), shape);
        }
    }

    #[test]
    fn lines_differ_by_endpoint_and_error_but_not_by_caller_or_key() {
        let shape = |url: &str, from: &str, error: &str| {
            line_shape(&format!(r#"agent.http: Request error: method=GET url={url} from={from} error="{error}""#))
        };
        let first = shape("/v1/kv/a", "10.0.0.1:5", r#"denied on \"a\""#);
        assert_eq!(first, shape("/v1/kv/b?stale", "[fd00::1]:77", r#"denied on \"b\""#));
        assert_ne!(first, shape("/v1/kv/a", "10.0.0.1:5", "ACL not found"));
        assert_ne!(first, shape("/v1/session/list", "10.0.0.1:5", r#"denied on \"a\""#));
    }
}

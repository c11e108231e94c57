//! Parses one configuration text, JSON or HCL, and merges its settings after checking them against the table.
//!
//! `load` calls [`merge`] for each file and each `-hcl` flag. All errors of a document are collected.

use std::borrow::Cow;
use std::sync::LazyLock;

use regex_lite::{Captures, Regex};
use serde_json::{Map, Value};
use shared_hcl::Outline;

use super::convert::{Format, convert, go_type, single};
use super::errors::BadFile;
use super::key::{Key, Kind};
use super::lookup::{self, Entry};
use super::settings::Settings;
use super::{agent_flags, definition_schema};

/// The text of a file or of a `-hcl` flag.
#[derive(Debug, Clone)]
pub(super) struct Document {
    /// The path as it was given, for messages.
    pub name: String,
    pub format: Format,
    pub text: String,
}

/// Parses a document and merges its settings over the earlier ones. Returns its errors, if it has any.
#[must_use]
pub(super) fn merge(document: &Document, settings: &mut Settings) -> Option<BadFile> {
    let mut bad = BadFile::new(&document.name);
    match parse(document) {
        Ok(object) => {
            let outline = Outline::new(&document.text, document.notation() == Format::Json);
            Reader { document, outline: &outline, settings, bad: &mut bad }.block("", &object);
            bad.locate(&outline);
            let located = |key: &String| format!("{key} ({}:{})", document.name, outline.line(key));
            settings.truncated.extend(bad.truncated.iter().map(located));
        }
        Err(syntax) => bad.syntax = Some(syntax.to_string()),
    }
    if bad.is_good() { None } else { Some(bad) }
}

struct Reader<'a> {
    document: &'a Document,
    outline: &'a Outline,
    settings: &'a mut Settings,
    bad: &'a mut BadFile,
}

impl Reader<'_> {
    /// Reads the keys of the block at `prefix`.
    fn block(&mut self, prefix: &str, object: &Map<String, Value>) {
        let format = self.document.notation();
        for (name, value) in object.iter().filter(|(_, value)| !value.is_null()) {
            let path = if prefix.is_empty() { name.clone() } else { format!("{prefix}.{name}") };
            match lookup::find(&path) {
                Entry::Key(key) => {
                    if let Some(list) = definition_schema::list_key(key.path) {
                        let definitions = definition_schema::read(&path, value, format, self.bad);
                        self.merge_entries(list, &path, definitions);
                        continue;
                    }
                    match convert(key.kind, value, &path, format, self.bad) {
                        Some(Value::Array(blocks)) if key.kind == Kind::Blocks => {
                            self.merge_entries(key, &path, blocks)
                        }
                        Some(value) => self.merge(key, value, self.outline.line(&path)),
                        None => {}
                    }
                }
                Entry::Block => match single(value) {
                    Value::Object(inner) => self.block(&path, inner),
                    Value::Array(_) => {
                        self.bad.add_type_errors(&path, [format!("'{path}' expected a map, got 'slice'")])
                    }
                    other => {
                        let found = go_type(other, format);
                        self.bad.add_type_errors(&path, [format!("'{path}' expected a map, got '{found}'")]);
                    }
                },
                Entry::Unknown => {
                    let nearest = agent_flags::key_of_flag(&path).or_else(|| lookup::nearest(&path));
                    self.bad.unknown.push((path, nearest));
                }
            }
        }
    }

    fn merge(&mut self, key: &'static Key, value: Value, line: usize) {
        self.settings.merge(key, value, &format!("{}:{line}", self.document.name));
    }

    /// Merges a list entry by entry, so that each keeps its own line.
    fn merge_entries(&mut self, key: &'static Key, path: &str, entries: Vec<Value>) {
        let lines = self.outline.entry_lines(path);
        let line_of_key = self.outline.line(path);
        // If the key is repeated, its earlier entries were replaced, so skip their line numbers.
        let replaced = lines.len().saturating_sub(entries.len());
        for (index, entry) in entries.into_iter().enumerate() {
            self.merge(key, Value::Array(vec![entry]), lines.get(replaced + index).copied().unwrap_or(line_of_key));
        }
    }
}

impl Document {
    /// The notation in which the document is parsed. As in Consul, an HCL file that starts with a brace is read as
    /// JSON.
    fn notation(&self) -> Format {
        if self.text.trim_start().starts_with('{') { Format::Json } else { self.format }
    }
}

#[derive(Debug, thiserror::Error)]
enum SyntaxError<'a> {
    #[error(transparent)]
    Hcl(shared_hcl::SyntaxError),
    #[error("{}", json_error(.text, .cause))]
    Json { text: &'a str, cause: serde_json::Error },
    /// The document is not a JSON object. Holds the JSON type that it has instead.
    #[error("json: cannot unmarshal {0} into Go value of type map[string]interface {{}}")]
    NotObject(&'static str),
}

fn parse(document: &Document) -> Result<Map<String, Value>, SyntaxError<'_>> {
    if document.text.is_empty() {
        return Ok(Map::new());
    }
    match document.notation() {
        Format::Hcl => shared_hcl::parse(&document.text).map_err(SyntaxError::Hcl),
        Format::Json => match serde_json::from_str(&without_lone_surrogates(&document.text)) {
            Ok(Value::Object(object)) => Ok(object),
            Ok(Value::Null) => Ok(Map::new()),
            Ok(other) => {
                let kind = if other.is_array() { "array" } else { go_type(&other, Format::Json) };
                let kind = if kind == "float64" { "number" } else { kind };
                Err(SyntaxError::NotObject(kind))
            }
            Err(cause) => Err(SyntaxError::Json { text: &document.text, cause }),
        },
    }
}

/// Replaces each escape of half a surrogate pair with U+FFFD, as Consul does. All positions in the text stay the same.
fn without_lone_surrogates(text: &str) -> Cow<'_, str> {
    static ESCAPES: LazyLock<Regex> = LazyLock::new(|| {
        let escapes = r"\\\\|\\u[dD][89abAB]\w\w\\u[dD][c-fC-F]\w\w|(\\u[dD][89a-fA-F][0-9a-fA-F]{2})";
        Regex::new(escapes).expect("the pattern is fixed")
    });
    if !text.contains("\\u") {
        return text.into();
    }
    ESCAPES.replace_all(text, |found: &Captures<'_>| found.get(1).map_or(&found[0], |_| "\\ufffd").to_owned())
}

/// A JSON syntax error in the words of Go's decoder. Line and column are added, which Go leaves out.
fn json_error(text: &str, error: &serde_json::Error) -> String {
    if error.is_eof() {
        return format!("unexpected end of JSON input (line {})", error.line());
    }
    let line = text.lines().nth(error.line().saturating_sub(1)).unwrap_or("");
    let message = error.to_string();
    let message = message.split(" at line ").next().unwrap_or("");
    // serde_json counts bytes and points at the unexpected character or the one before it.
    let found = line.get(error.column().saturating_sub(1)..).and_then(|rest| rest.chars().next()).unwrap_or('\n');
    let shown = shared_go::quote::character(found);
    if let Some(wanted) = expected_in_literal(line, error, message) {
        return format!("invalid character '{shown}' {wanted} (line {}, column {})", error.line(), error.column());
    }
    let wanted = match message {
        "trailing comma" if found == '}' => "looking for beginning of object key string",
        "trailing comma" | "expected value" => "looking for beginning of value",
        "key must be a string" => "looking for beginning of object key string",
        "expected `:`" => "after object key",
        "expected `,` or `}`" => "after object key:value pair",
        "expected `,` or `]`" => "after array element",
        "trailing characters" => "after top-level value",
        other => return format!("{other} (line {}, column {})", error.line(), error.column()),
    };
    format!("invalid character '{shown}' {wanted} (line {}, column {})", error.line(), error.column())
}

/// Returns the character that Go expects after an incomplete `true`, `false` or `null`.
fn expected_in_literal(line: &str, error: &serde_json::Error, message: &str) -> Option<String> {
    if message != "expected ident" {
        return None;
    }
    let upto = line.get(..error.column().saturating_sub(1))?;
    let begun = &upto[upto.trim_end_matches(|c: char| c.is_ascii_alphabetic()).len()..];
    let word = ["true", "false", "null"].into_iter().find(|word| !begun.is_empty() && word.starts_with(begun))?;
    let next = word[begun.len()..].chars().next()?;
    Some(format!("in literal {word} (expecting '{next}')"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn read(format: Format, text: &str) -> Result<Settings, Box<BadFile>> {
        let mut settings = Settings::default();
        let errors = merge(&Document { name: "f".to_owned(), format, text: text.to_owned() }, &mut settings);
        errors.map_or(Ok(settings), |bad| Err(Box::new(bad)))
    }

    #[track_caller]
    fn check(format: Format, text: &str, expected: &[(&str, Value)]) {
        let settings = read(format, text).expect("a good document");
        let found: Vec<_> = settings.iter().map(|(path, setting)| (path, setting.value.clone())).collect();
        assert_eq!(found, expected, "{text}");
    }

    #[track_caller]
    fn syntax(text: &str, expected: &str) {
        assert_eq!(read(Format::Json, text).expect_err("a bad document").syntax.as_deref(), Some(expected));
    }

    #[track_caller]
    fn types(format: Format, text: &str, expected: &str) {
        let bad = read(format, text).expect_err("a bad document");
        assert_eq!(bad.types.iter().map(|(_, text)| text).collect::<Vec<_>>(), [expected]);
    }

    #[test]
    fn both_notations_give_the_same_values() {
        let expected = [("ports.http", json!(1)), ("server", json!(true))];
        check(Format::Json, r#"{"Server":true,"ports":[{"http":1.0}],"node_name":null}"#, &expected);
        check(Format::Hcl, "SERVER = true ports { http = 1 }", &expected);
        check(Format::Hcl, "ports = { http = 1 } server = true", &expected);
        check(Format::Hcl, " { \"server\": true, \"ports\": { \"http\": 1 } }", &expected);
        check(Format::Json, r#"{"server":[true],"ports":{"http":[1]},"node_name":[null]}"#, &expected);
        check(Format::Json, r#"{"node_meta":{"a":["b"]}}"#, &[("node_meta", json!({"a": "b"}))]);
        check(Format::Json, "", &[]);
    }

    #[test]
    fn null_in_a_map_or_a_list_is_the_empty_string() {
        check(Format::Json, r#"{"node_meta":{"a":null}}"#, &[("node_meta", json!({"a": ""}))]);
        check(Format::Json, r#"{"node_meta":{"a":null,"b":"c"}}"#, &[("node_meta", json!({"a": "", "b": "c"}))]);
        check(Format::Json, r#"{"recursors":[null]}"#, &[("recursors", json!([""]))]);
    }

    #[test]
    fn half_a_surrogate_pair_is_the_replacement_character() {
        let text = r#"{"node_name":"\udce9 \ud83d\ude00 \\ud800 \uD800"}"#;
        check(Format::Json, text, &[("node_name", json!("\u{fffd} \u{1f600} \\ud800 \u{fffd}"))]);
    }

    #[test]
    fn syntax_errors_have_the_text_of_go() {
        syntax(
            "{\n\"bootstrap\": true,\n}",
            "invalid character '}' looking for beginning of object key string (line 3, column 1)",
        );
        syntax(r#"{"a":[1,]}"#, "invalid character ']' looking for beginning of value (line 1, column 9)");
        syntax(r#"{"a":1 "b":2}"#, "invalid character '\"' after object key:value pair (line 1, column 8)");
        syntax(r#"{"a" 1}"#, "invalid character '1' after object key (line 1, column 6)");
        syntax(r#"{"a":tru}"#, "invalid character '}' in literal true (expecting 'e') (line 1, column 9)");
        syntax(r#"{"a":}"#, "invalid character '}' looking for beginning of value (line 1, column 6)");
        syntax("{a:1}", "invalid character 'a' looking for beginning of object key string (line 1, column 2)");
        syntax("{}\0", "invalid character '\\x00' after top-level value (line 1, column 3)");
        syntax("{} x", "invalid character 'x' after top-level value (line 1, column 4)");
        syntax("{", "unexpected end of JSON input (line 1)");
        syntax("[]", "json: cannot unmarshal array into Go value of type map[string]interface {}");
    }

    #[test]
    fn type_errors_have_the_text_of_consul() {
        use Format::{Hcl, Json};
        types(Json, r#"{"server":"true"}"#, "'server' expected type 'bool', got unconvertible type 'string'");
        types(Json, r#"{"node_name":5}"#, "'node_name' expected type 'string', got unconvertible type 'float64'");
        types(Hcl, "server = 1", "'server' expected type 'bool', got unconvertible type 'int'");
        types(Json, r#"{"retry_join":"a"}"#, "'retry_join': source data must be an array or slice, got string");
        types(Hcl, "retry_join = [1]", "'retry_join[0]' expected type 'string', got unconvertible type 'int'");
        types(Json, r#"{"ports":5}"#, "'ports' expected a map, got 'float64'");
        types(Hcl, "ports {} ports {}", "'ports' expected a map, got 'slice'");
        types(
            Json,
            r#"{"node_meta":{"a":1}}"#,
            "'node_meta[a]' expected type 'string', got unconvertible type 'float64'",
        );
        types(
            Hcl,
            "limits { rpc_rate = \"x\" }",
            "'limits.rpc_rate' expected type 'float64', got unconvertible type 'string'",
        );
        types(
            Hcl,
            "bootstrap_expect = 1.5",
            "'bootstrap_expect' expected type 'int', got unconvertible type 'float64'",
        );
    }

    #[test]
    fn an_unknown_key_suggests_the_most_similar_one() {
        let text = r#"{"bootstrap_expct":1,"ports":{"htp":1,"rpc":8400,"gossip":1},"zzz":1,"port":80,"datadir":"x","http_port":1,"node":"x",
            "service":{"tag":["a"],"check":{"script":"x"}}}"#;
        let bad = read(Format::Json, text).expect_err("unknown keys");
        assert_eq!(
            bad.unknown,
            [
                ("bootstrap_expct".to_owned(), Some("bootstrap_expect")),
                ("ports.htp".to_owned(), Some("ports.http")),
                ("ports.rpc".to_owned(), None),
                ("ports.gossip".to_owned(), None),
                ("zzz".to_owned(), None),
                ("port".to_owned(), None),
                ("datadir".to_owned(), Some("data_dir")),
                ("http_port".to_owned(), Some("ports.http")),
                ("node".to_owned(), Some("node_name")),
                ("service.tag".to_owned(), Some("tags")),
                ("service.check.script".to_owned(), Some("args")),
            ]
        );
    }

    #[test]
    fn lists_are_concatenated_maps_merged_and_other_values_replaced() {
        let mut settings = Settings::default();
        for text in [
            r#"{"retry_join":["a"],"node_meta":{"a":"1","b":"1"},"node_name":"x","ports":{"http":1,"dns":1}}"#,
            r#"{"retry_join":["b"],"node_meta":{"b":"2"},"node_name":"y","ports":{"http":2}}"#,
        ] {
            let document = Document { name: "f".to_owned(), format: Format::Json, text: text.to_owned() };
            assert_eq!(merge(&document, &mut settings), None);
        }
        let value = |path| settings.get(path).map(|setting| setting.value.clone());
        assert_eq!(value("retry_join"), Some(json!(["a", "b"])));
        assert_eq!(value("node_meta"), Some(json!({"a": "1", "b": "2"})));
        assert_eq!(value("node_name"), Some(json!("y")));
        assert_eq!((value("ports.http"), value("ports.dns")), (Some(json!(2)), Some(json!(1))));
    }
}

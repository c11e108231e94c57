//! Decodes JSON bodies as Go decodes them into Consul's structs: field names in any case, checked types, unknown names
//! rejected, and Go's error message for the first error.
//!
//! An endpoint describes its body as a [`Struct`] and gets [`Fields`], keyed by exactly the declared names. Knows no
//! endpoint.

mod error;
mod fields;
mod parser;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, Value};

pub use self::error::JsonError;
pub use self::fields::Fields;
use self::parser::{Json, OutOfRange};

/// The Go type of a value. The names appear in error messages.
#[derive(Clone, Copy)]
pub enum GoType {
    Text(&'static str),
    /// An integer type: its Go name, minimum and maximum.
    Integer(&'static str, i128, i128),
    Float,
    Bool,
    /// Base64, or a list of numbers; decodes to Base64.
    Bytes,
    /// A list: its Go name and the type of its elements.
    List(&'static str, &'static Self),
    /// A map: its Go name and the type of its values.
    Map(&'static str, &'static Self),
    Struct(&'static Struct),
    /// A duration in Go's notation or in nanoseconds; decodes to nanoseconds. Other JSON types count as absent. A text
    /// is parsed only once the rest of the struct is known to be valid.
    Duration,
    /// Like `Duration`, but an empty text counts as absent: the API returns that, and programs send it back.
    DurationOrEmpty,
    /// Like `Duration`, but a text is parsed immediately, and other JSON types are errors.
    StrictDuration,
    /// Any JSON value.
    Any,
    /// A field of a feature that Quorate lacks, with the reason for the error. Its value may only be empty or
    /// `default`.
    Unsupported(&'static str),
}

const BYTE: GoType = GoType::Integer("uint8", 0, 255);
pub const TEXT: GoType = GoType::Text("string");
pub const INT: GoType = GoType::Integer("int", i64::MIN as i128, i64::MAX as i128);
pub const INDEX: GoType = GoType::Integer("uint64", 0, u64::MAX as i128);
pub const TEXT_LIST: GoType = GoType::List("[]string", &TEXT);
pub const TEXT_MAP: GoType = GoType::Map("map[string]string", &TEXT);
pub const TEXT_LIST_MAP: GoType = GoType::Map("map[string][]string", &TEXT_LIST);

pub struct Struct {
    /// The struct's name in errors about its fields.
    pub name: &'static str,
    /// The struct's type in errors about the whole value.
    pub go_type: &'static str,
    pub fields: &'static [Field],
    pub decoding: Decoding,
}

/// How Consul decodes a struct, which decides the order and the text of errors.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Decoding {
    /// The struct is decoded together with the enclosing one.
    Inline,
    /// The struct has an `UnmarshalJSON` of its own: its errors precede those of the enclosing struct, and do not name
    /// that struct's fields.
    Separate,
    /// Like `Separate`, but unknown field names are ignored.
    Lenient,
}

#[derive(Clone, Copy)]
pub struct Field {
    pub name: &'static str,
    /// Alternative names. They apply if the value under `name` is absent or empty.
    aliases: &'static [&'static str],
    of: GoType,
}

pub const fn field(name: &'static str, of: GoType) -> Field {
    Field { name, aliases: &[], of }
}

pub const fn aliased(name: &'static str, aliases: &'static [&'static str], of: GoType) -> Field {
    Field { name, aliases, of }
}

/// Parses the first value of a body. Go ignores what follows it.
pub fn parse(body: &[u8], target: &'static Struct) -> Result<Fields, JsonError> {
    let json = parser::first_value(body)?;
    let root = FieldPath::default();
    // Go decodes null to an empty struct.
    Ok(Decoder::decode_separately(json, target, &root)?.map(Fields::from).unwrap_or_default())
}

/// Parses a list of structs like [`parse`].
pub fn parse_list(body: &[u8], target: &'static GoType) -> Result<Vec<Fields>, JsonError> {
    let mut decoder = Decoder::default();
    let root = FieldPath::default();
    let list = decoder.decode_value(parser::first_value(body)?, target, &root)?;
    match (decoder.first_error, list) {
        (Some(error), _) => Err(error),
        (None, Some(Value::Array(list))) => Ok(list.into_iter().map(Fields::from).collect()),
        (None, _) => Ok(Vec::new()),
    }
}

/// Whether a value is Go's zero value, a negative number, or holds only such values.
pub fn is_zero(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(on) => !on,
        Value::Number(number) => number.as_f64().is_some_and(|n| n <= 0.0),
        Value::String(text) => text.is_empty(),
        Value::Array(list) => list.iter().all(is_zero),
        Value::Object(map) => map.values().all(is_zero),
    }
}

/// Position of a value, for errors: a struct and the path within it. No struct for the whole body.
#[derive(Clone, Copy, Default)]
struct FieldPath<'a> {
    struct_name: Option<&'static str>,
    outer: Option<&'a Self>,
    name: &'static str,
}

impl FieldPath<'_> {
    fn text(&self) -> String {
        self.outer.map_or_else(|| self.name.to_owned(), |outer| format!("{}.{}", outer.text(), self.name))
    }
}

#[derive(Default)]
struct Decoder {
    /// The first type error or unknown name. Decoding continues after it.
    first_error: Option<JsonError>,
}

/// The result of decoding one value, with `None` for an absent value. An `Err` stops decoding, and takes precedence
/// over [`Decoder::first_error`].
type Decoded = Result<Option<Value>, JsonError>;

impl Decoder {
    fn decode_separately(json: Json, target: &'static Struct, path: &FieldPath<'_>) -> Decoded {
        let mut decoder = Self::default();
        let decoded = decoder.decode_struct(json, target, path)?;
        decoder.first_error.map_or(Ok(decoded), Err)
    }

    fn decode_value(&mut self, json: Json, of: &'static GoType, path: &FieldPath<'_>) -> Decoded {
        Ok(match (of, json) {
            (_, Json::Null) => None,
            (GoType::Text(_) | GoType::Bytes, Json::Text(text)) => Some(text.into()),
            (GoType::Bytes, Json::List(list)) => {
                let byte = |value: Option<Value>| value.and_then(|value| u8::try_from(value.as_u64()?).ok());
                let bytes = list.into_iter().map(|one| Ok(byte(self.decode_value(one, &BYTE, path)?).unwrap_or(0)));
                Some(STANDARD.encode(bytes.collect::<Result<Vec<u8>, JsonError>>()?).into())
            }
            (GoType::Bool, Json::Bool(value)) => Some(value.into()),
            (GoType::Integer(name, min, max), Json::Number(literal)) => {
                let number = literal.parse().ok().filter(|number| (min..=max).contains(&number));
                number.and_then(to_json_integer).or_else(|| self.mismatch(&format!("number {literal}"), name, path))
            }
            (GoType::Float | GoType::Duration | GoType::DurationOrEmpty, Json::Number(literal)) => {
                match parser::parse_float(&literal) {
                    Some(number) if !matches!(of, GoType::Float) => Some(to_nanos(number).into()),
                    Some(number) => Some(number.into()),
                    None => self.mismatch(&format!("number {literal}"), "float64", path),
                }
            }
            // The text is kept for now; `Field::finish` parses it once the rest of the struct is known to be valid.
            (GoType::Duration, Json::Text(text)) => Some(text.into()),
            (GoType::DurationOrEmpty, Json::Text(text)) if !text.is_empty() => Some(text.into()),
            (GoType::Duration | GoType::DurationOrEmpty, _) => None,
            (GoType::StrictDuration, json) => Some(parse_strict_duration(json)?.into()),
            (GoType::Any, json) => json.into_value().map_or_else(
                |OutOfRange { literal }| self.mismatch(&format!("number {literal}"), "float64", path),
                Some,
            ),
            (GoType::Unsupported(reason), json) => {
                if !json.into_value().is_ok_and(|value| is_zero(&value) || value == "default") {
                    self.first_error.get_or_insert(JsonError::UnsupportedField { field: path.name, reason });
                }
                None
            }
            (GoType::List(_, of), Json::List(list)) => {
                let decoded = list.into_iter().map(|one| self.decode_element(one, of, path));
                Some(Value::Array(decoded.collect::<Result<_, _>>()?))
            }
            (GoType::Map(_, of), Json::Object(map)) => {
                let decoded = map.into_iter().map(|(name, one)| Ok((name, self.decode_element(one, of, path)?)));
                Some(Value::Object(decoded.collect::<Result<_, JsonError>>()?))
            }
            (GoType::Struct(target), json) if target.decoding == Decoding::Inline => {
                self.decode_struct(json, target, path)?
            }
            (GoType::Struct(target), json) => Self::decode_separately(json, target, path)?,
            (of, json) => self.mismatch(json.kind(), of.name(), path),
        })
    }

    /// Null elements of lists and maps become Go's zero value.
    fn decode_element(&mut self, json: Json, of: &'static GoType, path: &FieldPath<'_>) -> Result<Value, JsonError> {
        Ok(self.decode_value(json, of, path)?.unwrap_or_else(|| match of {
            GoType::Text(_) => Value::String(String::new()),
            GoType::Float => 0.0.into(),
            _ => Value::Null,
        }))
    }

    fn decode_struct(&mut self, json: Json, target: &'static Struct, path: &FieldPath<'_>) -> Decoded {
        let members = match json {
            Json::Object(members) => members,
            Json::Null => return Ok(None),
            other => return Ok(self.mismatch(other.kind(), target.go_type, path)),
        };
        let mut decoded = Map::new();
        for (key, json) in members {
            let Some((name, of)) = target.find(&key) else {
                if target.decoding != Decoding::Lenient {
                    self.first_error.get_or_insert(JsonError::UnknownField(key));
                }
                continue;
            };
            let field_path = match target.decoding {
                _ if path.name.is_empty() => FieldPath { struct_name: Some(target.name), outer: None, name },
                Decoding::Inline => FieldPath { struct_name: Some(target.name), outer: Some(path), name },
                _ if matches!(of, GoType::Unsupported(_)) => FieldPath { name, ..*path },
                _ => *path,
            };
            if matches!(json, Json::Null) {
                // Go: null does not replace an earlier value.
                decoded.entry(name).or_insert(Value::Null);
            } else if let Some(value) = self.decode_value(json, of, &field_path)? {
                decoded.insert(name.to_owned(), value);
            }
        }
        for field in target.fields {
            field.finish(&mut decoded, self.first_error.is_none())?;
        }
        Ok(Some(Value::Object(decoded)))
    }

    fn mismatch(&mut self, actual: &str, expected: &'static str, path: &FieldPath<'_>) -> Option<Value> {
        let actual = actual.to_owned();
        self.first_error.get_or_insert_with(|| match path.struct_name {
            Some(name) => JsonError::FieldType { actual, field: format!("{name}.{}", path.text()), expected },
            None => JsonError::BodyType { actual, expected },
        });
        None
    }
}

impl GoType {
    fn name(&self) -> &'static str {
        match self {
            Self::Text(name) | Self::Integer(name, ..) | Self::List(name, _) | Self::Map(name, _) => name,
            Self::Float => "float64",
            Self::Bool => "bool",
            Self::Bytes => "[]uint8",
            Self::Struct(target) => target.go_type,
            Self::Duration | Self::DurationOrEmpty | Self::StrictDuration | Self::Any | Self::Unsupported(_) => {
                "interface {}"
            }
        }
    }
}

impl Struct {
    /// Finds a field by name or alias. Go prefers an exact match to one that differs in case.
    fn find(&self, key: &str) -> Option<(&'static str, &'static GoType)> {
        let names = || {
            let all = |field: &'static Field| [field.name].into_iter().chain(field.aliases.iter().copied());
            self.fields.iter().flat_map(move |field| all(field).map(move |name| (name, &field.of)))
        };
        let exact = names().find(|(name, _)| *name == key);
        exact.or_else(|| names().find(|(name, _)| fold_case(name).eq(fold_case(key))))
    }
}

/// Go's case folding. Two characters beyond ASCII fold to ASCII letters: the long s and the Kelvin sign.
fn fold_case(name: &str) -> impl Iterator<Item = char> {
    name.chars().map(|one| match one {
        '\u{17f}' => 's',
        '\u{212a}' => 'k',
        one => one.to_ascii_lowercase(),
    })
}

impl Field {
    /// Moves values from aliases to the field's name, and parses a duration unless an error was found before.
    fn finish(&self, decoded: &mut Map<String, Value>, is_valid: bool) -> Result<(), JsonError> {
        for alias in self.aliases {
            let Some(value) = decoded.remove(*alias) else { continue };
            if decoded.get(self.name).is_none_or(is_zero) {
                decoded.insert(self.name.to_owned(), value);
            }
        }
        if is_valid
            && matches!(self.of, GoType::Duration | GoType::DurationOrEmpty)
            && let Some(Value::String(text)) = decoded.get(self.name)
        {
            let nanos = parse_duration(text)?;
            decoded.insert(self.name.to_owned(), nanos.into());
        }
        Ok(())
    }
}

fn to_json_integer(number: i128) -> Option<Value> {
    i64::try_from(number).map(Value::from).or_else(|_| u64::try_from(number).map(Value::from)).ok()
}

/// Converts as Go does: drops the fraction; numbers out of range become the minimum.
#[expect(clippy::cast_possible_truncation, clippy::cast_precision_loss, reason = "a fraction is to be dropped")]
fn to_nanos(number: f64) -> i64 {
    if number.abs() < i64::MAX as f64 { number as i64 } else { i64::MIN }
}

/// Parses a duration in Go's notation to nanoseconds.
fn parse_duration(text: &str) -> Result<i64, JsonError> {
    let (sign, magnitude) = text.strip_prefix('-').map_or((1, text), |magnitude| (-1, magnitude));
    let invalid = || JsonError::Duration(text.to_owned());
    if sign < 0 && (magnitude.is_empty() || magnitude.starts_with('+')) {
        return Err(invalid());
    }
    let magnitude = crate::duration::parse(magnitude)
        .map_err(|cause| JsonError::DurationSyntax { text: text.to_owned(), cause })?;
    i64::try_from(magnitude.as_nanos()).map(|nanos| sign * nanos).map_err(|_| invalid())
}

fn parse_strict_duration(json: Json) -> Result<i64, JsonError> {
    let (literal, reason) = match json {
        Json::Text(text) => return parse_duration(&text),
        Json::Number(literal) => match parser::parse_float(&literal) {
            Some(number) => return Ok(to_nanos(number)),
            None => (literal, "value out of range"),
        },
        other => (other.into_value().map_or_else(|number| number.literal, |value| value.to_string()), "invalid syntax"),
    };
    Err(JsonError::Float { literal, reason })
}

#[cfg(test)]
mod tests {
    use super::*;

    static WEIGHTS: Struct = Struct {
        name: "Weights",
        go_type: "structs.Weights",
        decoding: Decoding::Inline,
        fields: &[field("Deep", TEXT)],
    };
    static SEPARATE: Struct = Struct {
        name: "Check",
        go_type: "structs.Check",
        decoding: Decoding::Separate,
        fields: &[field("Deep", TEXT), field("Interval", GoType::Duration), field("TTL", GoType::Duration)],
    };
    static LENIENT: Struct = Struct {
        name: "Connect",
        go_type: "structs.Connect",
        decoding: Decoding::Lenient,
        fields: &[field("Native", GoType::Bool)],
    };
    static T: Struct = Struct {
        name: "T",
        go_type: "agent.T",
        decoding: Decoding::Inline,
        fields: &[
            field("Name", TEXT),
            aliased("Args", &["script_args", "Arg"], TEXT_LIST),
            aliased("Skip", &["skip_it"], GoType::Bool),
            field("Port", INT),
            field("Index", INDEX),
            field("Kind", GoType::Text("structs.Kind")),
            field("Meta", TEXT_MAP),
            field("Header", TEXT_LIST_MAP),
            field("TTL", GoType::Duration),
            field("After", GoType::StrictDuration),
            field("Vec", GoType::List("[]float64", &GoType::Float)),
            field("Any", GoType::Any),
            field("Check", GoType::Struct(&SEPARATE)),
            field("Checks", GoType::List("structs.Checks", &GoType::Struct(&SEPARATE))),
            field("Weights", GoType::Struct(&WEIGHTS)),
            field("Tagged", GoType::Map("map[string]structs.Weights", &GoType::Struct(&WEIGHTS))),
            field("Connect", GoType::Struct(&LENIENT)),
        ],
    };

    #[track_caller]
    fn good(body: &str) -> Fields {
        parse(body.as_bytes(), &T).unwrap_or_else(|why| panic!("{why}: {body}"))
    }

    #[track_caller]
    fn check(body: &str, expected: &str) {
        let expected = expected.parse::<Value>().expect("JSON");
        assert_eq!(Value::Object(good(body).as_map().clone()), expected, "{body}");
    }

    #[track_caller]
    fn refused(body: &str, expected: &str) {
        assert_eq!(parse(body.as_bytes(), &T).map_err(|error| error.to_string()), Err(expected.to_owned()), "{body}");
    }

    #[test]
    fn fields_are_keyed_by_their_declared_names() {
        check("null", "{}");
        check(r#"{"nAME":"a","NAME":"b","Name":null} rest"#, r#"{"Name":"b"}"#);
        check("{\"\u{17f}kip\":true,\"\u{212a}ind\":\"x\"}", r#"{"Skip":true,"Kind":"x"}"#);
        check(r#"{"Script_Args":["a"]}"#, r#"{"Args":["a"]}"#);
        check(r#"{"arg":["b"],"args":["a"]}"#, r#"{"Args":["a"]}"#);
        check(r#"{"arg":["b"],"args":[]}"#, r#"{"Args":["b"]}"#);
        check(r#"{"skip_it":true,"skip":false}"#, r#"{"Skip":true}"#);
        check(r#"{"Args":["a",null],"Vec":[1,null]}"#, r#"{"Args":["a",""],"Vec":[1.0,0.0]}"#);
        check(
            r#"{"Meta":{"k":null},"Header":{"h":null,"i":[null]}}"#,
            r#"{"Meta":{"k":""},"Header":{"h":null,"i":[""]}}"#,
        );
        check(r#"{"Index":18446744073709551615,"Port":-1}"#, r#"{"Index":18446744073709551615,"Port":-1}"#);
        check(r#"{"Any":[1,{"a":null},2.5]}"#, r#"{"Any":[1,{"a":null},2.5]}"#);
        check(r#"{"Connect":{"Bogus":1,"native":true}}"#, r#"{"Connect":{"Native":true}}"#);
        check(r#"{"Name":"\ud800"}"#, "{\"Name\":\"\u{fffd}\"}");
    }

    #[test]
    fn accessors_convert_values() {
        let fields = good(r#"{"Port":70000,"Checks":[{"Deep":"x"},null],"Tagged":{"lan":null},"Vec":[0.5]}"#);
        let (out_of_range, whole): (u16, i64) = (fields.number("Port"), fields.number("Port"));
        assert_eq!((out_of_range, whole, fields.floats("Vec")), (0, 70_000, vec![0.5]));
        assert_eq!(fields.objects("Checks").iter().map(|one| one.text("Deep")).collect::<Vec<_>>(), ["x"]);
        assert_eq!(fields.object_map("Tagged"), [("lan".to_owned(), Fields::default())]);
        assert!(fields.object("Check").is_none() && fields.get("Name").is_none());
    }

    #[test]
    fn duration_is_text_or_nanoseconds() {
        let check = |value: &str, nanos: i64| {
            for field in ["TTL", "After"] {
                let fields = good(&format!(r#"{{"{field}":{value}}}"#));
                assert_eq!(fields.number::<i64>(field), nanos, "{value}");
                assert_eq!(fields.duration(field).as_nanos(), nanos.max(0).unsigned_abs().into(), "{value}");
                assert_eq!(fields.has_negative(), nanos < 0, "{value}");
            }
        };
        check(r#""1.5s""#, 1_500_000_000);
        check(r#""+5s""#, 5_000_000_000);
        check(r#""-5s""#, -5_000_000_000);
        check("2000000", 2_000_000);
        check("5.9", 5);
        check("-5", -5);
        check("1e30", i64::MIN);
        assert_eq!(good(r#"{"TTL":true}"#), Fields::default());
        for bad in ["soon", "-", "-+5s", "--5s", ""] {
            for field in ["TTL", "After"] {
                refused(&format!(r#"{{"{field}":"{bad}"}}"#), &format!("time: invalid duration \"{bad}\""));
            }
        }
        refused(r#"{"TTL":"-5"}"#, r#"time: missing unit in duration "-5""#);
        refused(r#"{"TTL":"-5x"}"#, r#"time: unknown unit "x" in duration "-5x""#);
        refused(r#"{"TTL":1e999}"#, "json: cannot unmarshal number 1e999 into Go struct field T.TTL of type float64");
        refused(r#"{"After":1e999}"#, r#"strconv.ParseFloat: parsing "1e999": value out of range"#);
        refused(r#"{"After":["a"]}"#, r#"strconv.ParseFloat: parsing "[\"a\"]": invalid syntax"#);
    }

    #[test]
    fn errors_have_gos_text() {
        refused("", "EOF");
        refused("{", "unexpected EOF");
        refused("[]", "json: cannot unmarshal array into Go value of type agent.T");
        refused(r#"{"Bo\"gus\u2028":1}"#, r#"json: unknown field "Bo\"gus\u2028""#);
        let wrong = |body: &str, what: &str, place: &str, kind: &str| {
            refused(body, &format!("json: cannot unmarshal {what} into Go struct field {place} of type {kind}"));
        };
        wrong(r#"{"name":5}"#, "number", "T.Name", "string");
        wrong(r#"{"Port":"80"}"#, "string", "T.Port", "int");
        wrong(r#"{"Port":80.0}"#, "number 80.0", "T.Port", "int");
        wrong(r#"{"Port":1e3}"#, "number 1e3", "T.Port", "int");
        wrong(r#"{"Port":99999999999999999999}"#, "number 99999999999999999999", "T.Port", "int");
        wrong(r#"{"Index":-1}"#, "number -1", "T.Index", "uint64");
        wrong(r#"{"Skip":1e999}"#, "number", "T.Skip", "bool");
        wrong(r#"{"script_args":5}"#, "number", "T.script_args", "[]string");
        wrong(r#"{"Args":[{}]}"#, "object", "T.Args", "string");
        wrong(r#"{"Meta":{"a":1}}"#, "number", "T.Meta", "string");
        wrong(r#"{"Header":{"a":"b"}}"#, "string", "T.Header", "[]string");
        wrong(r#"{"Any":[1e999]}"#, "number 1e999", "T.Any", "float64");
        wrong(r#"{"Checks":{}}"#, "object", "T.Checks", "structs.Checks");
        wrong(r#"{"Checks":[1]}"#, "number", "T.Checks", "structs.Check");
        wrong(r#"{"Check":{"Deep":5}}"#, "number", "T.Check", "string");
        wrong(r#"{"Connect":{"Native":5}}"#, "number", "T.Connect", "bool");
        wrong(r#"{"Weights":{"Deep":5}}"#, "number", "Weights.Weights.Deep", "string");
        wrong(r#"{"Tagged":{"lan":{"Deep":5}}}"#, "number", "Weights.Tagged.Deep", "string");
        refused(r#"{"Weights":{"Bogus":5}}"#, r#"json: unknown field "Bogus""#);
    }

    #[test]
    fn of_several_errors_the_one_that_go_reports_is_returned() {
        let name = "json: cannot unmarshal number into Go struct field T.Name of type string";
        refused(r#"{"Name":5,"Bogus":1}"#, name);
        refused(r#"{"Bogus":1,"Name":5}"#, r#"json: unknown field "Bogus""#);
        refused(r#"{"Name":5,"Weights":{"Bogus":1}}"#, name);
        // Errors of separately decoded structs come first, and those of their durations last.
        refused(r#"{"Name":5,"Check":{"Bogus":1}}"#, r#"json: unknown field "Bogus""#);
        refused(r#"{"Name":5,"Check":{"TTL":"soon"}}"#, r#"time: invalid duration "soon""#);
        refused(r#"{"TTL":"soon","Name":5}"#, name);
        refused(r#"{"Check":{"TTL":"soon","Bogus":1}}"#, r#"json: unknown field "Bogus""#);
        refused(r#"{"Check":{"TTL":"soon","Interval":"later"}}"#, r#"time: invalid duration "later""#);
        refused(r#"{"Name":5,"After":"soon"}"#, r#"time: invalid duration "soon""#);
    }
}

//! Parses flags like Go's package `flag`: `-x v`, `-x=v`, `--x`, `-bool` and `-bool=false`.
//!
//! Parsing stops at `--` and at the first argument that is not a flag. Flags are listed in tables; error and usage
//! texts are those of Go. Pure. Used for the flags of the agent, of its commands and of the console.

use std::collections::BTreeMap;

use crate::duration;
use crate::strconv::{self, Reason, atoi, parse_bool, parse_prefixed_uint, to_bool};

/// The type of a flag's value. The `…Value` kinds accept the same values, but their errors have the text of Go's
/// `strconv`, because Consul has its own parsers for them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Bool,
    BoolValue,
    String,
    /// A signed decimal number.
    Int,
    IntValue,
    /// A decimal number, or one with a prefix: 0x, 0o, 0b or 0.
    Uint,
    UintValue,
    /// A duration, for the flags of commands only. Consul checks the durations of the agent's flags later, together
    /// with those of its files.
    Duration,
    DurationValue,
    /// Can be repeated. All values are kept in order.
    List,
    /// As `List`, with values of the form `key=value`.
    Pairs,
}

/// A row of a flag table.
#[derive(Clone, Copy, Debug)]
pub struct Flag {
    pub name: &'static str,
    pub kind: Kind,
    /// The placeholder for the value in the help text, as in `-node-meta=<key=value>`.
    pub value: &'static str,
    pub help: &'static str,
    /// Returned by [`Parsed::text`] when the flag is not given. Empty: no default.
    pub default: &'static str,
}

impl Flag {
    pub const fn new(name: &'static str, kind: Kind, help: &'static str) -> Self {
        let value = match kind {
            Kind::String => "string",
            Kind::Int => "int",
            Kind::Uint => "uint",
            Kind::Duration => "duration",
            Kind::Bool | Kind::BoolValue => "",
            Kind::IntValue | Kind::UintValue | Kind::DurationValue | Kind::List | Kind::Pairs => "value",
        };
        Self { name, kind, value, help, default: "" }
    }

    /// Replaces the placeholder for the value.
    pub const fn value(self, value: &'static str) -> Self {
        Self { value, ..self }
    }

    pub const fn default(self, default: &'static str) -> Self {
        Self { default, ..self }
    }

    fn is_bool(&self) -> bool {
        matches!(self.kind, Kind::Bool | Kind::BoolValue)
    }
}

/// Why arguments were refused. The texts are those of Go.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// `-h` or `-help`: the caller prints its help.
    #[error("flag: help requested")]
    Help,
    #[error("flag provided but not defined: -{0}")]
    Undefined(String),
    #[error("flag needs an argument: -{0}")]
    NeedsArgument(String),
    #[error("bad flag syntax: {0}")]
    BadSyntax(String),
    #[error("invalid boolean value {value:?} for -{name}: {reason}")]
    BadBool { name: String, value: String, reason: String },
    #[error("invalid value {value:?} for flag -{name}: {reason}")]
    BadValue { name: String, value: String, reason: String },
}

/// The given flags by name, and the arguments after them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Parsed {
    given: BTreeMap<&'static str, Vec<String>>,
    defaults: BTreeMap<&'static str, &'static str>,
    order: Vec<(&'static str, String)>,
    rest: Vec<String>,
}

impl Parsed {
    pub fn is_given(&self, name: &str) -> bool {
        self.given.contains_key(name)
    }

    /// The last value given, else the default, else an empty text.
    pub fn text(&self, name: &str) -> &str {
        self.given_text(name).or_else(|| self.defaults.get(name).copied()).unwrap_or("")
    }

    /// The last value given.
    pub fn given_text(&self, name: &str) -> Option<&str> {
        self.given.get(name).and_then(|values| values.last()).map(String::as_str)
    }

    /// The last value given to a boolean flag.
    pub fn given_bool(&self, name: &str) -> Option<bool> {
        self.given_text(name).and_then(to_bool)
    }

    pub fn is_on(&self, name: &str) -> bool {
        self.given_bool(name).unwrap_or(false)
    }

    /// The last value given to an `Int` or `IntValue`. [`parse`] has checked it.
    pub fn given_int(&self, name: &str) -> Option<i64> {
        self.given_text(name).and_then(|text| text.parse().ok())
    }

    /// The value of a `Uint` or `UintValue`, or 0.
    pub fn uint(&self, name: &str) -> u64 {
        parse_prefixed_uint(self.text(name)).unwrap_or(0)
    }

    /// All values given to a flag, in order.
    pub fn list(&self, name: &str) -> &[String] {
        self.given.get(name).map_or(&[], Vec::as_slice)
    }

    /// All flags and values in the order given.
    pub fn in_order(&self) -> impl Iterator<Item = (&'static str, &str)> {
        self.order.iter().map(|(name, value)| (*name, value.as_str()))
    }

    /// The arguments after the flags.
    pub fn rest(&self) -> &[String] {
        &self.rest
    }
}

/// Parses `arguments` with the flags of all `tables`. Returns the first error, as Go does.
pub fn parse(tables: &[&'static [Flag]], arguments: &[String]) -> Result<Parsed, Error> {
    let mut parsed = Parsed::default();
    for flag in tables.iter().copied().flatten().filter(|flag| !flag.default.is_empty()) {
        parsed.defaults.insert(flag.name, flag.default);
    }
    let mut words = arguments.iter();
    while let Some(word) = words.next() {
        if word == "--" {
            break;
        }
        let Some(body) = word.strip_prefix('-').filter(|body| !body.is_empty()) else {
            parsed.rest.push(word.clone());
            break;
        };
        let body = body.strip_prefix('-').unwrap_or(body);
        if body.is_empty() || body.starts_with('-') || body.starts_with('=') {
            return Err(Error::BadSyntax(word.clone()));
        }
        let (name, mut value) = match body.split_once('=') {
            Some((name, value)) => (name, Some(value.to_owned())),
            None => (body, None),
        };
        let Some(flag) = tables.iter().copied().flatten().find(|flag| flag.name == name) else {
            return Err(if name == "h" || name == "help" { Error::Help } else { Error::Undefined(name.to_owned()) });
        };
        if flag.is_bool() {
            value.get_or_insert_with(|| "true".to_owned());
        }
        let value = value.or_else(|| words.next().cloned()).ok_or_else(|| Error::NeedsArgument(name.to_owned()))?;
        check_value(flag, &value)?;
        parsed.order.push((flag.name, value.clone()));
        parsed.given.entry(flag.name).or_default().push(value);
    }
    parsed.rest.extend(words.cloned());
    Ok(parsed)
}

/// Checks a value against the kind of its flag.
fn check_value(flag: &Flag, value: &str) -> Result<(), Error> {
    let reason = match flag.kind {
        Kind::String | Kind::List => None,
        Kind::Pairs => (!value.contains('=')).then(|| format!("Missing \"=\" value in argument: {value}")),
        Kind::Bool => to_bool(value).is_none().then(|| "parse error".to_owned()),
        Kind::BoolValue => parse_bool(value).err().map(|error| error.to_string()),
        Kind::Int => atoi(value).err().map(flag_text),
        Kind::Uint => parse_prefixed_uint(value).err().map(flag_text),
        Kind::UintValue => parse_prefixed_uint(value).err().map(|error| error.to_string()),
        Kind::IntValue => atoi(value).err().map(|error| error.to_string()),
        // A negative duration is valid for Go's `flag`, so it passes here and the command refuses it.
        Kind::Duration => duration::parse_signed(value).err().map(|_| "parse error".to_owned()),
        Kind::DurationValue => duration::parse(value).err().map(|error| error.to_string()),
    };
    let Some(reason) = reason else { return Ok(()) };
    let name = flag.name.to_owned();
    let value = value.to_owned();
    Err(if flag.is_bool() { Error::BadBool { name, value, reason } } else { Error::BadValue { name, value, reason } })
}

/// The text of Go's package `flag` for an invalid number.
fn flag_text(error: strconv::Error) -> String {
    match error.reason {
        Reason::Syntax => "parse error".to_owned(),
        Reason::Range => error.reason.to_string(),
    }
}

/// The text that Go prints after a flag error: `Usage:` and all flags, sorted by name.
pub fn usage(tables: &[&'static [Flag]]) -> String {
    let mut text = "Usage:\n".to_owned();
    for flag in sorted(tables) {
        text += &format!("  -{}", flag.name);
        if !flag.value.is_empty() {
            text += &format!(" {}", flag.value);
        }
        text += &format!("\n    \t{}", flag.help.replace('\n', "\n    \t"));
        match (flag.default, flag.kind) {
            ("", _) => {}
            (default, Kind::String) => text += &format!(" (default {default:?})"),
            (default, _) => text += &format!(" (default {default})"),
        }
        text.push('\n');
    }
    text
}

/// The section of a help text with the given title. Empty if there are no flags.
pub fn options(title: &str, tables: &[&'static [Flag]]) -> String {
    let rows: Vec<String> = sorted(tables)
        .into_iter()
        .map(|flag| {
            let value = if flag.value.is_empty() { String::new() } else { format!("=<{}>", flag.value) };
            let default = match flag.default {
                "" => String::new(),
                default => format!(" The default is {default}."),
            };
            let help = format!("{}{default}", flag.help);
            format!("  -{}{value}\n{}", flag.name, wrap(&help, 67, "     "))
        })
        .collect();
    if rows.is_empty() { String::new() } else { format!("{title}\n\n{}", rows.join("\n")) }
}

fn sorted(tables: &[&'static [Flag]]) -> Vec<&'static Flag> {
    let mut rows: Vec<&'static Flag> = tables.iter().copied().flatten().collect();
    rows.sort_by_key(|flag| flag.name);
    rows
}

/// Wraps a text at `width` characters and indents each line.
fn wrap(text: &str, width: usize, indent: &str) -> String {
    let mut lines = String::new();
    let mut line = String::new();
    for word in text.split_whitespace() {
        if !line.is_empty() && line.chars().count() + 1 + word.chars().count() > width {
            lines += &format!("{indent}{line}\n");
            line.clear();
        }
        if !line.is_empty() {
            line.push(' ');
        }
        line += word;
    }
    lines + &format!("{indent}{line}\n")
}

#[cfg(test)]
mod tests;

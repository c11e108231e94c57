//! The functions of Go's `text/template` for comparisons, lists and strings. `evaluator` has `and` and `or`, which do not
//! evaluate all their arguments.

use std::cmp::Ordering;

use shared_go::quote::Quoted;

use super::error::TemplateError;
use super::value::Value::{self, Bool, Interface, Interfaces, Number, Text};

pub(super) const NAMES: [&str; 15] =
    ["and", "or", "not", "eq", "ne", "lt", "le", "gt", "ge", "len", "index", "slice", "print", "println", "printf"];

pub(super) fn call(name: &str, arguments: &[Value]) -> Result<Value, TemplateError> {
    let wrong = || TemplateError::Arguments { function: name.to_owned(), kinds: kinds(arguments) };
    Ok(match (name, arguments) {
        ("not", [value]) => Bool(!value.is_true()),
        ("eq", [first, others @ ..]) if !others.is_empty() => {
            let orders: Option<Vec<_>> = others.iter().map(|other| compare(first, other)).collect();
            Bool(orders.ok_or_else(wrong)?.contains(&Ordering::Equal))
        }
        ("ne", [a, b]) => Bool(compare(a, b).ok_or_else(wrong)?.is_ne()),
        ("lt", [a, b]) => Bool(compare(a, b).ok_or_else(wrong)?.is_lt()),
        ("le", [a, b]) => Bool(compare(a, b).ok_or_else(wrong)?.is_le()),
        ("gt", [a, b]) => Bool(compare(a, b).ok_or_else(wrong)?.is_gt()),
        ("ge", [a, b]) => Bool(compare(a, b).ok_or_else(wrong)?.is_ge()),
        ("len", [value]) => Value::count(value.length().ok_or_else(wrong)?),
        ("index", [Interfaces(list), Number(at)]) => {
            let found = usize::try_from(*at).ok().and_then(|at| list.get(at));
            Interface(found.ok_or(TemplateError::OutOfRange { function: "index", length: list.len() })?.clone())
        }
        ("slice", [value, bounds @ ..]) => {
            let length = value.length().ok_or_else(wrong)?;
            let part = match bounds {
                [] => Some(value.clone()),
                [Number(start)] => slice(value, *start, None),
                [Number(start), Number(end)] => slice(value, *start, Some(*end)),
                _ => return Err(wrong()),
            };
            part.ok_or(TemplateError::OutOfRange { function: "slice", length })?
        }
        ("print", values) => Text(print(values)?),
        ("println", values) => Text(values.iter().map(Value::to_text).collect::<Result<Vec<_>, _>>()?.join(" ") + "\n"),
        ("printf", [Text(format), values @ ..]) => Text(printf(format, values)?),
        _ => return Err(wrong()),
    })
}

fn kinds(values: &[Value]) -> String {
    if values.is_empty() {
        "no arguments".to_owned()
    } else {
        Vec::from_iter(values.iter().map(Value::kind)).join(" and ")
    }
}

fn compare(a: &Value, b: &Value) -> Option<Ordering> {
    match (a, b) {
        (Text(a), Text(b)) => Some(a.cmp(b)),
        (Number(a), Number(b)) => Some(a.cmp(b)),
        (Bool(a), Bool(b)) => Some(a.cmp(b)),
        _ => None,
    }
}

fn slice(value: &Value, start: i64, end: Option<i64>) -> Option<Value> {
    let start = usize::try_from(start).ok()?;
    let end = end.map_or(value.length(), |end| usize::try_from(end).ok())?;
    match value {
        Interfaces(list) => Some(Interfaces(list.get(start..end)?.to_vec())),
        Text(text) => Some(Text(text.get(start..end)?.to_owned())),
        _ => None,
    }
}

/// Go's `fmt.Sprint`, which puts a blank between two values if neither is a string.
fn print(values: &[Value]) -> Result<String, TemplateError> {
    let mut printed = String::new();
    let mut may_need_blank = false;
    for value in values {
        let is_string = matches!(value, Text(_));
        if may_need_blank && !is_string {
            printed.push(' ');
        }
        printed += &value.to_text()?;
        may_need_blank = !is_string;
    }
    Ok(printed)
}

/// Go's `fmt.Sprintf` without flags and widths. A mismatch is an error, where Go prints a complaint into the address.
fn printf(format: &str, values: &[Value]) -> Result<String, TemplateError> {
    let mismatch = || TemplateError::Format { format: format.to_owned(), kinds: kinds(values) };
    let mut unused = values.iter();
    let mut printed = String::new();
    let mut rest = format;
    while let Some((before, after)) = rest.split_once('%') {
        let (verb, after) = after.split_at_checked(1).ok_or_else(mismatch)?;
        let value = if verb == "%" { None } else { unused.next() };
        printed += before;
        printed += &match (verb, value) {
            ("%", _) => "%".to_owned(),
            ("v", Some(value))
            | ("d", Some(value @ Number(_)))
            | ("t", Some(value @ Bool(_)))
            | ("s", Some(value @ (Text(_) | Value::Printable(_) | Value::Address(_)))) => value.to_text()?,
            ("q", Some(Text(text))) => Quoted(text).to_string(),
            _ => return Err(mismatch()),
        };
        rest = after;
    }
    if unused.next().is_some() { Err(mismatch()) } else { Ok(printed + rest) }
}

//! The functions of go-sockaddr: their arguments and their results.

use super::error::{FunctionError, TemplateError};
use super::evaluator::WORK_MAX;
use super::interfaces::{self, attribute, matcher, sort};
use super::value::Value;
use crate::{Host, Interface};

/// Calls a function. A piped value is the last argument.
pub(super) fn call(name: &str, arguments: Vec<Value>, host: &Host) -> Result<Value, TemplateError> {
    let count = arguments.len();
    let mut arguments = arguments.into_iter();
    let arguments = (arguments.next(), arguments.next(), arguments.next());

    let wanted = arity(name).ok_or_else(|| TemplateError::UnknownFunction(name.to_owned()))?;
    if count != wanted {
        return Err(TemplateError::ArgumentCount { function: name.to_owned(), wanted, count });
    }
    if name.starts_with("Get") { source(name, &arguments, host) } else { transform(name, arguments) }
}

type Arguments = (Option<Value>, Option<Value>, Option<Value>);

/// Runs a function that starts a pipeline: it returns interfaces, or their addresses as text.
fn source(name: &str, arguments: &Arguments, host: &Host) -> Result<Value, TemplateError> {
    use Value::{Interfaces, Text};
    let failed = call_error(name);
    match (name, arguments) {
        ("GetAllInterfaces", _) => Ok(Interfaces(host.interfaces.clone())),
        ("GetDefaultInterfaces", _) => match interfaces::default(host) {
            found if found.is_empty() => Err(failed(FunctionError::NoDefaultInterface)),
            found => Ok(Interfaces(found)),
        },
        ("GetPrivateInterfaces", _) => Ok(Interfaces(interfaces::private(host))),
        ("GetPublicInterfaces", _) => Ok(Interfaces(interfaces::public(host))),
        ("GetPrivateIP", _) => Ok(first(&interfaces::private(host))),
        ("GetPublicIP", _) => Ok(first(&interfaces::public(host))),
        ("GetPrivateIPs", _) => Ok(all(&interfaces::by_range(host, true))),
        ("GetPublicIPs", _) => Ok(all(&interfaces::by_range(host, false))),
        ("GetInterfaceIP", (Some(Text(pattern)), ..)) => {
            let mut found = interfaces::named(pattern, host).map_err(failed)?;
            found.retain(|one| interfaces::is_forwardable(one.addr));
            Ok(first(&found))
        }
        ("GetInterfaceIPs", (Some(Text(pattern)), ..)) => Ok(all(&interfaces::named(pattern, host).map_err(failed)?)),
        _ => Err(TemplateError::ArgumentKind(name.to_owned())),
    }
}

fn call_error(function: &str) -> impl Fn(FunctionError) -> TemplateError + Copy {
    move |cause| TemplateError::Call { function: function.to_owned(), cause }
}

/// Runs a function that filters, sorts, changes or formats a list of interfaces.
fn transform(name: &str, arguments: Arguments) -> Result<Value, TemplateError> {
    use Value::{Interfaces, Number, Text};
    let failed = call_error(name);
    match (name, arguments) {
        ("sort", (Some(Text(by)), Some(Interfaces(list)), _)) => Ok(Interfaces(sort(list, &by).map_err(failed)?)),
        ("include", (Some(Text(selector)), Some(Text(value)), Some(Interfaces(list)))) => {
            include(list, &selector, &value).map(Interfaces).map_err(failed)
        }
        ("exclude", (Some(Text(selector)), Some(Text(value)), Some(Interfaces(mut list)))) => {
            let matches = matcher(&selector, &value).map_err(failed)?;
            list.retain(|one| !matches(one));
            Ok(Interfaces(list))
        }
        ("unique", (Some(Text(by)), Some(Interfaces(mut list)), _)) => {
            match &*by {
                "name" => list.dedup_by(|a, b| a.name == b.name),
                "address" => list.dedup_by(|a, b| a.addr == b.addr),
                other => return Err(failed(FunctionError::UnknownConstraint(other.to_owned()))),
            }
            Ok(Interfaces(list))
        }
        ("limit", (Some(Number(count @ 0..)), Some(Interfaces(mut list)), _)) => {
            list.truncate(usize::try_from(count).unwrap_or(usize::MAX));
            Ok(Interfaces(list))
        }
        ("offset", (Some(Number(by)), Some(Interfaces(mut list)), _)) => {
            let distance = usize::try_from(by.unsigned_abs()).unwrap_or(usize::MAX);
            if distance > list.len() {
                return Err(failed(FunctionError::OffsetTooLarge { distance, count: list.len() }));
            }
            Ok(Interfaces(list.split_off(if by < 0 { list.len() - distance } else { distance })))
        }
        ("math", (Some(Text(operation)), Some(Text(value)), Some(Interfaces(mut list)))) => {
            for one in &mut list {
                interfaces::math(one, &operation, &value).map_err(failed)?;
            }
            Ok(Interfaces(list))
        }
        ("attr", (Some(Text(attr)), Some(Interfaces(list)), _)) => {
            let value = list.first().map(|one| attribute(one, &attr)).transpose().map_err(failed)?;
            Ok(Text(value.unwrap_or_default()))
        }
        ("attr", (Some(Text(attr)), Some(Value::Interface(one)), _)) => {
            attribute(&one, &attr).map(Text).map_err(failed)
        }
        ("join", (Some(Text(attr)), Some(Text(separator)), Some(Interfaces(list)))) => {
            if separator.len().saturating_mul(list.len()) > WORK_MAX {
                return Err(TemplateError::TooMuchWork);
            }
            let values: Result<Vec<_>, _> = list.iter().map(|one| attribute(one, &attr)).collect();
            Ok(Text(values.map_err(failed)?.join(&separator)))
        }
        _ => Err(TemplateError::ArgumentKind(name.to_owned())),
    }
}

/// Keeps matching interfaces. With several networks or RFCs, the matches of the first one come first.
fn include(mut list: Vec<Interface>, selector: &str, value: &str) -> Result<Vec<Interface>, FunctionError> {
    let is_ordered = matches!(&*selector.to_lowercase(), "network" | "rfc" | "rfcs");
    let values: Vec<_> = if is_ordered { value.split('|').collect() } else { vec![value] };
    let mut kept = Vec::new();
    for value in values {
        let matches = matcher(selector, value)?;
        let (found, rest): (Vec<_>, Vec<_>) = list.into_iter().partition(matches);
        kept.extend(found);
        list = rest;
    }
    Ok(kept)
}

/// The number of arguments, including a piped one. None for an unknown function.
pub(super) fn arity(name: &str) -> Option<usize> {
    Some(match name {
        "GetAllInterfaces"
        | "GetDefaultInterfaces"
        | "GetPrivateInterfaces"
        | "GetPublicInterfaces"
        | "GetPrivateIP"
        | "GetPrivateIPs"
        | "GetPublicIP"
        | "GetPublicIPs" => 0,
        "GetInterfaceIP" | "GetInterfaceIPs" => 1,
        "sort" | "unique" | "limit" | "offset" | "attr" => 2,
        "include" | "exclude" | "math" | "join" => 3,
        _ => return None,
    })
}

fn first(list: &[Interface]) -> Value {
    Value::Text(list.first().map_or(String::new(), |one| one.addr.to_string()))
}

fn all(list: &[Interface]) -> Value {
    Value::Text(list.iter().map(|one| one.addr.to_string()).collect::<Vec<_>>().join(" "))
}

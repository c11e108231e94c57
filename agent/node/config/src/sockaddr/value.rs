//! The values of templates, with their truth, their text and their fields.

use super::error::TemplateError;
use super::interfaces;
use crate::Interface;

#[derive(Debug, Clone)]
pub(super) enum Value {
    Interfaces(Vec<Interface>),
    /// One address of an interface: go-sockaddr's `IfAddr`.
    Interface(Interface),
    /// The field `SockAddr` of that.
    Address(Interface),
    /// A value such as `net.IP`, which Go prints as this text, but does not take for a string.
    Printable(String),
    Text(String),
    Number(i64),
    Bool(bool),
}

impl Value {
    pub(super) fn count(count: usize) -> Self {
        Self::Number(i64::try_from(count).unwrap_or(i64::MAX))
    }

    /// The number of items of a list, or of bytes of a string.
    pub(super) fn length(&self) -> Option<usize> {
        match self {
            Self::Interfaces(list) => Some(list.len()),
            Self::Text(text) => Some(text.len()),
            _ => None,
        }
    }

    pub(super) fn is_true(&self) -> bool {
        match self {
            Self::Interfaces(list) => !list.is_empty(),
            Self::Interface(_) | Self::Address(_) => true,
            Self::Printable(text) | Self::Text(text) => !text.is_empty(),
            Self::Number(number) => *number != 0,
            Self::Bool(value) => *value,
        }
    }

    /// The kind of the value, for errors.
    pub(super) fn kind(&self) -> &'static str {
        match self {
            Self::Interfaces(_) => "a list of interfaces",
            Self::Interface(_) => "an interface",
            Self::Address(_) => "a SockAddr",
            Self::Printable(_) => "a value that needs .String",
            Self::Text(_) => "a string",
            Self::Number(_) => "a number",
            Self::Bool(_) => "a boolean",
        }
    }

    pub(super) fn to_text(&self) -> Result<String, TemplateError> {
        match self {
            Self::Interfaces(_) | Self::Interface(_) => Err(TemplateError::NotText(self.kind())),
            Self::Address(one) => Ok(interfaces::with_prefix(one)),
            Self::Printable(text) | Self::Text(text) => Ok(text.clone()),
            Self::Number(number) => Ok(number.to_string()),
            Self::Bool(value) => Ok(value.to_string()),
        }
    }

    pub(super) fn field(self, name: &str) -> Result<Self, TemplateError> {
        let link = |one: Interface| one.link.ok_or_else(|| TemplateError::UnknownLink(name.to_owned(), one.name));
        Ok(match (self, name) {
            (Self::Interface(one), "Name") => Self::Text(one.name),
            (Self::Interface(one), "Flags") => Self::Printable(interfaces::flags(&one)),
            (Self::Interface(one), "Index") => Self::Number(link(one)?.index.into()),
            (Self::Interface(one), "MTU") => Self::Number(link(one)?.mtu.into()),
            (Self::Interface(one), "HardwareAddr") => Self::Printable(link(one)?.hardware_address),
            (Self::Interface(one), "SockAddr") => Self::Address(one),
            (Self::Interface(one) | Self::Address(one), "Type") => Self::Printable(interfaces::family(&one).to_owned()),
            (Self::Address(one), "NetIP") => Self::Printable(one.addr.to_string()),
            (Self::Address(one), "Maskbits") => Self::Number(one.prefix.into()),
            (value @ (Self::Address(_) | Self::Printable(_)), "String") => Self::Text(value.to_text()?),
            (value, _) => return Err(TemplateError::UnknownField { name: name.to_owned(), kind: value.kind() }),
        })
    }
}

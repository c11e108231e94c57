//! A row of the configuration tables: path, type, default, support and meaning of a key.
//!
//! `table.rs` has a row for each key of a file, `definition_schema.rs` for each key of a service or check
//! definition. Validation, defaults, `-help`, `DebugConfig` and `assets/docs/configuration.md` derive from them.

/// The type of a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Bool,
    Int,
    Uint,
    Uint32,
    Uint64,
    Float,
    Text,
    Duration,
    /// One IP address, or a template that yields one.
    Address,
    /// IP addresses or templates, separated by spaces.
    Addresses,
    /// A list of host names, addresses or templates.
    Hosts,
    TextList,
    TextMap,
    /// A block or list whose contents are not checked against the table.
    Block,
    /// A list of blocks whose contents are not checked against the table.
    Blocks,
}

impl Kind {
    /// Whether a valid value can become invalid when the host's interfaces change.
    pub(super) fn depends_on_interfaces(self) -> bool {
        matches!(self, Self::Address | Self::Addresses | Self::Hosts)
    }
}

/// How far the agent supports a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Support {
    Full,
    /// Accepted without effect, and nothing is lost. A notice gives the reason.
    Unneeded(&'static str),
    /// Accepted without effect, like `Unneeded`. Consul itself warns that this key needs Consul Enterprise.
    Enterprise,
    /// Accepted without effect, like `Unneeded`. Consul itself warns that this key is deprecated.
    Deprecated,
    /// Accepted, but the requested feature is missing. A warning gives the reason.
    Ignored(&'static str),
    /// The agent does not start unless the value switches the feature off (see `is_zero`).
    Refused(&'static str),
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Key {
    /// Dotted path, such as `ports.http`.
    pub path: &'static str,
    pub kind: Kind,
    pub support: Support,
    /// The default as it would be written, or a description in parentheses when the agent computes it.
    /// Empty: unset.
    pub default: &'static str,
    /// The default with `-dev`, where it differs.
    pub dev_default: Option<&'static str>,
    /// Whether a changed value takes effect on reload. Other keys need a restart.
    pub is_reloadable: bool,
    /// The effect of the key, in one sentence. Empty for keys without effect.
    pub meaning: &'static str,
    /// The dotted paths in `DebugConfig` that show the value as it was given. A secret has none.
    pub shown_as: &'static [&'static str],
}

impl Key {
    const fn new(path: &'static str, kind: Kind, support: Support) -> Self {
        Self { path, kind, support, default: "", dev_default: None, is_reloadable: false, meaning: "", shown_as: &[] }
    }

    pub(super) const fn default(self, default: &'static str) -> Self {
        Self { default, ..self }
    }

    pub(super) const fn dev_default(self, default: &'static str) -> Self {
        Self { dev_default: Some(default), ..self }
    }

    pub(super) const fn reloadable(self) -> Self {
        Self { is_reloadable: true, ..self }
    }

    pub(super) const fn shown_as(self, shown_as: &'static [&'static str]) -> Self {
        Self { shown_as, ..self }
    }

    /// The default value; empty when it is unset or computed.
    pub(super) fn default_value(&self, is_dev: bool) -> &'static str {
        let default = if is_dev { self.dev_default.unwrap_or(self.default) } else { self.default };
        if default.starts_with('(') { "" } else { default }
    }
}

pub(super) const fn works(path: &'static str, kind: Kind, default: &'static str, meaning: &'static str) -> Key {
    Key { default, meaning, ..Key::new(path, kind, Support::Full) }
}

pub(super) const fn unneeded(path: &'static str, kind: Kind, why: &'static str) -> Key {
    Key::new(path, kind, Support::Unneeded(why))
}

pub(super) const fn enterprise(path: &'static str, kind: Kind) -> Key {
    Key::new(path, kind, Support::Enterprise)
}

pub(super) const fn deprecated(path: &'static str, kind: Kind) -> Key {
    Key::new(path, kind, Support::Deprecated)
}

pub(super) const fn ignored(path: &'static str, kind: Kind, why: &'static str) -> Key {
    Key::new(path, kind, Support::Ignored(why))
}

pub(super) const fn refused(path: &'static str, kind: Kind, why: &'static str) -> Key {
    Key::new(path, kind, Support::Refused(why))
}

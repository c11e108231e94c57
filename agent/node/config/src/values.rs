//! Typed access to settings and their defaults, for `builder` and `definition_parser`.
//!
//! A value that cannot be converted is recorded as a problem and replaced by its default, so that one run finds
//! every problem.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use ipnet::IpNet;
use serde_json::Value;
use shared_go::duration;

use super::errors::{Form, Problem};
use super::join_target::without_secrets;
use super::settings::Settings;
use super::{Host, Notice, addresses, lookup};

const SOCKET_SCHEME: &str = "unix://";
const NOTHING_FOUND: &str = "the template finds no address on this host";

pub(super) struct Values<'a> {
    pub settings: &'a Settings,
    pub host: &'a Host,
    /// Whether `-dev` was given, which changes some defaults.
    pub is_dev: bool,
    pub problems: Vec<Problem>,
    pub notices: Vec<Notice>,
}

impl<'a> Values<'a> {
    pub(super) fn new(settings: &'a Settings, host: &'a Host, is_dev: bool) -> Self {
        Values { settings, host, is_dev, problems: Vec::new(), notices: Vec::new() }
    }

    pub(super) fn is_set(&self, key: &str) -> bool {
        self.settings.get(key).is_some()
    }

    fn value(&self, key: &str) -> Option<&Value> {
        self.settings.get(key).map(|setting| &setting.value)
    }

    /// The default from the key's row, as text; empty when there is none.
    pub(super) fn default_text(&self, key: &str) -> &'static str {
        lookup::key(key).map_or("", |key| key.default_value(self.is_dev))
    }

    fn default<T: FromStr + Default>(&self, key: &str) -> T {
        self.default_text(key).parse().unwrap_or_default()
    }

    /// Formats a setting as `KEY = VALUE (SOURCE)` for an error. Do not call this for a secret: only the secrets within
    /// entries of `retry_join` are hidden.
    fn location(&self, key: &str) -> String {
        let shown = |value: &Value| match value {
            Value::Array(list) => {
                list.iter().map(|one| one.as_str().map_or(one.clone(), |it| without_secrets(it).into())).collect()
            }
            other => other.clone(),
        };
        self.settings
            .get(key)
            .map_or(String::new(), |setting| format!("{key} = {} ({})", shown(&setting.value), setting.source()))
    }

    /// Records a problem that Consul prints on its own.
    pub(super) fn refuse(&mut self, key: &str, text: impl Into<String>) {
        self.refuse_with_reason(key, text, "");
    }

    /// As [`Self::refuse`], with a reason that Consul's text does not give.
    pub(super) fn refuse_with_reason(&mut self, key: &str, text: impl Into<String>, reason: &str) {
        let parts = [self.location(key), reason.to_owned()];
        let detail = parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join(": ");
        self.problems.push(Problem { key: key.to_owned(), text: text.into(), form: Form::Bare, detail });
    }

    /// Records a problem that Consul prints as an entry of a list, as it does for values it cannot convert.
    pub(super) fn refuse_listed(&mut self, key: &str, text: String) {
        let problem = Problem { key: key.to_owned(), text, form: Form::Listed, detail: self.location(key) };
        self.problems.push(problem);
    }

    /// Like [`Self::refuse`], but the message leaves out the key's value, which may be a secret.
    pub(super) fn refuse_secret(&mut self, key: &str, text: impl Into<String>) {
        let detail = self.settings.get(key).map_or(String::new(), |setting| format!("{key} ({})", setting.source()));
        self.problems.push(Problem { key: key.to_owned(), text: text.into(), form: Form::Bare, detail });
    }

    /// Records a problem of one entry in a list of definitions. The entry is not shown: it may have a token.
    pub(super) fn refuse_entry(&mut self, key: &str, index: usize, text: String, form: Form) {
        let source = self.settings.get(key).and_then(|setting| setting.sources.get(index));
        let detail = source.map_or(String::new(), |source| format!("{key} ({source})"));
        self.problems.push(Problem { key: key.to_owned(), text, form, detail });
    }

    /// Warns of a value that is accepted but does not have the intended effect.
    pub(super) fn warn(&mut self, key: &str, reason: &str) {
        self.notices.push(Notice { is_warning: true, text: format!("{}: {reason}", self.location(key)) });
    }

    /// Warns of one entry in a list of definitions. The entry is not shown: it may have a token.
    pub(super) fn warn_entry(&mut self, key: &str, index: usize, reason: &str) {
        let source = self.settings.get(key).and_then(|setting| setting.sources.get(index));
        let source = source.map_or(String::new(), |source| format!(" ({source})"));
        self.notices.push(Notice { is_warning: true, text: format!("{key}{source}: {reason}") });
    }

    /// Like [`Self::warn`], but the message leaves out the key's value, which may be a secret.
    pub(super) fn warn_secret(&mut self, key: &str, reason: &str) {
        let source = self.settings.get(key).map_or(String::new(), |setting| format!(" ({})", setting.source()));
        self.notices.push(Notice { is_warning: true, text: format!("{key}{source}: {reason}") });
    }

    pub(super) fn bool(&self, key: &str) -> bool {
        self.bool_if_set(key).unwrap_or_else(|| self.default(key))
    }

    pub(super) fn bool_if_set(&self, key: &str) -> Option<bool> {
        self.value(key).and_then(Value::as_bool)
    }

    pub(super) fn text(&self, key: &str) -> String {
        self.text_if_set(key).unwrap_or_else(|| self.default_text(key).to_owned())
    }

    pub(super) fn text_if_set(&self, key: &str) -> Option<String> {
        self.value(key).and_then(Value::as_str).map(str::to_owned)
    }

    /// Treats an empty text as unset.
    pub(super) fn text_if_filled(&self, key: &str) -> Option<String> {
        self.text_if_set(key).filter(|text| !text.is_empty())
    }

    pub(super) fn path(&self, key: &str) -> Option<PathBuf> {
        self.text_if_filled(key).map(PathBuf::from)
    }

    pub(super) fn int_if_set(&self, key: &str) -> Option<i64> {
        self.value(key).and_then(Value::as_i64)
    }

    pub(super) fn int(&self, key: &str) -> i64 {
        self.int_if_set(key).unwrap_or_else(|| self.default(key))
    }

    pub(super) fn float_if_set(&self, key: &str) -> Option<f64> {
        self.value(key).and_then(Value::as_f64)
    }

    pub(super) fn list(&self, key: &str) -> Vec<Value> {
        self.value(key).and_then(Value::as_array).cloned().unwrap_or_default()
    }

    pub(super) fn texts(&self, key: &str) -> Vec<String> {
        let list = self.value(key).and_then(Value::as_array);
        list.into_iter().flatten().filter_map(Value::as_str).map(str::to_owned).collect()
    }

    pub(super) fn map(&self, key: &str) -> BTreeMap<String, String> {
        let map = self.value(key).and_then(Value::as_object);
        map.into_iter().flatten().filter_map(|(k, v)| Some((k.clone(), v.as_str()?.to_owned()))).collect()
    }

    /// Reads a count. A negative number is refused, and one that is too large for `T` becomes `u32::MAX` with a
    /// warning, so `T` must have at least 32 bits.
    pub(super) fn count<T: TryFrom<i64> + FromStr + Default>(&mut self, key: &str) -> T {
        let Some(given) = self.int_if_set(key) else { return self.default(key) };
        if given < 0 {
            self.refuse(key, format!("{key} cannot be {given}. Must be greater than or equal to zero"));
            return self.default(key);
        }
        T::try_from(given).unwrap_or_else(|_| {
            self.warn(key, &format!("it is too large, {} is used", u32::MAX));
            T::try_from(u32::MAX.into()).unwrap_or_default()
        })
    }

    /// Reads a count for which 0 means the default, as in Consul. A negative count also means the default, with a
    /// warning.
    pub(super) fn count_or_default<T: TryFrom<i64> + FromStr + Default>(&mut self, key: &str) -> T {
        if self.int(key) < 0 {
            self.warn(key, "it is negative, the default is used");
        }
        if self.int(key) > 0 { self.count(key) } else { self.default(key) }
    }

    /// Reads a limit, for which 0 means no limit. Consul: a negative number means no limit too.
    pub(super) fn limit(&mut self, key: &str) -> usize {
        if self.int(key) < 0 { 0 } else { self.count(key) }
    }

    pub(super) fn default_duration(&self, key: &str) -> Duration {
        duration::parse(self.default_text(key)).unwrap_or_default()
    }

    /// A duration; a negative one counts as 0.
    pub(super) fn duration(&mut self, key: &str) -> Duration {
        let Some(text) = self.text_if_set(key) else { return self.default_duration(key) };
        duration::parse_signed(&text).unwrap_or_else(|error| {
            self.refuse_listed(key, format!("{key}: invalid duration: {text:?}: {error}"));
            self.default_duration(key)
        })
    }

    /// A duration for which 0 means the default, as in Consul.
    pub(super) fn duration_or_default(&mut self, key: &str) -> Duration {
        let duration = self.duration(key);
        if duration.is_zero() { self.default_duration(key) } else { duration }
    }

    /// A duration that is set, and above 0.
    pub(super) fn duration_if_positive(&self, key: &str) -> Option<Duration> {
        // A parse error is ignored here, because `builder` reports the invalid durations of all keys.
        duration::parse_signed(&self.text_if_set(key)?).ok().filter(|duration| !duration.is_zero())
    }

    /// A port; None when it is closed. Consul: 0 closes a port, like a negative number.
    pub(super) fn port(&mut self, key: &str) -> Option<u16> {
        let default: Option<u16> = self.default_text(key).parse().ok();
        let Some(given) = self.int_if_set(key) else { return default };
        if given <= 0 {
            return None;
        }
        u16::try_from(given).ok().or_else(|| {
            self.refuse_listed(key, format!("{key}: invalid port: {given}"));
            default
        })
    }

    /// The words of a text after its templates were expanded; None when it has no value or an invalid one.
    fn words(&mut self, key: &str) -> Option<Vec<String>> {
        let text = self.text(key);
        if text.is_empty() && !self.is_set(key) {
            return None;
        }
        match addresses::words(&text, self.host) {
            Ok(words) => {
                if words.is_empty() && !text.trim().is_empty() {
                    self.warn(key, NOTHING_FOUND);
                }
                Some(words)
            }
            Err(error) => {
                self.refuse_listed(key, format!("{key}: {error}"));
                None
            }
        }
    }

    /// The addresses of a key; None when it has no value or an invalid one.
    pub(super) fn addresses(&mut self, key: &str) -> Option<Vec<IpAddr>> {
        let (sockets, words): (Vec<_>, Vec<_>) =
            self.words(key)?.into_iter().partition(|word| word.starts_with(SOCKET_SCHEME));
        match (key, sockets.is_empty()) {
            // Unix sockets are allowed for HTTP and HTTPS, and [`Self::unix_sockets`] reads them.
            (_, true) | ("addresses.http" | "addresses.https", _) => {}
            ("addresses.dns", _) => self.refuse(key, "DNS address cannot be a unix socket"),
            _ => self.refuse_listed(key, format!("{key} cannot be a unix socket")),
        }
        let parsed: Result<Vec<_>, _> = words.iter().map(|word| addresses::parse_ip(word)).collect();
        parsed.map_err(|error| self.refuse_listed(key, format!("{key}: {error}"))).ok()
    }

    /// The paths of the Unix sockets among the addresses of a key.
    pub(super) fn unix_sockets(&self, key: &str) -> Vec<PathBuf> {
        // An error is ignored here, because [`Self::addresses`] reports it.
        let words = addresses::words(&self.text(key), self.host).unwrap_or_default();
        words.iter().filter_map(|word| word.strip_prefix(SOCKET_SCHEME)).map(PathBuf::from).collect()
    }

    /// The only address of a key; None when it has no value, an invalid one, or a template that finds no address.
    pub(super) fn address(&mut self, key: &str) -> Option<IpAddr> {
        match self.addresses(key)?.as_slice() {
            [] => None,
            [address] => Some(*address),
            several => {
                let several: Vec<_> = several.iter().map(IpAddr::to_string).collect();
                self.refuse_listed(key, format!("{key}: multiple addresses found: {}", several.join(" ")));
                None
            }
        }
    }

    /// A list of hosts and addresses after its templates were expanded.
    pub(super) fn hosts(&mut self, key: &str) -> Vec<String> {
        let mut hosts = Vec::new();
        for text in self.texts(key) {
            if !text.contains("{{") {
                hosts.push(text);
                continue;
            }
            match addresses::words(&text, self.host) {
                Ok(words) if words.is_empty() => self.warn(key, &format!("{text}: {NOTHING_FOUND}")),
                Ok(words) => hosts.extend(words),
                Err(error) => self.refuse_listed(key, format!("{key}: {error}")),
            }
        }
        hosts
    }

    /// Reads the networks whose nodes may be members of a gossip pool. Invalid entries are refused with Consul's text.
    pub(super) fn member_networks(&mut self, key: &str) -> Vec<IpNet> {
        let (networks, invalid): (Vec<_>, Vec<_>) = self
            .texts(key)
            .into_iter()
            .map(|text| text.trim().parse::<IpNet>().ok().ok_or(text))
            .partition(Result::is_ok);
        let invalid: Vec<_> = invalid.into_iter().filter_map(Result::err).collect();
        if !invalid.is_empty() {
            let count = if invalid.len() == 1 { "1 error".to_owned() } else { format!("{} errors", invalid.len()) };
            let lines: String = invalid.iter().map(|text| format!("\t* invalid cidr: {text}\n")).collect();
            self.refuse(key, format!("{key}: {count} occurred:\n{lines}"));
        }
        networks.into_iter().flatten().collect()
    }

    pub(super) fn networks(&mut self, key: &str) -> Vec<IpNet> {
        let mut networks = Vec::new();
        for text in self.texts(key) {
            match text.trim().parse() {
                Ok(network) => networks.push(network),
                Err(_) => {
                    let name = key.rsplit('.').next().unwrap_or(key);
                    self.refuse_listed(key, format!("{name}: invalid cidr: {text}"));
                }
            }
        }
        networks
    }
}

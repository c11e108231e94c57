//! The inputs of a provider: the arguments of its entry, the environment, and the HTTP client.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use agent_config::ProviderEntry;

use super::error::Error;
use super::http::{Http, Tls};

/// Environment variables: those of the process, or those of a test.
#[derive(Default)]
pub(super) struct Environment(BTreeMap<String, String>);

impl Environment {
    pub(super) fn of_process() -> Self {
        let text = |(name, value): (std::ffi::OsString, std::ffi::OsString)| {
            Some((name.into_string().ok()?, value.into_string().ok()?))
        };
        Self(std::env::vars_os().filter_map(text).collect())
    }

    #[cfg(test)]
    pub(super) fn of(variables: &[(&str, String)]) -> Self {
        Self(variables.iter().map(|(name, value)| ((*name).to_owned(), value.clone())).collect())
    }

    pub(super) fn set(&mut self, name: &str, value: &str) {
        self.0.insert(name.to_owned(), value.to_owned());
    }

    /// Returns the value of a variable. An empty variable counts as missing.
    fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }
}

pub(super) struct Context<'a> {
    entry: &'a ProviderEntry,
    environment: &'a Environment,
    pub http: Http,
}

impl<'a> Context<'a> {
    pub(super) fn new(entry: &'a ProviderEntry, environment: &'a Environment) -> Self {
        Self { entry, environment, http: Http::new(Tls::default()) }
    }

    /// Returns a copy of this context whose HTTP client has other TLS settings.
    #[must_use]
    pub(super) fn with_tls(&self, tls: Tls) -> Self {
        Self { entry: self.entry, environment: self.environment, http: Http::new(tls) }
    }

    /// The argument as written in the entry.
    pub(super) fn written(&self, name: &str) -> Option<&str> {
        self.entry.value(name)
    }

    pub(super) fn variable(&self, name: &str) -> Option<&str> {
        self.environment.get(name)
    }

    /// The argument, else its environment variable, else its default.
    pub(super) fn get(&self, name: &str) -> Option<&str> {
        let argument = self.entry.provider.argument(name)?;
        let from_variable = || argument.variables.iter().find_map(|name| self.variable(name));
        let default = || Some(argument.default).filter(|text| !text.is_empty());
        self.written(name).or_else(from_variable).or_else(default)
    }

    /// As [`Self::get`], empty if missing.
    pub(super) fn text(&self, name: &str) -> &str {
        self.get(name).unwrap_or_default()
    }

    /// Returns a boolean argument. One from the environment has not been checked with the configuration.
    pub(super) fn is_on(&self, name: &'static str) -> Result<bool, Error> {
        let Some(value) = self.get(name) else { return Ok(false) };
        shared_go::strconv::to_bool(value.trim()).ok_or_else(|| Error::InvalidSwitch { name, value: value.to_owned() })
    }

    pub(super) fn duration(&self, name: &'static str) -> Result<Duration, Error> {
        shared_go::duration::parse(self.need(name)?).map_err(|source| Error::InvalidDuration { name, source })
    }

    pub(super) fn need(&self, name: &'static str) -> Result<&str, Error> {
        self.get(name).ok_or_else(|| {
            let provider = self.entry.provider;
            let variable = provider.argument(name).and_then(|argument| argument.variables.first().copied());
            Error::MissingArgument { provider: provider.name, name, variable }
        })
    }

    /// Returns a required argument as a URL without a trailing slash. A URL without a scheme gets `scheme`.
    pub(super) fn url(&self, name: &'static str, scheme: &str) -> Result<String, Error> {
        Ok(with_scheme(self.need(name)?, scheme))
    }

    /// A file in the home directory.
    pub(super) fn in_home(&self, path: &str) -> Option<PathBuf> {
        self.variable("HOME").map(|home| PathBuf::from(home).join(path))
    }

    /// The text of an error and its sources, without the values of secret arguments.
    pub(super) fn describe(&self, error: &Error) -> String {
        let text = shared_text::error::chain(error);
        let names = self.entry.provider.arguments.iter().map(|argument| argument.name);
        let secrets = names.filter(|name| ProviderEntry::is_secret(name)).filter_map(|name| self.get(name));
        secrets.filter(|secret| secret.len() > 3).fold(text, |text, secret| text.replace(secret, "hidden"))
    }
}

pub(super) fn with_scheme(url: &str, scheme: &str) -> String {
    let url = url.trim_end_matches('/');
    if url.contains("://") { url.to_owned() } else { format!("{scheme}://{url}") }
}

//! PURE: an entry of `retry_join`: an address, or a provider that finds addresses. `builder` parses entries,
//! `agent_discovery` asks the providers.

use std::fmt;

use super::join_error::JoinTargetError;
use super::join_provider::{self, Kind, Provider, is_secret};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JoinTarget {
    /// An address or DNS name, with or without a port.
    Address(String),
    Provider(ProviderEntry),
}

/// `provider=NAME argument=value …`, checked. It is displayed without secrets.
#[derive(Clone, PartialEq, Eq)]
pub struct ProviderEntry {
    pub provider: &'static Provider,
    /// The arguments that are set, each under its canonical name and not its alias.
    values: Vec<(&'static str, String)>,
    /// The reason for each argument that was left out.
    ignored: Vec<String>,
}

impl ProviderEntry {
    /// Creates an entry for `provider` without arguments, so that all its values come from the environment or from
    /// defaults. `None` if there is no such provider.
    pub fn without_arguments(provider: &str) -> Option<Self> {
        Some(Self { provider: join_provider::find(provider).ok()?, values: Vec::new(), ignored: Vec::new() })
    }

    pub fn value(&self, name: &str) -> Option<&str> {
        self.values.iter().find(|(known, _)| *known == name).map(|(_, value)| value.as_str())
    }

    /// Whether this argument is a secret.
    pub fn is_secret(name: &str) -> bool {
        is_secret(name)
    }

    /// Refuses an entry that lacks a required argument, or whose arguments are valid one by one but do not fit
    /// together.
    fn check(&self) -> Result<(), JoinTargetError> {
        let name = self.provider.name;
        let set = |argument| self.value(argument).is_some();
        // Do not require an argument that an environment variable can supply. If the variable is missing too, the
        // provider reports that when it runs.
        let required = self.provider.arguments.iter().filter(|it| it.is_required && it.variables.is_empty());
        let names: Vec<_> = required.map(|argument| argument.name).filter(|name| self.value(name).is_none()).collect();
        if !names.is_empty() {
            return Err(JoinTargetError::MissingArguments { provider: name, names });
        }
        let is_off = |argument| self.value(argument).and_then(shared_go::strconv::to_bool) == Some(false);
        if name == "mdns" && is_off("v4") && is_off("v6") {
            return Err(JoinTargetError::MdnsNoFamily);
        }
        let tags = ["tag_name", "tag_value"].map(set);
        let scale_set = ["resource_group", "vm_scale_set"].map(set);
        if name == "azure"
            && !matches!((tags, scale_set), ([true, true], [false, false]) | ([false, false], [true, true]))
        {
            return Err(JoinTargetError::AzureSelector);
        }
        if name == "gce" && (set("label_key") != set("label_value") || !(set("label_key") || set("tag_value"))) {
            return Err(JoinTargetError::GceSelector);
        }
        Ok(())
    }
}

impl fmt::Display for ProviderEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "provider={}", self.provider.name)?;
        self.values.iter().try_for_each(|(name, value)| write!(f, " {}", shown(name, value)))
    }
}

impl fmt::Debug for ProviderEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for JoinTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address(address) => f.write_str(address),
            Self::Provider(entry) => entry.fmt(f),
        }
    }
}

impl JoinTarget {
    /// Names of the providers, as in Consul's log.
    pub fn provider_names() -> String {
        join_provider::names()
    }

    /// The reason for each argument that was left out.
    pub(super) fn ignored_arguments(&self) -> &[String] {
        match self {
            Self::Address(_) => &[],
            Self::Provider(entry) => &entry.ignored,
        }
    }

    pub fn parse(text: &str) -> Result<Self, JoinTargetError> {
        if !names_provider(text) {
            return Ok(Self::Address(text.to_owned()));
        }
        let mut pairs = pairs(text)?;
        let at = pairs.iter().position(|(name, _)| name == "provider");
        let provider = join_provider::find(&at.map(|at| pairs.remove(at).1).unwrap_or_default())?;
        let mut entry = ProviderEntry { provider, values: Vec::new(), ignored: Vec::new() };
        let mut ignored = Vec::new();
        for (name, value) in pairs {
            let argument = match provider.find_argument(&name) {
                Ok(argument) => argument,
                Err(unknown) => {
                    ignored.push(unknown);
                    continue;
                }
            };
            let invalid = |cause| JoinTargetError::InvalidArgument { pair: shown(&name, &value), cause };
            match argument.kind.check(&value) {
                // Consul: an empty value counts as none.
                _ if value.is_empty() => {}
                Ok(()) => entry.values.push((argument.name, value)),
                // Consul: the default replaces an unknown choice.
                Err(cause) if matches!(argument.kind, Kind::OneOf(_)) => ignored.push(invalid(cause)),
                Err(cause) => return Err(invalid(cause)),
            }
        }
        // Consul: ECS supports only private IPv4 addresses, so another `addr_type` falls back to that default.
        if entry.value("service") == Some("ecs") && entry.value("addr_type").is_some_and(|it| it != "private_v4") {
            entry.values.retain(|(name, _)| *name != "addr_type");
            ignored.push(JoinTargetError::EcsAddressType);
        }
        // Refuse an entry with a misspelled argument unless the intended one is set too: an ignored filter would select
        // more hosts than was meant.
        let hides_argument = |error: &JoinTargetError| match error {
            JoinTargetError::MisspelledArgument { similar, .. } => entry.value(similar).is_none(),
            _ => false,
        };
        if let Some(at) = ignored.iter().position(hides_argument) {
            return Err(ignored.swap_remove(at));
        }
        entry.check()?;
        entry.ignored = ignored.iter().map(ToString::to_string).collect();
        Ok(Self::Provider(entry))
    }
}

fn names_provider(text: &str) -> bool {
    text.split("provider").skip(1).any(|after| after.trim_start().starts_with('='))
}

/// Returns an entry of `retry_join` with its secrets hidden, so that it can be printed. The entry may be invalid.
pub(super) fn without_secrets(text: &str) -> String {
    if !names_provider(text) {
        return text.to_owned();
    }
    match pairs(text) {
        Ok(pairs) => {
            let provider = pairs.iter().find(|(name, _)| name == "provider").map_or("", |(_, value)| value);
            let provider = join_provider::find(provider).ok();
            // Hide the values of unknown arguments, since one may be a secret with a mistyped name.
            let is_known = |name: &str| name == "provider" || provider.is_some_and(|it| it.argument(name).is_some());
            let hidden = |name: &str| format!("{name}=hidden");
            let pairs =
                pairs.iter().map(|(name, value)| if is_known(name) { shown(name, value) } else { hidden(name) });
            pairs.collect::<Vec<_>>().join(" ")
        }
        // A secret may be anywhere in a text that cannot be parsed.
        Err(_) => {
            let provider = text.split_whitespace().find(|word| word.starts_with("provider="));
            format!("{} …", provider.unwrap_or("provider="))
        }
    }
}

fn shown(name: &str, value: &str) -> String {
    match value {
        _ if is_secret(name) => format!("{name}=hidden"),
        // Hide a value that looks like a URL with a password (`user:password@host`).
        value if value.split_once('@').is_some_and(|(user, _)| user.contains(':')) => format!("{name}=hidden"),
        value if value.contains([' ', '\t', '"', '\\']) => format!("{name}={}", shared_go::quote::Quoted(value)),
        value => format!("{name}={value}"),
    }
}

/// Parses `key=value key="a value" …`. A repeated key is an error. Errors quote no values.
fn pairs(text: &str) -> Result<Vec<(String, String)>, JoinTargetError> {
    let mut pairs: Vec<(String, String)> = Vec::new();
    let mut rest = text.trim_start();
    while !rest.is_empty() {
        let Some((key, value)) = split_key(rest) else {
            return Err(JoinTargetError::NotPair { after: pairs.pop().map(|(key, _)| key) });
        };
        let key = key.to_owned();
        // Spaces may surround the `=`. In `a= b=c`, however, `a` is empty and `b` is the next key.
        let is_key_next = !value.trim_start().starts_with(['"', '\'']) && split_key(value.trim_start()).is_some();
        let is_empty = is_key_next && rest[key.len()..].starts_with('=');
        let value = if is_empty { value } else { value.trim_start() };
        let unclosed = || JoinTargetError::UnclosedQuote(key.clone());
        let (value, after) = match value.chars().next() {
            Some('"') => unquote(&value[1..]).ok_or_else(unclosed)?,
            // Single quotes are accepted because Consul's documentation recommends them for Azure.
            Some('\'') => {
                value[1..].split_once('\'').map(|(text, rest)| (text.to_owned(), rest)).ok_or_else(unclosed)?
            }
            _ => {
                let (text, rest) = value.split_at(value.find(char::is_whitespace).unwrap_or(value.len()));
                (text.to_owned(), rest)
            }
        };
        if pairs.iter().any(|(known, _)| *known == key) {
            return Err(JoinTargetError::Repeated(key));
        }
        pairs.push((key, value));
        rest = after.trim_start();
    }
    Ok(pairs)
}

/// Splits `key=rest` or `key =rest`.
fn split_key(text: &str) -> Option<(&str, &str)> {
    let (key, rest) = text.split_once('=')?;
    Some((key.trim_end(), rest)).filter(|(key, _)| !key.is_empty() && !key.contains(char::is_whitespace))
}

/// Reads a quoted value from `text`, which starts after the opening quote. Returns the value and the text after the
/// closing quote, or `None` if that is missing. A backslash escapes a quote or a backslash.
fn unquote(text: &str) -> Option<(String, &str)> {
    let mut value = String::new();
    let mut chars = text.char_indices();
    while let Some((at, one)) = chars.next() {
        match one {
            '"' => return Some((value, &text[at + 1..])),
            '\\' if text[at + 1..].starts_with(['"', '\\']) => value.extend(chars.next().map(|(_, escaped)| escaped)),
            one => value.push(one),
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(text: &str, values: &[(&str, &str)]) {
        let Ok(JoinTarget::Provider(entry)) = JoinTarget::parse(text) else {
            panic!("{text}: {:?}", JoinTarget::parse(text));
        };
        assert_eq!(
            entry.values.iter().map(|(name, value)| (*name, value.as_str())).collect::<Vec<_>>(),
            values,
            "{text}"
        );
    }

    #[track_caller]
    fn refused(text: &str, words: &str) {
        let error = JoinTarget::parse(text).expect_err("an error").to_string();
        assert!(error.contains(words), "{text}: {error}");
    }

    #[test]
    fn providers_parse_with_their_settings() {
        assert_eq!(JoinTarget::parse("10.0.0.1:8301"), Ok(JoinTarget::Address("10.0.0.1:8301".to_owned())));
        check("provider=file path=/a", &[("path", "/a")]);
        check("provider=mdns service = _a._tcp v6 =f v4= t", &[("service", "_a._tcp"), ("v6", "f"), ("v4", "t")]);
        check("provider=file path= \"/a=b\"", &[("path", "/a=b")]);
        check("provider = packet project = p auth_token = a==", &[("project", "p"), ("auth_token", "a==")]);
        check("provider=file path=\"/a b\"", &[("path", "/a b")]);
        check(r#"provider=file path="/a \"b\" \\ \c""#, &[("path", r#"/a "b" \ \c"#)]);
        check("provider=mdns service=_quorate._tcp v6= v4=f", &[("service", "_quorate._tcp"), ("v4", "f")]);
        check(
            "  service=_quorate._tcp   provider=mdns domain=local",
            &[("service", "_quorate._tcp"), ("domain", "local")],
        );
        check(
            "provider=k8s label_selector=\"app=consul,component=server\"",
            &[("label_selector", "app=consul,component=server")],
        );
        check("provider=k8s label_selector=app=consul", &[("label_selector", "app=consul")]);
        check("provider=packet packet_project=p auth_token='a=='", &[("project", "p"), ("auth_token", "a==")]);
        // Arguments that an environment variable may replace are not required here.
        check("provider=digitalocean tag_name=consul", &[("tag_name", "consul")]);
    }

    #[test]
    fn wrong_names_are_refused_with_the_nearest_right_one() {
        refused("provider=awss tag_key=a", "unknown provider awss: did you mean aws?");
        refused("provider=google", "unknown provider google: did you mean gce?");
        refused("provider=gcp", "did you mean gce?");
        refused("provider=Kubernetes", "did you mean k8s?");
        refused("provider=moon", "unknown provider moon: use one of aliyun aws azure");
        refused("provider=", "provider= needs a name: aliyun aws azure");
        refused("provider=aws tag_kye=a", "the provider aws has no setting tag_kye: did you mean tag_key?");
        refused("provider=k8s label_selecter=app=consul", "did you mean label_selector?");
    }

    #[test]
    fn unknown_arguments_and_choices_are_left_out() {
        for (more, reason) in [
            ("mode=x", "the provider aws has no setting mode: it has tag_key"),
            ("addr_type=private", "must be private_v4 or public_v4 or public_v6"),
            ("service=ecs addr_type=public_v4", "service=ecs finds only"),
        ] {
            let target = JoinTarget::parse(&format!("provider=aws tag_key=a tag_value=b {more}")).expect(more);
            assert!(target.ignored_arguments().concat().contains(reason), "{:?}", target.ignored_arguments());
            assert!(!target.to_string().contains("addr_type"), "{target}");
        }
    }

    #[test]
    fn malformed_entries_are_refused() {
        refused("provider=file", "provider=file needs path=…");
        refused("provider=aws region=x", "provider=aws needs tag_key=… and tag_value=…");
        refused("provider=file path=/a path=/b", "path is set twice");
        refused("provider=file path=\"/a", "missing closing quote after path=");
        refused("provider=file what", "after provider=…: expected key=value; a value with spaces needs double quotes");
        refused("=a provider=file", "at the beginning: expected key=value");
        refused("provider=mdns", "needs service=");
        refused("provider=mdns service=consul", "service=consul: must end in ._tcp or ._udp");
        refused("provider=mdns service=_a._tcp domain=example.org", "domain=example.org: must be local");
        refused("provider=mdns service=_a._tcp timeout=soon", "timeout=soon");
        refused("provider=mdns service=_a._tcp v4=maybe", "v4=maybe: must be true or false");
        refused("provider=mdns service=_a._tcp v4=false v6=false", "cannot both be false");
        refused("provider=gce tag_value=a label_key=b", "needs tag_value=…, or label_key and label_value");
        refused("provider=gce tag_value=a zone_pattern=us-(", "zone_pattern=us-(");
        refused("provider=azure tag_name=a vm_scale_set=b", "either tag_name and tag_value, or resource_group and");
    }

    #[test]
    fn secrets_are_never_shown() {
        let shown = |text: &str, expected: &str| {
            assert_eq!(without_secrets(text), expected);
            if let Ok(target) = JoinTarget::parse(text) {
                assert_eq!(
                    (target.to_string(), format!("{target:?}")),
                    (expected.to_owned(), format!("Provider({expected})"))
                );
            }
        };
        shown(
            "provider=aws tag_key=a tag_value=\"b c\" access_key_id=id secret_access_key=\"x y\" session_token=z",
            "provider=aws tag_key=a tag_value=\"b c\" access_key_id=id secret_access_key=hidden session_token=hidden",
        );
        shown("provider=triton url=https://a:b@c.example", "provider=triton url=hidden");
        shown("provider=aws secret_acess_key=x", "provider=aws secret_acess_key=hidden");
        shown("secret_access_key=x y provider=aws", "provider=aws …");
        assert_eq!(without_secrets("10.0.0.1"), "10.0.0.1");
        for text in
            ["provider=os password=a hunter2", "provider=os tag_key=a password=\"hunter2", "provider=aws tokn=hunter2"]
        {
            let error = JoinTarget::parse(text).expect_err("invalid").to_string();
            assert!(!error.contains("hunter2") && !without_secrets(text).contains("hunter2"), "{text}: {error}");
        }
    }
}

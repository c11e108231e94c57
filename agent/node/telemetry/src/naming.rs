//! PURE: the names under which metrics are shown and sent: prefix, host name and filter, as in Consul.

use parking_lot::RwLock;

use super::Kind;

/// The first word of Consul's metric names, which `metrics_prefix` replaces.
const CONSUL: &str = "consul";

pub(super) struct Naming {
    prefix: String,
    /// The host name, which Consul before 1.18 inserts as the second word of a gauge's name while metrics are sent to
    /// any sink.
    host: Option<String>,
    /// Whether metrics are kept that no rule matches.
    default: bool,
    /// The rules of `prefix_filter`: each has a prefix of metric names, and whether the matching metrics are kept.
    rules: RwLock<Vec<(String, bool)>>,
}

impl Default for Naming {
    fn default() -> Self {
        Self { prefix: CONSUL.to_owned(), host: None, default: true, rules: RwLock::default() }
    }
}

impl Naming {
    pub(super) fn new(settings: &agent_config::Telemetry, host: Option<String>) -> Self {
        let prefix = settings.metrics_prefix.clone();
        let default = settings.filter_default;
        let naming = Self { prefix, host, default, rules: RwLock::default() };
        naming.reload(settings);
        naming
    }

    /// Applies a reloaded configuration. Consul: a reload changes only the rules of the filter.
    pub(super) fn reload(&self, settings: &agent_config::Telemetry) {
        let allowed = settings.allowed_prefixes.iter().map(|prefix| (prefix.clone(), true));
        let blocked = settings.blocked_prefixes.iter().map(|prefix| (prefix.clone(), false));
        *self.rules.write() = allowed.chain(blocked).collect();
    }

    /// The name of a metric; none if the filter drops it.
    pub(super) fn name(&self, name: &str, kind: Kind) -> Option<String> {
        let host = if kind == Kind::Gauge { self.host.as_deref() } else { None };
        let name = self.join(name, host);
        self.keeps(&name).then_some(name)
    }

    /// Like [`Self::name`], but the returned name lacks the host name. As in Consul, the filter is still applied to the
    /// name with the host name in it.
    pub(super) fn name_without_host(&self, name: &str, kind: Kind) -> Option<String> {
        self.name(name, kind).map(|_| self.join(name, None))
    }

    fn join(&self, name: &str, host: Option<&str>) -> String {
        let (first, rest) = name.split_once('.').unwrap_or(("", name));
        let first = if first == CONSUL { &self.prefix } else { first };
        let words = [first, host.unwrap_or_default(), rest];
        words.into_iter().filter(|word| !word.is_empty()).collect::<Vec<_>>().join(".")
    }

    /// Whether the filter keeps a metric. The longest matching rule wins, and of two equally long ones the one that
    /// drops.
    fn keeps(&self, name: &str) -> bool {
        let rules = self.rules.read();
        let matching = rules.iter().filter(|(prefix, _)| name.starts_with(prefix));
        matching.max_by_key(|(prefix, keeps)| (prefix.len(), !keeps)).map_or(self.default, |(_, keeps)| *keeps)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(prefix: &str, allowed: &[&str], blocked: &[&str], default: bool) -> agent_config::Telemetry {
        let list = |texts: &[&str]| texts.iter().map(ToString::to_string).collect();
        agent_config::Telemetry {
            metrics_prefix: prefix.to_owned(),
            allowed_prefixes: list(allowed),
            blocked_prefixes: list(blocked),
            filter_default: default,
            ..agent_config::Config::for_tests("a").telemetry
        }
    }

    #[track_caller]
    fn check(naming: &Naming, name: &str, gauge: Option<&str>, sample: Option<&str>) {
        let names = [Kind::Gauge, Kind::Sample].map(|kind| naming.name(name, kind));
        assert_eq!(names.each_ref().map(Option::as_deref), [gauge, sample], "{name}");
    }

    #[test]
    fn names_have_the_prefix_and_those_of_gauges_the_host() {
        let named =
            |prefix, host: Option<&str>| Naming::new(&settings(prefix, &[], &[], true), host.map(str::to_owned));
        let both = |naming: &Naming, name, expected| check(naming, name, Some(expected), Some(expected));
        both(&Naming::default(), "consul.raft.apply", "consul.raft.apply");
        both(&named("my.pre", None), "consul.raft.apply", "my.pre.raft.apply");
        both(&named("my.pre", None), "quorate.raft.sync", "quorate.raft.sync");
        both(&named("", None), "consul.raft.apply", "raft.apply");
        let hosted = named("consul", Some("vm.example"));
        check(&hosted, "consul.raft.peers", Some("consul.vm.example.raft.peers"), Some("consul.raft.peers"));
        check(&hosted, "quorate.x", Some("quorate.vm.example.x"), Some("quorate.x"));
        assert_eq!(hosted.name_without_host("consul.raft.peers", Kind::Gauge).as_deref(), Some("consul.raft.peers"));
    }

    /// The expected results were observed with Consul 1.8.7.
    #[test]
    fn the_longest_rule_decides() {
        let naming = Naming::new(&settings("my", &["my.raft"], &["my.raft.fsm", "my.raft"], false), None);
        let neither = |name| check(&naming, name, None, None);
        neither("consul.raft.apply");
        naming.reload(&settings("other", &["my.raft"], &["my.raft.fsm"], true));
        check(&naming, "consul.raft.apply", Some("my.raft.apply"), Some("my.raft.apply"));
        neither("consul.raft.fsm.apply");
        neither("consul.runtime.alloc_bytes");
    }

    #[test]
    fn the_filter_sees_the_host() {
        let blocked = ["consul.runtime", "consul.vm.session"];
        let naming = Naming::new(&settings("consul", &[], &blocked, true), Some("vm".to_owned()));
        check(&naming, "consul.runtime.x", Some("consul.vm.runtime.x"), None);
        check(&naming, "consul.session_ttl.active", None, Some("consul.session_ttl.active"));
        assert_eq!(naming.name_without_host("consul.session_ttl.active", Kind::Gauge), None);
    }
}

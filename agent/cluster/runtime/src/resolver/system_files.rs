//! Reads `nsswitch.conf`, `hosts` and `resolv.conf`, and decides for which names they are enough.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use shared_time::Moment;
use tokio::sync::Mutex;

use super::ip_literal;
use super::name_servers::NameServers;
use super::resolv_conf::ResolvConf;
use crate::clock;
use crate::scope::PerAgent;

/// The files are read again after this time, as in Go.
const AGE_MAX: Duration = Duration::from_secs(5);
/// How often a lookup that waits looks for newer files.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

static LAST_READ: PerAgent<Mutex<Option<Arc<SystemFiles>>>> = PerAgent::new(Mutex::default);

/// A source of `nsswitch.conf` that the agent asks itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    Files,
    Dns,
}

pub(super) struct SystemFiles {
    /// The sources and actions after `hosts:` in `nsswitch.conf`.
    switch: Vec<String>,
    hosts: HashMap<String, Vec<SocketAddr>>,
    pub(super) name_servers: NameServers,
    own_name: String,
    read_at: Moment,
}

impl SystemFiles {
    pub(super) async fn current() -> Arc<Self> {
        let mut last_read = LAST_READ.lock().await;
        if let Some(files) = &*last_read
            && clock::now().since(files.read_at) < AGE_MAX
        {
            return Arc::clone(files);
        }
        let texts = tokio::join!(read("/etc/nsswitch.conf"), read("/etc/hosts"), read("/etc/resolv.conf"));
        let (Some(switch), Some(hosts), Some(resolv_conf)) = texts else {
            return last_read.clone().unwrap_or_else(|| Arc::new(Self::parse("", "", "", "")));
        };
        let own_name = rustix::system::uname().nodename().to_string_lossy().into_owned();
        let files = Arc::new(Self::parse(&switch, &hosts, &resolv_conf, &own_name));
        *last_read = Some(Arc::clone(&files));
        files
    }

    pub(super) async fn resolv_conf_changed(&self) {
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            if Self::current().await.name_servers.conf != self.name_servers.conf {
                return;
            }
        }
    }

    fn parse(switch: &str, hosts: &str, resolv_conf: &str, own_name: &str) -> Self {
        let sources = uncommented(switch).find_map(|line| line.trim_start().strip_prefix("hosts:"));
        let sources = sources.filter(|it| !it.trim().is_empty()).unwrap_or("files dns");
        Self {
            switch: sources.split_whitespace().map(str::to_owned).collect(),
            hosts: parse_hosts(hosts),
            name_servers: NameServers { conf: ResolvConf::parse(resolv_conf, own_name) },
            own_name: canonical(own_name),
            read_at: clock::now(),
        }
    }

    /// The sources to ask in turn. None if only the C library can resolve this name.
    pub(super) fn sources_for(&self, host: &str) -> Option<Vec<Source>> {
        let host = canonical(host);
        if self.name_servers.conf.has_unknown_words || !is_domain_name(&host) {
            return None;
        }
        let mut sources = Vec::new();
        // The actions after a module do not apply to a name that it does not serve.
        let mut follows_skipped_module = false;
        for word in &self.switch {
            let is_action = word.contains(['[', '=', ']']);
            follows_skipped_module = self.is_ignored_by(word, &host) || (is_action && follows_skipped_module);
            match word.as_str() {
                "files" => sources.push(Source::Files),
                "dns" => sources.push(Source::Dns),
                _ if follows_skipped_module => {}
                _ => return None,
            }
        }
        Some(sources)
    }

    /// Whether this is one of the common modules that serve only a few names, and `host` is none of them.
    fn is_ignored_by(&self, module: &str, host: &str) -> bool {
        match module {
            "mdns_minimal" | "mdns4_minimal" | "mdns6_minimal" => !host.ends_with(".local"),
            "myhostname" => {
                let is_localhost = host.split('.').any(|label| label == "localhost");
                // Such as `_gateway`.
                let is_special = host.starts_with('_') && !host.contains('.');
                !is_localhost && !is_special && host != self.own_name
            }
            _ => false,
        }
    }

    /// Whether DNS may be asked ahead of the other sources. Consul does so for every name with a dot.
    pub(super) fn is_left_to_dns(&self, host: &str) -> bool {
        let is_qualified = host.contains('.') && is_domain_name(host);
        is_qualified && self.switch.iter().any(|word| word == "dns") && self.listed_addresses(host).is_empty()
    }

    /// The addresses of a name in the hosts file.
    pub(super) fn listed_addresses(&self, host: &str) -> Vec<SocketAddr> {
        self.hosts.get(&canonical(host)).cloned().unwrap_or_default()
    }
}

/// A file that is missing or forbidden counts as empty. None after an error that may pass, such as a lack of descriptors.
async fn read(path: &str) -> Option<String> {
    use std::io::ErrorKind::{IsADirectory, NotFound, PermissionDenied};
    match tokio::fs::read(path).await {
        Ok(bytes) => Some(String::from_utf8_lossy(&bytes).into_owned()),
        Err(error) => matches!(error.kind(), NotFound | PermissionDenied | IsADirectory).then(String::new),
    }
}

fn uncommented(text: &str) -> impl Iterator<Item = &str> {
    text.lines().filter_map(|line| line.split('#').next())
}

fn parse_hosts(text: &str) -> HashMap<String, Vec<SocketAddr>> {
    let mut hosts: HashMap<_, Vec<_>> = HashMap::new();
    for line in uncommented(text) {
        let mut words = line.split_whitespace();
        let Some(address) = words.next().and_then(|it| ip_literal::parse(it, 0)) else { continue };
        for name in words {
            let addresses = hosts.entry(canonical(name)).or_default();
            if !addresses.contains(&address) {
                addresses.push(address);
            }
        }
    }
    hosts
}

fn canonical(name: &str) -> String {
    name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase()
}

/// Excludes the forms of addresses that only the C library reads, such as `127.1`.
fn is_domain_name(host: &str) -> bool {
    let is_plain = host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
    is_plain && !host.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.')
}

#[cfg(test)]
mod tests {
    use super::Source::{Dns, Files};
    use super::*;

    #[test]
    fn the_c_library_is_asked_only_where_the_files_name_something_else() {
        let ubuntu = "passwd: files\nhosts:  files mdns4_minimal [NOTFOUND=return] dns myhostname # a\n";
        let cases: [(&str, &str, &str, Option<&[Source]>); 17] = [
            ("", "", "db.example", Some(&[Files, Dns])),
            ("hosts: dns files", "options rotate timeout:2 single-request-reopen", "db", Some(&[Dns, Files])),
            ("# hosts: ldap\r\nhosts:\tfiles\r\n", "", "db", Some(&[Files])),
            (ubuntu, "", "db.example", Some(&[Files, Dns])),
            (ubuntu, "", "printer.LOCAL.", None),
            (ubuntu, "", "own.example", None),
            (ubuntu, "", "app.localhost", None),
            (ubuntu, "", "_gateway", None),
            (ubuntu, "", "_db.example", Some(&[Files, Dns])),
            ("hosts: files resolve [!UNAVAIL=return] dns", "", "db", None),
            ("hosts: myhostname files [ NOTFOUND=return ] dns", "", "db", None),
            ("", "options unheard-of", "db", None),
            ("", "sortlist 10.0.0.0/255.0.0.0", "db", None),
            ("", "nameserver fe80::1%1", "db", Some(&[Files, Dns])),
            ("", "nameserver fe80::1%missing0", "db", None),
            ("", "", "127.1", None),
            ("", "", "fe80::1%eth0", None),
        ];
        for (switch, resolv_conf, host, expected) in cases {
            let sources = SystemFiles::parse(switch, "", resolv_conf, "Own.example").sources_for(host);
            assert_eq!(sources.as_deref(), expected, "{host} with {switch:?} and {resolv_conf:?}");
        }
    }

    #[test]
    fn dns_goes_first_only_for_a_name_with_a_dot_that_the_hosts_file_lacks() {
        let files = SystemFiles::parse("hosts: files resolve dns", "10.0.0.1 listed.example", "", "");
        assert!(files.is_left_to_dns("db.example"));
        assert!(["db", "listed.example", "127.1"].into_iter().all(|host| !files.is_left_to_dns(host)));
        assert!(!SystemFiles::parse("hosts: files", "", "", "").is_left_to_dns("db.example"));
    }

    #[test]
    fn the_hosts_file_lists_names_and_aliases_in_any_case() {
        let hosts = "127.0.0.1 localhost\n::1 localhost\n10.0.0.1\tDB db.example # old\r\n# 10.0.0.2 cache\nx y\nfe80::1%7 router";
        let files = SystemFiles::parse("", hosts, "", "");
        let listed = |host| files.listed_addresses(host).iter().map(ToString::to_string).collect::<Vec<_>>();
        assert_eq!(listed("localhost"), ["127.0.0.1:0", "[::1]:0"]);
        assert_eq!(listed("router"), ["[fe80::1%7]:0"]);
        assert_eq!([listed("db"), listed("DB.example.")], [["10.0.0.1:0"]; 2]);
        assert!(["old", "cache", "y", "local"].into_iter().all(|host| listed(host).is_empty()));
    }
}

//! The commands of `secure`, on configuration directories of their own.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use agent_config::{SECURE_FILE, Settings};
use agent_tls::pki::{self, Pair, Validity};
use shared_time::WallTime;

use super::configuration::text_of;
use super::folder::expiry;
use super::init::{INIT, write_new_directory};
use super::install::{install, pair_steps, read_pair};
use super::issue::{ISSUE, Issued, RENEW};
use super::transaction::{self, Content};
use crate::Output;
use crate::tests::run as run_line;

const KEY: &str = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";

fn run(directory: &str) -> Output {
    run_with(&["-servers=2", "-dc=dc7", directory])
}

fn run_with(words: &[&str]) -> Output {
    let words: Vec<_> = words.iter().map(ToString::to_string).collect();
    let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
    runtime.block_on(INIT.run("agent", &words, |_, _, _| unreachable!("no test unpacks")))
}

/// Runs `secure init` with `flag` on a host whose configuration is the one file `name`. Returns the command's
/// warnings, the settings that it wrote for a server, and the environment that it wrote for the operator.
fn init_beside(name: &str, text: &str, flag: &str) -> (String, Settings, String) {
    let parent = tempfile::tempdir().expect("a directory");
    std::fs::write(parent.path().join(name), text).expect("written");
    let root = parent.path().display();
    let output = run_with(&[flag, &format!("-config-dir={root}"), &format!("{root}/out")]);
    let (settings, _) = agent_config::load_settings(&[format!("{root}/out/server-1")]).expect("valid");
    let environment = std::fs::read_to_string(format!("{root}/out/operator/environment")).expect("written");
    (output.stderr.replace(&format!("{root}/"), ""), settings, environment)
}

#[test]
fn the_settings_of_the_host_are_kept() {
    let own = format!(
        r#"datacenter = "Prod" domain = "corp." encrypt = "{KEY}" ports {{ https = 443 }} addresses {{ https = "::1" }}"#
    );
    let (warnings, settings, environment) = init_beside("agent.hcl", &own, "-days=1");
    assert_eq!(warnings, "");
    let written = ["datacenter", "domain", "addresses.https", "encrypt"].map(|key| text_of(&settings, key));
    assert_eq!(written, [None, None, None, Some(KEY)]);
    assert!(environment.contains(":443\n") && environment.contains("=server.prod.corp\n"), "{environment}");
}

#[test]
fn the_operators_ipv6_address_has_brackets() {
    for flag in ["-address=fd00:5::1", "-address=[fd00:5::1]"] {
        let (_, _, environment) = init_beside("agent.hcl", "", flag);
        assert!(environment.contains("CONSUL_HTTP_ADDR=https://[fd00:5::1]:8501\n"), "{environment}");
    }
}

#[test]
fn the_datacenter_is_written_only_if_it_was_asked_for() {
    for (name, text, flag, expected) in [
        ("agent.hcl", "", "-days=1", None),
        ("agent.hcl", "", "-dc=prod", Some("prod")),
        (SECURE_FILE, r#"datacenter = "prod""#, "-days=1", Some("prod")),
    ] {
        assert_eq!(text_of(&init_beside(name, text, flag).1, "datacenter"), expected, "{name} {flag}");
    }
}

#[test]
fn conflicts_with_the_settings_of_the_host_are_warned_of() {
    for (own, expected) in [
        (r#"datacenter = "prod""#, "datacenter in out/server-1/secure.hcl:2 overrides another value in agent.hcl:1"),
        (r#"ca_file = "own.pem""#, "ca_file in out/server-1/secure.hcl"),
        (r#"primary_datacenter = "prod""#, "does not trust the new CA"),
        ("datacenter = {", "were not taken over"),
    ] {
        let (warnings, ..) = init_beside("agent.hcl", own, "-dc=test");
        assert!(warnings.contains(expected), "{own}: {warnings}");
    }
}

#[test]
fn each_folder_has_a_valid_configuration_and_its_certificates() {
    let parent = tempfile::tempdir().expect("a directory");
    let directory = parent.path().join("secrets");
    let output = run(&directory.display().to_string());
    assert_eq!((output.code, output.stderr.as_str()), (0, ""));
    for (folder, role) in [("server-1", "server"), ("server-2", "server"), ("client", "client")] {
        let folder = directory.join(folder);
        let text = std::fs::read_to_string(folder.join("secure.hcl")).expect("a configuration");
        // The configuration names the files by their final place, so point it at the test's folder instead.
        let text = text.replace("/etc/quorate", &folder.display().to_string());
        let role = format!("server = {}", role == "server");
        let arguments =
            ["-node=one", "-data-dir=/tmp", "-bind=127.0.0.1", "-hcl", &text, "-hcl", &role].map(str::to_owned);
        let loaded = agent_config::load(&arguments, &agent_config::Host::default()).expect("valid");
        agent_tls::Certificates::open(&loaded.config.tls).expect("the certificates load");
        assert!(loaded.config.tls.rpc.verify_server_hostname && loaded.config.encrypt.is_some());
    }
    assert!(directory.join("authority/ca-key.pem").exists() && directory.join("operator/environment").exists());
    let again = run(&directory.display().to_string());
    assert!(again.stderr.contains("file exists"), "{again:?}");
}

const OTHER_KEY: &str = "HyAhIiMkJSYnKCkqKywtLi8wMTIzNDU2Nzg5Ojs8PT4=";

/// A configuration directory `etc`, a data directory `data`, and the directory `secured` of that host's `secure init`.
struct Host(tempfile::TempDir);

impl Host {
    fn new(files: &[(&str, &str)], flags: &str) -> Self {
        let host = Self(tempfile::tempdir().expect("a directory"));
        let basics = format!(r#"data_dir = "{}" datacenter = "Prod" bind_addr = "127.0.0.1""#, host.path("data"));
        for (name, text) in [("etc/a.hcl", basics.as_str())].iter().chain(files) {
            host.write(name, text);
        }
        let output = run_line(&INIT, &format!("{flags} -config-dir={} {}", host.path("etc"), host.path("secured")));
        assert_eq!(output.code, 0, "{output:?}");
        host
    }

    fn path(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).expect(name)
    }

    fn write(&self, name: &str, text: &str) {
        fs::create_dir_all(Path::new(&self.path(name)).parent().expect("a parent")).expect("a directory");
        fs::write(self.path(name), text).expect("written");
    }

    fn install(&self, flags: &str, is_transition: bool) -> Output {
        let output = run_line(&ISSUE, &format!("{flags} {}", self.path("secured")));
        assert_eq!(output.code, 0, "{output:?}");
        let issued: Issued = serde_json::from_slice(&output.stdout).expect("JSON");
        Output::from_result(install(&issued, &self.path("etc"), is_transition))
    }

    /// The configuration, which must load with its certificates and contradict nothing.
    fn config(&self) -> agent_config::Config {
        let arguments = ["-node=one", "-config-dir", &self.path("etc")].map(str::to_owned);
        let loaded = agent_config::load(&arguments, &agent_config::Host::default()).expect("valid");
        assert_eq!(agent_config::contradictions(&loaded.settings), [""; 0]);
        let certificates = agent_tls::Certificates::open(&loaded.config.tls).expect("the certificates load");
        assert!(certificates.check_own(loaded.config.server).is_none());
        loaded.config
    }
}

#[test]
fn a_host_is_secured_and_a_second_installation_replaces_only_its_certificate() {
    for (own, role) in [("server = true", "-server"), ("", "-client")] {
        let host = Host::new(&[("etc/z.hcl", own)], "");
        let output = host.install(role, false);
        assert_eq!((output.code, output.stderr.as_str()), (0, ""));
        let config = host.config();
        assert!(config.tls.rpc.verify_incoming && config.encrypt.is_some() && config.acl.enabled);
        let edited = host.read("etc/secure.hcl") + "log_level = \"WARN\"\n";
        host.write("etc/secure.hcl", &edited);
        let first = host.read("etc/tls/agent.pem");
        assert_eq!(host.install(role, false).code, 0);
        assert_ne!(host.read("etc/tls/agent.pem"), first);
        assert_eq!(host.read("etc/secure.hcl"), edited);
        host.config();
        assert!(host.install(role, true).stderr.contains("only for the first time"));
    }
}

#[test]
fn a_renewal_must_keep_a_ca_that_the_host_trusts() {
    let host = Host::new(&[], "");
    assert_eq!(host.install("-client", false).code, 0);
    let old = host.read("secured/authority/ca.pem");
    let validity = Validity { now: agent_runtime::clock::wall(), days: 999 };
    let new = pki::create_ca(pki::CaOptions::default(), validity).expect("a CA");
    host.write("secured/authority/ca-key.pem", &new.key);
    for (others, code) in [("", 1), (old.as_str(), 0), ("", 0)] {
        host.write("secured/authority/ca.pem", &format!("{}{others}", new.certificate));
        assert_eq!(host.install("-client", false).code, code);
        host.config();
    }
}

#[test]
fn a_client_with_auto_encrypt_gets_no_certificate() {
    let host = Host::new(&[], "-auto-encrypt");
    assert_eq!(host.install("-client", false).code, 0);
    assert!(host.config().tls.auto_encrypt.tls && !Path::new(&host.path("etc/tls/agent.pem")).exists());
}

#[test]
fn a_host_keeps_its_gossip_key_and_new_hosts_get_that_of_the_keyring() {
    let own = format!("encrypt = {OTHER_KEY:?}");
    let keyring = format!("[{KEY:?}, {OTHER_KEY:?}]");
    let host = Host::new(&[("etc/consul.hcl", &own), ("data/serf/local.keyring", &keyring)], "");
    assert!(host.read("secured/client/secure.hcl").contains(KEY));
    assert_eq!(host.install("-client", false).stderr, "");
    assert!(!host.read("etc/secure.hcl").contains("encrypt"));
    host.write("data/serf/local.keyring", &format!("[{OTHER_KEY:?}]"));
    assert!(host.install("-client", false).stderr.contains("keeps its gossip key"));
}

#[test]
fn what_would_not_secure_the_host_is_refused_and_changes_nothing() {
    for (name, text, flags, expected) in [
        ("etc/z.hcl", "server = true", "-client", "configures a server"),
        ("etc/z.hcl", "", "-server", "configures a client"),
        ("etc/z.hcl", "", "-client -dc=far", "secure issue -dc prod"),
        ("etc/server.hcl", "verify_outgoing = false", "-client", "server.hcl:1 overrides"),
        ("etc/consul.hcl", "tls { defaults { verify_incoming = false } }", "-client", "consul.hcl:1 overrides"),
        ("etc/consul.hcl", r#"ca_file = "own.pem""#, "-client", "consul.hcl:1"),
        ("etc/tls/agent-key.pem", "own", "-client", "tls/agent-key.pem"),
        ("etc/transition.hcl", "verify_incoming = false", "-client", "move these files away"),
        ("etc/secure.hcl", "acl { enabled = true }", "-client", "ca_file is not from"),
    ] {
        let host = Host::new(&[(name, text)], "");
        let output = host.install(flags, false);
        assert!(output.code == 1 && output.stderr.contains(expected), "{text}: {output:?}");
        assert!(host.read(name) == text && !Path::new(&host.path("etc/tls/ca.pem")).exists(), "{text}");
    }
}

#[test]
fn a_transition_keeps_the_protections_that_the_host_has() {
    let tls = "verify_incoming = true verify_outgoing = true verify_server_hostname = true";
    let protected = format!(r#"{tls} encrypt = {KEY:?} acl {{ enabled = true default_policy = "deny" }}"#);
    for (own, is_protected) in [("", false), (protected.as_str(), true)] {
        let host = Host::new(&[("etc/consul.hcl", own)], "");
        assert_eq!(host.install("-client", true).code, 0);
        let config = host.config();
        let rpc = &config.tls.rpc;
        assert_eq!([rpc.verify_incoming, rpc.verify_outgoing, rpc.verify_server_hostname], [is_protected; 3]);
        let denies = config.acl.default_policy == "deny";
        let protections = [config.encrypt_verify_incoming, config.encrypt_verify_outgoing, config.acl.enabled, denies];
        assert_eq!(protections, [is_protected; 4]);
    }
}

#[test]
fn https_requires_a_certificate_in_each_round_of_a_transition() {
    for own in ["", "verify_incoming_https = false", "ports { https = 8501 }"] {
        let host = Host::new(&[("etc/z.hcl", &format!("server = true {own}"))], "");
        assert_eq!(host.install("-server", true).code, 0);
        for round in ["round 1", "round 2", "round 3"] {
            let text = host.read("etc/transition.hcl");
            let kept: String = text.split_inclusive('\n').filter(|line| !line.contains(round)).collect();
            host.write("etc/transition.hcl", &kept);
            assert!(host.config().tls.https.verify_incoming, "{own}, {round}");
        }
    }
}

#[test]
fn a_renewal_replaces_each_certificate_of_the_directory_and_names_the_date() {
    let host = Host::new(&[], "-days=1");
    let output = run_line(&RENEW, &format!("-days=30 {}", host.path("secured")));
    let text = String::from_utf8_lossy(&output.stdout);
    for name in ["operator/cli", "server-1/tls/agent", "server-3/tls/agent", "client/tls/agent"] {
        let pair = Pair { certificate: host.read(&format!("secured/{name}.pem")), key: String::new() };
        let days = pair.valid_until().expect("a date").micros_since(agent_runtime::clock::wall()) / 86_400_000_000;
        assert_eq!(days, 29, "{name}");
        assert!(name != "operator/cli" || text.contains(&format!("expire on {},", expiry(&pair))), "{text}");
    }
}

#[test]
fn a_ca_that_expires_first_is_warned_of_and_an_expired_one_signs_nothing() {
    let host = Host::new(&[], "");
    let issue = || run_line(&ISSUE, &format!("-server {}", host.path("secured")));
    for (now, code) in [(agent_runtime::clock::wall(), 0), (WallTime::from_micros(0), 1)] {
        let ca = pki::create_ca(pki::CaOptions::default(), Validity { now, days: 2 }).expect("a CA");
        host.write("secured/authority/ca.pem", &ca.certificate);
        host.write("secured/authority/ca-key.pem", &ca.key);
        let output = issue();
        assert!(output.code == code && output.stderr.contains("Rotate the CA"), "{output:?}");
    }
    fs::remove_dir_all(host.path("secured/authority")).expect("removed");
    assert!(issue().stderr.contains("authority/ca.pem: no such file"));
}

/// Everything below a directory, with the contents of the files.
fn tree(root: &Path) -> BTreeMap<PathBuf, Option<Vec<u8>>> {
    let mut found = BTreeMap::new();
    for path in fs::read_dir(root).expect("a directory").map(|entry| entry.expect("an entry").path()) {
        if path.is_dir() {
            found.extend(tree(&path));
        }
        found.insert(path.clone(), fs::read(path).ok());
    }
    found
}

/// Lets each of the command's `steps` fail in turn, by a directory with the name of one of its temporary files.
#[track_caller]
fn check_all_or_none(host: &Host, steps: &[&str], suffix: &str, command: impl Fn() -> Output) {
    for (number, name) in steps.iter().enumerate() {
        let obstacle = host.path(&format!("{name}.{number}.{suffix}"));
        fs::create_dir_all(&obstacle).expect("a directory");
        let before = tree(host.0.path());
        let output = command();
        assert!(output.code == 1 && output.stderr.ends_with("no file was changed"), "{obstacle}: {output:?}");
        assert!(tree(host.0.path()) == before, "{obstacle}");
        fs::remove_dir(obstacle).expect("removed");
    }
    assert_eq!(command().code, 0);
}

#[test]
fn an_installation_that_fails_at_any_file_changes_none() {
    let host = Host::new(&[("etc/z.hcl", "server = true")], "");
    let [ca, key, certificate] = ["etc/tls/ca.pem", "etc/tls/agent-key.pem", "etc/tls/agent.pem"];
    let pair = "etc/tls/agent-pair.tmp";
    let first = [ca, key, certificate, "etc/transition.hcl", "etc/secure.hcl"];
    check_all_or_none(&host, &first, "new", || host.install("-server", true));
    let renewal = [ca, pair, key, certificate, pair, key, certificate];
    check_all_or_none(&host, &renewal, "new", || host.install("-server", false));
    // These obstacles let a rename fail after the earlier ones have succeeded.
    for (number, name) in renewal.iter().enumerate().skip(2) {
        let obstacle = host.path(&format!("{name}.{number}.old"));
        fs::create_dir(&obstacle).expect("a directory");
        let before = tree(host.0.path());
        assert_eq!(host.install("-server", false).code, 1);
        assert!(tree(host.0.path()) == before, "{obstacle}");
        fs::remove_dir(obstacle).expect("removed");
    }
    assert_eq!(tree(Path::new(&host.path("etc/tls"))).len(), 3);
    host.config();
}

#[test]
fn a_key_matches_its_certificate_after_a_crash_at_any_step() {
    let host = Host::new(&[("etc/z.hcl", "server = true")], "");
    let certificates = PathBuf::from(host.path("etc/tls"));
    for taken in 0..=6 {
        assert_eq!(host.install("-server", false).code, 0);
        assert!(!certificates.join("agent.pem").is_symlink());
        let certificate = host.read("secured/server-1/tls/agent.pem");
        let new = Pair { certificate, key: host.read("secured/server-1/tls/agent-key.pem") };
        let steps = pair_steps(&certificates, read_pair(&certificates), new);
        transaction::commit(&steps[..taken], None).expect("written");
        host.config();
    }
}

#[test]
fn a_renewal_that_fails_at_any_file_changes_none() {
    let host = Host::new(&[], "-servers=1");
    let steps = [
        "secured/operator/cli-key.pem",
        "secured/operator/cli.pem",
        "secured/operator/ca.pem",
        "secured/server-1/tls/agent-key.pem",
        "secured/server-1/tls/agent.pem",
        "secured/server-1/tls/ca.pem",
        "secured/client/tls/agent-key.pem",
    ];
    for suffix in ["new", "old"] {
        check_all_or_none(&host, &steps, suffix, || run_line(&RENEW, &host.path("secured")));
    }
}

#[test]
fn a_new_directory_that_cannot_be_completed_is_removed() {
    let parent = tempfile::tempdir().expect("a directory");
    let directory = parent.path().join("secured");
    let file = |name: &str| (directory.join("a/b").join(name), Content::Private(String::new()));
    assert!(write_new_directory(&directory, &[file("short"), file(&"long".repeat(99))]).is_err());
    assert!(!directory.exists());
}

//! The command `secure init`: writes certificates, a gossip key and configuration that secure a cluster.

use std::path::Path;

use agent_config::{CERTIFICATES_DIR, SECURE_FILE, Settings};
use agent_tls::pki::{self, Pair, Request, Role, Validity};
use shared_files::Access;
use shared_go::flags::{Flag, Kind};
use shared_go::os::OpenError;

use super::{Call, Command, Entry, Group, Output, Target, offline, tls};

pub(super) const GROUP: Group = Group {
    path: "secure",
    synopsis: "Secures a cluster: TLS, gossip key, ACLs",
    arguments: "[options]",
    description: "  Prepares the TLS certificates, gossip key and ACL settings of a cluster.\n\n      \
            $ {program} secure init secrets",
    commands: &[Entry::Command(&INIT)],
};

const INIT: Command = Command {
    path: "secure init",
    synopsis: "Writes certificates and configuration for all agents",
    arguments: "[options] DIRECTORY",
    description: "  Writes a new directory with a folder for each server, one for the clients and\n  \
            one for operators: certificates, a gossip key, and configuration that demands\n  \
            them, with ACLs that deny by default. Prints what to copy where.\n  \
            The datacenter, domain, gossip key and HTTPS port are those of the files in\n  \
            -config-dir, if this host has any.\n  \
            Nothing is sent, and no running agent changes.",
    flags: &[
        Flag::new("address", Kind::String, "Address of a server, for the folder of the operators.")
            .default("127.0.0.1"),
        Flag::new("auto-encrypt", Kind::Bool, "Give clients no certificate: servers sign and renew one for each."),
        Flag::new("config-dir", Kind::String, "Configuration directory of the agents.")
            .default(super::service_user::CONFIG_DIR),
        Flag::new("days", Kind::Int, "Days for which the certificates are valid.").default("365"),
        Flag::new("dc", Kind::String, "Datacenter of the agents, if not that in -config-dir.").default("dc1"),
        Flag::new("domain", Kind::String, "Domain of the cluster, if not that in -config-dir.").default("consul"),
        Flag::new("servers", Kind::Int, "Number of servers.").default("3"),
    ],
    target: Target::Offline,
    run: |call| Box::pin(async move { Output::from_result(init(call)) }),
};

/// Days for which the CA certificate is valid. Agents get new certificates from it.
const CA_DAYS: u32 = 3_650;
const SERVERS_MAX: u32 = 99;
const HTTPS_PORT: u64 = 8501;

/// Why the directory is incomplete. The files written so far remain.
#[derive(Debug, thiserror::Error)]
enum WriteError {
    #[error(transparent)]
    File(#[from] OpenError),
    #[error(transparent)]
    Sign(#[from] pki::Error),
}

/// The settings that all generated files share.
struct Plan<'a> {
    directory: &'a Path,
    config_dir: &'a str,
    address: &'a str,
    /// The configuration that this host has already.
    existing: &'a Settings,
    dc: Name,
    domain: Name,
    gossip_key: String,
    ca: Pair,
    validity: Validity,
    auto_encrypt: bool,
}

/// The datacenter name or the domain, either of which goes into the names in the certificates.
struct Name {
    text: String,
    /// The configuration line that sets the name. Empty unless the user asked for the name, because the line would
    /// override the agents' own files.
    setting: String,
}

impl Name {
    fn choose(call: &Call, flag: &str, key: &str, existing: &Settings) -> Result<Self, Output> {
        let of_flag = tls::label(call, flag)?;
        let configured = if call.flags.is_given(flag) { None } else { text_of(existing, key) };
        let text = configured.unwrap_or(of_flag).trim_end_matches('.').to_lowercase();
        // The new file replaces the one from an earlier `secure init`, which may be the only file that sets this name.
        let is_written = call.flags.is_given(flag) || existing.is_from_secure_init(key);
        let setting = if is_written { format!("{key} = {text:?}\n") } else { String::new() };
        Ok(Self { text, setting })
    }
}

fn init(call: &Call) -> Result<Output, Output> {
    let directory = call.at_most_one()?.filter(|directory| !directory.is_empty());
    let directory = Path::new(directory.ok_or_else(|| Output::failure("Missing DIRECTORY argument"))?);
    let servers = call.flags.text("servers").parse().ok().filter(|count| (1..=SERVERS_MAX).contains(count));
    let servers: u32 = servers.ok_or_else(|| Output::failure(format!("-servers must be from 1 to {SERVERS_MAX}")))?;
    let validity = tls::validity(call)?;
    let ca = pki::create_ca(pki::CaOptions::default(), Validity { days: CA_DAYS, ..validity })
        .map_err(|error| Output::failure(format!("Error creating the CA: {error}")))?;
    let config_dir = quotable(call, "config-dir")?.trim_end_matches('/');
    let mut warnings = Vec::new();
    let existing = existing_settings(config_dir).unwrap_or_else(|errors| {
        warnings.push(format!("the settings in {config_dir} were not taken over: {}", errors.plain()));
        Settings::default()
    });
    let plan = Plan {
        directory,
        config_dir,
        address: quotable(call, "address")?,
        existing: &existing,
        dc: Name::choose(call, "dc", "datacenter", &existing)?,
        domain: Name::choose(call, "domain", "domain", &existing)?,
        gossip_key: text_of(&existing, "encrypt").map_or_else(offline::gossip_key, |key| Ok(key.to_owned()))?,
        ca,
        validity,
        auto_encrypt: call.flags.is_on("auto-encrypt"),
    };
    plan.write(servers).map_err(|error| Output::failure(format!("Error writing {}: {error}", directory.display())))?;
    warnings.extend(plan.warnings());
    let lines: Vec<_> = warnings.iter().map(|text| format!("WARNING: {text}")).collect();
    Ok(Output { stderr: lines.join("\n"), ..Output::success(plan.next_steps(servers, &call.program)) })
}

fn existing_settings(config_dir: &str) -> Result<Settings, agent_config::Errors> {
    if matches!(Path::new(config_dir).try_exists(), Ok(false)) {
        return Ok(Settings::default());
    }
    agent_config::load_settings(&[config_dir.to_owned()]).map(|(settings, _skipped)| settings)
}

fn text_of<'a>(settings: &'a Settings, key: &str) -> Option<&'a str> {
    settings.value(key)?.as_str().filter(|text| !text.is_empty())
}

/// Returns the value of a flag, and refuses one that would need quoting in HCL or in a shell.
fn quotable<'a>(call: &'a Call, flag: &str) -> Result<&'a str, Output> {
    let text = call.flags.text(flag);
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"/._-:[]".contains(&byte);
    if !text.is_empty() && text.bytes().all(is_plain) {
        Ok(text)
    } else {
        Err(Output::failure(format!("-{flag} cannot be {text:?}: use letters, digits and /._-:")))
    }
}

impl Plan<'_> {
    fn write(&self, servers: u32) -> Result<(), WriteError> {
        create_dir(self.directory)?;
        let ca = self.folder("authority")?;
        tls::save(&self.ca, &ca.join("ca.pem"), &ca.join("ca-key.pem"))?;
        for number in 1..=servers {
            self.agent(&format!("server-{number}"), Role::Server)?;
        }
        self.agent("client", Role::Client)?;
        let operator = self.folder("operator")?;
        let pair = self.sign(Role::Cli)?;
        tls::save(&pair, &operator.join("cli.pem"), &operator.join("cli-key.pem"))?;
        tls::write_new(&operator.join("ca.pem"), &self.ca.certificate, Access::Everyone)?;
        Ok(tls::write_new(&operator.join("environment"), &self.environment(), Access::Owner)?)
    }

    fn folder(&self, name: &str) -> Result<std::path::PathBuf, OpenError> {
        let path = self.directory.join(name);
        create_dir(&path)?;
        Ok(path)
    }

    fn sign(&self, role: Role) -> Result<Pair, pki::Error> {
        let kind = match role {
            Role::Server => "server",
            Role::Client => "client",
            Role::Cli => "cli",
        };
        let name = format!("{kind}.{}.{}", self.dc.text, self.domain.text);
        let request = Request { role, name, dns_names: Vec::new(), addresses: Vec::new() };
        let certificate = self.ca.certificate.as_bytes();
        let key = self.ca.key.as_bytes();
        pki::sign(certificate, key, &request, self.validity)
    }

    /// Writes the folder of one agent: `secure.hcl`, and a subdirectory with its certificates. The agent does not read
    /// that subdirectory as configuration.
    fn agent(&self, name: &str, role: Role) -> Result<(), WriteError> {
        let folder = self.folder(name)?;
        let certificates = self.folder(&format!("{name}/{CERTIFICATES_DIR}"))?;
        if role == Role::Server || !self.auto_encrypt {
            tls::save(&self.sign(role)?, &certificates.join("agent.pem"), &certificates.join("agent-key.pem"))?;
        }
        tls::write_new(&certificates.join("ca.pem"), &self.ca.certificate, Access::Everyone)?;
        Ok(tls::write_new(&folder.join(SECURE_FILE), &self.configuration(role), Access::Owner)?)
    }

    fn https_port(&self) -> u64 {
        let configured = self.existing.value("ports.https").and_then(serde_json::Value::as_u64);
        configured.filter(|port| *port > 0).unwrap_or(HTTPS_PORT)
    }

    /// Returns a server's HTTPS settings. They let operators connect from other hosts, unless the user has configured
    /// addresses.
    fn https_settings(&self) -> String {
        let key = "addresses.https";
        let has_own_addresses = self.existing.value(key).is_some() && !self.existing.is_from_secure_init(key);
        let addresses = if has_own_addresses { "" } else { "addresses { https = \"0.0.0.0\" }\n" };
        format!("\nports     {{ https = {} }}\n{addresses}", self.https_port())
    }

    /// The conflicts between the written files and the configuration of this host.
    fn warnings(&self) -> Vec<String> {
        let paths = [self.config_dir.to_owned(), self.directory.join("server-1").display().to_string()];
        let both = agent_config::load_settings(&paths);
        let mut warnings = both.map(|(settings, _skipped)| agent_config::contradictions(&settings)).unwrap_or_default();
        let primary = text_of(self.existing, "primary_datacenter");
        if let Some(primary) = primary.filter(|name| !name.eq_ignore_ascii_case(&self.dc.text)) {
            warnings.push(format!(
                "the primary datacenter {primary:?} does not trust the new CA: federated datacenters share one, \
                 so sign with theirs by \"tls cert create\""
            ));
        }
        warnings
    }

    fn configuration(&self, role: Role) -> String {
        let Self { config_dir, gossip_key, .. } = self;
        let names = format!("{}{}", self.dc.setting, self.domain.setting);
        // Only servers get HTTPS settings, because a client agent serves only its own host.
        let https = if role == Role::Server { self.https_settings() } else { String::new() };
        let pair = format!(
            "cert_file = \"{config_dir}/{CERTIFICATES_DIR}/agent.pem\"\nkey_file  = \"{config_dir}/{CERTIFICATES_DIR}/agent-key.pem\""
        );
        let certificate = match (self.auto_encrypt, role) {
            (false, _) => pair,
            (true, Role::Server) => pair + "\nauto_encrypt { allow_tls = true }",
            (true, _) => "auto_encrypt { tls = true }".to_owned(),
        };
        format!(
            "# Secures this agent. Made by the command \"secure init\"; the key is a secret.
{names}encrypt = {gossip_key:?}

ca_file   = \"{config_dir}/{CERTIFICATES_DIR}/ca.pem\"
{certificate}

# A running cluster needs more steps: see the manual's page on security.
verify_incoming        = true
verify_outgoing        = true
verify_server_hostname = true
{https}
acl {{
  enabled                  = true
  default_policy           = \"deny\"
  enable_token_persistence = true
}}
"
        )
    }

    fn environment(&self) -> String {
        format!(
            "# Use it in this folder: . ./environment
export CONSUL_HTTP_ADDR=https://{}:{}
export CONSUL_CACERT=\"$PWD/ca.pem\"
export CONSUL_CLIENT_CERT=\"$PWD/cli.pem\"
export CONSUL_CLIENT_KEY=\"$PWD/cli-key.pem\"
export CONSUL_TLS_SERVER_NAME=server.{}.{}
",
            self.address,
            self.https_port(),
            self.dc.text,
            self.domain.text
        )
    }

    fn next_steps(&self, servers: u32, program: &str) -> String {
        let directory = self.directory.display();
        let config_dir = self.config_dir;
        let dc = &self.dc.text;
        let domain = &self.domain.text;
        let last = if servers > 1 { format!(" to server-{servers}") } else { String::new() };
        let tokens = if self.auto_encrypt {
            "6. Give each client its agent token. It gets its certificate with that.\n"
        } else {
            ""
        };
        format!(
            "==> Saved certificates, gossip key and configuration in {directory}
    They are for the datacenter {dc:?} and the domain {domain:?}; -dc and -domain name others.

1. Copy the contents of {directory}/server-1{last} to {config_dir} of one server each,
   and those of {directory}/client to {config_dir} of every client:
       sudo cp -r server-1/. {config_dir}/ && sudo chown -R quorate: {config_dir}
2. Keep {directory}/operator on your own machine.
3. Keep {directory}/authority offline: the CA key in it can sign server certificates.
4. Restart the agents, the servers first.
5. Make the first token, which may do everything. The manual's page on security goes on from here:
       cd {directory}/operator && . ./environment && {program} acl bootstrap
{tokens}"
        )
    }
}

/// Creates a directory that only its owner may enter. It must not exist.
fn create_dir(path: &Path) -> Result<(), OpenError> {
    shared_files::create_directory(path, Access::Owner).map_err(|cause| OpenError::new(path, cause))
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: &str = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";

    fn run(directory: &str) -> Output {
        run_with(&["-servers=2", "-dc=dc7", directory])
    }

    fn run_with(words: &[&str]) -> Output {
        let words: Vec<_> = words.iter().map(ToString::to_string).collect();
        let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
        runtime.block_on(INIT.run("agent", &words, |_, _| unreachable!("no test unpacks")))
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
            (
                r#"datacenter = "prod""#,
                "datacenter in out/server-1/secure.hcl:2 overrides another value in agent.hcl:1",
            ),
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
}

//! The command `secure init`: writes certificates, a gossip key and configuration that secure a cluster.

use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

use agent_config::CERTIFICATES_DIR;
use agent_tls::pki::{self, Pair, Request, Role, Validity};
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
            Nothing is sent, and no running agent changes.",
    flags: &[
        Flag::new("address", Kind::String, "Address of a server, for the folder of the operators.")
            .default("127.0.0.1"),
        Flag::new("auto-encrypt", Kind::Bool, "Give clients no certificate: servers sign and renew one for each."),
        Flag::new("config-dir", Kind::String, "Configuration directory of the agents.").default("/etc/quorate"),
        Flag::new("days", Kind::Int, "Days for which the certificates are valid.").default("365"),
        Flag::new("dc", Kind::String, "Datacenter of the agents.").default("dc1"),
        Flag::new("domain", Kind::String, "Domain of the cluster.").default("consul"),
        Flag::new("servers", Kind::Int, "Number of servers.").default("3"),
    ],
    target: Target::Offline,
    run: |call| Box::pin(async move { Output::from_result(init(call)) }),
};

/// Days for which the CA certificate is valid. Agents get new certificates from it.
const CA_DAYS: u32 = 3_650;
const SERVERS_MAX: u32 = 99;

/// Why the directory is incomplete. The files written so far remain.
#[derive(Debug, thiserror::Error)]
enum WriteError {
    #[error(transparent)]
    File(#[from] OpenError),
    #[error(transparent)]
    Sign(#[from] pki::Error),
}

/// Everything that the files have in common.
struct Plan<'a> {
    directory: &'a Path,
    config_dir: &'a str,
    address: &'a str,
    dc: &'a str,
    domain: &'a str,
    gossip_key: String,
    ca: Pair,
    validity: Validity,
    auto_encrypt: bool,
}

fn init(call: &Call) -> Result<Output, Output> {
    let directory = call.at_most_one()?.filter(|directory| !directory.is_empty());
    let directory = Path::new(directory.ok_or_else(|| Output::failure("Missing DIRECTORY argument"))?);
    let servers = call.flags.text("servers").parse().ok().filter(|count| (1..=SERVERS_MAX).contains(count));
    let servers: u32 = servers.ok_or_else(|| Output::failure(format!("-servers must be from 1 to {SERVERS_MAX}")))?;
    let validity = tls::validity(call)?;
    let ca = pki::create_ca(None, Validity { days: CA_DAYS, ..validity })
        .map_err(|error| Output::failure(format!("Error creating the CA: {error}")))?;
    let plan = Plan {
        directory,
        config_dir: quotable(call, "config-dir")?.trim_end_matches('/'),
        address: quotable(call, "address")?,
        dc: tls::label(call, "dc")?,
        domain: tls::label(call, "domain")?,
        gossip_key: offline::gossip_key()?,
        ca,
        validity,
        auto_encrypt: call.flags.is_on("auto-encrypt"),
    };
    plan.write(servers).map_err(|error| Output::failure(format!("Error writing {}: {error}", directory.display())))?;
    Ok(Output::success(plan.next_steps(servers, &call.program)))
}

/// A text that needs no quoting in HCL and shells.
fn quotable<'a>(call: &'a Call, flag: &str) -> Result<&'a str, Output> {
    let text = call.flags.text(flag);
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"/._-:[]".contains(&byte);
    match !text.is_empty() && text.bytes().all(is_plain) {
        true => Ok(text),
        false => Err(Output::failure(format!("-{flag} cannot be {text:?}: use letters, digits and /._-:"))),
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
        tls::write_new(&operator.join("ca.pem"), &self.ca.certificate, 0o644)?;
        Ok(tls::write_new(&operator.join("environment"), &self.environment(), 0o600)?)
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
        let name = format!("{kind}.{}.{}", self.dc, self.domain);
        let request = Request { role, name, dns_names: Vec::new(), addresses: Vec::new() };
        let (certificate, key) = (self.ca.certificate.as_bytes(), self.ca.key.as_bytes());
        pki::sign(certificate, key, &request, self.validity)
    }

    /// Writes the folder of an agent: `secure.hcl`, and its certificates in a directory where no configuration is looked for.
    fn agent(&self, name: &str, role: Role) -> Result<(), WriteError> {
        let folder = self.folder(name)?;
        let certificates = self.folder(&format!("{name}/{CERTIFICATES_DIR}"))?;
        if role == Role::Server || !self.auto_encrypt {
            tls::save(&self.sign(role)?, &certificates.join("agent.pem"), &certificates.join("agent-key.pem"))?;
        }
        tls::write_new(&certificates.join("ca.pem"), &self.ca.certificate, 0o644)?;
        Ok(tls::write_new(&folder.join("secure.hcl"), &self.configuration(role), 0o600)?)
    }

    fn configuration(&self, role: Role) -> String {
        let Self { config_dir, dc, domain, gossip_key, .. } = self;
        // Operators reach the servers from other hosts. A client serves its own host alone.
        let https = match role {
            Role::Server => "\nports     { https = 8501 }\naddresses { https = \"0.0.0.0\" }\n",
            _ => "",
        };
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
datacenter = \"{dc}\"
domain     = \"{domain}\"
encrypt    = \"{gossip_key}\"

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
export CONSUL_HTTP_ADDR=https://{}:8501
export CONSUL_CACERT=\"$PWD/ca.pem\"
export CONSUL_CLIENT_CERT=\"$PWD/cli.pem\"
export CONSUL_CLIENT_KEY=\"$PWD/cli-key.pem\"
export CONSUL_TLS_SERVER_NAME=server.{}.{}
",
            self.address, self.dc, self.domain
        )
    }

    fn next_steps(&self, servers: u32, program: &str) -> String {
        let (directory, config_dir) = (self.directory.display(), self.config_dir);
        let last = if servers > 1 { format!(" to server-{servers}") } else { String::new() };
        let tokens = match self.auto_encrypt {
            true => "6. Give each client its agent token. It gets its certificate with that.\n",
            false => "",
        };
        format!(
            "==> Saved certificates, gossip key and configuration in {directory}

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
    std::fs::DirBuilder::new().mode(0o700).create(path).map_err(|cause| OpenError::new(path, cause))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(directory: &str) -> Output {
        let words = ["-servers=2", "-dc=dc7", directory].map(str::to_owned);
        let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
        runtime.block_on(INIT.run("agent", &words))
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
            // The agent reads the files where they will be copied to.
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

//! The command `secure init`: writes certificates, a gossip key and configuration that secure a cluster.

use std::path::Path;

use agent_config::{CERTIFICATES_DIR, SECURE_FILE, Settings};
use agent_runtime::atomic_file::sync_parent;
use agent_tls::pki::{self, Pair, Role, Validity};
use shared_files::Access;
use shared_go::addr::host_port;
use shared_go::flags::{Flag, Kind};
use shared_go::os::OpenError;

use super::configuration::{Configuration, gossip_key, https_port, text_of};
use super::folder::{
    AUTHORITY, Authority, CA_KEY_FILE, CLI_FILE, CLI_KEY_FILE, CLIENT, ENVIRONMENT_FILE, OPERATOR, SERVER_NAME_LINE,
    expiry,
};
use super::issue::DAYS_FLAG;
use super::transaction::{self, Content, Step};
use super::{CA_FILE, CERT_FILE, KEY_FILE, directory_argument, quotable, success_with_warnings};
use crate::{Call, Command, Output, Target, offline, tls};

pub(super) const INIT: Command = Command {
    path: "secure init",
    synopsis: "Writes certificates and configuration for all agents",
    arguments: "[options] DIRECTORY",
    description: "  Writes a new directory with a folder for each server, one for the clients and\n  \
            one for operators: certificates, a gossip key, and configuration that demands\n  \
            them, with ACLs that deny by default. Prints the next steps.\n  \
            The datacenter, domain, gossip key and HTTPS port are those of the files in\n  \
            -config-dir, if this host has any.\n  \
            Nothing is sent, and no running agent changes.",
    flags: &[
        Flag::new("address", Kind::String, "Address of a server, for the folder of the operators.")
            .default("127.0.0.1"),
        Flag::new("auto-encrypt", Kind::Bool, "Give clients no certificate: servers sign and renew one for each."),
        Flag::new("config-dir", Kind::String, "Configuration directory of the agents.")
            .default(crate::service_user::CONFIG_DIR),
        DAYS_FLAG,
        Flag::new("dc", Kind::String, "Datacenter of the agents, if not that in -config-dir.").default("dc1"),
        Flag::new("domain", Kind::String, "Domain of the cluster, if not that in -config-dir.").default("consul"),
        Flag::new("servers", Kind::Int, "Number of servers.").default("3"),
    ],
    target: Target::Offline,
    run: |call| Box::pin(async move { Output::from_result(init(call)) }),
};

/// Days for which the CA certificate is valid. Agents get new certificates from it.
const CA_DAYS: u32 = 3_650;
pub(super) const SERVERS_MAX: u32 = 99;

/// The settings that all generated files share.
struct Plan<'a> {
    directory: &'a Path,
    config_dir: &'a str,
    address: &'a str,
    /// The configuration that this host has already.
    existing: &'a Settings,
    cluster_lines: String,
    authority: Authority,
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
    let directory = directory_argument(call)?;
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
    let dc = Name::choose(call, "dc", "datacenter", &existing)?;
    let domain = Name::choose(call, "domain", "domain", &existing)?;
    let gossip_key = gossip_key(&existing).map_or_else(offline::gossip_key, Ok)?;
    let plan = Plan {
        directory,
        config_dir,
        address: quotable(call, "address")?,
        existing: &existing,
        cluster_lines: format!("{}{}encrypt = {gossip_key:?}\n", dc.setting, domain.setting),
        authority: Authority { ca, dc: dc.text, domain: domain.text, validity },
        auto_encrypt: call.flags.is_on("auto-encrypt"),
    };
    let operator = plan.authority.sign(Role::Cli)?;
    let mut files = plan.common_files(&operator);
    for number in 1..=servers {
        files.extend(plan.agent_files(&format!("server-{number}"), Role::Server)?);
    }
    files.extend(plan.agent_files(CLIENT, Role::Client)?);
    write_new_directory(directory, &files)?;
    warnings.extend(plan.warnings());
    warnings.extend(plan.authority.expiry_warning(&operator));
    Ok(success_with_warnings(plan.next_steps(call, &operator), &warnings))
}

fn existing_settings(config_dir: &str) -> Result<Settings, agent_config::Errors> {
    if matches!(Path::new(config_dir).try_exists(), Ok(false)) {
        return Ok(Settings::default());
    }
    agent_config::load_settings(&[config_dir.to_owned()]).map(|(settings, _skipped)| settings)
}

impl Plan<'_> {
    /// The files of the CA and of the operators.
    fn common_files(&self, operator: &Pair) -> Vec<Step> {
        let ca = &self.authority.ca;
        let path = |folder: &str, name: &str| self.directory.join(folder).join(name);
        vec![
            (path(AUTHORITY, CA_KEY_FILE), Content::Private(ca.key.clone())),
            (path(AUTHORITY, CA_FILE), Content::Public(ca.certificate.clone())),
            (path(OPERATOR, CLI_KEY_FILE), Content::Private(operator.key.clone())),
            (path(OPERATOR, CLI_FILE), Content::Public(operator.certificate.clone())),
            (path(OPERATOR, CA_FILE), Content::Public(ca.certificate.clone())),
            (path(OPERATOR, ENVIRONMENT_FILE), Content::Private(self.environment())),
        ]
    }

    /// The files of one agent: `secure.hcl`, and a subdirectory with its certificates. The agent does not read that
    /// subdirectory as configuration.
    fn agent_files(&self, name: &str, role: Role) -> Result<Vec<Step>, Output> {
        let Self { config_dir, existing, auto_encrypt, .. } = *self;
        let is_server = role == Role::Server;
        let folder = self.directory.join(name);
        let certificates = folder.join(CERTIFICATES_DIR);
        let mut files = vec![(certificates.join(CA_FILE), Content::Public(self.authority.ca.certificate.clone()))];
        if is_server || !auto_encrypt {
            let pair = self.authority.sign(role)?;
            files.push((certificates.join(KEY_FILE), Content::Private(pair.key)));
            files.push((certificates.join(CERT_FILE), Content::Public(pair.certificate)));
        }
        let cluster_lines = self.cluster_lines.clone();
        let text = Configuration { config_dir, existing, cluster_lines, is_server, auto_encrypt }.text();
        files.push((folder.join(SECURE_FILE), Content::Private(text)));
        Ok(files)
    }

    /// The conflicts between the written files and the configuration of this host.
    fn warnings(&self) -> Vec<String> {
        let paths = [self.config_dir.to_owned(), self.directory.join("server-1").display().to_string()];
        let both = agent_config::load_settings(&paths);
        let mut warnings = both.map(|(settings, _skipped)| agent_config::contradictions(&settings)).unwrap_or_default();
        let primary = text_of(self.existing, "primary_datacenter");
        if let Some(primary) = primary.filter(|name| !name.eq_ignore_ascii_case(&self.authority.dc)) {
            warnings.push(format!(
                "the primary datacenter {primary:?} does not trust the new CA: federated datacenters share one, \
                 so use \"secure issue -dc {}\" with the primary's directory",
                self.authority.dc
            ));
        }
        warnings
    }

    fn environment(&self) -> String {
        format!(
            "# Use it in this folder: . ./{ENVIRONMENT_FILE}
export CONSUL_HTTP_ADDR=https://{}
export CONSUL_CACERT=\"$PWD/{CA_FILE}\"
export CONSUL_CLIENT_CERT=\"$PWD/{CLI_FILE}\"
export CONSUL_CLIENT_KEY=\"$PWD/{CLI_KEY_FILE}\"
{SERVER_NAME_LINE}{}.{}
",
            host_port(self.address, https_port(self.existing)),
            self.authority.dc,
            self.authority.domain
        )
    }

    fn next_steps(&self, call: &Call, signed: &Pair) -> String {
        let program = &call.program;
        let directory = self.directory.display();
        let quoted = shell_word(&directory.to_string());
        let Authority { dc, domain, ca, .. } = &self.authority;
        let repeated = |flag: &str| {
            if call.flags.is_given(flag) { format!(" -{flag} {}", call.flags.text(flag)) } else { String::new() }
        };
        let install = format!("{} {quoted} | ssh root@HOST {program} secure install", repeated("days"));
        let install = install + &repeated("config-dir");
        let tokens = if self.auto_encrypt {
            "5. Give each client its agent token. It gets its certificate with that.\n"
        } else {
            ""
        };
        format!(
            "==> Saved certificates, gossip key and configuration in {directory}
    They are for the datacenter {dc:?} and the domain {domain:?}; -dc and -domain name others.
    The certificates expire on {}, and the CA on {}.
    To renew them, repeat step 2 and reload the agents; \"secure renew\" renews those in {directory}.

1. Move {directory} to your own machine, and keep it safe: the CA key in it can sign server certificates.
2. Install a certificate and the settings on each server, and on each client:
       {program} secure issue -server{install}
       {program} secure issue -client{install}
3. Restart all agents together.
4. On a server, make the first token, which may do everything. The manual's page on security goes on from here:
       {program} acl bootstrap
{tokens}",
            expiry(signed),
            expiry(ca)
        )
    }
}

fn shell_word(text: &str) -> String {
    let is_plain = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"/._-".contains(&byte));
    if is_plain { text.to_owned() } else { format!("'{}'", text.replace('\'', r"'\''")) }
}

/// Creates a directory that only its owner may enter, with all its files or not at all. It must not exist.
pub(super) fn write_new_directory(path: &Path, files: &[Step]) -> Result<(), Output> {
    let failed = |cause| Output::failure(format!("Error writing {}: {}", path.display(), OpenError::new(path, cause)));
    shared_files::create_directory(path, Access::Owner).map_err(failed)?;
    let written = sync_parent(path).map_err(failed);
    let written = written.and_then(|()| transaction::commit(files, None).map_err(Output::from_error));
    if written.is_err() {
        // The error is ignored: a repeated command names the directory if it stays.
        let _ = std::fs::remove_dir(path);
    }
    written
}

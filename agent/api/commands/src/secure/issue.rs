//! The commands `secure issue` and `secure renew`, which sign with the CA of `secure init`.

use agent_config::{CERTIFICATES_DIR, SECURE_FILE};
use agent_tls::pki::Role;
use serde::{Deserialize, Serialize};
use shared_go::flags::{Flag, Kind};

use super::configuration::text_of;
use super::folder::{self, Authority, CLI_FILE, CLI_KEY_FILE, CLIENT, OPERATOR, expiry};
use super::init::SERVERS_MAX;
use super::transaction::{self, Content};
use super::{CA_FILE, CERT_FILE, KEY_FILE, directory_argument, success_with_warnings};
use crate::{Call, Command, Output, Target, tls};

pub(super) const DAYS_FLAG: Flag =
    Flag::new("days", Kind::Int, "Days for which the certificates are valid.").default("365");

pub(super) const ISSUE: Command = Command {
    path: "secure issue",
    synopsis: "Prints a new certificate and the secrets for one host",
    arguments: "[options] DIRECTORY",
    description: "  Signs a certificate with the CA in the directory of \"secure init\", and prints\n  \
            it with its key and the gossip key, as the input of \"secure install\".\n\n      \
            $ {program} secure issue -server secured |\n          \
            ssh root@HOST {program} secure install",
    flags: &[
        Flag::new("client", Kind::Bool, "The host runs a client."),
        DAYS_FLAG,
        Flag::new("dc", Kind::String, "Datacenter of the host, if not that of \"secure init\"."),
        Flag::new("server", Kind::Bool, "The host runs a server."),
    ],
    target: Target::Offline,
    run: |call| Box::pin(async move { Output::from_result(issue(call)) }),
};

pub(super) const RENEW: Command = Command {
    path: "secure renew",
    synopsis: "Renews the certificates in the directory of secure init",
    arguments: "[options] DIRECTORY",
    description: "  Replaces the certificates in the directory of \"secure init\", also expired\n  \
            ones: that of the operators, and those in the folders for servers and clients.\n  \
            Nothing is sent, and no running agent changes.",
    flags: &[DAYS_FLAG],
    target: Target::Offline,
    run: |call| Box::pin(async move { Output::from_result(renew(call)) }),
};

/// The output of `secure issue`. Another release may read it, so fields are only added.
#[derive(Serialize, Deserialize)]
pub(super) struct Issued {
    pub(super) is_server: bool,
    pub(super) datacenter: String,
    pub(super) domain: String,
    pub(super) gossip_key: String,
    pub(super) auto_encrypt: bool,
    pub(super) ca: String,
    /// The certificate and its key. A client with `auto_encrypt` gets them from the servers.
    pub(super) pair: Option<(String, String)>,
}

fn issue(call: &Call) -> Result<Output, Output> {
    let directory = directory_argument(call)?;
    let is_server = call.flags.is_on("server");
    if is_server == call.flags.is_on("client") {
        return Err(Output::failure("Please provide either -server or -client"));
    }
    let mut authority = Authority::read(directory, tls::validity(call)?)?;
    if call.flags.is_given("dc") {
        authority.dc = tls::label(call, "dc")?.to_lowercase();
    }
    let path = directory.join(CLIENT).join(SECURE_FILE).display().to_string();
    let (settings, _skipped) = agent_config::load_settings(std::slice::from_ref(&path))
        .map_err(|errors| folder::incomplete(&errors.plain()))?;
    let gossip_key =
        text_of(&settings, "encrypt").ok_or_else(|| folder::incomplete(&format!("{path} lacks encrypt")))?;
    let auto_encrypt = settings.value("auto_encrypt.tls") == Some(&true.into());
    let pair = authority.sign(if is_server { Role::Server } else { Role::Client })?;
    let warning = authority.expiry_warning(&pair);
    let issued = Issued {
        is_server,
        datacenter: authority.dc,
        domain: authority.domain,
        gossip_key: gossip_key.to_owned(),
        auto_encrypt,
        ca: authority.ca.certificate,
        pair: (is_server || !auto_encrypt).then_some((pair.certificate, pair.key)),
    };
    let text = serde_json::to_string(&issued).expect("plain data, written to memory") + "\n";
    Ok(success_with_warnings(text, warning.as_slice()))
}

fn renew(call: &Call) -> Result<Output, Output> {
    let directory = directory_argument(call)?;
    let authority = Authority::read(directory, tls::validity(call)?)?;
    let ca = &authority.ca.certificate;
    let operator = authority.sign(Role::Cli)?;
    let folder = directory.join(OPERATOR);
    let mut files = vec![
        (folder.join(CLI_KEY_FILE), Content::Private(operator.key.clone())),
        (folder.join(CLI_FILE), Content::Private(operator.certificate.clone())),
        (folder.join(CA_FILE), Content::Private(ca.clone())),
    ];
    let servers = (1..=SERVERS_MAX).map(|number| (format!("server-{number}"), Role::Server));
    for (name, role) in servers.chain([(CLIENT.to_owned(), Role::Client)]) {
        let folder = directory.join(name).join(CERTIFICATES_DIR);
        if folder.join(CERT_FILE).exists() {
            let pair = authority.sign(role)?;
            files.push((folder.join(KEY_FILE), Content::Private(pair.key)));
            files.push((folder.join(CERT_FILE), Content::Private(pair.certificate)));
        }
        if folder.exists() {
            files.push((folder.join(CA_FILE), Content::Private(ca.clone())));
        }
    }
    transaction::commit(&files, None).map_err(Output::from_error)?;
    let text = format!(
        "==> Renewed the certificates in {}; they expire on {}, and the CA on {}.\n    \
         Each agent keeps its own until \"secure install\" and a reload replace it.\n",
        directory.display(),
        expiry(&operator),
        expiry(&authority.ca)
    );
    Ok(success_with_warnings(text, authority.expiry_warning(&operator).as_slice()))
}

//! The commands `tls ca create` and `tls cert create`, which write certificates to the working directory.

use std::fs::File;
use std::net::IpAddr;
use std::path::Path;

use agent_tls::pki::{self, CaOptions, Pair, Request, Role, Validity};
use shared_files::input::{SETTINGS_BYTES_MAX, read_pem};
use shared_files::{Access, IfExists};
use shared_go::flags::{Flag, Kind};
use shared_go::os::OpenError;

use super::{Call, Command, Entry, Group, Output, Target, service_user};

pub(super) const GROUP: Group = Group {
    path: "tls",
    synopsis: "Makes certificates for the agents of a cluster",
    arguments: "<subcommand> [options]",
    description: "  Makes a certificate authority (CA), and the certificates that it signs for\n  \
            servers, clients and operators. Files go to the working directory.\n\n      \
            $ {program} tls ca create\n\n      \
            $ {program} tls cert create -server\n\n      \
            $ {program} tls cert create -client",
    commands: &[Entry::Group(&CA), Entry::Group(&CERT)],
};

const CA: Group = Group {
    path: "tls ca",
    synopsis: "Makes certificate authorities (CAs)",
    arguments: "[options]",
    description: "  Makes the CA that signs the certificates of a cluster.\n\n      \
            $ {program} tls ca create",
    commands: &[Entry::Command(&CA_CREATE)],
};

const CERT: Group = Group {
    path: "tls cert",
    synopsis: "Makes certificates",
    arguments: "[options]",
    description: "  Makes certificates that the CA of the cluster signs.\n\n      \
            $ {program} tls cert create -server",
    commands: &[Entry::Command(&CERT_CREATE)],
};

const CA_CREATE: Command = Command {
    path: "tls ca create",
    synopsis: "Makes a CA certificate and its key",
    arguments: "[options]",
    description: "  Writes DOMAIN-agent-ca.pem, which every agent needs, and\n  \
            DOMAIN-agent-ca-key.pem, which signs certificates and belongs on no agent.\n  \
            Existing files are never replaced.",
    flags: &[
        Flag::new(
            "additional-name-constraint",
            Kind::List,
            "With -name-constraint: a further domain that certificates may have. Can be repeated.",
        ),
        Flag::new(
            "cluster-id",
            Kind::String,
            "Adds the URI spiffe://ID.DOMAIN, for use as the root of the built-in CA.",
        ),
        Flag::new("common-name", Kind::String, "Common name. The default is Consul Agent CA with a random number."),
        Flag::new("days", Kind::Int, "Days for which the CA certificate is valid.").default("1825"),
        Flag::new("domain", Kind::String, "Domain of the cluster.").default("consul"),
        Flag::new(
            "name-constraint",
            Kind::Bool,
            "Accept only certificates for localhost and names below -domain. This cannot be changed later.",
        ),
    ],
    target: Target::Offline,
    run: |call| Box::pin(async move { Output::from_result(create_ca(call)) }),
};

const CERT_CREATE: Command = Command {
    path: "tls cert create",
    synopsis: "Makes a certificate",
    arguments: "[options]",
    description: "  Writes a certificate and its private key, for a server, a client or the\n  \
            command line of an operator. The files are numbered; existing ones are never\n  \
            replaced.",
    flags: &[
        Flag::new("additional-dnsname", Kind::List, "A further name beside localhost. Can be repeated."),
        Flag::new("additional-ipaddress", Kind::List, "A further address beside 127.0.0.1. Can be repeated."),
        Flag::new("ca", Kind::String, "The CA certificate. The default is DOMAIN-agent-ca.pem."),
        Flag::new("cli", Kind::Bool, "Make a certificate for the command line."),
        Flag::new("client", Kind::Bool, "Make a certificate for a client."),
        Flag::new("days", Kind::Int, "Days for which the certificate is valid.").default("365"),
        Flag::new("dc", Kind::String, "Datacenter of the agent.").default("dc1"),
        Flag::new("domain", Kind::String, "Domain of the cluster.").default("consul"),
        Flag::new("key", Kind::String, "The private key of the CA. The default is DOMAIN-agent-ca-key.pem."),
        Flag::new("node", Kind::String, "With -server: adds the name NODE.server.DATACENTER.DOMAIN."),
        Flag::new("server", Kind::Bool, "Make a certificate for a server."),
    ],
    target: Target::Offline,
    run: |call| Box::pin(async move { create_certificate(call) }),
};

/// The longest validity, a hundred years: certificates cannot have dates after the year 9999.
const DAYS_MAX: u32 = 36_525;
/// The highest number in a file name.
const FILES_MAX: u32 = 100_000;

// Consul: this warning has the wording of its command.
const WARNING: &str = "==> WARNING: Server Certificates grants authority to become a
    server and access all state in the cluster including root keys
    and all ACL tokens. Do not distribute them to production hosts
    that are not server nodes. Store them as securely as CA keys.
";

pub(super) fn validity(call: &Call) -> Result<Validity, Output> {
    let days = call.flags.text("days").parse().ok().filter(|days| (1..=DAYS_MAX).contains(days));
    let days = days.ok_or_else(|| Output::failure(format!("-days must be from 1 to {DAYS_MAX}")))?;
    Ok(Validity { now: agent_runtime::clock::wall(), days })
}

/// Returns the value of a flag that names a domain or datacenter. Unusual characters are refused, because the value
/// becomes part of file names.
pub(super) fn label<'a>(call: &'a Call, flag: &str) -> Result<&'a str, Output> {
    let text = call.flags.text(flag).trim_end_matches('.');
    let is_valid = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    if !text.is_empty() && !text.starts_with('.') && text.bytes().all(is_valid) {
        Ok(text)
    } else {
        Err(Output::failure(format!("-{flag} cannot be {text:?}: use letters, digits, dots and dashes")))
    }
}

fn create_ca(call: &Call) -> Result<Output, Output> {
    let validity = validity(call)?;
    let domain = label(call, "domain")?;
    let certificate = format!("{domain}-agent-ca.pem");
    let key = format!("{domain}-agent-ca-key.pem");
    for file in [&certificate, &key] {
        if Path::new(file).exists() {
            return Err(Output::failure(format!("{file} already exists.")));
        }
    }
    let domains = call.flags.is_on("name-constraint").then(|| {
        let further = call.flags.list("additional-name-constraint").iter().cloned();
        further.chain([domain.to_owned(), "localhost".to_owned()]).collect::<Vec<_>>()
    });
    let common_name = call.flags.given_text("common-name").filter(|name| !name.is_empty()).map(str::to_owned);
    let trust_domain = match call.flags.text("cluster-id") {
        "" => None,
        _ => Some(format!("{}.{domain}", label(call, "cluster-id")?).to_lowercase()),
    };
    let pair = pki::create_ca(CaOptions { common_name, domains, trust_domain }, validity)
        .map_err(|error| Output::failure(format!("Error creating the CA: {error}")))?;
    save(&pair, Path::new(&certificate), Path::new(&key)).map_err(Output::from_error)?;
    Ok(Output::success(format!("==> Saved {certificate}\n==> Saved {key}\n")))
}

fn create_certificate(call: &Call) -> Output {
    let mut shown = String::new();
    match try_create_certificate(call, &mut shown) {
        Ok(()) => Output::success(shown),
        Err(failure) => Output { stdout: shown.into_bytes(), ..failure },
    }
}

/// Creates the certificate. Appends to `shown` the text that must be printed even if a later step fails.
fn try_create_certificate(call: &Call, shown: &mut String) -> Result<(), Output> {
    let roles = [("server", Role::Server), ("client", Role::Client), ("cli", Role::Cli)];
    let chosen: Vec<_> = roles.into_iter().filter(|(flag, _)| call.flags.is_on(flag)).collect();
    let [(kind, role)] = chosen[..] else {
        return Err(Output::failure("Please provide either -server, -client, or -cli"));
    };
    let node = call.flags.given_text("node").filter(|node| !node.is_empty());
    if node.is_some() && role != Role::Server {
        return Err(Output::failure("-node requires -server"));
    }
    let domain = label(call, "domain")?;
    let dc = label(call, "dc")?;
    let or_default = |flag: &str, default: String| match call.flags.text(flag) {
        "" => default,
        given => given.to_owned(),
    };
    let ca = or_default("ca", format!("{domain}-agent-ca.pem"));
    let ca_key = or_default("key", format!("{domain}-agent-ca-key.pem"));
    let read = |path: &str| read_pem(Path::new(path), SETTINGS_BYTES_MAX).map_err(|cause| OpenError::new(path, cause));
    let ca_pem = read(&ca).map_err(|error| Output::failure(format!("Error reading CA: {error}")))?;
    let ca_key_pem = read(&ca_key).map_err(|error| Output::failure(format!("Error reading CA key: {error}")))?;
    if role == Role::Server {
        *shown += WARNING;
    }
    *shown += &format!("==> Using {ca} and {ca_key}\n");
    let name = format!("{kind}.{dc}.{domain}");
    let mut dns_names = filled(call, "additional-dnsname").map(str::to_owned).collect::<Vec<_>>();
    dns_names.extend(node.map(|node| format!("{node}.{name}")));
    let request = Request { role, name, dns_names, addresses: addresses(call)? };
    let pair = pki::sign(ca_pem.as_bytes(), ca_key_pem.as_bytes(), &request, validity(call)?)
        .map_err(|error| Output::failure(format!("Error signing with {ca} and {ca_key}: {error}")))?;
    let (certificate, key) = free_names(&format!("{dc}-{kind}-{domain}"))?;
    let key_file = save(&pair, Path::new(&certificate), Path::new(&key)).map_err(Output::from_error)?;
    *shown += &format!("==> Saved {certificate}\n==> Saved {key}\n");
    if role != Role::Cli
        && let Some(user) = service_user::reading(Path::new(&key))
    {
        let name = user.name;
        // The directory may be that user's, who could have put another file under the key's name by now.
        std::os::unix::fs::fchown(&key_file, Some(user.uid), Some(user.gid))
            .map_err(|error| Output::failure(format!("Error giving {key} to the service's user {name}: {error}")))?;
        *shown += &format!("==> Gave {key} to the service's user {name}\n");
    }
    Ok(())
}

/// The values of a flag. Consul: blanks around them, and empty ones, are dropped.
fn filled<'a>(call: &'a Call, flag: &str) -> impl Iterator<Item = &'a str> {
    call.flags.list(flag).iter().map(|text| text.trim()).filter(|text| !text.is_empty())
}

fn addresses(call: &Call) -> Result<Vec<IpAddr>, Output> {
    let parse = |text: &str| {
        text.parse().map_err(|_| Output::failure(format!("-additional-ipaddress: {text:?} is no IP address")))
    };
    filled(call, "additional-ipaddress").map(parse).collect()
}

/// Returns the first numbered file names for a certificate and its key that are not taken.
fn free_names(prefix: &str) -> Result<(String, String), Output> {
    let names = |number: u32| (format!("{prefix}-{number}.pem"), format!("{prefix}-{number}-key.pem"));
    let is_free = |(one, two): &(String, String)| !Path::new(one).exists() && !Path::new(two).exists();
    (0..FILES_MAX)
        .map(names)
        .find(is_free)
        .ok_or_else(|| Output::failure(format!("{prefix}-{FILES_MAX}.pem: too many certificates")))
}

/// Writes the certificate and its key, or neither. Fails if either file exists.
fn save(pair: &Pair, certificate: &Path, key: &Path) -> Result<File, OpenError> {
    let key_file = write_new(key, &pair.key, Access::Owner)?;
    write_new(certificate, &pair.certificate, Access::Everyone).inspect_err(|_| drop(std::fs::remove_file(key)))?;
    Ok(key_file)
}

/// Writes a file that does not exist yet, whole or not at all.
fn write_new(path: &Path, text: &str, access: Access) -> Result<File, OpenError> {
    let failed = |cause| OpenError::new(path, cause);
    let mut file = shared_files::create(path, access, IfExists::Fail).map_err(failed)?;
    let written = std::io::Write::write_all(&mut file, text.as_bytes()).and_then(|()| file.sync_all());
    written.map(|()| file).inspect_err(|_| drop(std::fs::remove_file(path))).map_err(failed)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn keys_are_private_and_files_are_never_replaced() {
        let dir = tempfile::tempdir().expect("a directory");
        let certificate = dir.path().join("a.pem");
        let key = dir.path().join("a-key.pem");
        let pair = Pair { certificate: "c".to_owned(), key: "k".to_owned() };
        save(&pair, &certificate, &key).expect("written");
        let mode = |path: &Path| std::fs::metadata(path).expect("a file").permissions().mode() & 0o777;
        assert_eq!(mode(&key), 0o600);
        let again = save(&Pair { certificate: "d".to_owned(), key: "l".to_owned() }, &certificate, &key);
        assert_eq!(again.expect_err("it exists").to_string(), format!("open {}: file exists", key.display()));
        assert_eq!(std::fs::read_to_string(&key).expect("a file"), "k");
        let other_key = dir.path().join("b-key.pem");
        assert!(save(&pair, &certificate, &other_key).is_err() && !other_key.exists());
    }

    #[track_caller]
    fn check_refused(command: &'static Command, line: &str, expected: &str) {
        let words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
        let output = runtime.block_on(command.run("agent", &words, |_, _, _| unreachable!("no test unpacks")));
        assert_eq!((output.stderr.as_str(), output.code), (expected, 1), "{line}");
    }

    #[test]
    fn wrong_flags_are_refused_before_anything_is_written() {
        let which = "Please provide either -server, -client, or -cli";
        check_refused(&CERT_CREATE, "", which);
        check_refused(&CERT_CREATE, "-server -cli", which);
        check_refused(&CERT_CREATE, "-client -node=a", "-node requires -server");
        let missing = "Error reading CA: open nope.pem: no such file or directory";
        check_refused(&CERT_CREATE, "-client -ca=nope.pem", missing);
        let domain = "-domain cannot be \"../x\": use letters, digits, dots and dashes";
        check_refused(&CA_CREATE, "-domain=../x", domain);
        check_refused(&CA_CREATE, "-days=0", "-days must be from 1 to 36525");
    }
}

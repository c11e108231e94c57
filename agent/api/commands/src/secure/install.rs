//! The command `secure install`: writes the output of `secure issue` into this host's configuration directory.
//!
//! Everything is checked before the first file is written, and a failure changes no file.

use std::collections::BTreeSet;
use std::path::Path;
use std::{fs, io};

use agent_config::{CERTIFICATES_DIR, SECURE_FILE, Settings, TRANSITION_FILE, contradictions};
use agent_tls::pki::Pair;
use shared_files::input::{SETTINGS_BYTES_MAX, read_pem, read_stream};
use shared_go::flags::{Flag, Kind};

use super::configuration::{self, Configuration, gossip_key, text_of};
use super::folder::expiry;
use super::issue::Issued;
use super::transaction::{self, Content, Step};
use super::{CA_FILE, CERT_FILE, KEY_FILE, quotable, success_with_warnings};
use crate::data::CONFIG_DIR_FLAG;
use crate::{Call, Command, Output, Target, service_user};

/// The file with a key and its certificate, which exists only while they are replaced.
const PAIR_FILE: &str = "agent-pair.tmp";

pub(super) const INSTALL: Command = Command {
    path: "secure install",
    synopsis: "Installs a certificate and the security settings on this host",
    arguments: "[options]",
    description: "  Reads the output of \"secure issue\" from standard input, and writes it into the\n  \
            configuration directory, for the agent's user. The first time, it writes\n  \
            secure.hcl and the certificates, and the agent needs a restart. Later it\n  \
            replaces only the certificates, and a reload is enough.\n  \
            A host that has a gossip key keeps it.",
    flags: &[
        CONFIG_DIR_FLAG,
        Flag::new(
            "transition",
            Kind::Bool,
            "Also write transition.hcl, which keeps the new protections off while a running cluster is secured.",
        ),
    ],
    target: Target::Offline,
    run: |call| Box::pin(async move { Output::from_result(read_and_install(call)) }),
};

fn read_and_install(call: &Call) -> Result<Output, Output> {
    call.no_arguments()?;
    let config_dir = quotable(call, "config-dir")?.trim_end_matches('/');
    let wrong_input = || refusal("standard input is not the output of \"secure issue\"");
    let input = read_stream(io::stdin().lock(), SETTINGS_BYTES_MAX).map_err(|_| wrong_input())?;
    let text = shared_text::encoding::decode(&input).map_err(|error| refusal(&format!("standard input: {error}")))?;
    let issued = serde_json::from_str(&text).map_err(|_| wrong_input())?;
    install(&issued, config_dir, call.flags.is_on("transition"))
}

pub(super) fn install(issued: &Issued, config_dir: &str, is_transition: bool) -> Result<Output, Output> {
    let root = std::path::absolute(config_dir).map_err(|cause| refusal(&format!("-config-dir: {cause}")))?;
    let config_dir = &root.display().to_string();
    let (existing, _skipped) =
        agent_config::load_settings(std::slice::from_ref(config_dir)).map_err(|errors| refusal(&errors.plain()))?;
    check_fit(issued, &existing, config_dir)?;
    let certificates = root.join(CERTIFICATES_DIR);
    let mut files = vec![(certificates.join(CA_FILE), Content::Private(issued.ca.clone()))];
    let pair = issued.pair.clone().map(|(certificate, key)| Pair { certificate, key });
    let validity = pair.as_ref().map(|pair| format!("; the certificate expires on {}", expiry(pair)));
    let validity = validity.unwrap_or_default();
    let user = service_user::of_agent(&root, service_user::data_dir(&existing).as_deref());
    if let Some(pair) = pair {
        // The agent's user reads the old files, since it gets a copy of them.
        let old = service_user::run_as(user.as_ref(), || read_pair(&certificates));
        files.extend(pair_steps(&certificates, old.ok().flatten(), pair));
    }
    let is_renewal = root.join(SECURE_FILE).exists();
    if is_renewal {
        check_renewal(&existing, config_dir, is_transition)?;
        check_ca(&certificates.join(CA_FILE), &issued.ca)?;
    } else {
        let text = secure_text(issued, &existing, config_dir)?;
        let transition = root.join(TRANSITION_FILE);
        let paths = files.iter().map(|(path, _)| path).chain([&transition]);
        let taken: BTreeSet<_> = paths.filter(|path| path.exists()).collect();
        let taken: Vec<_> = taken.iter().map(|path| path.display().to_string()).collect();
        if !taken.is_empty() {
            return Err(refusal(&format!("without {SECURE_FILE}, first move these files away: {}", taken.join(" "))));
        }
        files.extend(is_transition.then(|| (transition, Content::Private(configuration::transition(&existing)))));
        // This file comes last, so that an agent which starts meanwhile finds the others.
        files.push((root.join(SECURE_FILE), Content::Private(text)));
    }
    write_all(&root, user, &files)?;
    let mut warnings = contradictions(&existing);
    if gossip_key(&existing).is_some_and(|own| own != issued.gossip_key) {
        warnings.push(format!(
            "this host keeps its gossip key, which is not the one that new hosts get: if it is the cluster's key, \
             put it into client/{SECURE_FILE} in the directory of \"secure init\""
        ));
    }
    let (what, step) = if is_renewal { ("certificates", "Reload") } else { ("certificates and settings", "Restart") };
    let text = format!("==> Installed {what} in {config_dir}{validity}.\n    {step} the agent to use them.\n");
    Ok(success_with_warnings(text, &warnings))
}

fn refusal(reason: &str) -> Output {
    Output::failure(format!("Nothing was installed: {reason}"))
}

/// Refuses a certificate for another role or cluster. Other agents would reject it, or take a client for a server.
fn check_fit(issued: &Issued, existing: &Settings, config_dir: &str) -> Result<(), Output> {
    let is_server = existing.value("server") == Some(&true.into());
    if is_server != issued.is_server {
        let role = if is_server { "server" } else { "client" };
        let advice = format!("use \"secure issue -{role}\", or correct the key server");
        return Err(refusal(&format!("{config_dir} configures a {role}: {advice}")));
    }
    for (key, default, issued, flag) in [
        ("datacenter", "dc1", &issued.datacenter, "secure issue -dc"),
        ("domain", "consul", &issued.domain, "secure init -domain"),
    ] {
        let own = text_of(existing, key).unwrap_or(default).trim_end_matches('.').to_lowercase();
        if own != *issued {
            return Err(refusal(&format!(
                "the certificate is for the {key} {issued:?}, and {config_dir} configures {own:?}: \
                 use \"{flag} {own}\", or correct the key {key}"
            )));
        }
    }
    Ok(())
}

fn check_renewal(existing: &Settings, config_dir: &str, is_transition: bool) -> Result<(), Output> {
    if is_transition {
        return Err(refusal(&format!("{config_dir}/{SECURE_FILE} exists, and -transition is only for the first time")));
    }
    if !existing.is_from_secure_init("ca_file") {
        return Err(refusal(&format!(
            "the agent's ca_file is not from {config_dir}/{SECURE_FILE}: replace the files that it uses, or rename \
             {SECURE_FILE} to get a new one"
        )));
    }
    Ok(())
}

/// Refuses the output for another cluster, which would cut this host off. Each round of a rotation keeps one CA.
fn check_ca(path: &Path, issued: &str) -> Result<(), Output> {
    let Ok(trusted) = read_pem(path, SETTINGS_BYTES_MAX) else { return Ok(()) };
    let mut certificates = issued.split_inclusive("-----END CERTIFICATE-----").map(str::trim);
    if certificates.any(|certificate| !certificate.is_empty() && trusted.contains(certificate)) {
        return Ok(());
    }
    Err(refusal(&format!(
        "{} has another CA: use the directory with which this host was secured, or see \"Rotate the CA\" in \
         security.md",
        path.display()
    )))
}

/// Returns the text of a new `secure.hcl`, unless another file of the host contradicts it.
fn secure_text(issued: &Issued, existing: &Settings, config_dir: &str) -> Result<String, Output> {
    let cluster_lines = match text_of(existing, "encrypt") {
        Some(_) => String::new(),
        None => format!("encrypt = {:?}\n", gossip_key(existing).as_ref().unwrap_or(&issued.gossip_key)),
    };
    let Issued { is_server, auto_encrypt, .. } = *issued;
    let text = Configuration { config_dir, existing, cluster_lines, is_server, auto_encrypt }.text();
    let secured =
        agent_config::load_settings_with(config_dir, SECURE_FILE, &text).map_err(|errors| refusal(&errors.plain()))?;
    let known = contradictions(existing);
    let mut conflicts = contradictions(&secured);
    conflicts.retain(|conflict| !known.contains(conflict));
    if conflicts.is_empty() {
        return Ok(text);
    }
    let advice = format!("delete the settings that contradict the new {SECURE_FILE} from the other files, and retry");
    Err(refusal(&format!("{advice}\n{}", conflicts.join("\n"))))
}

/// Reads the installed key and certificate as one text.
pub(super) fn read_pair(certificates: &Path) -> Option<String> {
    let read = |name| read_pem(&certificates.join(name), SETTINGS_BYTES_MAX).ok();
    let key = read(KEY_FILE)?;
    let certificate = read(CERT_FILE)?;
    // The two are equal after a crash between the steps of `pair_steps`.
    Some(if key == certificate { key } else { format!("{key}\n{certificate}") })
}

/// Returns the steps that install a key and its certificate, after each of which the two match. No system call replaces
/// two files, so both names lead to one file for a moment, in which the old pair is replaced by the new one.
pub(super) fn pair_steps(certificates: &Path, old: Option<String>, new: Pair) -> Vec<Step> {
    let mut steps = Vec::new();
    if let Some(old) = old {
        steps.extend([
            (PAIR_FILE, Content::Private(old)),
            (KEY_FILE, Content::Link(PAIR_FILE)),
            (CERT_FILE, Content::Link(PAIR_FILE)),
            (PAIR_FILE, Content::Private(format!("{}\n{}", new.key, new.certificate))),
        ]);
    }
    steps.extend([(KEY_FILE, Content::Private(new.key)), (CERT_FILE, Content::Private(new.certificate))]);
    steps.into_iter().map(|(name, content)| (certificates.join(name), content)).collect()
}

/// Writes files that only the agent's user may read. Root does that itself only in a directory of its own.
fn write_all(config_dir: &Path, user: Option<service_user::User>, files: &[Step]) -> Result<(), Output> {
    let owner = service_user::owner(config_dir);
    if let Some((owner, user)) = owner.as_ref().zip(user.as_ref()).filter(|(owner, user)| owner.uid != user.uid) {
        return Err(refusal(&format!(
            "{} belongs to {}, and the data directory to {}: give both to the agent's user",
            config_dir.display(),
            owner.name,
            user.name
        )));
    }
    let recipient = user.filter(|_| owner.is_none());
    let write = || {
        transaction::commit(files, recipient.as_ref()).map_err(Output::from_error)?;
        if let Some((path, _)) = files.iter().find(|(path, _)| path.ends_with(PAIR_FILE)) {
            // The error is ignored: no name leads to this file any more.
            let _ = fs::remove_file(path);
        }
        Ok(())
    };
    service_user::run_as(owner.as_ref(), write).map_err(|error| refusal(&error.to_string()))?
}

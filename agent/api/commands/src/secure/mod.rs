//! The group `secure`. `init` writes a folder with the secrets of a cluster, and `issue` and `renew` sign with the CA in
//! it. `install` takes the output of `issue` on one host.

mod configuration;
mod folder;
mod init;
mod install;
mod issue;
#[cfg(test)]
mod tests;
mod transaction;

use super::{Call, Entry, Group, Output};

pub(super) const GROUP: Group = Group {
    path: "secure",
    synopsis: "Secures a cluster: TLS, gossip key, ACLs",
    arguments: "[options]",
    description: "  Prepares the TLS certificates, gossip key and ACL settings of a cluster,\n  \
            installs them on its hosts, and renews the certificates.\n\n      \
            $ {program} secure init secured\n\n      \
            $ {program} secure issue -server secured |\n          \
            ssh root@HOST {program} secure install",
    commands: &[
        Entry::Command(&init::INIT),
        Entry::Command(&install::INSTALL),
        Entry::Command(&issue::ISSUE),
        Entry::Command(&issue::RENEW),
    ],
};

const CA_FILE: &str = "ca.pem";
const CERT_FILE: &str = "agent.pem";
const KEY_FILE: &str = "agent-key.pem";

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

fn directory_argument(call: &Call) -> Result<&std::path::Path, Output> {
    let directory = call.at_most_one()?.filter(|directory| !directory.is_empty());
    directory.map(std::path::Path::new).ok_or_else(|| Output::failure("Missing DIRECTORY argument"))
}

fn success_with_warnings(text: String, warnings: &[String]) -> Output {
    let lines: Vec<_> = warnings.iter().map(|text| format!("WARNING: {text}")).collect();
    Output { stderr: lines.join("\n"), ..Output::success(text) }
}

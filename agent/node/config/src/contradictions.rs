//! Finds configuration files that contradict each other where the overridden value would go unnoticed: in the keys that
//! select the agent's cluster, and in any key of the file from `secure init`. Other keys are overridden on purpose,
//! and so are those of `secure init` by `transition.hcl`.

use super::files::TRANSITION_FILE;
use super::settings::{Setting, Settings};

const CLUSTER_KEYS: [&str; 4] = ["datacenter", "domain", "encrypt", "primary_datacenter"];
/// The blocks whose keys override the top-level keys of the same name, even those that are set in a later file.
const TLS_BLOCKS: [&str; 3] = ["tls.defaults.", "tls.internal_rpc.", "tls.https."];

/// Returns a warning for each contradiction. The warnings quote no values, since some are secrets.
pub fn contradictions(settings: &Settings) -> Vec<String> {
    let replaced = settings.replaced().filter_map(|(path, loser)| {
        let winner = settings.get(path)?;
        let undoes_security = loser.is_from_secure_init() && !winner.is_from(TRANSITION_FILE);
        let matters = CLUSTER_KEYS.contains(&path) || winner.is_from_secure_init() || undoes_security;
        matters.then_some((path, winner, loser))
    });
    let shadowed = settings.iter().filter_map(|(path, winner)| {
        let loser = settings.get(TLS_BLOCKS.iter().find_map(|block| path.strip_prefix(block))?)?;
        loser.is_from_secure_init().then_some((path, winner, loser))
    });
    let differing = replaced.chain(shadowed).filter(|(_, winner, loser)| winner.value != loser.value);
    differing.map(|(path, winner, loser)| warning(path, winner, loser)).collect()
}

fn warning(path: &str, winner: &Setting, loser: &Setting) -> String {
    format!("{path} in {} overrides another value in {}: remove one of them", winner.source(), loser.source())
}

#[cfg(test)]
mod tests {
    use crate::Host;

    #[track_caller]
    fn check(own: &str, name: &str, text: &str, expected: &[&str]) {
        let dir = tempfile::tempdir().expect("a directory");
        std::fs::write(dir.path().join("agent.hcl"), own).expect("written");
        std::fs::write(dir.path().join(name), text).expect("written");
        let root = format!("{}/", dir.path().display());
        let arguments = ["-dev", "-node=one", "-config-dir", &root].map(str::to_owned);
        let loaded = crate::load(&arguments, &Host::default()).expect("valid");
        let warnings = loaded.notices.iter().filter_map(|notice| notice.text.strip_suffix(": remove one of them"));
        assert_eq!(warnings.map(|text| text.replace(&root, "")).collect::<Vec<_>>(), expected);
    }

    #[test]
    fn contradictions_about_the_cluster_or_its_security_name_both_places() {
        let prod = r#"datacenter = "prod""#;
        let renamed = "datacenter in z.hcl:1 overrides another value in agent.hcl:1";
        check(prod, "z.hcl", r#"datacenter = "dc1""#, &[renamed]);
        check(prod, "secure.hcl", prod, &[]);
        let moved = "ports.dns in secure.hcl:1 overrides another value in agent.hcl:1";
        check("ports { dns = 53 }", "secure.hcl", "ports { dns = 54 }", &[moved]);
        check("ports { dns = 53 }", "insecure.hcl", "ports { dns = 54 }", &[]);
        let opened = "tls.defaults.verify_incoming in agent.hcl:1 overrides another value in secure.hcl:1";
        check("tls { defaults { verify_incoming = false } }", "secure.hcl", "verify_incoming = true", &[opened]);
    }

    #[test]
    fn only_the_transition_file_may_relax_the_security_settings() {
        for (name, count) in [("transition.hcl", 0), ("server.hcl", 1)] {
            let dir = tempfile::tempdir().expect("a directory");
            std::fs::write(dir.path().join(name), "verify_incoming = false").expect("written");
            let dir = dir.path().display().to_string();
            let settings = crate::load_settings_with(&dir, "secure.hcl", "verify_incoming = true").expect("valid");
            assert_eq!(settings.value("verify_incoming"), Some(&false.into()));
            assert_eq!(super::contradictions(&settings).len(), count, "{name}");
        }
    }
}

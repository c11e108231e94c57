//! Reviews the configuration of a server on another host, for a rehearsal of a migration.
//!
//! Unlike `validate`, it goes on after an unknown key, and does not judge addresses and the data directory.

use serde_json::Value;
use shared_api::sandbox::Review;
use shared_go::unmarshal::is_zero;

use super::convert::Format;
use super::document::{self, Document};
use super::errors::{BadFile, Errors, Problem, Refusal};
use super::key::Support;
use super::settings::Settings;
use super::{Host, builder, files, lookup};

/// Reviews configuration files and directories. Fails if a path cannot be read, or if there is no configuration file.
pub fn review_files(paths: &[String]) -> Result<Review, Errors> {
    let files = files::read(paths, None);
    let mut refusal = Refusal::default();
    files.errors.iter().for_each(|error| refusal.add(error));
    if refusal.is_empty() && files.documents.is_empty() {
        refusal.add(&format!("no .hcl or .json file in {}", paths.join(", ")));
    }
    if refusal.is_empty() { Ok(review(&files.documents)) } else { Err(Errors::Refused(refusal)) }
}

/// Reviews settings that have the form of a JSON configuration file.
pub fn review_settings(settings: &Value) -> Review {
    review(&[Document { name: "API".to_owned(), format: Format::Json, text: settings.to_string() }])
}

fn review(documents: &[Document]) -> Review {
    let mut review = Review::default();
    let mut settings = Settings::default();
    if let Some(key) = lookup::key("server") {
        settings.merge(key, true.into(), "-server");
    }
    // Assume that script checks are allowed, since a flag of the reviewed server may allow them.
    if let Some(key) = lookup::key("enable_local_script_checks") {
        settings.merge(key, true.into(), "-enable-local-script-checks");
    }
    for document in documents {
        review.refused.extend(document::merge(document, &mut settings).iter().flat_map(file_errors));
    }
    let host = Host { hostname: "server".to_owned(), interfaces: Vec::new() };
    let (config, problems, notices) = builder::build(&settings, false, &host);
    let addresses = settings.keys().filter(|(key, _)| key.kind.depends_on_interfaces());
    let templates = addresses.filter(|(_, setting)| setting.value.to_string().contains("{{"));
    review.host_keys.extend(templates.map(|(key, _)| key.path.to_owned()));
    // The detail of a problem quotes the value, which may be a secret.
    for Problem { key, text, .. } in problems {
        let depends_on_host = key == "data_dir" || lookup::key(&key).is_some_and(|it| it.kind.depends_on_interfaces());
        if !depends_on_host {
            review.refused.push(if text.contains(&key) { text } else { format!("{key}: {text}") });
        } else if settings.get(&key).is_some() && !review.host_keys.contains(&key) {
            review.host_keys.push(key);
        }
    }
    review.refused.extend(crate::watch::parse_all(&config.watches).err().map(|it| format!("watches: {it}")));
    let warnings = notices.into_iter().filter(|it| it.is_warning).map(|it| it.text);
    let is_about_address =
        |text: &String| settings.keys().any(|(key, _)| key.kind.depends_on_interfaces() && text.starts_with(key.path));
    review.without_effect.extend(warnings.filter(|text| !is_about_address(text)));
    for (key, _) in settings.keys().filter(|(_, setting)| !is_zero(&setting.value)) {
        let reason = match key.support {
            Support::Ignored(reason) | Support::Unneeded(reason) => reason,
            Support::Enterprise => "it belongs to Consul Enterprise",
            Support::Full | Support::Deprecated | Support::Refused(_) => continue,
        };
        review.without_effect.push(format!("{} has no effect: {reason}", key.path));
    }
    review
}

fn file_errors(file: &BadFile) -> Vec<String> {
    let name = &file.name;
    // A syntax error quotes the text, which may be a secret.
    let syntax = file.syntax.iter().map(|_| format!("{name} has a syntax error, which agent validate shows"));
    let types = file.types.iter().map(|(_, text)| format!("{text} in {name}"));
    let unknown = file.unknown.iter().map(|(key, _)| format!("{key} in {name} is an unknown option"));
    syntax.chain(types).chain(unknown).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(text: &str, expected: [&[&str]; 3]) {
        let found = review(&[Document { name: "a.hcl".to_owned(), format: Format::Hcl, text: text.to_owned() }]);
        for (lines, starts) in [&found.refused, &found.without_effect, &found.host_keys].into_iter().zip(expected) {
            assert_eq!(lines.len(), starts.len(), "{found:?}");
            assert!(lines.iter().zip(starts).all(|(line, start)| line.starts_with(start)), "{found:?}");
        }
        assert!(!format!("{found:?}").contains("s3cret"), "{found:?}");
    }

    #[test]
    fn flags_and_interfaces_of_another_host_refuse_nothing() {
        check("bootstrap_expect = 3", [&[], &[], &[]]);
        check(r#"bind_addr = "{{ GetInterfaceIP \"ens5\" }}""#, [&[], &[], &["bind_addr"]]);
        check(r#"advertise_addr = "{{ GetPrivateIP }}" client_addr = "0.0.0.0""#, [&[], &[], &["advertise_addr"]]);
    }

    #[test]
    fn all_keys_are_named_and_no_secret_is() {
        let text = r#"novel = 1 auto_config { enabled = true intro_token = "s3cret" } peering { enabled = true }"#;
        check(text, [&["novel in a.hcl", "auto_config is not"], &["peering.enabled has no"], &[]]);
        check("encrypt = s3cret", [&["a.hcl has a syntax error"], &[], &[]]);
        check(r#"encrypt = "s3cret""#, [&["encrypt"], &[], &[]]);
    }
}

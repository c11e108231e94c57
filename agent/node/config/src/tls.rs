//! The TLS settings: those of the RPC port and those of HTTPS, from Consul's keys and from the blocks of later
//! releases.
//!
//! `ca_file` and the other keys of Consul 1.8.7 apply to both. `tls.defaults` overrides them, and `tls.internal_rpc`
//! and `tls.https` override that for their interface. `agent_tls::Certificates` reads the files.

use std::path::PathBuf;

use agent_tls::ca::{Error as CaError, check_dns_name, check_initial, initial_configuration, option_name};
use agent_tls::settings::{AutoEncrypt, Tls, TlsInterface};
use shared_api::ca::{BUILT_IN, Configuration};

use super::values::Values;
use super::{Config, Listen};

/// The TLS cipher suites that at least one release of Consul accepts, each with its IANA name if this agent supports
/// it.
///
/// The two `CHACHA20` names without a final `_SHA256` are Go's spellings, which Consul 1.21 refuses.
const CIPHER_SUITES: &[(&str, Option<&str>)] = &[
    ("TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", Some("TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256")),
    ("TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384", Some("TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384")),
    ("TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305", Some("TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256")),
    ("TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256", Some("TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256")),
    ("TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", Some("TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256")),
    ("TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384", Some("TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384")),
    ("TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305", Some("TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256")),
    ("TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256", Some("TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256")),
    ("TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA", None),
    ("TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256", None),
    ("TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA", None),
    ("TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA", None),
    ("TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256", None),
    ("TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA", None),
    ("TLS_RSA_WITH_AES_128_CBC_SHA", None),
    ("TLS_RSA_WITH_AES_128_CBC_SHA256", None),
    ("TLS_RSA_WITH_AES_128_GCM_SHA256", None),
    ("TLS_RSA_WITH_AES_256_CBC_SHA", None),
    ("TLS_RSA_WITH_AES_256_GCM_SHA384", None),
];

/// Key exchange groups, with their IANA numbers.
const CURVES: [(&str, u16); 4] = [("X25519MLKEM768", 4588), ("X25519", 29), ("P-256", 23), ("P-384", 24)];

pub(super) fn tls(v: &mut Values<'_>) -> Tls {
    let mut rpc = interface(v, "internal_rpc", Some("verify_incoming_rpc"));
    let auto_encrypt = auto_encrypt(v);
    // `auto_encrypt` implies verifying the server, because the request for the certificate carries a token.
    rpc.verify_outgoing |= auto_encrypt.tls;
    let https = interface(v, "https", Some("verify_incoming_https"));
    let min_version = v.text_if_filled("tls_min_version").unwrap_or_else(|| "tls12".to_owned());
    Tls {
        verify_incoming: v.bool("verify_incoming"),
        min_version,
        shown_cipher_suites: rpc.cipher_suites.clone(),
        rpc,
        https,
        auto_encrypt,
        ..Tls::default()
    }
}

/// Fills in the TLS settings that depend on the rest of the configuration: whether an open port needs a certificate,
/// whether checks use the agent's certificates, and the name that servers must have in theirs.
pub(super) fn complete(v: &mut Values<'_>, config: &mut Config) {
    let Listen { https, https_sockets, dns_tls, dns_https, .. } = &config.listen;
    let has_certificate = config.tls.has_https_certificate();
    let ports = [
        ("ports.https", !https.is_empty() || !https_sockets.is_empty()),
        ("ports.dns_tls", !dns_tls.is_empty()),
        ("ports.dns_https", !dns_https.is_empty()),
    ];
    for (key, _) in ports.into_iter().filter(|(_, is_open)| *is_open) {
        config.tls.needs_certificate = true;
        // Consul: the port opens even without a certificate, so that a reload can supply the first one.
        if !has_certificate {
            v.warn(key, "each handshake fails without a certificate: set cert_file and key_file, and reload");
        }
    }
    config.tls.is_for_checks = v.bool("enable_agent_tls_for_checks");
    config.tls.server_name = format!("server.{}.{}", config.datacenter, config.dns.domain.trim_end_matches('.'));
}

fn auto_encrypt(v: &mut Values<'_>) -> AutoEncrypt {
    let mut ip_san = Vec::new();
    for text in v.texts("auto_encrypt.ip_san") {
        match text.parse() {
            Ok(address) => ip_san.push(address),
            // An invalid entry is only a warning, because templated configurations often leave empty entries.
            Err(_) => v.warn("auto_encrypt.ip_san", &format!("{text:?} is no IP address, and is left out")),
        }
    }
    let tls = v.bool("auto_encrypt.tls");
    let allow_tls = v.bool("auto_encrypt.allow_tls");
    let dns_san = v.texts("auto_encrypt.dns_san").into_iter().filter(|name| !name.is_empty()).collect();
    AutoEncrypt { tls, allow_tls, dns_san, ip_san }
}

/// Checks that the `auto_encrypt` settings fit the agent's role and TLS settings. The first two error texts are
/// Consul's.
pub(super) fn check_auto_encrypt(v: &mut Values<'_>, config: &mut Config) {
    if config.tls.auto_encrypt.tls {
        // Drop an invalid name, for which the servers would refuse the whole certificate request.
        config.tls.auto_encrypt.dns_san.retain(|name| {
            let checked = check_dns_name(name, &config.dns.domain);
            checked.map_err(|error| v.warn("auto_encrypt.dns_san", &format!("a name is left out: {error}"))).is_ok()
        });
    }
    let (key, text) = match (config.server, &config.tls.auto_encrypt) {
        (true, AutoEncrypt { tls: true, .. }) => ("auto_encrypt.tls", "can only be used on a client."),
        (false, AutoEncrypt { allow_tls: true, .. }) => ("auto_encrypt.allow_tls", "can only be used on a server."),
        (_, AutoEncrypt { tls: true, .. }) if !config.tls.rpc.has_ca() => {
            ("auto_encrypt.tls", "needs ca_file or ca_path with the CA of the servers, or anybody could pose as one.")
        }
        (_, AutoEncrypt { allow_tls: true, .. }) if config.tls.rpc.cert_file.is_none() => {
            let reason = "has no effect without the server's own certificate: set cert_file and key_file, and reload";
            return v.warn("auto_encrypt.allow_tls", reason);
        }
        _ => return,
    };
    v.refuse_secret(key, format!("{key} {text}"));
}

/// Reads the configuration with which the built-in CA would be created. Returns `None` if `connect.enabled` is false,
/// unless `auto_encrypt.allow_tls` is set, which enables the CA in Consul too.
pub(super) fn authority(v: &mut Values<'_>) -> Option<Configuration> {
    let key = "connect.ca_config";
    let provider = v.text_if_filled("connect.ca_provider").unwrap_or_else(|| BUILT_IN.to_owned());
    // HCL: a block is a list with one object.
    let given = v.settings.get(key).map(|setting| setting.value.get(0).unwrap_or(&setting.value).clone());
    let mut config =
        initial_configuration(&provider, given.and_then(|it| serde_json::from_value(it).ok()).unwrap_or_default());
    if provider == BUILT_IN {
        for (name, _) in config.config.0.extract_if(.., |name, _| option_name(name).is_none()) {
            v.warn_secret(key, &CaError::UnknownOption(name).to_string());
        }
    }
    let signs_for_clients = v.bool("auto_encrypt.allow_tls");
    let is_enabled = v.bool_if_set("connect.enabled") != Some(false) || signs_for_clients;
    match check_initial(&config) {
        Ok(()) => {}
        Err(CaError::Provider(_)) if signs_for_clients => {
            v.refuse("connect.ca_provider", "auto_encrypt.allow_tls needs the built-in CA provider, consul");
        }
        Err(CaError::Provider(_)) => {
            v.warn("connect.ca_provider", "only the built-in provider, consul, signs certificates");
        }
        // An invalid cluster ID is an error on a server, as in Consul.
        Err(error @ CaError::ClusterId) if is_enabled && v.bool("server") => {
            v.refuse_secret(key, format!("{key}: {error}"));
        }
        // Other errors are only warnings, because an existing CA takes its configuration from the replicated state.
        Err(error) => v.warn_secret(key, &format!("a new CA would not sign: {error}")),
    }
    is_enabled.then_some(config)
}

/// Returns the keys that can hold a setting of an interface, in order of precedence.
fn keys(block: &str, name: &str) -> [String; 3] {
    [format!("tls.{block}.{name}"), format!("tls.defaults.{name}"), name.to_owned()]
}

/// Whether a problem of `key` is to be reported while `block` is read. A key that applies to several blocks is reported
/// only for `internal_rpc`, so that it appears once.
fn reports(block: &str, key: &str) -> bool {
    block == "internal_rpc" || key.starts_with(&format!("tls.{block}."))
}

/// Reads the TLS settings of one interface. `verify_incoming` names the key that Consul 1.8.7 has for this interface
/// alone.
pub(super) fn interface(v: &mut Values<'_>, block: &str, verify_incoming: Option<&str>) -> TlsInterface {
    let path = |name: &str| keys(block, name).iter().find_map(|key| v.path(key));
    let ca_file = path("ca_file");
    let ca_path = path("ca_path");
    let (cert_file, key_file) = key_pair(v, block);
    let set = |name: &str| keys(block, name).iter().find_map(|key| v.bool_if_set(key));
    let verify_server_hostname = block == "internal_rpc" && set("verify_server_hostname").unwrap_or_default();
    let verify_outgoing = set("verify_outgoing").unwrap_or_default() || verify_server_hostname;
    let verify_incoming = set("verify_incoming").unwrap_or_default() || verify_incoming.is_some_and(|key| v.bool(key));
    TlsInterface {
        ca_file,
        ca_path,
        cert_file,
        key_file,
        only_tls13: only_tls13(v, block),
        cipher_suites: cipher_suites(v, block),
        curves: curves(v, block),
        verify_incoming,
        verify_outgoing,
        verify_server_hostname,
    }
}

/// Reads the paths of the certificate and its private key. As in Consul, neither has an effect unless both are set.
fn key_pair(v: &mut Values<'_>, block: &str) -> (Option<PathBuf>, Option<PathBuf>) {
    let find = |name: &str| keys(block, name).into_iter().find_map(|key| v.path(&key).map(|path| (key, path)));
    let (key, missing) = match (find("cert_file"), find("key_file")) {
        (Some((_, cert_file)), Some((_, key_file))) => return (Some(cert_file), Some(key_file)),
        (None, None) => return (None, None),
        (Some((key, _)), None) => (key, "key_file"),
        (None, Some((key, _))) => (key, "cert_file"),
    };
    if reports(block, &key) {
        v.warn(&key, &format!("has no effect without {missing}"));
    }
    (None, None)
}

/// Returns the key of highest precedence that has a text, and that text.
fn text(v: &Values<'_>, block: &str, name: &str) -> Option<(String, String)> {
    keys(block, name).into_iter().find_map(|key| v.text_if_filled(&key).map(|text| (key, text)))
}

/// Whether the lowest permitted version is TLS 1.3. Versions below 1.2 are never supported.
fn only_tls13(v: &mut Values<'_>, block: &str) -> bool {
    let Some((key, text)) = text(v, block, "tls_min_version") else { return false };
    let is_first = reports(block, &key);
    match text.as_str() {
        "tls13" | "TLSv1_3" => return true,
        "tls12" | "TLSv1_2" | "TLS_AUTO" => {}
        "tls10" | "tls11" | "TLSv1_0" | "TLSv1_1" if is_first => {
            v.warn(&key, "TLS 1.0 and 1.1 are insecure and not supported; connections need TLS 1.2 or 1.3");
        }
        _ if is_first => {
            // As in Consul 1.8.7, the error names Go's field `TLSMinVersion` and not the configuration key.
            let known = "please specify one of [tls10, tls11, tls12, tls13]";
            v.refuse(&key, format!("TLSMinVersion: value {text} not supported, {known}"));
        }
        _ => {}
    }
    false
}

/// Reads the permitted key exchange groups; an empty list permits all. As in Consul, an empty text in the block of an
/// interface overrides a list in `tls.defaults`.
fn curves(v: &mut Values<'_>, block: &str) -> Vec<u16> {
    let Some(key) = keys(block, "tls_ecdh_curves").into_iter().find(|key| v.is_set(key)) else { return Vec::new() };
    let text = v.text(&key);
    let number = |name: &str| CURVES.iter().find(|(known, _)| *known == name).map(|(_, number)| *number);
    let names = text.split(',').map(str::trim).filter(|name| !name.is_empty());
    let curves: Vec<_> = names.clone().filter_map(number).collect();
    for name in names.filter(|name| number(name).is_none()) {
        let reason = format!("the curve {name:?} is not supported: use X25519MLKEM768, X25519, P-256 or P-384");
        if name == "P-521" && !curves.is_empty() {
            if reports(block, &key) {
                v.warn(&key, &reason);
            }
        } else if !v.problems.iter().any(|problem| problem.key == key) {
            v.refuse(&key, format!("{key}: {reason}"));
        }
    }
    curves
}

fn cipher_suites(v: &mut Values<'_>, block: &str) -> Vec<&'static str> {
    let Some((key, text)) = text(v, block, "tls_cipher_suites") else { return Vec::new() };
    let is_first = reports(block, &key);
    let mut suites = Vec::new();
    let mut missing = Vec::new();
    for name in text.split(',').map(str::trim).filter(|name| !name.is_empty()) {
        match CIPHER_SUITES.iter().find(|(known, _)| *known == name) {
            Some((_, Some(suite))) => suites.push(*suite),
            Some((_, None)) => missing.push(name),
            None if is_first => {
                let text = format!("tls_cipher_suites: invalid tls cipher suites: unsupported cipher {name:?}");
                v.refuse_listed(&key, text);
                return Vec::new();
            }
            None => return Vec::new(),
        }
    }
    if is_first && !missing.is_empty() {
        let missing = missing.join(", ");
        let instead = if suites.is_empty() { ", and uses its own suites, which are stronger" } else { "" };
        v.warn(&key, &format!("this agent does not have {missing}{instead}"));
    }
    suites
}

#[cfg(test)]
mod tests {
    use super::super::{Host, load};
    use super::*;

    fn loaded(hcl: &str) -> Result<(Tls, Vec<String>), String> {
        let arguments = ["-dev", "-node=one", "-hcl", hcl].map(str::to_owned);
        let loaded = load(&arguments, &Host::default()).map_err(|errors| errors.to_string())?;
        Ok((loaded.config.tls, loaded.notices.iter().map(ToString::to_string).collect()))
    }

    #[track_caller]
    fn check(hcl: &str, rpc: TlsInterface, https: TlsInterface) {
        let (tls, _) = loaded(hcl).expect(hcl);
        assert_eq!((tls.rpc, tls.https), (rpc, https), "{hcl}");
    }

    #[test]
    fn the_keys_of_each_release_set_both_interfaces() {
        let file = |name: &str| Some(PathBuf::from(name));
        let both = TlsInterface { ca_file: file("a"), cert_file: file("c"), key_file: file("k"), ..Default::default() };
        check("ca_file = \"a\" cert_file = \"c\" key_file = \"k\"", both.clone(), both.clone());
        check("tls { defaults { ca_file = \"a\" cert_file = \"c\" key_file = \"k\" } }", both.clone(), both.clone());
        let https = TlsInterface { cert_file: file("w"), key_file: file("x"), ..both.clone() };
        let split = "tls { defaults { ca_file = \"a\" cert_file = \"c\" key_file = \"k\" }
            https { cert_file = \"w\" key_file = \"x\" } }";
        check(split, both, https);
    }

    #[test]
    fn verification_is_set_for_each_interface() {
        let incoming = TlsInterface { verify_incoming: true, ..Default::default() };
        let none = TlsInterface::default();
        check("verify_incoming = true", incoming.clone(), incoming.clone());
        check("verify_incoming_rpc = true", incoming.clone(), none.clone());
        check("verify_incoming_https = true", none.clone(), incoming.clone());
        let defaults = "tls { defaults { verify_incoming = true } https { verify_incoming = false } }";
        check(defaults, incoming, none.clone());
        // Consul: checking the name implies checking the certificate.
        let named = TlsInterface { verify_outgoing: true, verify_server_hostname: true, ..Default::default() };
        check("verify_server_hostname = true", named, none);
    }

    #[test]
    fn https_without_a_certificate_listens_with_a_warning() {
        let load =
            |hcl: &str| load(&["-dev", "-node=one", "-hcl", hcl].map(str::to_owned), &Host::default()).expect(hcl);
        let loaded = load("ports { https = 8501 } cert_file = \"c\"");
        assert_eq!((loaded.config.listen.https.len(), loaded.config.listen.http.len()), (1, 1));
        assert_eq!((loaded.config.ports.https, &loaded.config.tls.rpc.cert_file), (Some(8501), &None));
        for words in ["each handshake fails", "has no effect without key_file"] {
            assert_eq!(loaded.notices.iter().filter(|notice| notice.text.contains(words)).count(), 1, "{words}");
        }
        assert_eq!(load("ports { https = 8501 } cert_file = \"c\" key_file = \"k\"").config.listen.https.len(), 1);
    }

    #[track_caller]
    fn check_refused(hcl: &str, expected: &str) {
        let text = loaded(hcl).expect_err(hcl);
        assert!(text.contains(expected), "{hcl}: {text}");
        assert_eq!(text.matches(expected).count(), 1, "{text}");
    }

    #[track_caller]
    fn check_warned(hcl: &str, expected: &str) {
        let (_, notices) = loaded(hcl).expect(hcl);
        assert_eq!(notices.concat().matches(expected).count(), 1, "{notices:?}");
    }

    #[test]
    fn settings_with_which_no_certificate_is_signed_are_reported() {
        let ca = |options: &str| format!("connect {{ ca_config {{ {options} }} }}");
        check_warned(&ca(r#"private_key_type = "rsa" private_key_bits = 1024"#), "are not generated");
        check_warned(&ca(r#"private_key = "x""#), "no private key in PEM");
        check_warned(&ca(r#"leaf_cert_ttl = "1m""#), "greater or equal");
        check_refused(&ca(r#"cluster_id = "a/b""#), "use a UUID");
        let client = r#"server = false ca_file = "a" auto_encrypt { tls = true dns_san = ["*.dc2.consul", "b"] }"#;
        check_warned(client, "could pose as");
        assert_eq!(loaded(client).expect("accepted").0.auto_encrypt.dns_san, ["b"]);
        let notices = loaded(&ca(r#"privat_key = "s3cret""#)).expect("accepted").1.concat();
        assert!(notices.contains(r#"no option "privat_key""#) && !notices.contains("s3cret"), "{notices}");
    }

    #[test]
    fn curves_are_inherited_and_checked() {
        let listed = TlsInterface { curves: vec![29, 24], ..Default::default() };
        let hcl = r#"tls { defaults { tls_ecdh_curves = "X25519, P-384,P-521" } https { tls_ecdh_curves = "" } }"#;
        check(hcl, listed, TlsInterface::default());
        for text in ["P-521", "P-256,x25519"] {
            check_refused(&format!("tls {{ defaults {{ tls_ecdh_curves = {text:?} }} }}"), "is not supported");
        }
    }

    #[test]
    fn versions_and_suites_are_those_of_consul() {
        check_refused(
            "tls_min_version = \"tls9\"",
            "==> TLSMinVersion: value tls9 not supported, please specify one of [tls10, tls11, tls12, tls13]",
        );
        check_refused(
            "tls_cipher_suites = \"nope\"",
            "* tls_cipher_suites: invalid tls cipher suites: unsupported cipher \"nope\"",
        );
        check_refused("auto_encrypt { tls = true }", "==> auto_encrypt.tls can only be used on a client.");
        check_warned("auto_encrypt { allow_tls = true }", "without the server's own certificate");
        check_warned("tls_cipher_suites = \"TLS_RSA_WITH_AES_128_CBC_SHA\"", "uses its own suites");
        let both = "tls_cipher_suites = \"TLS_RSA_WITH_AES_128_CBC_SHA,TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305\"";
        let (tls, notices) = loaded(both).expect("a suite is left");
        assert_eq!(tls.https.cipher_suites, ["TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256"]);
        assert_eq!(notices.iter().filter(|notice| notice.contains("TLS_RSA_WITH_AES_128_CBC_SHA")).count(), 1);
        assert!(loaded("tls_min_version = \"tls13\"").expect("valid").0.rpc.only_tls13);
        let (tls, notices) = loaded("tls_min_version = \"tls10\"").expect("accepted");
        assert!(!tls.rpc.only_tls13 && notices.iter().any(|notice| notice.contains("need TLS 1.2")), "{notices:?}");
    }
}

//! Roots, rotations and the requests that are refused.

use std::time::Duration;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use serde_json::{Value, json};
use shared_api::ca::{Authority, Configuration, IssuedCert};
use shared_time::WallTime;
use shared_x509::verifier::Verifier;

use super::*;

const SECONDS: i64 = 1_800_000_000;
const NOW: WallTime = WallTime::from_micros(SECONDS * 1_000_000);
const RSA_KEY: &str = include_str!("../../../../../shared/x509/tests/certificates/rsa-pkcs1.key");

fn config(options: Value) -> Configuration {
    initial_configuration("consul", serde_json::from_value(options).expect("a map"))
}

fn web(authority: &Authority) -> Subject {
    Subject { trust_domain: authority.trust_domain(), datacenter: "dc1".into(), name: "we b/1".into(), is_agent: false }
}

fn sign(authority: &Authority, subject: &Subject, names: &[&str]) -> Result<IssuedCert, Error> {
    let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
    Signer::new(authority)?.sign(&Request::parse(&request(subject, &names, &[])?.0, "corp.example.")?, "dc1", NOW)
}

fn is_trusted(leaf: &IssuedCert, by: &Authority) -> bool {
    let chain: Vec<_> = CertificateDer::pem_slice_iter(leaf.cert_pem.as_bytes()).flatten().collect();
    let root = CertificateDer::from_pem_slice(by.active_root().expect("a root").root_cert.as_bytes());
    let now = UnixTime::since_unix_epoch(Duration::from_secs(SECONDS.unsigned_abs()));
    Verifier::with_roots(root).verify_client_cert(&chain[0], &chain[1..], now).is_ok()
}

#[test]
fn an_equal_configuration_without_indexes_changes_nothing() {
    let mut stored = configure(None, config(json!({})), NOW).expect("a CA");
    stored.config.create_index = 5;
    stored.config.modify_index = 7;
    assert_eq!(configure(Some(&stored), config(json!({})), NOW).expect("unchanged"), stored);
    assert_ne!(configure(Some(&stored), config(json!({"leaf_cert_ttl": "2h"})), NOW).expect("changed"), stored);
}

#[test]
fn a_certificate_of_the_new_root_is_trusted_by_those_who_know_the_old_one() {
    let first = configure(None, config(json!({})), NOW).expect("a CA");
    let same = configure(Some(&first), config(json!({"leaf_cert_ttl": "2h"})), NOW).expect("changed");
    assert_eq!(same.roots, first.roots);
    let stranger = configure(None, config(json!({})), NOW).expect("another CA");
    for options in [json!({"private_key_bits": 384}), json!({"private_key": RSA_KEY})] {
        let second = configure(Some(&first), config(options), NOW).expect("rotated");
        let leaf = sign(&second, &web(&first), &[]).expect("signed");
        assert_eq!([&first, &second, &stranger].map(|by| is_trusted(&leaf, by)), [true, true, false]);
        assert_eq!((&*leaf.service, leaf.service_uri.ends_with("/dc/dc1/svc/we%20b%2F1")), ("we b/1", true));
        // The configuration that an operator reads has no private key, and can be sent back unchanged.
        let shown = second.config.clone().shown();
        assert!(!json!([shown, second.public_roots()]).to_string().contains("PRIVATE"));
        assert_eq!(configure(Some(&second), shown, NOW).expect("unchanged").roots, second.roots);
        let later = |hours: i64| WallTime::from_micros(NOW.micros() + hours * 3_600_000_000);
        assert_eq!(without_old_roots(&second, later(143)), None);
        assert_eq!(without_old_roots(&second, later(145)).expect("pruned").roots, second.roots[1..]);
    }
}

#[test]
fn a_request_gets_no_name_of_a_server_and_no_foreign_identity() {
    let authority = configure(None, config(json!({})), NOW).expect("a CA");
    let agent = Subject { is_agent: true, trust_domain: "unknown".into(), ..web(&authority) };
    let issued = sign(&authority, &agent, &["localhost", "*.example.com", "*.node.dc1.consul", "server.example.com"])
        .expect("signed");
    assert!(issued.agent_uri.starts_with(&format!("spiffe://{}/agent/", authority.trust_domain())));
    for (subject, name, expected) in [
        (agent.clone(), "Server.dc1.consul", "may not have the name"),
        (agent.clone(), "*.dc9.Corp.example.", "could pose as"),
        (agent.clone(), "s*.dc1.consul", "no DNS name"),
        (agent.clone(), "*.dc1.consul", "may not have the name"),
        (Subject { datacenter: "dc2".into(), ..agent.clone() }, "a", "different datacenter: dc2"),
        (Subject { is_agent: false, ..agent.clone() }, "a", "different trust domain: unknown"),
    ] {
        let error = sign(&authority, &subject, &[name]).expect_err(expected).to_string();
        assert!(error.contains(expected), "{error}");
    }
    let key = rcgen::KeyPair::generate().expect("a key");
    let with_uris = |count| {
        let mut params = rcgen::CertificateParams::default();
        params.subject_alt_names =
            vec![rcgen::SanType::URI(issued.agent_uri.clone().try_into().expect("ASCII")); count];
        params.serialize_request(&key).expect("a request").der().to_vec()
    };
    let parse = |der: &[u8]| Request::parse(&shared_x509::encode::pem("CERTIFICATE REQUEST", der), "consul");
    assert!([0, 2].iter().all(|count| matches!(parse(&with_uris(*count)), Err(Error::SpiffeId))));
    let mut forged = with_uris(1);
    *forged.last_mut().expect("a signature") ^= 1;
    let signed = Signer::new(&authority).expect("a key").sign(&parse(&forged).expect("parsed"), "dc1", NOW);
    assert!(matches!(signed, Err(Error::RequestSignature)));
}

#[test]
fn a_configuration_is_refused_with_its_fault() {
    let old = configure(None, config(json!({"DisableCrossSigning": true})), NOW).expect("a CA");
    let root = &old.roots[0].root_cert;
    for (config, expected) in [
        (Configuration { provider: "vault".into(), ..config(json!({})) }, "\"vault\" is not supported"),
        (config(json!({"leaf_cert_ttl": "10m"})), "greater or equal than 1h0m0s"),
        (config(json!({"leaf_cert_ttl": "soon"})), "'LeafCertTTL' must be a duration"),
        (config(json!({"root_cert": root})), "must provide a private key"),
        (config(json!({"root_cert": root, "private_key": RSA_KEY})), "not that of the certificate"),
        (config(json!({"private_key": "hidden"})), "no private key in PEM"),
        (config(json!({"private_key_type": "rsa", "private_key_bits": 1024})), "or set PrivateKey"),
        (config(json!({"LeafTTL": "2h"})), "no option \"LeafTTL\""),
        (config(json!({"root_cert": RSA_KEY, "private_key": RSA_KEY})), "no certificate in PEM"),
        (config(json!({"private_key_bits": 384})), "does not support cross-signing"),
    ] {
        let error = configure(Some(&old), config, NOW).expect_err(expected).to_string();
        assert!(error.contains(expected), "{error}");
    }
    let forced = Configuration { force_without_cross_signing: true, ..config(json!({"private_key_bits": 384})) };
    assert_eq!(configure(Some(&old), forced, NOW).expect("rotated").roots[1].intermediate_certs, None);
}

/// One file with the key and the certificate of a root, given as both options.
fn own_root(change: impl FnOnce(&mut rcgen::CertificateParams)) -> Configuration {
    let key = rcgen::KeyPair::generate().expect("a key");
    let mut params = rcgen::CertificateParams::default();
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    change(&mut params);
    let file = key.serialize_pem() + &params.self_signed(&key).expect("a root").pem();
    config(json!({"root_cert": file, "private_key": file}))
}

#[test]
fn a_key_beside_the_root_is_neither_stored_with_it_nor_shown() {
    let given = own_root(|_| {});
    let clean = configure(None, given.clone(), NOW).expect("a CA");
    assert!(!json!([clean.roots, clean.config.config.get("RootCert")]).to_string().contains("PRIVATE"));
    let mut stored = clean.clone();
    stored.roots[0].root_cert.clone_from(&clean.key.0);
    stored.config.config = given.config;
    assert_eq!(stored.clone().sanitized(), clean);
    stored.config.config.0.insert("private_key".into(), RSA_KEY.into());
    assert_eq!(stored.public_roots(), clean.public_roots());
    assert_eq!(stored.config.clone().shown(), clean.config.clone().shown());
    assert_eq!(configure(Some(&stored), stored.config.clone().shown(), NOW).expect("unchanged").roots.len(), 1);
}

#[test]
fn options_in_snake_case_are_obeyed() {
    let first = configure(None, config(json!({})), NOW).expect("a CA");
    let set = |options: Value| {
        let sent = serde_json::from_value(json!({"Provider": "consul", "Config": options})).expect("a configuration");
        configure(Some(&first), sent, NOW)
    };
    let second = set(json!({"private_key": RSA_KEY, "leaf_cert_ttl": "2h"})).expect("rotated");
    assert_eq!(second.roots[1].private_key_type, "rsa");
    assert_eq!(json!(second.config.shown().config), json!({"LeafCertTTL": "2h", "PrivateKey": "hidden"}));
    assert!(matches!(set(json!({"leaf_cert_ttl": "2h", "LeafCertTTL": "3h"})), Err(Error::RepeatedOption(_))));
}

#[test]
fn a_rotation_whose_certificates_would_not_verify_is_refused() {
    let no_intermediates = own_root(|root| root.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Constrained(0)));
    let first = configure(None, no_intermediates, NOW).expect("a CA");
    assert!(matches!(configure(Some(&first), config(json!({})), NOW), Err(Error::CrossSigned(_))));
    let force = |config| configure(Some(&first), Configuration { force_without_cross_signing: true, ..config }, NOW);
    assert_eq!(force(config(json!({}))).expect("rotated").roots[1].intermediate_certs, None);
    let early = force(own_root(|root| root.not_before = rcgen::date_time_ymd(2030, 1, 1)));
    assert!(matches!(early, Err(Error::RootNotYetValid(_))));
    let late = force(own_root(|root| root.not_after = rcgen::date_time_ymd(2020, 1, 1)));
    assert!(matches!(late, Err(Error::RootExpired(_))));
}

#[test]
fn an_expired_root_signs_nothing_and_is_replaced_by_the_same_configuration() {
    let expired = configure(None, config(json!({})), WallTime::from_micros(NOW.micros() / 2)).expect("a CA");
    assert!(matches!(sign(&expired, &web(&expired), &[]), Err(Error::RootExpired(_))));
    let new = configure(Some(&expired), expired.config.clone().shown(), NOW).expect("rotated");
    assert!(is_trusted(&sign(&new, &web(&new), &[]).expect("signed"), &new));
}

#[test]
fn the_ca_of_a_secondary_lasts_as_configured() {
    let authority = configure(None, config(json!({"intermediate_cert_ttl": "300h"})), NOW).expect("a CA");
    let mut params = rcgen::CertificateParams::default();
    let uri = format!("spiffe://{}", authority.trust_domain());
    params.subject_alt_names.push(rcgen::SanType::URI(uri.try_into().expect("ASCII")));
    let request = params.serialize_request(&rcgen::KeyPair::generate().expect("a key")).and_then(|it| it.pem());
    let signed = Signer::new(&authority).and_then(|signer| signer.sign_intermediate(&request?, NOW)).expect("signed");
    let der = CertificateDer::from_pem_slice(signed.as_bytes()).expect("PEM");
    let [from, until] = shared_x509::Certificate::parse(&der).expect("a certificate").validity();
    assert_eq!(until.micros() - from.micros(), 300 * 3_600_000_000);
}

#[test]
fn a_forced_rotation_is_not_signed_by_the_old_root() {
    let first = configure(None, config(json!({})), NOW).expect("a CA");
    let forced = Configuration { force_without_cross_signing: true, ..config(json!({"private_key_bits": 384})) };
    let second = configure(Some(&first), forced, NOW).expect("rotated");
    assert!(!is_trusted(&sign(&second, &web(&second), &[]).expect("signed"), &first));
}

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
const RSA_KEY: &str = include_str!("../../../../shared/x509/tests/certificates/rsa-pkcs1.key");

fn config(options: Value) -> Configuration {
    initial_configuration("consul", serde_json::from_value(options).expect("a map"))
}

fn web(authority: &Authority) -> Subject {
    Subject { trust_domain: authority.trust_domain(), datacenter: "dc1".into(), name: "we b/1".into(), is_agent: false }
}

fn sign(authority: &Authority, subject: &Subject, names: &[&str]) -> Result<IssuedCert, Error> {
    let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
    Signer::new(authority)?.sign(&Request::parse(&request(subject, &names, &[])?.0)?, "dc1", NOW)
}

fn is_trusted(leaf: &IssuedCert, by: &Authority) -> bool {
    let chain: Vec<_> = CertificateDer::pem_slice_iter(leaf.cert_pem.as_bytes()).flatten().collect();
    let root = CertificateDer::from_pem_slice(by.active_root().expect("a root").root_cert.as_bytes());
    let now = UnixTime::since_unix_epoch(Duration::from_secs(SECONDS.unsigned_abs()));
    Verifier::with_roots(root).verify_client_cert(&chain[0], &chain[1..], now).is_ok()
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
        // What an operator reads has no key, and can be sent back.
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
    let issued = sign(&authority, &agent, &["localhost"]).expect("signed");
    assert!(issued.agent_uri.starts_with(&format!("spiffe://{}/agent/", authority.trust_domain())));
    for (subject, name, expected) in [
        (agent.clone(), "Server.dc1.consul", "may not have the name"),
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
    let parse = |der: &[u8]| Request::parse(&pki::pem("CERTIFICATE REQUEST", der));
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
        (config(json!({"private_key_type": "rsa", "private_key_bits": 2048})), "or set PrivateKey"),
        (config(json!({"private_key_bits": 384})), "does not support cross-signing"),
    ] {
        let error = configure(Some(&old), config, NOW).expect_err(expected).to_string();
        assert!(error.contains(expected), "{error}");
    }
    let forced = Configuration { force_without_cross_signing: true, ..config(json!({"private_key_bits": 384})) };
    assert_eq!(configure(Some(&old), forced, NOW).expect("rotated").roots[1].intermediate_certs, None);
}

//! Certificates from files: every form that works, and a clear error for every one that does not.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsConnector;

use super::settings::TlsInterface;
use super::*;
use crate::testing::{Files, open, settings};

#[track_caller]
fn check_refused(interface: &TlsInterface, expected: &str) {
    let error = open(interface).map(drop).expect_err(expected).to_string();
    assert!(error.contains(expected), "{error}\nwithout {expected}");
    assert!(!error.contains("SECRET") && !error.contains("-----BEGIN"), "the error quotes a file: {error}");
}

#[test]
fn a_file_that_does_not_fit_is_refused_by_name_and_cause() {
    let files = Files::new();
    let good = files.interface("server.dc1.consul", 0);
    let bad = files.path("bad");
    let with = |change: fn(&mut TlsInterface, PathBuf)| {
        let mut interface = good.clone();
        change(&mut interface, bad.clone());
        interface
    };
    let cert = with(|interface, bad| interface.cert_file = Some(bad));
    let key = with(|interface, bad| interface.key_file = Some(bad));
    let ca = with(|interface, bad| interface.ca_file = Some(bad));
    let pair = files.sign("other", 0);
    let der = rustls::pki_types::pem::PemObject::from_pem_slice(pair.certificate.as_bytes());
    let der: rustls::pki_types::CertificateDer<'_> = der.expect("a certificate");
    let cases: [(&TlsInterface, &[u8], &str); 10] = [
        (&cert, b"", "no certificate in this file: it is empty"),
        (&cert, b"SECRET", "no certificate in this file: it is not PEM"),
        (&cert, &der, "it is DER: convert it to PEM with openssl x509 -inform der"),
        (&cert, pair.key.as_bytes(), "it has a private key"),
        (&key, pair.certificate.as_bytes(), "it has a certificate"),
        (&key, b"-----BEGIN ENCRYPTED PRIVATE KEY-----\nSECRET", "its key is encrypted"),
        (&key, b"-----BEGIN OPENSSH PRIVATE KEY-----\nSECRET", "a key of SSH"),
        (&key, pair.key.as_bytes(), "tls: private key does not match public key"),
        (&ca, b"SECRET", "no certificate in this file: it is not PEM"),
        (&ca, pair.key.as_bytes(), "it has a private key"),
    ];
    for (interface, content, expected) in cases {
        files.write("bad", content);
        check_refused(interface, expected);
        check_refused(interface, &bad.display().to_string());
    }
}

#[test]
fn missing_files_and_settings_have_the_texts_of_consul() {
    let files = Files::new();
    let good = files.interface("server.dc1.consul", 0);
    let none = Some(PathBuf::from("/nope"));
    let with = |change: fn(&mut TlsInterface, Option<PathBuf>)| {
        let mut interface = good.clone();
        change(&mut interface, none.clone());
        interface
    };
    let missing = "/nope: no such file or directory";
    let pair = format!("Failed to load cert/key pair: open {missing}");
    check_refused(&with(|i, none| i.cert_file = none), &pair);
    check_refused(&with(|i, none| i.key_file = none), &pair);
    check_refused(&with(|i, none| i.ca_file = none), &format!("Error loading from /nope: open {missing}"));
    check_refused(&with(|i, none| (i.ca_file, i.ca_path) = (None, none)), &format!("lstat {missing}"));
    let verify = "VerifyOutgoing set, and no CA certificate provided!";
    check_refused(&with(|i, _| (i.ca_file, i.verify_outgoing) = (None, true)), verify);
    let verify = "VerifyIncoming set but no CA certificates were provided";
    check_refused(&with(|i, _| (i.ca_file, i.verify_incoming) = (None, true)), verify);
    let verify = "VerifyIncoming requires either a Cert and Key pair";
    check_refused(&with(|i, _| (i.cert_file, i.key_file, i.verify_incoming) = (None, None, true)), verify);
}

#[test]
fn editors_and_other_tools_may_have_written_the_files() {
    let files = Files::new();
    let pair = files.sign("server.dc1.consul", 0);
    let marked = |pem: &str| [b"\xef\xbb\xbf", pem.replace('\n', "\r\n").as_bytes()].concat();
    let interface = TlsInterface {
        ca_file: Some(files.write("ca", &marked(&files.ca.certificate))),
        cert_file: Some(files.write("cert", &marked(&pair.certificate))),
        key_file: Some(files.write("key", &marked(&format!("a comment\n{}", pair.key)))),
        ..TlsInterface::default()
    };
    open(&interface).expect("loaded");
    let wide: Vec<u8> = format!("\u{feff}{}", files.ca.certificate).encode_utf16().flat_map(u16::to_le_bytes).collect();
    let latin = [b"friendlyName: caf\xe9\n", files.ca.certificate.as_bytes()].concat();
    for content in [wide, latin] {
        files.write("ca", &content);
        open(&interface).expect("loaded");
    }
    for (key, certificate) in [
        (
            include_str!("../../../../shared/x509/tests/certificates/rsa-pkcs1.key"),
            include_str!("../../../../shared/x509/tests/certificates/rsa.pem"),
        ),
        (
            include_str!("../../../../shared/x509/tests/certificates/rsa-pkcs8.key"),
            include_str!("../../../../shared/x509/tests/certificates/rsa.pem"),
        ),
    ] {
        let cert_file = Some(files.write("cert", certificate.as_bytes()));
        let key_file = Some(files.write("key", key.as_bytes()));
        open(&TlsInterface { cert_file, key_file, ..interface.clone() }).expect("an RSA key");
    }
}

#[test]
fn a_directory_of_cas_is_read_whole() {
    let files = Files::new();
    let directory = files.path("cas");
    std::fs::create_dir(&directory).expect("a directory");
    let good = TlsInterface { ca_file: None, ca_path: Some(directory.clone()), ..files.interface("a", 0) };
    check_refused(&good, "no file in this directory");
    std::fs::create_dir(directory.join("below")).expect("a directory");
    std::fs::write(directory.join("below/one.pem"), &files.ca.certificate).expect("written");
    std::fs::write(directory.join("below/cacerts"), "a key store").expect("written");
    std::os::unix::fs::symlink(&directory, directory.join("loop")).expect("a link");
    open(&good).expect("loaded");
    std::fs::write(directory.join("two.pem"), "SECRET").expect("written");
    check_refused(&good, "two.pem");
}

/// The result of a handshake: what the client and the server say when it fails.
async fn handshake(server: &TlsInterface, client: &TlsInterface) -> Result<(), String> {
    let server = open(server).expect("a server");
    let client = open(client).expect("a client");
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address: SocketAddr = listener.local_addr().expect("an address");
    let serve = async {
        let (stream, peer) = listener.accept().await.expect("a connection");
        if let Some(mut stream) = handshake::accept(&server, Purpose::Rpc, stream, peer).await {
            let _ = stream.write_all(b"!").await;
            let _ = stream.shutdown().await;
        }
    };
    let ask = async {
        let stream = TcpStream::connect(address).await.expect("connected");
        let (Outgoing::Always(client) | Outgoing::IfAnnounced(client)) = client.outgoing() else {
            panic!("the client has a CA")
        };
        let connected = TlsConnector::from(client.config).connect(client.name, stream).await;
        let mut stream = connected.map_err(|error| handshake::explain(&error))?;
        // With TLS 1.3 the server refuses a client only after the client's handshake.
        stream.read_u8().await.map(drop).map_err(|error| handshake::explain(&error))
    };
    tokio::join!(serve, ask).1
}

#[tokio::test]
async fn a_failed_handshake_names_its_cause() {
    let files = Files::new();
    let others = Files::new();
    let server = files.interface("server.dc1.consul", 0);
    let outgoing = |interface: TlsInterface| TlsInterface { verify_outgoing: true, ..interface };
    let incoming = |interface: TlsInterface| TlsInterface { verify_incoming: true, ..interface };
    let named = |interface| TlsInterface { verify_server_hostname: true, ..outgoing(interface) };
    let client = files.interface("client.dc1.consul", 0);
    let without = TlsInterface { cert_file: None, key_file: None, ..client.clone() };
    let cases = [
        (server.clone(), named(client.clone()), ""),
        (incoming(server.clone()), named(client.clone()), ""),
        (others.interface("server.dc1.consul", 0), client.clone(), ""),
        (others.interface("server.dc1.consul", 0), outgoing(client.clone()), "signed by another CA"),
        (files.interface("server.dc1.consul", -20), outgoing(client.clone()), "has expired"),
        (files.interface("server.dc1.consul", 5), outgoing(client.clone()), "is not valid yet"),
        (files.interface("client.dc1.consul", 0), outgoing(client.clone()), ""),
        (files.interface("client.dc1.consul", 0), named(client.clone()), "127.0.0.1, not server.dc1.consul"),
        (without.clone(), outgoing(client.clone()), "it has no certificate for this port"),
        (incoming(server.clone()), without, "demands a client certificate"),
        (incoming(server.clone()), TlsInterface { ca_file: client.ca_file, ..others.interface("a", 0) }, "CA"),
        (incoming(server), files.interface("client.dc1.consul", -20), "has expired"),
    ];
    for (at, (server, client, expected)) in cases.into_iter().enumerate() {
        let result = handshake(&server, &client).await;
        match (&result, expected) {
            (Ok(()), "") => {}
            (Err(error), expected) if !expected.is_empty() && error.contains(expected) => {}
            _ => panic!("case {at}: {result:?}, expected {expected:?}"),
        }
    }
}

#[test]
fn a_port_that_demands_certificates_resumes_no_session() {
    let files = Files::new();
    let interface = TlsInterface { verify_incoming: true, ..files.interface("server.dc1.consul", 0) };
    let certificates = open(&interface).expect("loaded");
    for purpose in [Purpose::Https, Purpose::Rpc] {
        assert!(!certificates.server(purpose).expect("a certificate").session_storage.can_cache());
    }
}

#[test]
fn the_end_of_the_ca_is_reported_too() {
    let files = Files::new();
    let interface = files.interface("server.dc1.consul", 0);
    let found = open(&interface).expect("loaded").expiries().into_iter().map(|expiry| Some(expiry.file.into()));
    assert_eq!(found.collect::<Vec<_>>(), [interface.cert_file, interface.ca_file]);
}

#[test]
fn an_agent_finds_why_others_would_refuse_its_certificate() {
    let files = Files::new();
    let foreign = Files::new();
    let check = |interface: TlsInterface, is_server, expected: Option<&str>| {
        let ca_file = Some(files.path("ca.pem"));
        let interface = TlsInterface { verify_outgoing: true, verify_server_hostname: true, ca_file, ..interface };
        let error = open(&interface).expect("loaded").check_own(is_server).map(|error| error.cause);
        assert_eq!(error.is_some(), expected.is_some(), "{error:?}");
        assert!(error.as_deref().unwrap_or_default().contains(expected.unwrap_or_default()), "{error:?}");
    };
    check(files.interface("server.dc1.consul", 0), true, None);
    check(files.interface("client.dc1.consul", 0), false, None);
    check(files.interface("client.dc1.consul", 0), true, Some("is valid for client.dc1.consul, "));
    check(files.interface("server.dc1.consul", 3), true, Some("is not valid yet"));
    check(foreign.interface("client.dc1.consul", 0), false, Some("another CA"));
}

#[test]
fn a_failed_reload_keeps_the_certificates() {
    let files = Files::new();
    let mut tls = Tls { https: TlsInterface::default(), ..settings(&files.interface("server.dc1.consul", 0)) };
    let certificates = Certificates::open(&tls).expect("loaded");
    let until = || certificates.expiries().first().map(|expiry| expiry.until);
    let before = until();
    tls.rpc = files.interface("server.dc1.consul", 3);
    let key = tls.rpc.key_file.replace(Path::new("/nope").to_path_buf());
    assert!(certificates.reload(&tls).is_err());
    assert_eq!(until(), before);
    tls.rpc.key_file = key;
    certificates.reload(&tls).expect("loaded");
    assert!(until() > before);
}

#[test]
fn bad_files_of_grpc_fail_only_the_reload_of_a_port_that_is_served() {
    let files = Files::new();
    let interface = files.interface("server.dc1.consul", 0);
    let good = Tls { grpc: Some(interface.clone()), ..settings(&interface) };
    let bad = Tls { grpc: Some(TlsInterface { key_file: Some(files.path("none")), ..interface }), ..good.clone() };
    let closed = Certificates::open(&bad).expect("opened");
    closed.reload(&bad).expect("reloaded");
    assert!(closed.server(Purpose::Grpc).is_none());
    let served = Certificates::open(&good).expect("opened");
    assert!(served.reload(&bad).is_err());
    assert!(served.server(Purpose::Grpc).is_some());
}

#[test]
fn a_damaged_ca_is_skipped_if_its_file_has_another() {
    let files = Files::new();
    let interface = files.interface("server.dc1.consul", 0);
    let damaged = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
    files.write("ca.pem", format!("{damaged}{}", files.ca.certificate).as_bytes());
    assert_eq!(open(&interface).expect("loaded").skipped_cas().len(), 1);
    files.write("ca.pem", damaged.as_bytes());
    check_refused(&interface, "certificate 1 in this file is not valid X.509");
}

#[test]
fn the_name_of_the_servers_must_be_valid_only_if_it_is_verified() {
    let files = Files::new();
    let mut tls = Tls { server_name: "server.a-.consul".to_owned(), ..settings(&files.interface("a", 0)) };
    tls.rpc.verify_outgoing = true;
    assert!(Certificates::open(&tls).expect("loaded").always_encrypts());
    tls.rpc.verify_server_hostname = true;
    assert!(matches!(Certificates::open(&tls), Err(LoadError::ServerName(_))));
}

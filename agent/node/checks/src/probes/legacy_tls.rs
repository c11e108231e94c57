//! TLS for HTTPS checks of old servers that rustls does not support: TLS 1.0 to 1.2 with RSA key exchange, CBC, 3DES or
//! P-521. Consul can check such devices, which often cannot be updated.

use rustls::CertificateError;
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use s2n_tls::callbacks::VerifyHostNameCallback;
use s2n_tls::config::Config;
use s2n_tls::connection::ModifiedBuilder;
use s2n_tls::error::{Error, ErrorType};
use s2n_tls::security::Policy;
use s2n_tls_tokio::{TlsConnector, TlsStream};
use shared_client::Failure;
use shared_x509::verifier::Verifier;
use tokio::net::TcpStream;

use super::clients;
use super::http::proxy::Proxy;
use super::tls_error::TlsError;

/// The s2n-tls security policies to try in turn: the first has P-521, the second 3DES. Policies with both also offer
/// DHE, which old servers prefer, with keys that s2n-tls refuses as too short.
const POLICIES: [&str; 2] = ["ELBSecurityPolicy-Backend-2016-08", "ELBSecurityPolicy-TLS-1-0-2015-04"];
/// How old servers react if they support nothing that is offered.
const REFUSALS: [ErrorType; 3] = [ErrorType::Alert, ErrorType::ConnectionClosed, ErrorType::IOError];

pub(super) struct LegacyTls {
    config: Config,
    /// Verifies the server's certificate; `None` accepts every certificate.
    verifier: Option<Verifier>,
}

impl LegacyTls {
    /// Creates the client. `trusted` are the root certificates; with `None` the client accepts every certificate.
    pub(super) fn new(trusted: Option<Vec<CertificateDer<'static>>>) -> Result<Self, Error> {
        let mut config = Config::builder();
        // Turn off s2n-tls's delay after a failed handshake, or the check would time out before it learns the reason.
        config.set_max_blinding_delay(0)?.with_system_certs(false)?;
        // s2n-tls need not check names and key purposes, because `verifier` does that.
        config.disable_x509_intent_verification()?.set_verify_host_callback(AnyHost)?;
        // Give s2n-tls the trusted roots too, because it hands out only certificate chains that it trusts itself.
        for certificate in trusted.iter().flatten() {
            let pem = shared_x509::encode::pem("CERTIFICATE", certificate);
            // Certificates that s2n-tls cannot parse are not trusted.
            let _ = config.trust_pem(pem.as_bytes());
        }
        if trusted.is_none() {
            #[expect(unsafe_code, reason = "sound; the check asks for it with tls_skip_verify")]
            unsafe {
                config.disable_x509_verification()?;
            }
        }
        let verifier = trusted.map(Verifier::with_roots);
        Ok(Self { config: config.build()?, verifier })
    }

    /// Connects to a server with a certificate for `name`. `None` if the server refuses everything that is offered.
    pub(super) async fn connect(
        &self,
        address: &str,
        proxy: Option<&Proxy>,
        name: &ServerName<'_>,
    ) -> Result<Option<TlsStream<TcpStream>>, TlsError> {
        // Server name indication has no IP addresses.
        let host = if let ServerName::DnsName(host) = name { host.as_ref() } else { "" };
        for policy in POLICIES {
            let builder = ModifiedBuilder::new(self.config.clone(), |connection| {
                connection.set_security_policy(&Policy::from_version(policy)?)
            });
            let stream = clients::open(address, proxy).await?;
            match TlsConnector::new(builder).connect(host, stream).await {
                Ok(stream) => return self.verify(&stream, name).map(|()| Some(stream)),
                Err(error) if REFUSALS.contains(&error.kind()) => {}
                Err(error) if error.name() == "S2N_ERR_CERT_UNTRUSTED" => {
                    return Err(TlsError::Handshake(Failure::from_tls(&CertificateError::UnknownIssuer.into())));
                }
                Err(error) => return Err(TlsError::LegacyHandshake(error)),
            }
        }
        Ok(None)
    }

    fn verify(&self, stream: &TlsStream<TcpStream>, name: &ServerName<'_>) -> Result<(), TlsError> {
        let Some(verifier) = &self.verifier else { return Ok(()) };
        let chain = stream.as_ref().peer_cert_chain().map_err(TlsError::LegacyHandshake)?;
        let certificates: Vec<_> = chain.iter().flatten().collect();
        let certificates: Vec<_> = certificates.iter().flat_map(|one| one.der()).map(CertificateDer::from).collect();
        let Some((certificate, others)) = certificates.split_first() else {
            return Err(TlsError::NoCertificate);
        };
        let verified = verifier.verify_server_cert(certificate, others, name, &[], UnixTime::now());
        verified.map(drop).map_err(|error| TlsError::Handshake(Failure::from_tls(&error)))
    }
}

struct AnyHost;

impl VerifyHostNameCallback for AnyHost {
    fn verify_host_name(&self, _: &str) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};
    use std::path::Path;
    use std::process::{Command, Stdio};

    use rustls::pki_types::pem::PemObject;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    /// Requests a page and returns the first line of the response. The client trusts only the certificate in the file
    /// `trusted`, or every certificate for `None`.
    async fn request(address: &str, trusted: Option<&Path>, name: &'static str) -> Result<String, String> {
        let trusted = trusted.map(|path| vec![CertificateDer::from_pem_file(path).expect("a certificate")]);
        let client = LegacyTls::new(trusted).expect("a client");
        let name = ServerName::try_from(name).expect("a name");
        let mut stream =
            client.connect(address, None, &name).await.map_err(|error| error.to_string())?.ok_or("refused")?;
        stream.write_all(b"GET / HTTP/1.0\r\n\r\n").await.expect("a reader");
        let mut answer = Vec::new();
        // The read error is ignored, because this server closes the connection without a TLS alert.
        let _ = stream.read_to_end(&mut answer).await;
        Ok(String::from_utf8_lossy(&answer).lines().next().unwrap_or_default().to_owned())
    }

    /// Runs `openssl s_server` with a new key and certificate, and connects to it.
    async fn check(key: &str, version: &str, suite: &str) {
        let folder = tempfile::tempdir().expect("a folder");
        let [certificate, private] = ["certificate", "key"].map(|name| folder.path().join(name));
        let made = Command::new("openssl")
            .args("req -x509 -nodes -days 2 -subj /CN=old -addext subjectAltName=DNS:old,IP:127.0.0.1".split(' '))
            .args(key.split(' '))
            .args([Path::new("-out"), &certificate, Path::new("-keyout"), &private])
            .stderr(Stdio::null())
            .status()
            .expect("openssl is installed");
        assert!(made.success(), "{key}");
        let mut server = Command::new("openssl")
            .args(["s_server", "-www", "-accept", "127.0.0.1:0", version])
            .args(["-cipher", &format!("{suite}:@SECLEVEL=0")])
            .args([Path::new("-cert"), &certificate, Path::new("-key"), &private])
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .expect("openssl");
        let lines = BufReader::new(server.stdout.take().expect("a pipe")).lines().map_while(Result::ok);
        let address = lines.filter_map(|line| line.strip_prefix("ACCEPT ").map(str::to_owned)).next();
        let address = address.expect("an address");
        let other = Path::new("../../../shared/x509/tests/certificates/authority.pem");
        let answers = [
            request(&address, None, "another").await,
            request(&address, Some(&certificate), "127.0.0.1").await,
            request(&address, Some(&certificate), "old").await,
            request(&address, Some(other), "old").await,
            request(&address, Some(&certificate), "another").await,
        ];
        server.kill().expect("ours to end");
        server.wait().expect("an end");
        let fine = Ok("HTTP/1.0 200 ok".to_owned());
        let untrusted = Err("x509: certificate signed by unknown authority".to_owned());
        assert_eq!(answers[..4], [fine.clone(), fine.clone(), fine, untrusted], "{key} {version} {suite}");
        let error = answers[4].as_ref().expect_err("another name");
        assert!(error.starts_with("x509: certificate is valid for ") && error.ends_with(", not another"), "{error}");
    }

    #[tokio::test]
    #[ignore = "needs openssl"]
    async fn old_versions_and_cipher_suites_are_supported() {
        check("-newkey rsa:1024 -sha1", "-tls1", "AES128-SHA").await;
        check("-newkey rsa:2048", "-tls1_1", "AES256-SHA").await;
        check("-newkey rsa:2048", "-tls1_2", "ECDHE-RSA-AES128-SHA").await;
        check("-newkey ec -pkeyopt ec_paramgen_curve:P-256", "-tls1", "ECDHE-ECDSA-AES256-SHA").await;
        check("-newkey ec -pkeyopt ec_paramgen_curve:P-521", "-tls1_2", "ECDHE-ECDSA-AES128-GCM-SHA256").await;
    }
}

//! Explains why a TLS handshake failed, for the agent's connections and for those of commands and console.

use rustls::{AlertDescription, CertificateError};

/// Says what is wrong with a certificate, as a phrase that continues "the certificate …".
pub fn explain_certificate(error: &CertificateError) -> String {
    use CertificateError as Cause;
    match error {
        Cause::Expired | Cause::ExpiredContext { .. } => "has expired".to_owned(),
        Cause::NotValidYet | Cause::NotValidYetContext { .. } => "is not valid yet: compare the clocks".to_owned(),
        Cause::UnknownIssuer => "is signed by another CA than those in ca_file".to_owned(),
        Cause::BadSignature => {
            "is signed by another CA than those in ca_file, or uses an RSA key below 2,048 bits".to_owned()
        }
        Cause::UnsupportedSignatureAlgorithmContext { .. } => {
            "is signed with an unsupported algorithm, such as SHA-1: sign it with SHA-256".to_owned()
        }
        Cause::BadEncoding => "is not valid X.509".to_owned(),
        Cause::Other(other) => explain_chain(other.0.downcast_ref()).to_owned(),
        Cause::NotValidForName => "has another name".to_owned(),
        Cause::NotValidForNameContext { expected, presented } if presented.is_empty() => {
            format!("is not valid for any names, but wanted to match {}", expected.to_str())
        }
        Cause::NotValidForNameContext { expected, presented } => {
            let names: Vec<_> = presented.iter().map(|name| bare_name(name)).collect();
            format!("is valid for {}, not {}", names.join(", "), expected.to_str())
        }
        Cause::InvalidPurpose | Cause::InvalidPurposeContext { .. } => "is for another use".to_owned(),
        other => format!("is refused: {other}"),
    }
}

fn explain_chain(error: Option<&webpki::Error>) -> &'static str {
    use webpki::Error as Cause;
    match error {
        Some(Cause::EndEntityUsedAsCa | Cause::UnsupportedCertVersion) => "is signed by a certificate that is no CA",
        Some(Cause::NameConstraintViolation) => "has a name outside the name constraints of its CA",
        Some(Cause::PathLenConstraintViolated) => "has more intermediate CAs than its CA permits",
        Some(Cause::UnsupportedCriticalExtension) => "has a critical extension that is not supported",
        _ => "or one of its chain is malformed: check them with openssl verify",
    }
}

/// Extracts the name from webpki's notation, `DnsName("a")` or `IpAddress(10.0.0.1)`.
fn bare_name(name: &str) -> &str {
    let inner = name.split_once('(').and_then(|(_, rest)| rest.strip_suffix(')'));
    inner.map_or(name, |inner| inner.trim_matches('"'))
}

/// The reason for the peer's alert. `own` names the certificate that was shown to the peer.
pub fn explain_alert(alert: AlertDescription, own: &str) -> String {
    match alert {
        AlertDescription::UnrecognisedName => "it has no certificate for this port".to_owned(),
        AlertDescription::CertificateRequired => "it demands a client certificate".to_owned(),
        AlertDescription::BadCertificate => format!("it does not accept {own}, or demands one"),
        AlertDescription::UnknownCA | AlertDescription::DecryptError => {
            format!("it does not know the CA of {own}")
        }
        AlertDescription::CertificateExpired => format!("{own} has expired or is not valid yet"),
        AlertDescription::UnsupportedCertificate => format!("{own} is for another use"),
        AlertDescription::ProtocolVersion => "no common version of TLS".to_owned(),
        AlertDescription::HandshakeFailure => "no common cipher suite".to_owned(),
        other => format!("{other:?}"),
    }
}

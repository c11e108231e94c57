//! The options of the CA's configuration.

use std::time::Duration;

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use shared_api::ca::{BUILT_IN, Configuration, OPTIONS, PRIVATE_KEY, PrivateKey, ROOT_CERT};
use shared_api::options::Options;
use shared_go::duration::from_nanos;
use shared_time::WallTime;
use shared_x509::Certificate;
use shared_x509::encode::pem;
use shared_x509::identity::IdentityError;

use super::{CLOCK_SKEW, Error};

const HOUR: Duration = Duration::from_secs(3_600);
const YEAR: Duration = HOUR.saturating_mul(365 * 24);

#[derive(Debug)]
pub struct Settings {
    /// The least time between two signatures; zero for no limit.
    pub pause: Duration,
    pub(super) leaf_ttl: Duration,
    pub(super) root_ttl: Duration,
    pub(super) intermediate_ttl: Duration,
    pub(super) source: Source,
    pub(super) cross_signs: bool,
}

/// Where the CA's root comes from. A change of the source rotates the root.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Source {
    Generated { kind: String, bits: usize },
    Given { key: PrivateKey, certificate: Option<String> },
}

impl Settings {
    pub fn read(config: &Configuration) -> Result<Self, Error> {
        if config.provider != BUILT_IN {
            return Err(Error::Provider(config.provider.clone()));
        }
        let options = &config.config;
        let leaf_ttl = options.duration("LeafCertTTL")?.map_or(72 * HOUR, from_nanos);
        let least = if options.flag("SkipValidate")? { CLOCK_SKEW + Duration::from_secs(5) } else { HOUR };
        let root_ttl = options.duration("RootCertTTL")?.map_or(10 * YEAR, from_nanos);
        match leaf_ttl {
            ttl if ttl < least => return Err(Error::LeafTtlTooShort(least)),
            ttl if ttl > YEAR => return Err(Error::LeafTtlTooLong(YEAR)),
            ttl if !(2 * ttl..=100 * YEAR).contains(&root_ttl) => return Err(Error::RootTtl),
            _ => {}
        }
        let source = match (options.text(PRIVATE_KEY)?, options.text(ROOT_CERT)?) {
            (Some(key), certificate) => {
                Source::Given { key: PrivateKey(key), certificate: certificate.as_deref().map(parsed).transpose()? }
            }
            (None, Some(_)) => return Err(Error::RootWithoutKey),
            (None, None) => {
                let kind = options.text("PrivateKeyType")?.unwrap_or_else(|| "ec".to_owned());
                let default = if kind == "rsa" { 2_048 } else { 256 };
                let bits = options.number("PrivateKeyBits")?.filter(|bits| *bits > 0.0);
                Source::Generated { kind, bits: bits.map_or(default, |bits| bits as usize) }
            }
        };
        let rate = options.number("CSRMaxPerSecond")?.unwrap_or(50.0);
        let pause = if rate > 0.0 { Duration::from_secs_f64(rate.recip().min(3_600.0)) } else { Duration::ZERO };
        // The value is clamped instead of refused, since earlier releases stored any value.
        let intermediate_ttl = options.duration("IntermediateCertTTL").ok().flatten().map_or(YEAR, from_nanos);
        let intermediate_ttl = intermediate_ttl.clamp(3 * leaf_ttl, 100 * YEAR);
        Ok(Self {
            pause,
            leaf_ttl,
            root_ttl,
            intermediate_ttl,
            source,
            cross_signs: !options.flag("DisableCrossSigning")?,
        })
    }
}

/// The configuration of a new CA, from `connect.ca_provider` and `connect.ca_config`.
pub fn initial_configuration(provider: &str, mut given: Options) -> Configuration {
    let cluster_id = given.0.remove("cluster_id").and_then(|id| Some(id.as_str()?.to_owned())).unwrap_or_default();
    let defaults = [("IntermediateCertTTL", "8760h"), ("LeafCertTTL", "72h"), ("RootCertTTL", "87600h")];
    let defaults = defaults.map(|(key, value)| (key.to_owned(), value.into()));
    let name = |key: String| option_name(&key).map_or(key, str::to_owned);
    let config = defaults.into_iter().chain(given.0.into_iter().map(|(key, value)| (name(key), value))).collect();
    Configuration { cluster_id, provider: provider.to_owned(), config: Options(config), ..Configuration::default() }
}

/// The expiry of the root that a configuration brings.
pub fn given_root_expiry(config: &Configuration) -> Option<WallTime> {
    let pem = config.config.get("RootCert")?.as_str()?;
    shared_x509::valid_until(&CertificateDer::from_pem_slice(pem.as_bytes()).ok()?)
}

/// The API's name of an option that is written in any case, or in snake case as in `connect.ca_config`.
pub fn option_name(key: &str) -> Option<&'static str> {
    let key = key.replace('_', "");
    OPTIONS.into_iter().find(|name| name.eq_ignore_ascii_case(&key))
}

/// Gives the options of the built-in provider their names, refuses others, and keeps only certificates in `RootCert`.
pub fn normalize(config: Configuration) -> Result<Configuration, Error> {
    if config.provider != BUILT_IN {
        return Ok(config);
    }
    let mut options = Options::default();
    for (key, value) in config.config.0 {
        let name = option_name(&key).ok_or(Error::UnknownOption(key))?;
        if options.0.insert(name.to_owned(), value).is_some() {
            return Err(Error::RepeatedOption(name));
        }
    }
    if let Some(given) = options.text(ROOT_CERT)? {
        options.replace(ROOT_CERT, &parsed(&given)?.into());
    }
    options.duration("IntermediateCertTTL")?;
    options.number("CSRMaxConcurrent")?;
    Ok(Configuration { config: options, ..config })
}

/// Encodes the certificates of a PEM file again.
fn parsed(file: &str) -> Result<String, IdentityError> {
    let all = CertificateDer::pem_slice_iter(file.as_bytes()).flatten();
    let text: String =
        all.filter(|der| Certificate::parse(der).is_some()).map(|der| pem("CERTIFICATE", &der)).collect();
    if text.is_empty() { Err(IdentityError::NoCertificate) } else { Ok(text) }
}

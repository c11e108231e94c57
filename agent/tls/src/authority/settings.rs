//! The options of the CA's configuration.

use std::time::Duration;

use shared_api::ca::{BUILT_IN, Configuration, PRIVATE_KEY, PrivateKey};
use shared_api::options::Options;
use shared_go::duration::from_nanos;

use super::{CLOCK_SKEW, Error};

const HOUR: Duration = Duration::from_secs(3_600);
const YEAR: Duration = HOUR.saturating_mul(365 * 24);

/// The keys of `connect.ca_config`, and their names in the API.
const NAMES: [(&str, &str); 10] = [
    ("csr_max_concurrent", "CSRMaxConcurrent"),
    ("csr_max_per_second", "CSRMaxPerSecond"),
    ("intermediate_cert_ttl", "IntermediateCertTTL"),
    ("leaf_cert_ttl", "LeafCertTTL"),
    ("private_key", PRIVATE_KEY),
    ("private_key_bits", "PrivateKeyBits"),
    ("private_key_type", "PrivateKeyType"),
    ("root_cert", "RootCert"),
    ("root_cert_ttl", "RootCertTTL"),
    ("rotation_period", "RotationPeriod"),
];

#[derive(Debug)]
pub struct Settings {
    /// The time between two signatures. 0: no limit.
    pub pause: Duration,
    pub(super) leaf_ttl: Duration,
    pub(super) root_ttl: Duration,
    pub(super) source: Source,
    pub(super) cross_signs: bool,
}

/// Where the root comes from. Another source means another root.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Source {
    Generated { kind: String, bits: u32 },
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
        let source = match (options.text(PRIVATE_KEY)?, options.text("RootCert")?) {
            (Some(key), certificate) => Source::Given { key: PrivateKey(key), certificate },
            (None, Some(_)) => return Err(Error::RootWithoutKey),
            (None, None) => Source::Generated {
                kind: options.text("PrivateKeyType")?.unwrap_or_else(|| "ec".to_owned()),
                bits: options.number("PrivateKeyBits")?.filter(|bits| *bits > 0.0).map_or(256, |bits| bits as u32),
            },
        };
        let rate = options.number("CSRMaxPerSecond")?.unwrap_or(50.0);
        let pause = if rate > 0.0 { Duration::from_secs_f64(rate.recip().min(3_600.0)) } else { Duration::ZERO };
        Ok(Self { pause, leaf_ttl, root_ttl, source, cross_signs: !options.flag("DisableCrossSigning")? })
    }
}

/// The configuration of a new CA, from `connect.ca_provider` and `connect.ca_config`.
pub fn initial_configuration(provider: &str, mut given: Options) -> Configuration {
    let cluster_id = given.0.remove("cluster_id").and_then(|id| Some(id.as_str()?.to_owned())).unwrap_or_default();
    let defaults = [("IntermediateCertTTL", "8760h"), ("LeafCertTTL", "72h"), ("RotationPeriod", "2160h")];
    let defaults = defaults.map(|(key, value)| (key.to_owned(), value.into()));
    let name = |key: String| NAMES.iter().find(|(it, _)| *it == key).map_or(key, |(_, name)| (*name).to_owned());
    let config = defaults.into_iter().chain(given.0.into_iter().map(|(key, value)| (name(key), value))).collect();
    Configuration { cluster_id, provider: provider.to_owned(), config: Options(config), ..Configuration::default() }
}

//! Makes the CA's first root, and a new one when the configuration names another.
//!
//! The old root signs the new one, and certificates come with that signature. So whoever still trusts only the old
//! root accepts them.

use std::time::Duration;

use agent_runtime::clock;
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyIdMethod, KeyPair, KeyUsagePurpose, SanType};
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use shared_api::ca::{Authority, Configuration, HIDDEN, PRIVATE_KEY, PrivateKey, Root};
use shared_api::encoding::Time;
use shared_text::format::hex_with_colons;
use shared_time::WallTime;
use shared_x509::Certificate;
use shared_x509::encode::pem;
use shared_x509::identity::{self, IdentityError};
use shared_x509::key::{self, KeyType};
use uuid::Uuid;

use super::Error;
use super::leaf_certificates::{Signer, backdated};
use super::settings::{Settings, Source, normalize};
use crate::pki::{self, authority_key_identifier, draft, issue, key_identifier, key_pem};

/// The most roots of a CA. Each rotation adds one, which stays for twice the lifetime of a leaf certificate.
const ROOTS_MAX: usize = 64;
const CROSS_SIGNED_MIN: Duration = Duration::from_secs(7 * 86_400);

/// Returns the CA with this configuration, with a new root if there is none or the configuration names another.
pub fn configure(old: Option<&Authority>, config: Configuration, now: WallTime) -> Result<Authority, Error> {
    let mut config = normalize(config)?;
    if config.state.as_ref().is_some_and(|state| !state.is_empty())
        && old.is_none_or(|old| old.config.state != config.state)
    {
        return Err(Error::State);
    }
    // A private key that equals the placeholder for hidden values comes from a configuration that was read, changed and
    // sent back, so the old key is kept.
    if let Some(key) = old.and_then(|old| old.config.config.get(PRIVATE_KEY))
        && config.config.get(PRIVATE_KEY).is_some_and(|given| given == HIDDEN)
    {
        config.config.replace(PRIVATE_KEY, key);
    }
    let settings = Settings::read(&config)?;
    let is_forced = config.force_without_cross_signing;
    let cluster_id = match old.map_or(&config.cluster_id, |old| &old.config.cluster_id) {
        id if id.is_empty() => Uuid::new_v4().to_string(),
        id => id.clone(),
    };
    // The stored indexes are kept, since those of the request would make an equal configuration appear changed.
    if let Some(old) = old {
        config.create_index = old.config.create_index;
        config.modify_index = old.config.modify_index;
    }
    let config = Configuration { cluster_id, state: None, force_without_cross_signing: false, ..config };
    let mut authority = Authority { config, ..old.cloned().unwrap_or_default() };
    let signer = old.and_then(|old| Signer::new(old).ok());
    // An expired root is replaced even if its source is unchanged, and does not cross-sign the new one: nobody would
    // accept that signature.
    let is_out_of_date = signer.as_ref().is_some_and(|signer| signer.check_validity(now).is_err());
    let signer = if is_out_of_date { None } else { signer };
    if signer.as_ref().is_some_and(|signer| signer.settings.source == settings.source) {
        return Ok(authority);
    }
    let key = match &settings.source {
        Source::Given { key, .. } => key.clone(),
        Source::Generated { kind, bits } => generate(kind, *bits)?,
    };
    let certificate = match &settings.source {
        Source::Given { certificate: Some(given), .. } => given.clone(),
        _ => self_signed(&authority, &key, &settings, now)?,
    };
    let chain = identity::load(certificate.as_bytes(), key.0.as_bytes())?.cert;
    let der = chain.first().ok_or(IdentityError::NoCertificate)?;
    let parsed = Certificate::parse(der).filter(Certificate::is_ca).ok_or(pki::Error::NotCa)?;
    let root = describe(der, &parsed, certificate, &authority.config.cluster_id)?;
    authority.key = key;
    let new = Signer::new(&Authority { roots: vec![root.clone()], ..authority.clone() })?;
    let sample = new.sign_sample(now)?;
    pki::verify(&sample, &new.root, now)?;
    if authority.active_root().is_some_and(|active| active.id == root.id) {
        return Ok(authority);
    }
    let signer = signer.filter(|signer| signer.settings.cross_signs && !is_forced).ok_or(Error::CrossSigning);
    let intermediate_certs = match signer.and_then(|old| cross_sign(&old, &parsed, &sample, &authority, now)) {
        Ok(signed) => Some(vec![signed]),
        Err(_) if old.is_none() || is_out_of_date || is_forced => None,
        Err(error) => return Err(error),
    };
    authority.roots.retain(|other| other.id != root.id);
    if authority.roots.len() >= ROOTS_MAX {
        return Err(Error::TooManyRoots(ROOTS_MAX));
    }
    for active in authority.roots.iter_mut().filter(|root| root.active) {
        (active.active, active.rotated_out_at) = (false, Some(Time::from_micros(now.micros())));
    }
    authority.roots.push(Root { intermediate_certs, ..root });
    Ok(authority)
}

/// Returns the CA without the roots that were rotated out more than two leaf lifetimes ago. None if there are no such
/// roots.
pub fn without_old_roots(authority: &Authority, now: WallTime) -> Option<Authority> {
    let kept_for = 2 * Settings::read(&authority.config).ok()?.leaf_ttl;
    let is_old = |root: &Root| {
        let rotated = root.rotated_out_at.as_ref().and_then(Time::micros).filter(|at| *at > 0 && !root.active);
        rotated.is_some_and(|at| i128::from(now.micros() - at) > kept_for.as_micros().cast_signed())
    };
    let roots = || authority.roots.iter().filter(|root| !is_old(root)).cloned().collect();
    authority.roots.iter().any(is_old).then(|| Authority { roots: roots(), ..authority.clone() })
}

/// Checks that a new CA with this configuration would sign now. Generates no key for its root.
pub fn check_initial(config: &Configuration) -> Result<(), Error> {
    let config = normalize(config.clone())?;
    if !config.cluster_id.chars().all(|it| it.is_ascii_alphanumeric() || "-_.".contains(it)) {
        return Err(Error::ClusterId);
    }
    match Settings::read(&config)?.source {
        Source::Generated { kind, bits } => key_type(&kind, bits).map(drop),
        Source::Given { .. } => configure(None, config, clock::wall()).map(drop),
    }
}

fn key_type(kind: &str, bits: usize) -> Result<KeyType, Error> {
    let found = match kind {
        "ec" => Some(KeyType::Ec(bits)),
        "rsa" => Some(KeyType::Rsa(bits)),
        _ => None,
    };
    let is_supported = |found: &KeyType| matches!(found, KeyType::Ec(256 | 384)) || key::can_generate(*found);
    found.filter(is_supported).ok_or_else(|| Error::KeyType(kind.to_owned(), bits))
}

fn generate(kind: &str, bits: usize) -> Result<PrivateKey, Error> {
    Ok(PrivateKey(match key_type(kind, bits)? {
        KeyType::Ec(256) => key_pem(&KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?),
        KeyType::Ec(384) => key_pem(&KeyPair::generate_for(&rcgen::PKCS_ECDSA_P384_SHA384)?),
        other => pem("PRIVATE KEY", &key::generate(other).ok_or(rcgen::Error::KeyGenerationUnavailable)?),
    }))
}

fn ca_params(
    authority: &Authority,
    public_key: &[u8],
    now: WallTime,
    lifetime: Duration,
) -> Result<CertificateParams, Error> {
    let domain = authority.trust_domain();
    let serial = Uuid::new_v4().as_u64_pair().0 >> 1;
    let name = format!("pri-{:08x}.consul.ca.{domain:.8}.consul", serial >> 32);
    let mut params = draft(&name, public_key, backdated(now), lifetime);
    // The root's serial number has only 63 bits, since Consul shows it as a number.
    params.serial_number = Some(serial.into());
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature, KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params.subject_alt_names.push(SanType::URI(format!("spiffe://{domain}").try_into()?));
    Ok(params)
}

fn self_signed(authority: &Authority, key: &PrivateKey, settings: &Settings, now: WallTime) -> Result<String, Error> {
    let key = identity::load_key(key.0.as_bytes())?;
    let public_key = key.public_key().ok_or(IdentityError::UnsupportedKey)?;
    let mut params = ca_params(authority, &public_key, now, settings.root_ttl)?;
    params.custom_extensions.push(authority_key_identifier(&key_identifier(&public_key)));
    Ok(pem("CERTIFICATE", &issue(&params, None, &public_key, None, &*key)?))
}

/// Signs the new root with the old one. `sample` is a certificate of the new root, which must then verify under the old
/// one.
fn cross_sign(
    old: &Signer,
    root: &Certificate<'_>,
    sample: &str,
    authority: &Authority,
    now: WallTime,
) -> Result<String, Error> {
    let mut params = ca_params(authority, root.public_key(), now, CROSS_SIGNED_MIN.max(2 * old.settings.leaf_ttl))?;
    params.key_identifier_method = KeyIdMethod::PreSpecified(identifier_of(root));
    let signed = pem("CERTIFICATE", &old.issue(params, Some(root.subject()), root.public_key())?);
    pki::verify(&[sample, &signed].concat(), &old.root, now).map_err(Error::CrossSigned)?;
    Ok(signed)
}

pub(super) fn identifier_of(root: &Certificate<'_>) -> Vec<u8> {
    root.key_identifier().unwrap_or_else(|| key_identifier(root.public_key()))
}

fn describe(der: &[u8], root: &Certificate<'_>, text: String, cluster_id: &str) -> Result<Root, Error> {
    let [from, until] = root.validity();
    // The key must be RSA or EC, since Consul's agents know no other types.
    let (kind, bits) = match KeyType::of(root.public_key()) {
        Some(KeyType::Rsa(bits)) => ("rsa", bits),
        Some(KeyType::Ec(bits)) => ("ec", bits),
        _ => return Err(IdentityError::UnsupportedKey.into()),
    };
    Ok(Root {
        id: hex_with_colons(digest(&SHA1_FOR_LEGACY_USE_ONLY, der).as_ref()),
        name: "Consul CA Primary Cert".to_owned(),
        serial_number: root.serial().iter().fold(0, |low, digit| low << 8 | u64::from(*digit)),
        signing_key_id: hex_with_colons(&identifier_of(root)),
        external_trust_domain: cluster_id.to_owned(),
        not_before: Time::from_micros(from.micros()),
        not_after: Time::from_micros(until.micros()),
        root_cert: format!("{}\n", text.trim()),
        active: true,
        private_key_type: kind.to_owned(),
        private_key_bits: bits,
        ..Root::default()
    })
}

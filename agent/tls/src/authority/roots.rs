//! Makes the CA's first root, and a new one when the configuration names another.
//!
//! The old root signs the new one, and certificates come with that signature. So whoever still trusts only the old
//! root accepts them.

use std::time::Duration;

use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyIdMethod, KeyPair, KeyUsagePurpose, SanType};
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use shared_api::ca::{Authority, Configuration, HIDDEN, PRIVATE_KEY, PrivateKey, Root};
use shared_api::encoding::Time;
use shared_time::WallTime;
use shared_x509::Certificate;
use shared_x509::identity::{self, IdentityError};
use shared_x509::key::KeyType;
use uuid::Uuid;

use super::leaves::{Signer, backdated};
use super::settings::{Settings, Source};
use super::{Error, hex};
use crate::pki::{self, authority_key_identifier, draft, issue, key_identifier, key_pem, pem};

/// Each rotation adds one for twice the lifetime of a certificate.
const ROOTS_MAX: usize = 64;
const CROSS_SIGNED_MIN: Duration = Duration::from_secs(7 * 86_400);

/// The CA with this configuration.
pub fn configure(old: Option<&Authority>, mut config: Configuration, now: WallTime) -> Result<Authority, Error> {
    if config.state.as_ref().is_some_and(|state| !state.is_empty())
        && old.is_none_or(|old| old.config.state != config.state)
    {
        return Err(Error::State);
    }
    // The configuration was read, changed and sent back.
    if let Some(key) = old.and_then(|old| old.config.config.get(PRIVATE_KEY))
        && config.config.get(PRIVATE_KEY).is_some_and(|given| given == HIDDEN)
    {
        config.config.replace(PRIVATE_KEY, key);
    }
    let (settings, is_forced) = (Settings::read(&config)?, config.force_without_cross_signing);
    let cluster_id = match old.map_or(&config.cluster_id, |old| &old.config.cluster_id) {
        id if id.is_empty() => Uuid::new_v4().to_string(),
        id => id.clone(),
    };
    let config = Configuration { cluster_id, state: None, force_without_cross_signing: false, ..config };
    let mut authority = Authority { config, ..old.cloned().unwrap_or_default() };
    let signer = old.and_then(|old| Signer::new(old).ok());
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
    let mut root = describe(der, &parsed, certificate, &authority.config.cluster_id, now)?;
    authority.key = key;
    if authority.active_root().is_some_and(|active| active.id == root.id) {
        return Ok(authority);
    }
    match signer.filter(|signer| signer.settings.cross_signs) {
        Some(signer) => root.intermediate_certs = Some(vec![cross_sign(&signer, &parsed, &authority, now)?]),
        None if old.is_none() || is_forced => {}
        None => return Err(Error::CrossSigning),
    }
    authority.roots.retain(|other| other.id != root.id);
    if authority.roots.len() >= ROOTS_MAX {
        return Err(Error::TooManyRoots(ROOTS_MAX));
    }
    for active in authority.roots.iter_mut().filter(|root| root.active) {
        (active.active, active.rotated_out_at) = (false, Some(Time::from_micros(now.micros())));
    }
    authority.roots.push(root);
    Ok(authority)
}

/// The CA without the roots whose certificates have long ended. None if there are no such roots.
pub fn without_old_roots(authority: &Authority, now: WallTime) -> Option<Authority> {
    let kept_for = 2 * Settings::read(&authority.config).ok()?.leaf_ttl;
    let is_old = |root: &Root| {
        let rotated = root.rotated_out_at.as_ref().and_then(Time::micros).filter(|at| *at > 0 && !root.active);
        rotated.is_some_and(|at| i128::from(now.micros() - at) > kept_for.as_micros().cast_signed())
    };
    let roots = || authority.roots.iter().filter(|root| !is_old(root)).cloned().collect();
    authority.roots.iter().any(is_old).then(|| Authority { roots: roots(), ..authority.clone() })
}

fn generate(kind: &str, bits: u32) -> Result<PrivateKey, Error> {
    let algorithm = match (kind, bits) {
        ("ec", 256) => &rcgen::PKCS_ECDSA_P256_SHA256,
        ("ec", 384) => &rcgen::PKCS_ECDSA_P384_SHA384,
        _ => return Err(Error::KeyType(kind.to_owned(), bits)),
    };
    Ok(PrivateKey(key_pem(&KeyPair::generate_for(algorithm)?)))
}

fn ca_params(
    authority: &Authority,
    public_key: &[u8],
    now: WallTime,
    lifetime: Duration,
) -> Result<CertificateParams, Error> {
    let (domain, serial) = (authority.trust_domain(), Uuid::new_v4().as_u64_pair().0 >> 1);
    let name = format!("pri-{:08x}.consul.ca.{domain:.8}.consul", serial >> 32);
    let mut params = draft(&name, public_key, backdated(now), lifetime);
    // Consul shows it as a number.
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

fn cross_sign(old: &Signer, root: &Certificate<'_>, authority: &Authority, now: WallTime) -> Result<String, Error> {
    let mut params = ca_params(authority, root.public_key(), now, CROSS_SIGNED_MIN.max(2 * old.settings.leaf_ttl))?;
    params.key_identifier_method = KeyIdMethod::PreSpecified(identifier_of(root));
    Ok(pem("CERTIFICATE", &old.issue(params, Some(root.subject()), root.public_key())?))
}

pub(super) fn identifier_of(root: &Certificate<'_>) -> Vec<u8> {
    root.key_identifier().unwrap_or_else(|| key_identifier(root.public_key()))
}

fn describe(der: &[u8], root: &Certificate<'_>, text: String, cluster_id: &str, now: WallTime) -> Result<Root, Error> {
    let [from, until] = root.validity();
    if until < now {
        return Err(pki::Error::Expired.into());
    }
    // Consul's agents know no other types.
    let (kind, bits) = match KeyType::of(root.public_key()) {
        Some(KeyType::Rsa(bits)) => ("rsa", bits),
        Some(KeyType::Ec(bits)) => ("ec", bits),
        _ => return Err(IdentityError::UnsupportedKey.into()),
    };
    Ok(Root {
        id: hex(digest(&SHA1_FOR_LEGACY_USE_ONLY, der).as_ref()),
        name: "Consul CA Root Cert".to_owned(),
        serial_number: root.serial().iter().fold(0, |low, digit| low << 8 | u64::from(*digit)),
        signing_key_id: hex(&identifier_of(root)),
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

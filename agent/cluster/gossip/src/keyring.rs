//! Gossip encryption: AES-GCM with a keyring. The first key encrypts, and all keys are tried to decrypt.
//!
//! `driver` encrypts and decrypts packets, `tcp` and `streams` do so with streams. Messages that cannot be decrypted
//! are counted and never reach the state machine.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use aes_gcm::aead::{Aead, KeyInit, Payload};
use aes_gcm::aes::Aes192;
use aes_gcm::aes::cipher::consts::U12;
use aes_gcm::{Aes128Gcm, Aes256Gcm, AesGcm};
use agent_swim::codec::kind;
use agent_swim::stream::STREAM_BYTES_MAX;
use arc_swap::ArcSwap;
use rand::TryRng;
use rand::rngs::SysRng;

/// Overhead of encryption: version, nonce and tag.
pub(super) const ENCRYPTION_OVERHEAD_BYTES: usize = 1 + NONCE_BYTES + TAG_BYTES;
const NONCE_BYTES: usize = 12;
const TAG_BYTES: usize = 16;
/// Type byte and length of an encrypted stream message.
const STREAM_HEADER_BYTES: usize = 5;
/// The version of memberlist's encryption that is written. Version 1 has no padding; version 0 has, and is only
/// decrypted.
const VERSION: u8 = 1;
const VERSION_PADDED: u8 = 0;
/// The most keys that can be installed. A packet of a stranger is tried with each of them.
pub const KEYS_MAX: usize = 200;

/// An AES key of 16, 24 or 32 bytes.
#[derive(Clone)]
pub struct Key {
    bytes: Vec<u8>,
    cipher: Cipher,
}

#[derive(Clone)]
enum Cipher {
    Aes128(Box<Aes128Gcm>),
    Aes192(Box<AesGcm<Aes192, U12>>),
    Aes256(Box<Aes256Gcm>),
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Key({} bytes)", self.bytes.len())
    }
}

impl PartialEq for Key {
    fn eq(&self, other: &Self) -> bool {
        self.bytes == other.bytes
    }
}

impl Eq for Key {}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("key size must be 16, 24 or 32 bytes")]
pub struct KeySizeError;

impl Key {
    pub fn new(bytes: &[u8]) -> Result<Self, KeySizeError> {
        let cipher = match bytes.len() {
            16 => Aes128Gcm::new_from_slice(bytes).map(|aes| Cipher::Aes128(Box::new(aes))),
            24 => AesGcm::new_from_slice(bytes).map(|aes| Cipher::Aes192(Box::new(aes))),
            32 => Aes256Gcm::new_from_slice(bytes).map(|aes| Cipher::Aes256(Box::new(aes))),
            _ => return Err(KeySizeError),
        };
        Ok(Self { bytes: bytes.to_vec(), cipher: cipher.map_err(|_| KeySizeError)? })
    }

    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    fn encrypt(&self, nonce: &[u8; NONCE_BYTES], plain: &[u8], additional: &[u8]) -> Option<Vec<u8>> {
        let payload = Payload { msg: plain, aad: additional };
        let nonce = nonce.into();
        match &self.cipher {
            Cipher::Aes128(aes) => aes.encrypt(nonce, payload),
            Cipher::Aes192(aes) => aes.encrypt(nonce, payload),
            Cipher::Aes256(aes) => aes.encrypt(nonce, payload),
        }
        .ok()
    }

    fn decrypt(&self, nonce: &[u8; NONCE_BYTES], ciphertext: &[u8], additional: &[u8]) -> Option<Vec<u8>> {
        let payload = Payload { msg: ciphertext, aad: additional };
        let nonce = nonce.into();
        match &self.cipher {
            Cipher::Aes128(aes) => aes.decrypt(nonce, payload),
            Cipher::Aes192(aes) => aes.decrypt(nonce, payload),
            Cipher::Aes256(aes) => aes.decrypt(nonce, payload),
        }
        .ok()
    }
}

/// Why a message was not decrypted. The texts are memberlist's; they are logged and sent to the peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum DecryptError {
    #[error("Encryption is configured but remote state is not encrypted")]
    NotEncrypted,
    #[error("Remote state is encrypted and encryption is not configured")]
    NoKeys,
    #[error("No installed keys could decrypt the message")]
    NoMatchingKey,
}

impl DecryptError {
    /// Recognises an error by its text, which is all that a peer sends.
    pub(super) fn parse(text: &str) -> Option<Self> {
        [Self::NotEncrypted, Self::NoKeys, Self::NoMatchingKey].into_iter().find(|error| error.to_string() == text)
    }
}

/// Encrypts and decrypts the messages of one pool. Without keys, messages pass unchanged.
#[derive(Debug)]
pub struct Keyring {
    ring: ArcSwap<Vec<Key>>,
    verify_incoming: bool,
    verify_outgoing: bool,
    decrypt_failures: AtomicU64,
}

impl Keyring {
    /// Creates a keyring whose first key encrypts. `verify_*` are Consul's `encrypt_verify_*`: false while a pool
    /// migrates to encryption, so that plain messages pass.
    pub fn new(keys: Vec<Key>, verify_incoming: bool, verify_outgoing: bool) -> Arc<Self> {
        let ring = ArcSwap::from_pointee(keys);
        Arc::new(Self { ring, verify_incoming, verify_outgoing, decrypt_failures: AtomicU64::new(0) })
    }

    pub fn is_on(&self) -> bool {
        !self.ring.load().is_empty()
    }

    /// The installed keys. The first one encrypts.
    pub fn keys(&self) -> Arc<Vec<Key>> {
        self.ring.load_full()
    }

    /// Replaces the keyring. It never turns encryption on or off in a running pool.
    pub(super) fn replace(&self, keys: Vec<Key>) {
        if !keys.is_empty() && self.is_on() {
            self.ring.store(Arc::new(keys));
        }
    }

    /// Number of packets and streams that could not be decrypted.
    pub fn decrypt_failures(&self) -> u64 {
        self.decrypt_failures.load(Ordering::Relaxed)
    }

    pub fn encrypt_packet(&self, plain: Vec<u8>) -> Vec<u8> {
        if !self.verify_outgoing {
            return plain;
        }
        let ring = self.ring.load();
        match ring.first() {
            None => plain,
            // If the kernel has no random numbers, send nothing rather than a plain message.
            Some(key) => encrypt(key, &plain, &[]).unwrap_or_default(),
        }
    }

    pub fn open_packet(&self, bytes: &[u8]) -> Result<Option<Vec<u8>>, DecryptError> {
        let ring = self.ring.load();
        if ring.is_empty() {
            return Ok(None);
        }
        match decrypt(&ring, bytes, &[]) {
            Some(plain) => Ok(Some(plain)),
            // A packet that no key decrypts may be a plain one that starts like an encrypted one, so it passes unless
            // incoming gossip is verified.
            None if self.verify_incoming => Err(self.count_failure(DecryptError::NoMatchingKey)),
            None => Ok(None),
        }
    }

    pub fn encrypt_stream(&self, plain: Vec<u8>) -> Vec<u8> {
        let ring = self.ring.load();
        let key = match ring.first() {
            Some(key) if self.verify_outgoing && !plain.is_empty() => key,
            _ => return plain,
        };
        let length = u32::try_from(plain.len() + ENCRYPTION_OVERHEAD_BYTES).unwrap_or(u32::MAX).to_be_bytes();
        let mut out = vec![kind::ENCRYPT];
        out.extend(length);
        let body = encrypt(key, &plain, &out).unwrap_or_default();
        out.extend(body);
        out
    }

    /// Decrypts a complete stream message. Plain messages pass where they are allowed.
    pub fn open_stream(&self, bytes: Vec<u8>) -> Result<Vec<u8>, DecryptError> {
        let ring = self.ring.load();
        let is_encrypted = bytes.first() == Some(&kind::ENCRYPT);
        if !is_encrypted {
            let is_wanted = ring.is_empty() || !self.verify_incoming;
            return if is_wanted { Ok(bytes) } else { Err(self.count_failure(DecryptError::NotEncrypted)) };
        }
        if ring.is_empty() {
            return Err(self.count_failure(DecryptError::NoKeys));
        }
        let parts = bytes.split_at_checked(STREAM_HEADER_BYTES).filter(|(_, body)| body.len() <= STREAM_BYTES_MAX);
        parts
            .and_then(|(head, body)| decrypt(&ring, body, head))
            .ok_or_else(|| self.count_failure(DecryptError::NoMatchingKey))
    }

    fn count_failure(&self, error: DecryptError) -> DecryptError {
        self.decrypt_failures.fetch_add(1, Ordering::Relaxed);
        error
    }
}

fn encrypt(key: &Key, plain: &[u8], additional: &[u8]) -> Option<Vec<u8>> {
    let mut nonce = [0; NONCE_BYTES];
    SysRng.try_fill_bytes(&mut nonce).ok()?;
    let body = key.encrypt(&nonce, plain, additional)?;
    let mut out = Vec::with_capacity(1 + NONCE_BYTES + body.len());
    out.push(VERSION);
    out.extend(nonce);
    out.extend(body);
    Some(out)
}

fn decrypt(ring: &[Key], bytes: &[u8], additional: &[u8]) -> Option<Vec<u8>> {
    let (&version, rest) = bytes.split_first()?;
    let (nonce, body) = rest.split_first_chunk()?;
    if version > VERSION || body.len() < TAG_BYTES {
        return None;
    }
    let mut plain = ring.iter().find_map(|key| key.decrypt(nonce, body, additional))?;
    if version == VERSION_PADDED {
        let padding = usize::from(*plain.last()?);
        if !(1..=16).contains(&padding) {
            return None;
        }
        let length = plain.len().checked_sub(padding)?;
        plain.truncate(length);
    }
    Some(plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keyring(keys: &[&[u8]], verify: bool) -> Arc<Keyring> {
        Keyring::new(keys.iter().map(|key| Key::new(key).expect("a key's size")).collect(), verify, true)
    }

    #[test]
    fn any_key_of_the_keyring_decrypts() {
        for size in [16, 24, 32] {
            let ours = vec![7; size];
            let theirs = vec![9; size];
            let sender = keyring(&[&ours], true);
            let receiver = keyring(&[&theirs, &ours], true);
            let packet = sender.encrypt_packet(b"hello".to_vec());
            assert_eq!(packet.len(), 5 + ENCRYPTION_OVERHEAD_BYTES);
            assert_eq!(receiver.open_packet(&packet), Ok(Some(b"hello".to_vec())));
            let stream = sender.encrypt_stream(b"state".to_vec());
            assert_eq!(receiver.open_stream(stream), Ok(b"state".to_vec()));
        }
    }

    #[test]
    fn plain_foreign_and_changed_messages_are_refused_and_counted() {
        let receiver = keyring(&[&[1; 16]], true);
        assert_eq!(receiver.open_packet(b"plain"), Err(DecryptError::NoMatchingKey));
        assert_eq!(receiver.open_stream(b"plain".to_vec()), Err(DecryptError::NotEncrypted));
        let foreign = keyring(&[&[2; 16]], true);
        assert_eq!(receiver.open_packet(&foreign.encrypt_packet(b"x".to_vec())), Err(DecryptError::NoMatchingKey));
        assert_eq!(receiver.open_stream(foreign.encrypt_stream(b"x".to_vec())), Err(DecryptError::NoMatchingKey));
        assert_eq!(keyring(&[], true).open_stream(foreign.encrypt_stream(b"x".to_vec())), Err(DecryptError::NoKeys));
        let own = keyring(&[&[1; 16]], true);
        let whole = own.encrypt_packet(b"x".to_vec());
        for at in 0..whole.len() {
            let mut changed = whole.clone();
            changed[at] ^= 1;
            assert_ne!(receiver.open_packet(&changed), Ok(Some(b"x".to_vec())), "byte {at}");
        }
        let mut stream = own.encrypt_stream(b"x".to_vec());
        stream[4] ^= 1;
        assert_eq!(receiver.open_stream(stream), Err(DecryptError::NoMatchingKey), "its length is sealed too");
        assert!(receiver.decrypt_failures() >= 4);
    }

    #[test]
    fn plain_messages_pass_without_verify_incoming() {
        let moving = keyring(&[&[1; 16]], false);
        assert_eq!(moving.open_packet(b"plain"), Ok(None));
        assert_eq!(moving.open_stream(b"plain".to_vec()), Ok(b"plain".to_vec()));
    }

    #[test]
    fn debug_output_does_not_show_the_key() {
        assert_eq!(format!("{:?}", Key::new(&[42; 16])), "Ok(Key(16 bytes))");
        assert_eq!(Key::new(&[0; 17]), Err(KeySizeError));
    }
}

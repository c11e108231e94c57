//! The sign-in cookie. Browsers send a cookie to every port of its host, so it holds the token only sealed: no program
//! can read the token from it, and the pages accept it only for some hours, from the address that signed in.
//!
//! The key derives from the gossip key, which the agents behind a load balancer share, and which outlasts a restart.
//! Without one, each process has a key of its own.

use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use agent_gossip::Gossip;
use axum::http::HeaderMap;
use axum::http::header::{COOKIE, ORIGIN};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use rand::RngExt as _;
use rand::rand_core::UnwrapErr;
use rand::rngs::SysRng;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce};
use ring::hkdf::{HKDF_SHA256, Salt};
use shared_time::WallTime;

const NAME: &str = "quorate-token";
/// How long a sign-in lasts: a working day. Use does not extend it, since that would also keep a copy alive.
const LIFETIME: Duration = Duration::from_secs(12 * 3_600);
/// Separates the cookie's key from other uses of the gossip key.
const KEY_LABEL: &[u8] = b"quorate web UI cookie";

/// The secret of this process, for a cluster without a gossip key.
pub(super) struct OwnSecret([u8; 32]);

impl OwnSecret {
    pub(super) fn random() -> Self {
        Self(UnwrapErr(SysRng).random())
    }
}

/// Seals and opens the cookie of one request.
pub(super) struct Seal {
    /// The first key seals, and each one opens, so that installing a gossip key signs nobody out.
    keys: Vec<LessSafeKey>,
    /// Who may use the cookie; see [`bearer`].
    bearer: String,
    now: WallTime,
}

impl Seal {
    pub(super) fn new(lan: &Gossip, own: &OwnSecret, peer: IpAddr, headers: &HeaderMap, now: WallTime) -> Self {
        let shared = lan.keyring().keys();
        let secrets = shared.iter().map(|key| key.as_bytes()).chain([&own.0[..]]);
        Self { keys: secrets.map(derive_key).collect(), bearer: bearer(peer, headers), now }
    }

    /// The token in the cookies of a request. Another port may have set more cookies of the same name.
    pub(super) fn token(&self, headers: &HeaderMap) -> Option<String> {
        let lines = headers.get_all(COOKIE).iter().filter_map(|value| value.to_str().ok());
        let cookies = lines.flat_map(|line| line.split(';'));
        cookies.filter_map(|cookie| cookie.trim().strip_prefix(NAME)?.strip_prefix('=')).find_map(|it| self.open(it))
    }

    /// The `Set-Cookie` header that keeps a token until the browser is closed, or forgets it if `secret` is empty.
    pub(super) fn set_cookie(&self, secret: &str, path: &str, headers: &HeaderMap) -> String {
        // Use `Origin` to detect HTTPS: browsers put the scheme of the form's page there, even behind a proxy that
        // terminates TLS.
        let is_https = headers.get(ORIGIN).is_some_and(|origin| origin.as_bytes().starts_with(b"https://"));
        let secure = if is_https { "; Secure" } else { "" };
        let age = if secret.is_empty() { "; Max-Age=0" } else { "" };
        let value = if secret.is_empty() { String::new() } else { self.seal(secret) };
        format!("{NAME}={value}; Path={path}; HttpOnly; SameSite=Strict{secure}{age}")
    }

    /// Returns the nonce, followed by the encrypted time and secret.
    fn seal(&self, secret: &str) -> String {
        let nonce: [u8; NONCE_LEN] = UnwrapErr(SysRng).random();
        let mut sealed = [&self.now.micros().to_be_bytes(), secret.as_bytes()].concat();
        let key = self.keys.first().expect("the process has a key");
        key.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(&self.bearer), &mut sealed)
            .expect("a form is far below the limit of AES-GCM");
        URL_SAFE_NO_PAD.encode([&nonce[..], &sealed].concat())
    }

    fn open(&self, value: &str) -> Option<String> {
        let bytes = URL_SAFE_NO_PAD.decode(value).ok()?;
        let (nonce, sealed) = bytes.split_first_chunk()?;
        self.keys.iter().find_map(|key| {
            let mut buffer = sealed.to_vec();
            let nonce = Nonce::assume_unique_for_key(*nonce);
            let plain = key.open_in_place(nonce, Aad::from(&self.bearer), &mut buffer).ok()?;
            let (sealed_at, secret) = plain.split_first_chunk()?;
            let age_us = self.now.micros().saturating_sub(i64::from_be_bytes(*sealed_at));
            let is_current = u128::from(age_us.unsigned_abs()) < LIFETIME.as_micros();
            String::from_utf8(secret.to_vec()).ok().filter(|_| is_current)
        })
    }
}

fn derive_key(secret: &[u8]) -> LessSafeKey {
    let extracted = Salt::new(HKDF_SHA256, KEY_LABEL).extract(secret);
    LessSafeKey::new(extracted.expand(&[], &AES_256_GCM).expect("a key is shorter than HKDF's limit").into())
}

/// The address that a cookie is bound to. Browsers behind a proxy that sets `X-Forwarded-For` are bound to none: such a
/// proxy may have several addresses, and whoever has the cookie can write that header.
fn bearer(peer: IpAddr, headers: &HeaderMap) -> String {
    if headers.contains_key("x-forwarded-for") {
        return "proxy".to_owned();
    }
    // A browser reaches `localhost` over either family.
    let peer = peer.to_canonical();
    if peer.is_loopback() { Ipv4Addr::LOCALHOST.to_string() } else { peer.to_string() }
}

#[cfg(test)]
mod tests {
    use axum::http::{HeaderName, HeaderValue};

    use super::*;

    const SECRET: &str = "5f0c-11 a2";

    fn header(name: &'static str, value: &str) -> HeaderMap {
        [(HeaderName::from_static(name), HeaderValue::from_str(value).expect("a value"))].into_iter().collect()
    }

    /// A seal with one key for each letter. A `+` after the address stands for `X-Forwarded-For`.
    fn seal(keys: &str, peer: &str, hour: i64) -> Seal {
        let headers = if peer.ends_with('+') { header("x-forwarded-for", "10.0.0.1") } else { HeaderMap::new() };
        Seal {
            keys: keys.bytes().map(|letter| derive_key(&[letter])).collect(),
            bearer: bearer(peer.trim_end_matches('+').parse().expect("an address"), &headers),
            now: WallTime::from_micros(hour * 3_600_000_000),
        }
    }

    #[test]
    fn a_cookie_opens_with_its_key_from_its_address_for_twelve_hours() {
        for (signed_in_from, (keys, peer, hour), opens) in [
            ("10.0.0.1", ("a", "10.0.0.1", 111), true),
            ("10.0.0.1", ("ba", "::ffff:10.0.0.1", 99), true),
            ("10.0.0.1", ("b", "10.0.0.1", 100), false),
            ("10.0.0.1", ("a", "10.0.0.1", 112), false),
            ("10.0.0.1", ("a", "10.0.0.2", 100), false),
            ("10.0.0.1", ("a", "127.0.0.1+", 100), false),
            ("::1", ("a", "127.0.0.1", 100), true),
            ("10.0.0.8+", ("a", "10.0.0.9+", 100), true),
        ] {
            let value = seal("ab", signed_in_from, 100).seal(SECRET);
            let opened = seal(keys, peer, hour).open(&value);
            assert_eq!(opened.as_deref(), opens.then_some(SECRET), "{signed_in_from} {keys} {peer} {hour}");
        }
    }

    #[test]
    fn a_changed_or_cut_cookie_does_not_open() {
        let seal = seal("a", "::1", 0);
        let bytes = URL_SAFE_NO_PAD.decode(seal.seal(SECRET)).expect("Base64");
        for at in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[at] ^= 1;
            assert_eq!(seal.open(&URL_SAFE_NO_PAD.encode(changed)), None);
            assert_eq!(seal.open(&URL_SAFE_NO_PAD.encode(&bytes[..at])), None);
        }
    }

    #[test]
    fn the_token_is_found_among_other_cookies() {
        let seal = seal("a", "::1", 0);
        let value = seal.seal(SECRET);
        let token = |cookies: String| seal.token(&header("cookie", &cookies));
        assert_eq!(token(format!("a=b; quorate-token=x; quorate-token={value}; c=d")).as_deref(), Some(SECRET));
        assert_eq!(token(format!("quorate-token-x={value}; a=quorate-token")), None);
    }

    #[test]
    fn the_cookie_is_hidden_from_scripts_other_sites_and_plain_http() {
        let seal = seal("a", "::1", 0);
        let secure = seal.set_cookie(SECRET, "/ui/", &header("origin", "https://ui.example"));
        assert!(secure.ends_with("; Path=/ui/; HttpOnly; SameSite=Strict; Secure"), "{secure}");
        let signed_out = "quorate-token=; Path=/ui/; HttpOnly; SameSite=Strict; Max-Age=0";
        assert_eq!(seal.set_cookie("", "/ui/", &header("origin", "http://10.0.0.1:8500")), signed_out);
    }
}

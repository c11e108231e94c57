//! The keys of an identity provider, from a JWKS or by OIDC discovery.
//!
//! The keys are fetched again when they are old, and for a token whose key is not among them. Anybody can send such a
//! token, so fetches are a second apart, and logins with known keys do not wait for those.

use std::sync::Arc;
use std::time::Duration;

use agent_runtime::clock;
use parking_lot::Mutex;
use reqwest::Url;
use shared_time::Moment;

use super::LoginError;
use super::fetch::{self, FetchError, Provider};
use super::jws::{Jws, Key};

const FETCH_PAUSE: Duration = Duration::from_secs(1);
/// How long fetched keys are used before they are fetched again, and so how long a withdrawn key stays valid.
const AGE_MAX: Duration = Duration::from_secs(300);
/// The most keys in a set. The number is limited because a token without a key ID is tried with each key.
const KEYS_MAX: usize = 256;

pub(super) struct KeySet {
    url: Url,
    /// With OIDC discovery: the issuer, whose document at `url` names the JWKS.
    pub(super) issuer: Option<String>,
    provider: Provider,
    /// The keys, with the time of the last attempt to fetch them. The old keys stay in use while fetches fail.
    keys: Mutex<(Arc<[Key]>, Option<Moment>)>,
    /// The start time and the result of the last fetch. The lock is held during a fetch.
    last_fetch: tokio::sync::Mutex<Option<(Moment, Result<(), FetchError>)>>,
}

impl KeySet {
    pub(super) fn new(url: &str, ca_certificate: Option<&str>, is_discovery: bool) -> Result<Self, FetchError> {
        let issuer = is_discovery.then(|| url.to_owned());
        let url = if is_discovery {
            fetch::url(&format!("{}/.well-known/openid-configuration", url.trim_end_matches('/')))?
        } else {
            fetch::url(url)?
        };
        let provider = Provider::new(&url, ca_certificate)?;
        Ok(Self { url, issuer, provider, keys: Mutex::default(), last_fetch: tokio::sync::Mutex::default() })
    }

    pub(super) async fn verify(&self, token: &Jws<'_>) -> Result<(), LoginError> {
        let is_named = |key: &&Key| token.key_id.is_none() || key.id == token.key_id;
        let is_signed = |keys: &[Key]| keys.iter().filter(is_named).any(|key| token.is_signed_by(key));
        let (keys, fetched) = self.keys.lock().clone();
        if fetched.is_some_and(|at| clock::now().since(at) < AGE_MAX) && is_signed(&keys) {
            return Ok(());
        }
        let refreshed = self.refresh().await;
        let keys = Arc::clone(&self.keys.lock().0);
        match refreshed {
            _ if is_signed(&keys) => Ok(()),
            Ok(()) => Err(LoginError::RemoteSignature),
            Err(error) => Err(LoginError::Keys(error)),
        }
    }

    /// Fetches the keys again, or shares the result of a concurrent fetch that began after this call.
    pub(super) async fn refresh(&self) -> Result<(), FetchError> {
        let asked = clock::now();
        let _turn = self.provider.turn().await?;
        let mut last = self.last_fetch.lock().await;
        match &*last {
            Some((began, result)) if *began > asked => return result.clone(),
            Some((began, _)) => tokio::time::sleep((*began + FETCH_PAUSE).since(clock::now())).await,
            None => {}
        }
        // Record the attempt before fetching, so that it counts for the pause between fetches even if the caller is
        // cancelled.
        let (began, result) = last.insert((clock::now(), Err(FetchError::TimedOut)));
        let fetched = self.fetch().await;
        let mut keys = self.keys.lock();
        keys.1 = Some(*began);
        *result = fetched.map(|fetched| keys.0 = fetched);
        if let Err(error) = &result {
            let host = self.url.host_str();
            tracing::warn!(target: "agent.server.acl", host, %error, "failed to fetch the keys of an auth method");
        }
        result.clone()
    }

    async fn fetch(&self) -> Result<Arc<[Key]>, FetchError> {
        let get = |url: Url| fetch::json(self.provider.client.get(url));
        let mut document = get(self.url.clone()).await?;
        if let Some(issuer) = &self.issuer {
            let url = if document["issuer"] == **issuer { document["jwks_uri"].as_str() } else { None };
            let url = url.ok_or(FetchError::Unexpected("OIDC configuration with exactly this URL as its issuer"))?;
            document = get(fetch::jwks_url(&self.url, url)?).await.map_err(|error| error.of("GET its jwks_uri"))?;
        }
        let keys = document["keys"].as_array().filter(|keys| keys.len() <= KEYS_MAX);
        Ok(keys.ok_or(FetchError::Unexpected("set of up to 256 keys"))?.iter().filter_map(Key::from_jwk).collect())
    }
}

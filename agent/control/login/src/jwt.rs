//! The auth method `jwt`: its configuration, the standard claims, and the mapping of the others to names.

use std::collections::{BTreeMap, BTreeSet};

use agent_filter::Schema::{self, Fields, Map as MapOf, Text, TextList};
use agent_runtime::clock;
use serde_json::{Map, Value, json};
use shared_api::options::{Options, scalar};

use super::jws::{ALGORITHMS, Jws, Key};
use super::key_set::KeySet;
use super::{LoginError, MethodError, refuse_unknown};

pub(super) static SCHEMA: Schema = Fields(&[("value", MapOf(&Text)), ("list", MapOf(&TextList))]);

const KEYS: [&str; 13] = [
    "BoundAudiences",
    "BoundIssuer",
    "ClaimMappings",
    "ClockSkewLeeway",
    "ExpirationLeeway",
    "JWKSCACert",
    "JWKSURL",
    "JWTSupportedAlgs",
    "JWTValidationPubKeys",
    "ListClaimMappings",
    "NotBeforeLeeway",
    "OIDCDiscoveryCACert",
    "OIDCDiscoveryURL",
];

pub(super) struct Jwt {
    keys: Keys,
    algorithms: Vec<String>,
    issuer: Option<String>,
    audiences: Vec<String>,
    /// Maps a claim, or a JSON pointer to one, to the name that binding rules use for it.
    values: BTreeMap<String, String>,
    lists: BTreeMap<String, String>,
    /// The leeways in seconds. Those for expiration and for "not before" are used to derive an `exp` or `nbf` that a
    /// token lacks.
    expiration_leeway: f64,
    not_before_leeway: f64,
    clock_skew: f64,
}

enum Keys {
    Given(Vec<Key>),
    /// Keys that are fetched from a provider, with the name of the option that holds their URL.
    Remote(&'static str, Box<KeySet>),
}

impl Keys {
    fn new(options: &Options) -> Result<Self, MethodError> {
        let given = options.texts("JWTValidationPubKeys")?;
        let mut remote = Vec::new();
        for (url_key, ca_key) in [("JWKSURL", "JWKSCACert"), ("OIDCDiscoveryURL", "OIDCDiscoveryCACert")] {
            match (options.text(url_key)?, options.text(ca_key)?) {
                (Some(url), ca) => remote.push((url_key, url, ca)),
                (None, Some(_)) => return Err(MethodError::Unused(ca_key, url_key)),
                (None, None) => {}
            }
        }
        match (&given[..], &remote[..]) {
            ([_, ..], []) => {
                let keys =
                    given.iter().enumerate().map(|(at, text)| Key::from_pem(text).ok_or(MethodError::PublicKey(at)));
                keys.collect::<Result<_, _>>().map(Self::Given)
            }
            ([], [(key, url, ca)]) => match KeySet::new(url, ca.as_deref(), *key == "OIDCDiscoveryURL") {
                Ok(set) => Ok(Self::Remote(key, Box::new(set))),
                Err(error) => Err(MethodError::Checking(key, error)),
            },
            _ => Err(MethodError::KeySources),
        }
    }

    fn discovered_issuer(&self) -> Option<&String> {
        let Self::Remote(_, set) = self else { return None };
        set.issuer.as_ref()
    }
}

impl Jwt {
    pub(super) fn new(options: &Options) -> Result<Self, MethodError> {
        refuse_unknown(options, &KEYS)?;
        let keys = Keys::new(options)?;
        let all = ALGORITHMS.map(|(name, ..)| name.to_owned());
        let algorithms = match options.texts("JWTSupportedAlgs")? {
            // Consul: the default algorithm RS256 applies only with OIDC discovery; otherwise all algorithms are
            // accepted by default.
            none if none.is_empty() && keys.discovered_issuer().is_some() => vec!["RS256".to_owned()],
            none if none.is_empty() => all.to_vec(),
            given => given,
        };
        if let Some(unknown) = algorithms.iter().find(|name| !all.contains(name)) {
            return Err(MethodError::Algorithm(unknown.clone()));
        }
        let mappings = |key| {
            let mappings = options.map(key)?;
            let mut names = BTreeSet::new();
            let repeated = mappings.values().find(|name| !names.insert(*name)).cloned();
            repeated.map_or(Ok(mappings), |name| Err(MethodError::Mapping(key, name)))
        };
        // Consul: a leeway of 0 selects the default, and a negative one means no leeway.
        let leeway = |key, default: f64| {
            options.duration(key).map(|nanos| nanos.filter(|it| *it != 0).map_or(default, |it| it.max(0) as f64 / 1e9))
        };
        Ok(Self {
            keys,
            algorithms,
            issuer: options.text("BoundIssuer")?,
            audiences: options.texts("BoundAudiences")?,
            values: mappings("ClaimMappings")?,
            lists: mappings("ListClaimMappings")?,
            expiration_leeway: leeway("ExpirationLeeway", 150.0)?,
            not_before_leeway: leeway("NotBeforeLeeway", 150.0)?,
            clock_skew: leeway("ClockSkewLeeway", 60.0)?,
        })
    }

    pub(super) async fn check(&self) -> Result<(), MethodError> {
        match &self.keys {
            Keys::Remote(key, set) => set.refresh().await.map_err(|error| MethodError::Checking(key, error)),
            // Unusable keys are refused here and not in `new`, so that a method that is already stored keeps working
            // with its other keys.
            Keys::Given(keys) => {
                keys.iter().position(|key| !key.is_usable()).map_or(Ok(()), |at| Err(MethodError::UnusableKey(at)))
            }
        }
    }

    pub(super) fn maps_to(&self, name: &str) -> bool {
        self.values.values().any(|mapped| mapped == name)
    }

    pub(super) async fn verify(&self, text: &str) -> Result<Value, LoginError> {
        let token =
            Jws::parse(text).ok_or(if text.is_empty() { LoginError::Missing } else { LoginError::Malformed })?;
        if !self.algorithms.contains(&token.algorithm) {
            return Err(LoginError::Algorithm(self.algorithms.join(", ")));
        }
        match &self.keys {
            Keys::Given(keys) if keys.iter().any(|key| token.is_signed_by(key)) => {}
            Keys::Given(_) => return Err(LoginError::Signature),
            Keys::Remote(_, set) => set.verify(&token).await?,
        }
        let claims = Value::Object(token.claims);
        self.check_claims(&claims)?;
        self.map_claims(&claims)
    }

    fn check_claims(&self, claims: &Value) -> Result<(), LoginError> {
        let refuse_if = |is_wrong: bool, text| if is_wrong { Err(LoginError::Claim(text)) } else { Ok(()) };
        let time = |name: &str| match &claims[name] {
            Value::Null => Ok(None),
            value => value.as_f64().map(|at| (at != 0.0).then_some(at)).ok_or(LoginError::Claim("a time is no number")),
        };
        let issued = time("iat")?;
        let begins = time("nbf")?;
        let ends = time("exp")?;
        let latest_start = issued.into_iter().chain(begins).reduce(f64::max);
        let discovered = self.keys.discovered_issuer();
        // With OIDC discovery a token must have `exp`, because OpenID Connect does not derive an expiry from other
        // claims.
        refuse_if(discovered.is_some() && ends.is_none(), "token has no expiration time (exp), which OIDC requires")?;
        let ends = ends.or(latest_start.map(|start| start + self.expiration_leeway)).ok_or(LoginError::NoTime)?;
        let begins = latest_start.unwrap_or(if discovered.is_some() { 0.0 } else { ends - self.not_before_leeway });
        let is_foreign = self.issuer.iter().chain(discovered).any(|issuer| claims["iss"] != **issuer);
        refuse_if(is_foreign, "validation failed, invalid issuer claim (iss)")?;
        let now = clock::wall().micros() as f64 / 1e6;
        refuse_if(now + self.clock_skew < begins, "validation failed, token not valid yet (nbf)")?;
        refuse_if(now - self.clock_skew > ends, "validation failed, token is expired (exp)")?;
        let audiences = one_or_many(&claims["aud"]);
        if self.audiences.is_empty() {
            // Consul: if no audiences are bound, a token that names one is refused, except with OIDC discovery.
            return refuse_if(
                !audiences.is_empty() && discovered.is_none(),
                "audience claim found in JWT but no audiences are bound",
            );
        }
        let is_bound = audiences.iter().any(|one| self.audiences.iter().any(|bound| one == bound));
        refuse_if(!is_bound, "aud claim does not match any bound audience")
    }

    fn map_claims(&self, claims: &Value) -> Result<Value, LoginError> {
        let map = |mappings: &BTreeMap<String, String>, kind, convert: fn(&Value) -> Option<Value>| {
            let mut mapped = Map::new();
            for (claim, name) in mappings {
                let found = if claim.starts_with('/') { claims.pointer(claim) } else { claims.get(claim) };
                if let Some(value) = found.filter(|value| !value.is_null()) {
                    mapped
                        .insert(name.clone(), convert(value).ok_or_else(|| LoginError::Mapping(claim.clone(), kind))?);
                }
            }
            Ok(mapped)
        };
        let values = map(&self.values, "string", |value| scalar(value).map(Value::from))?;
        let lists = map(&self.lists, "string list", |value| {
            one_or_many(value).iter().filter(|item| *item != "").map(scalar).collect()
        })?;
        Ok(json!({"value": values, "list": lists}))
    }
}

fn one_or_many(value: &Value) -> &[Value] {
    match value {
        Value::Null => &[],
        Value::Array(list) => list,
        one => std::slice::from_ref(one),
    }
}

//! `provider=azure`: the network interfaces with a tag, or those of a virtual machine scale set.

use agent_runtime::clock;
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use reqwest::Url;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use serde_json::{Value, json};
use uuid::Uuid;

use super::candidate::{Candidate, Skip};
use super::context::{Context, with_scheme};
use super::error::Error;
use super::http::{Answer, Request, items, query, string};
use super::{file, jwt};

/// The names of the clouds in `AZURE_ENVIRONMENT`, with the URLs of the Resource Manager and of the login.
const CLOUDS: &[(&str, &str, &str)] = &[
    ("AzurePublicCloud", "https://management.azure.com", "https://login.microsoftonline.com"),
    ("AzureChinaCloud", "https://management.chinacloudapi.cn", "https://login.chinacloudapi.cn"),
    ("AzureUSGovernmentCloud", "https://management.usgovcloudapi.net", "https://login.microsoftonline.us"),
];
/// The names that Azure's command line has for two of the [`CLOUDS`].
const ALIASES: &[(&str, &str)] = &[("AzureCloud", "AzurePublicCloud"), ("AzureUSGovernment", "AzureUSGovernmentCloud")];
/// The version of Azure's network API to request: the oldest, which all Azure clouds support.
const NETWORK_API: &str = "2015-06-15";

/// Why the file in `AZURE_CLIENT_CERTIFICATE_PATH` cannot be used.
#[derive(Debug, thiserror::Error)]
enum CertificateError {
    #[error(
        "AZURE_CLIENT_CERTIFICATE_PATH needs an RSA key in PEM, without a password: convert PKCS #12 with openssl \
         pkcs12 -nodes"
    )]
    NotRsa,
    #[error("AZURE_CLIENT_CERTIFICATE_PATH needs the key's certificate in the same file")]
    NoCertificate,
    #[error("cannot sign with the key")]
    Sign,
}

pub(super) async fn find(context: &Context<'_>) -> Result<Vec<Candidate>, Error> {
    let name = context.variable("AZURE_ENVIRONMENT").unwrap_or(CLOUDS[0].0);
    let name = ALIASES.iter().find(|(alias, _)| alias.eq_ignore_ascii_case(name)).map_or(name, |(_, name)| *name);
    let cloud = CLOUDS.iter().find(|(known, ..)| known.eq_ignore_ascii_case(name));
    let cloud = cloud.ok_or_else(|| Error::AzureUnknownCloud {
        name: name.to_owned(),
        known: CLOUDS.iter().map(|(name, ..)| *name).collect(),
    })?;
    let manager = context.get("endpoint").map_or_else(|| cloud.1.to_owned(), |url| with_scheme(url, "https"));
    let login = context.get("login_endpoint").map_or_else(|| cloud.2.to_owned(), |url| with_scheme(url, "https"));
    let subscription = context.need("subscription_id")?;
    let token = token(context, &manager, &login).await?;
    let tag = context.get("tag_name").map(|name| (name, context.text("tag_value")));
    let path = match (context.get("resource_group"), context.get("vm_scale_set")) {
        (Some(group), Some(set)) => {
            format!(
                "resourceGroups/{group}/providers/microsoft.Compute/virtualMachineScaleSets/{set}/networkInterfaces"
            )
        }
        _ => "providers/Microsoft.Network/networkInterfaces".to_owned(),
    };
    let advice = match tag {
        Some(_) => "the identity needs Microsoft.Network/networkInterfaces/read",
        None => "the identity needs Microsoft.Compute/virtualMachineScaleSets/*/read",
    };
    let first = format!("{manager}/subscriptions/{subscription}/{path}?api-version={NETWORK_API}");
    let request = |url: &String| Request::get("azure networkInterfaces", url.clone()).bearer(&token).advice(advice);
    let read = |_: &String, answer: &Answer| {
        let (interfaces, next) = read_interfaces(&answer.json()?, tag);
        // Refuse a next page on another host, because the token must only be sent to the Resource Manager.
        if next.as_ref().is_some_and(|next| !has_same_origin(next, &manager)) {
            return Err(Error::AzureForeignPage);
        }
        Ok((interfaces, next))
    };
    context.http.pages(first, request, read).await
}

/// Whether two URLs have the same origin. They are not compared as texts, because Azure may write the default port into
/// the link to the next page.
fn has_same_origin(one: &str, other: &str) -> bool {
    matches!((Url::parse(one), Url::parse(other)), (Ok(one), Ok(other)) if one.origin() == other.origin())
}

/// Returns the private addresses of the network interfaces on one page, and the URL of the next page. With a `tag`,
/// only the interfaces that have it count.
fn read_interfaces(json: &Value, tag: Option<(&str, &str)>) -> (Vec<Candidate>, Option<String>) {
    let candidate = |interface: &Value| {
        let has_tag = tag.is_none_or(|(name, value)| interface["tags"][name] == value);
        let configurations = items(interface, "/properties/ipConfigurations").iter();
        let addresses = configurations.filter_map(|it| string(it, "/properties/privateIPAddress"));
        Candidate::at(addresses).only_if(has_tag, Skip::OtherTag)
    };
    (items(json, "/value").iter().map(candidate).collect(), string(json, "/nextLink"))
}

/// Gets an Azure access token: with the application's secret, with the pod's service account (AKS), with the
/// application's certificate, or else from the managed identity.
async fn token(context: &Context<'_>, manager: &str, login: &str) -> Result<String, Error> {
    let tenant = context.get("tenant_id");
    let client = context.get("client_id");
    let scope = format!("{manager}/.default");
    let url = format!("{login}/{}/oauth2/v2.0/token", tenant.unwrap_or_default());
    let form = |more: &[(&str, &str)]| {
        let client = client.unwrap_or_default();
        let pairs = [&[("grant_type", "client_credentials"), ("client_id", client), ("scope", &*scope)], more].concat();
        Request::form("the Azure login", url.clone(), &pairs)
    };
    let is_application = tenant.is_some() && client.is_some();
    let asserting = |token: &str| {
        let kind = "urn:ietf:params:oauth:client-assertion-type:jwt-bearer";
        form(&[("client_assertion_type", kind), ("client_assertion", token)])
    };
    let federated = context.variable("AZURE_FEDERATED_TOKEN_FILE");
    let certificate = context.variable("AZURE_CLIENT_CERTIFICATE_PATH");
    let answer = match (context.get("secret_access_key"), federated, certificate) {
        (Some(secret), ..) if is_application => context.http.send(|| form(&[("client_secret", secret)])).await?,
        (Some(_), ..) => return Err(Error::AzureIncompleteKey),
        (None, Some(path), _) if is_application => {
            let token = file::read(path).await?;
            context.http.send(|| asserting(token.trim())).await?
        }
        (None, None, Some(path)) if is_application => {
            let bytes = file::read_bytes(path.as_ref()).await?;
            let pem = shared_text::encoding::decode_lossy(&bytes).text;
            let sends_chain = context.variable("AZURE_CLIENT_SEND_CERTIFICATE_CHAIN");
            let sends_chain = sends_chain.and_then(shared_go::strconv::to_bool).unwrap_or(false);
            let now = clock::wall().micros() / 1_000_000;
            let id = Uuid::new_v4().to_string();
            let claims = json!({ "aud": url, "iss": client, "sub": client, "jti": id, "nbf": now, "exp": now + 600 });
            let token =
                assertion(pem.as_bytes(), &claims, sends_chain).map_err(|error| Error::invalid_file(path, error))?;
            context.http.send(|| asserting(&token)).await?
        }
        _ => {
            let request = managed_identity(context, manager, client)?;
            context.http.send(|| request.clone()).await?
        }
    };
    string(&answer.json()?, "/access_token")
        .ok_or(Error::IncompleteResponse { call: "the Azure login", field: "token" })
}

/// Signs the claims with the key in `pem`, and names the key's certificate by its thumbprint.
fn assertion(pem: &[u8], claims: &Value, sends_chain: bool) -> Result<String, CertificateError> {
    let key = jwt::rsa_key(pem).ok_or(CertificateError::NotRsa)?;
    let public_key: &[u8] = key.public().as_ref();
    let (own, issuers): (Vec<_>, Vec<_>) = CertificateDer::pem_slice_iter(pem)
        .flatten()
        .partition(|certificate| certificate.windows(public_key.len()).any(|part| part == public_key));
    let certificate = own.first().ok_or(CertificateError::NoCertificate)?;
    let thumbprint = URL_SAFE_NO_PAD.encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, certificate));
    let mut header = json!({ "alg": "RS256", "typ": "JWT", "x5t": thumbprint });
    if sends_chain {
        header["x5c"] = own.iter().chain(&issuers).map(|certificate| STANDARD.encode(certificate)).collect();
    }
    jwt::sign(&header, claims, &key).ok_or(CertificateError::Sign)
}

/// The request for the token of the managed identity. App Service and Container Apps have an endpoint of their own.
fn managed_identity(context: &Context<'_>, manager: &str, client: Option<&str>) -> Result<Request, Error> {
    let (url, version, (header, value)) =
        match context.variable("IDENTITY_ENDPOINT").zip(context.variable("IDENTITY_HEADER")) {
            Some((url, secret)) => (url.to_owned(), "2019-08-01", ("x-identity-header", secret)),
            None => {
                let url = format!("{}/metadata/identity/oauth2/token", context.url("metadata_endpoint", "http")?);
                (url, "2018-02-01", ("metadata", "true"))
            }
        };
    let resource = format!("{manager}/");
    let mut pairs = vec![("api-version", version), ("resource", &*resource)];
    pairs.extend(client.map(|client| ("client_id", client)));
    let advice = "give this machine a managed identity, or set tenant_id, client_id and secret_access_key";
    Ok(Request::metadata(format!("{url}?{}", query(&pairs))).header(header, value).advice(advice))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_assertion_names_the_certificate_of_its_key() {
        let key = include_str!("../../../../../shared/x509/tests/certificates/rsa-pkcs1.key");
        let own = include_str!("../../../../../shared/x509/tests/certificates/rsa.pem");
        let other = include_str!("../../../../../shared/x509/tests/certificates/ca.pem");
        let header = |pem: &[&str], sends_chain| -> Result<Value, CertificateError> {
            let token = assertion(pem.concat().as_bytes(), &json!({}), sends_chain)?;
            Ok(serde_json::from_slice(&URL_SAFE_NO_PAD.decode(token.split('.').next().unwrap()).unwrap()).unwrap())
        };
        // The thumbprint is that of `openssl x509 -fingerprint -sha1`.
        let expected = json!({ "alg": "RS256", "typ": "JWT", "x5t": "6GjatzSHZBqPqqoL276ZPDVzIY4" });
        assert_eq!(header(&[other, key, own], false).unwrap(), expected);
        let chain = [own, other].map(|pem| STANDARD.encode(CertificateDer::from_pem_slice(pem.as_bytes()).unwrap()));
        assert_eq!(header(&[other, key, own], true).unwrap()["x5c"], json!(chain));
        assert!(matches!(header(&[key, other], false), Err(CertificateError::NoCertificate)));
        assert!(matches!(header(&[own], false), Err(CertificateError::NotRsa)));
    }

    #[test]
    fn next_page_may_name_the_default_port() {
        let check =
            |next: &str, expected: bool| assert_eq!(has_same_origin(next, "https://arm.example"), expected, "{next}");
        check("https://arm.example/subscriptions/s?$skiptoken=a", true);
        check("https://arm.example:443/subscriptions/s?$skiptoken=a", true);
        check("https://arm.example:8443/subscriptions", false);
        check("http://arm.example/subscriptions", false);
        check("https://arm.example.test/subscriptions", false);
        check("/subscriptions", false);
    }

    /// The test only inspects the URLs, and sends nothing to them.
    #[test]
    fn clouds_have_their_published_urls() {
        assert_eq!(CLOUDS[0].1, "https://management.azure.com");
        assert!(
            CLOUDS.iter().all(|(_, manager, login)| manager.starts_with("https://") && login.starts_with("https://"))
        );
    }
}

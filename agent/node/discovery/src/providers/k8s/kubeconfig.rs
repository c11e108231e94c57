//! PURE: reads the current context of a kubeconfig file, which is YAML or JSON.

use std::path::PathBuf;

use yaml_rust2::{Yaml, YamlLoader};

/// The cluster and the user of the current context.
pub(super) struct Kubeconfig {
    pub server: String,
    pub ca_certificates: Option<Content>,
    pub is_insecure: bool,
    /// The name to verify in the API server's certificate, if that is not the server's host name.
    pub server_name: Option<String>,
    pub certificate: Option<Content>,
    pub key: Option<Content>,
    pub token: Option<Content>,
    /// Name and password.
    pub user: Option<(String, String)>,
    pub plugin: Option<Plugin>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Content {
    Data(Vec<u8>),
    File(PathBuf),
}

/// A program that prints credentials.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Plugin {
    pub command: String,
    pub arguments: Vec<String>,
    pub environment: Vec<(String, String)>,
    pub api_version: String,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum KubeconfigError {
    #[error("invalid YAML")]
    InvalidYaml(#[from] yaml_rust2::ScanError),
    #[error("the file is empty")]
    Empty,
    #[error("current-context is not set")]
    NoContext,
    #[error("{list} has no entry {name}")]
    MissingEntry { list: &'static str, name: String },
    #[error("auth-provider is not supported: use exec, as current versions of the cloud's tools write it")]
    AuthProvider,
    #[error("the cluster of {context} has no server")]
    NoServer { context: String },
    #[error("{key}")]
    InvalidBase64 { key: String, source: shared_go::base64::Error },
}

pub(super) fn parse(text: &str) -> Result<Kubeconfig, KubeconfigError> {
    let documents = YamlLoader::load_from_str(text)?;
    let config = documents.first().ok_or(KubeconfigError::Empty)?;
    let current =
        config["current-context"].as_str().filter(|name| !name.is_empty()).ok_or(KubeconfigError::NoContext)?;
    let context = &named(config, "contexts", current)?["context"];
    let cluster = &named(config, "clusters", &text_at(context, "cluster"))?["cluster"];
    let none = Yaml::Null;
    let user = match text_at(context, "user").as_str() {
        "" => &none,
        name => &named(config, "users", name)?["user"],
    };
    if !user["auth-provider"].is_badvalue() {
        return Err(KubeconfigError::AuthProvider);
    }
    let server = text_at(cluster, "server").trim_end_matches('/').to_owned();
    if server.is_empty() {
        return Err(KubeconfigError::NoServer { context: current.to_owned() });
    }
    let token = text_at(user, "token");
    let token_file = user["tokenFile"].as_str().map(|path| Content::File(path.into()));
    Ok(Kubeconfig {
        server,
        ca_certificates: content(cluster, "certificate-authority")?,
        is_insecure: cluster["insecure-skip-tls-verify"].as_bool().unwrap_or(false),
        server_name: Some(text_at(cluster, "tls-server-name")).filter(|name| !name.is_empty()),
        certificate: content(user, "client-certificate")?,
        key: content(user, "client-key")?,
        token: token_file.or_else(|| Some(token).filter(|it| !it.is_empty()).map(|it| Content::Data(it.into_bytes()))),
        user: user["username"].as_str().map(|name| (name.to_owned(), text_at(user, "password"))),
        plugin: plugin(&user["exec"]),
    })
}

fn text_at(value: &Yaml, key: &str) -> String {
    value[key].as_str().unwrap_or_default().to_owned()
}

fn list(value: &Yaml) -> &[Yaml] {
    value.as_vec().map_or(&[], Vec::as_slice)
}

fn named<'y>(config: &'y Yaml, key: &'static str, name: &str) -> Result<&'y Yaml, KubeconfigError> {
    let found = list(&config[key]).iter().find(|item| item["name"].as_str() == Some(name));
    found.ok_or_else(|| KubeconfigError::MissingEntry { list: key, name: name.to_owned() })
}

/// Reads a kubeconfig value that is either inline, in base64 under `KEY-data`, or in the file whose path is under
/// `KEY`.
fn content(value: &Yaml, key: &str) -> Result<Option<Content>, KubeconfigError> {
    let name = format!("{key}-data");
    match (value[name.as_str()].as_str(), value[key].as_str()) {
        (Some(data), _) => shared_go::base64::decode(data.as_bytes())
            .map(|data| Some(Content::Data(data)))
            .map_err(|source| KubeconfigError::InvalidBase64 { key: name, source }),
        (None, path) => Ok(path.map(|path| Content::File(path.into()))),
    }
}

fn plugin(exec: &Yaml) -> Option<Plugin> {
    let command = exec["command"].as_str()?.to_owned();
    let arguments = list(&exec["args"]).iter().filter_map(Yaml::as_str).map(str::to_owned).collect();
    let environment = list(&exec["env"]).iter().map(|pair| (text_at(pair, "name"), text_at(pair, "value"))).collect();
    Some(Plugin { command, arguments, environment, api_version: text_at(exec, "apiVersion") })
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONFIG: &str = "
current-context: prod
clusters:
- name: one
  cluster: { server: https://10.0.0.1:6443/, certificate-authority-data: YWJj, tls-server-name: api }
contexts:
- name: prod
  context: { cluster: one, user: ops }
- name: lost
  context: { cluster: two }
users:
- name: ops
  user:
    client-certificate: ops.crt
    exec:
      apiVersion: client.authentication.k8s.io/v1
      command: aws
      args: [eks, get-token]
      env: [{ name: AWS_PROFILE, value: ops }]
";

    #[test]
    fn current_context_names_cluster_and_user() {
        let config = parse(CONFIG).unwrap_or_else(|error| panic!("{error}"));
        assert_eq!((config.server.as_str(), config.is_insecure), ("https://10.0.0.1:6443", false));
        assert_eq!(config.server_name.as_deref(), Some("api"));
        assert_eq!(config.ca_certificates, Some(Content::Data(b"abc".to_vec())));
        assert_eq!(config.certificate, Some(Content::File("ops.crt".into())));
        let plugin = config.plugin.expect("a program");
        assert_eq!(
            (plugin.command.as_str(), plugin.arguments),
            ("aws", vec!["eks".to_owned(), "get-token".to_owned()])
        );
        assert_eq!(plugin.environment, [("AWS_PROFILE".to_owned(), "ops".to_owned())]);
    }

    #[test]
    fn incomplete_files_are_explained() {
        let error = |text: &str| shared_text::error::chain(&parse(text).err().expect("an invalid file"));
        assert_eq!(error(""), "the file is empty");
        assert_eq!(error("a: 1"), "current-context is not set");
        assert_eq!(
            error(&CONFIG.replace("current-context: prod", "current-context: lost")),
            "clusters has no entry two"
        );
        assert!(error("a: [").starts_with("invalid YAML"), "{}", error("a: ["));
        let old = CONFIG.replace("client-certificate: ops.crt", "auth-provider: { name: gcp }");
        assert!(error(&old).starts_with("auth-provider is not supported"));
    }
}

//! Finds the API server and the credentials: from a kubeconfig file as `kubectl` does, or else from the service account
//! of this pod.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use shared_files::pipe::is_file_or_pipe;
use shared_go::addr;
use tokio::io::AsyncReadExt;
use tokio::process::Command;
use tokio::time::timeout;

use super::kubeconfig::{self, Content, Kubeconfig, Plugin};
use crate::providers::context::Context;
use crate::providers::error::{Error, PluginError};
use crate::providers::file;
use crate::providers::http::{Tls, string};

const SERVICE_ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
/// The time limit for a kubeconfig's plugin, which may have to get a token from a cloud.
const PLUGIN_TIME_MAX: Duration = Duration::from_secs(30);
const PLUGIN_BYTES_MAX: u64 = 1 << 20;

pub(super) struct Access {
    pub server: String,
    pub tls: Tls,
    /// The header `authorization`.
    pub authorization: Option<String>,
}

pub(super) async fn find(context: &Context<'_>) -> Result<Access, Error> {
    if let Some(path) = context.written("kubeconfig") {
        return from_file(Path::new(path)).await;
    }
    // Only the first listed file that exists is read, whereas `kubectl` merges them.
    let listed =
        context.get("kubeconfig").unwrap_or_default().split(':').map(Path::new).find(|path| is_file_or_pipe(path));
    let default = context.in_home(".kube/config").filter(|path| path.is_file());
    match listed.or(default.as_deref()) {
        Some(path) => from_file(path).await,
        None => from_pod(context).await,
    }
}

async fn from_pod(context: &Context<'_>) -> Result<Access, Error> {
    let variables = ["KUBERNETES_SERVICE_HOST", "KUBERNETES_SERVICE_PORT"].map(|name| context.variable(name));
    let [Some(host), Some(port)] = variables else {
        return Err(Error::K8sNoConfig);
    };
    let port: u16 = port.parse().map_err(|_| Error::K8sInvalidPort(port.to_owned()))?;
    let folder = Path::new(SERVICE_ACCOUNT);
    let token = file::read(folder.join("token")).await?;
    let ca_certificates = Some(read_pem(&folder.join("ca.crt")).await?);
    Ok(Access {
        server: format!("https://{}", addr::host_port(host, port)),
        tls: Tls { ca_certificates, ..Tls::default() },
        authorization: Some(format!("Bearer {}", token.trim())),
    })
}

async fn from_file(path: &Path) -> Result<Access, Error> {
    let config = kubeconfig::parse(&file::read(path).await?).map_err(|error| Error::invalid_file(path, error))?;
    let folder = path.parent().unwrap_or(Path::new(""));
    let Kubeconfig { server, is_insecure, server_name, .. } = config;
    let ca_certificates = load(config.ca_certificates, folder).await?;
    let mut certificate = load(config.certificate, folder).await?;
    let mut key = load(config.key, folder).await?;
    let mut token = load(config.token, folder).await?.map(|token| String::from_utf8_lossy(&token).trim().to_owned());
    if let Some(plugin) = config.plugin {
        let status =
            run(&plugin, folder).await.map_err(|source| Error::K8sPlugin { kubeconfig: path.to_owned(), source })?;
        token = string(&status, "/token");
        certificate = string(&status, "/clientCertificateData").map(String::into_bytes);
        key = string(&status, "/clientKeyData").map(String::into_bytes);
    }
    let identity = certificate.zip(key).map(|(certificate, key)| [certificate, key].join(&b'\n'));
    let basic = config.user.map(|(user, password)| format!("Basic {}", STANDARD.encode(format!("{user}:{password}"))));
    let authorization = token.map(|token| format!("Bearer {token}")).or(basic);
    Ok(Access { server, tls: Tls { ca_certificates, identity, is_insecure, server_name }, authorization })
}

/// Loads inline content or a file. A path is relative to `folder`, the folder of the kubeconfig file.
async fn load(content: Option<Content>, folder: &Path) -> Result<Option<Vec<u8>>, Error> {
    match content {
        Some(Content::Data(data)) => Ok(Some(data)),
        Some(Content::File(path)) => read_pem(&folder.join(path)).await.map(Some),
        None => Ok(None),
    }
}

async fn read_pem(path: &Path) -> Result<Vec<u8>, Error> {
    let bytes = file::read_bytes(path).await?;
    Ok(shared_text::encoding::decode_lossy(&bytes).text.into_owned().into_bytes())
}

/// Runs the program that gets credentials for a cluster in a cloud, and returns the `status` that it prints.
async fn run(plugin: &Plugin, folder: &Path) -> Result<Value, PluginError> {
    let name = &plugin.command;
    let failed = |source| PluginError::Run { command: name.clone(), source };
    let info = json!({ "apiVersion": plugin.api_version, "kind": "ExecCredential", "spec": { "interactive": false } });
    // As in `kubectl`, a path is relative to the kubeconfig file, and a plain name is searched in `PATH`.
    let mut child = Command::new(if name.contains('/') { folder.join(name) } else { name.into() })
        .args(&plugin.arguments)
        .envs(plugin.environment.iter().map(|(name, value)| (name, value)))
        .env("KUBERNETES_EXEC_INFO", info.to_string())
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .map_err(failed)?;
    let mut output = Vec::new();
    let stdout = child.stdout.take().expect("standard output is piped");
    let mut stdout = stdout.take(PLUGIN_BYTES_MAX);
    let exit = timeout(PLUGIN_TIME_MAX, async {
        stdout.read_to_end(&mut output).await?;
        child.wait().await
    });
    let exit = exit
        .await
        .map_err(|_| PluginError::Timeout { command: name.clone(), limit: PLUGIN_TIME_MAX })?
        .map_err(failed)?;
    if !exit.success() {
        return Err(PluginError::Failed { command: name.clone(), exit });
    }
    let credential: Value = serde_json::from_slice(&output)
        .map_err(|source| PluginError::InvalidOutput { command: name.clone(), source })?;
    Ok(credential["status"].clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn program_of_the_kubeconfig_gets_the_token() {
        let run_shell = async |script: &str| {
            let arguments = vec!["-c".to_owned(), script.to_owned()];
            let environment = vec![("A".to_owned(), "x".to_owned())];
            let plugin = Plugin { command: "sh".to_owned(), arguments, environment, api_version: "v1".to_owned() };
            run(&plugin, Path::new("/nonexistent")).await
        };
        let status = run_shell(r#"echo note >&2; echo "{\"status\":{\"token\":\"$A\"}}""#).await;
        assert_eq!(status.expect("a status"), json!({ "token": "x" }));
        let failed = run_shell("exit 3").await.expect_err("a failure").to_string();
        assert!(failed.contains("sh failed with exit status: 3"), "{failed}");
    }

    #[tokio::test]
    async fn path_of_the_program_is_relative_to_the_kubeconfig() {
        let dir = tempfile::tempdir().expect("a directory");
        std::os::unix::fs::symlink("/bin/sh", dir.path().join("sh")).expect("a link");
        let exec = json!({"command": "./sh", "args": ["-c", r#"echo '{"status":{"token":"t"}}'"#]});
        let config = json!({"current-context": "c", "contexts": [{"name": "c", "context": {"cluster": "k", "user": "u"}}],
            "clusters": [{"name": "k", "cluster": {"server": "https://127.0.0.1:1", "tls-server-name": "api"}}],
            "users": [{"name": "u", "user": {"exec": exec}}]});
        std::fs::write(dir.path().join("config"), config.to_string()).expect("written");
        let access = from_file(&dir.path().join("config")).await.expect("credentials");
        assert_eq!(
            (access.authorization.as_deref(), access.tls.server_name.as_deref()),
            (Some("Bearer t"), Some("api"))
        );
    }
}

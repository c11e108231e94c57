//! Lets the SSH agent sign a text with one of its RSA keys. Messages are those of `draft-ietf-sshm-ssh-agent`.

use std::io;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use md5::{Digest, Md5};
use sha2::Sha256;
use shared_text::format::hex_with_colons;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::time::timeout;

use crate::providers::error::SshAgentError;

const REQUEST_IDENTITIES: u8 = 11;
const IDENTITIES_ANSWER: u8 = 12;
const SIGN_REQUEST: u8 = 13;
const SIGN_RESPONSE: u8 = 14;
/// The flag of a signing request that asks for SHA-256 instead of SHA-1.
const RSA_SHA2_256: u32 = 2;
/// The size limit of a message, as in OpenSSH's agent.
const MESSAGE_BYTES_MAX: usize = 256 << 10;
/// The time limit for the SSH agent. It is long because the agent may ask its user before it signs.
const TIME_MAX: Duration = Duration::from_secs(30);

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Signature {
    /// The MD5 fingerprint of the key, as `aa:bb:…`.
    pub fingerprint: String,
    /// The signature, in base64.
    pub signature: String,
}

/// Has the SSH agent sign `text`. `key_id` is the key's MD5 or SHA-256 fingerprint, with or without the name of the
/// algorithm.
pub(super) async fn sign(socket: &str, key_id: &str, text: &str) -> Result<Signature, SshAgentError> {
    let failed = |source| SshAgentError::Io { socket: socket.to_owned(), source };
    let exchange = async {
        let mut agent = UnixStream::connect(socket).await.map_err(failed)?;
        let answer = ask(&mut agent, &[REQUEST_IDENTITIES]).await.map_err(failed)?;
        let keys = read_keys(&answer).ok_or_else(|| SshAgentError::NoKeys { socket: socket.to_owned() })?;
        let key = keys.into_iter().find(|key| has_fingerprint(key, key_id));
        let key =
            key.ok_or_else(|| SshAgentError::UnknownKey { socket: socket.to_owned(), key_id: key_id.to_owned() })?;
        if take(&mut &*key) != Some(b"ssh-rsa") {
            return Err(SshAgentError::NotRsa { key_id: key_id.to_owned() });
        }
        let mut request = vec![SIGN_REQUEST];
        put(&mut request, &key);
        put(&mut request, text.as_bytes());
        request.extend(RSA_SHA2_256.to_be_bytes());
        let answer = ask(&mut agent, &request).await.map_err(failed)?;
        let signature =
            read_signature(&answer).ok_or_else(|| SshAgentError::NoSignature { socket: socket.to_owned() })?;
        Ok(Signature { fingerprint: md5(&key), signature: STANDARD.encode(signature) })
    };
    timeout(TIME_MAX, exchange)
        .await
        .map_err(|_| SshAgentError::Timeout { socket: socket.to_owned(), limit: TIME_MAX })?
}

async fn ask(agent: &mut UnixStream, message: &[u8]) -> io::Result<Vec<u8>> {
    let mut framed = Vec::new();
    put(&mut framed, message);
    agent.write_all(&framed).await?;
    let length = agent.read_u32().await? as usize;
    if length > MESSAGE_BYTES_MAX {
        return Err(io::Error::other("its answer is too long"));
    }
    let mut answer = vec![0; length];
    agent.read_exact(&mut answer).await?;
    Ok(answer)
}

/// Appends `bytes` as a string of the SSH protocol: a 32-bit length, then the bytes.
fn put(message: &mut Vec<u8>, bytes: &[u8]) {
    message.extend(u32::try_from(bytes.len()).unwrap_or(u32::MAX).to_be_bytes());
    message.extend(bytes);
}

/// Takes a string of the SSH protocol, which has a 32-bit length in front, from the start of `rest`.
fn take<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (length, after) = rest.split_first_chunk()?;
    let (bytes, after) = after.split_at_checked(u32::from_be_bytes(*length) as usize)?;
    *rest = after;
    Some(bytes)
}

fn read_keys(answer: &[u8]) -> Option<Vec<Vec<u8>>> {
    let (&IDENTITIES_ANSWER, rest) = answer.split_first()? else { return None };
    // Skip the count at the start of the list; the keys are read until the message ends.
    let mut rest = rest.get(4..)?;
    let mut keys = Vec::new();
    while let Some(key) = take(&mut rest) {
        keys.push(key.to_vec());
        let _comment = take(&mut rest)?;
    }
    Some(keys)
}

fn read_signature(answer: &[u8]) -> Option<Vec<u8>> {
    let (&SIGN_RESPONSE, mut rest) = answer.split_first()? else { return None };
    let mut signature = take(&mut rest)?;
    if take(&mut signature)? != b"rsa-sha2-256" {
        return None;
    }
    take(&mut signature).map(<[u8]>::to_vec)
}

fn md5(key: &[u8]) -> String {
    hex_with_colons(&Md5::digest(key))
}

fn has_fingerprint(key: &[u8], id: &str) -> bool {
    let sha256 = STANDARD_NO_PAD.encode(Sha256::digest(key));
    id.strip_prefix("SHA256:").unwrap_or(id).trim_end_matches('=') == sha256
        || id.strip_prefix("MD5:").unwrap_or(id).eq_ignore_ascii_case(&md5(key))
}

#[cfg(test)]
pub(super) mod tests {
    use tokio::net::UnixListener;

    use super::*;

    fn key(kind: &[u8]) -> Vec<u8> {
        let mut key = Vec::new();
        put(&mut key, kind);
        put(&mut key, b"numbers");
        key
    }

    /// Plays an SSH agent with an RSA key and an Ed25519 key. Its "signature" is the text itself.
    async fn serve(listener: UnixListener) {
        while let Ok((mut client, _)) = listener.accept().await {
            while let Ok(length) = client.read_u32().await {
                let mut message = vec![0; length as usize];
                client.read_exact(&mut message).await.expect("a whole message");
                let mut answer = Vec::new();
                if message[0] == REQUEST_IDENTITIES {
                    answer.extend([IDENTITIES_ANSWER, 0, 0, 0, 2]);
                    for kind in [&b"ssh-ed25519"[..], b"ssh-rsa"] {
                        put(&mut answer, &key(kind));
                        put(&mut answer, b"comment");
                    }
                } else {
                    let mut rest = &message[1..];
                    assert_eq!(take(&mut rest), Some(&*key(b"ssh-rsa")));
                    let mut signature = Vec::new();
                    put(&mut signature, b"rsa-sha2-256");
                    put(&mut signature, take(&mut rest).expect("a text"));
                    answer.push(SIGN_RESPONSE);
                    put(&mut answer, &signature);
                }
                let mut framed = Vec::new();
                put(&mut framed, &answer);
                client.write_all(&framed).await.expect("sent");
            }
        }
    }

    #[tokio::test]
    async fn agent_signs_with_the_key_that_has_the_fingerprint() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("agent");
        let listener = UnixListener::bind(&path).expect("a socket");
        let socket = path.to_string_lossy().into_owned();
        let sign = async |id: String| sign(&socket, &id, "date: now").await;
        let checks = async {
            let rsa = key(b"ssh-rsa");
            let expected = Signature { fingerprint: md5(&rsa), signature: STANDARD.encode("date: now") };
            assert_eq!(sign(md5(&rsa)).await.expect("a signature"), expected);
            let sha256 = format!("SHA256:{}", STANDARD_NO_PAD.encode(Sha256::digest(&rsa)));
            assert!(sign(sha256).await.is_ok());
            let error = sign(md5(&key(b"ssh-ed25519"))).await.expect_err("not RSA").to_string();
            assert!(error.contains("is not an RSA key"), "{error}");
            let error = sign("aa:bb".to_owned()).await.expect_err("unknown").to_string();
            assert!(error.contains("has no key aa:bb: add it with ssh-add"), "{error}");
        };
        tokio::select! {
            () = checks => {}
            () = serve(listener) => {}
        }
    }
}

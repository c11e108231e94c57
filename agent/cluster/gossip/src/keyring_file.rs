//! The file with a pool's encryption keys: a JSON list of base64 strings, the primary key first, as in Consul.
//!
//! The agent opens it before the pool starts. `keys` writes it when the keys change.

use std::io;
use std::path::{Path, PathBuf};

use agent_runtime::atomic_file;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::keyring::Key;

/// Why the keyring file could not be read or written. The file and the keys in use are unchanged.
#[derive(Debug, thiserror::Error)]
pub enum KeyringError {
    #[error("read keyring {path}")]
    Read { path: PathBuf, source: io::Error },
    #[error("write keyring {path}")]
    Write { path: PathBuf, source: io::Error },
    #[error("cannot use keyring {path}: {reason}; restore the file, or remove it and start with -encrypt")]
    Damaged { path: PathBuf, reason: ContentError },
}

/// Why the content of the file is no keyring.
#[derive(Debug, thiserror::Error)]
pub enum ContentError {
    #[error(transparent)]
    Encoding(#[from] shared_text::encoding::Error),
    #[error("it is not a JSON list of base64 keys with 16, 24 or 32 bytes")]
    NotKeys,
}

/// Reads the keys. Without a file, `given` is written to a new one. With a file, `given` is ignored, because the keys
/// may have been changed since.
pub fn open(path: &Path, given: Option<Key>) -> Result<Vec<Key>, KeyringError> {
    match std::fs::read(path) {
        Ok(bytes) => from_json(&bytes).map_err(|reason| KeyringError::Damaged { path: path.to_path_buf(), reason }),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            let keys: Vec<Key> = given.into_iter().collect();
            if !keys.is_empty() {
                save(path, &keys)?;
            }
            Ok(keys)
        }
        Err(source) => Err(KeyringError::Read { path: path.to_path_buf(), source }),
    }
}

/// Replaces the file atomically. Only its owner can read it.
pub fn save(path: &Path, keys: &[Key]) -> Result<(), KeyringError> {
    let write = || -> io::Result<()> {
        std::fs::create_dir_all(path.parent().unwrap_or(Path::new(".")))?;
        atomic_file::replace(path, to_json(keys).as_bytes())
    };
    write().map_err(|source| KeyringError::Write { path: path.to_path_buf(), source })
}

pub(super) fn to_text(key: &Key) -> String {
    STANDARD.encode(key.as_bytes())
}

fn to_json(keys: &[Key]) -> String {
    serde_json::json!(keys.iter().map(to_text).collect::<Vec<_>>()).to_string()
}

/// Parses the file. As in Consul, it may have a key twice, and more keys than can be installed here.
fn from_json(bytes: &[u8]) -> Result<Vec<Key>, ContentError> {
    let text = shared_text::encoding::decode(bytes)?;
    let texts: Vec<String> = serde_json::from_str(&text).map_err(|_| ContentError::NotKeys)?;
    let mut keys = Vec::new();
    for text in &texts {
        let key = from_text(text).ok_or(ContentError::NotKeys)?;
        if !keys.contains(&key) {
            keys.push(key);
        }
    }
    if keys.is_empty() { Err(ContentError::NotKeys) } else { Ok(keys) }
}

fn from_text(text: &str) -> Option<Key> {
    Key::new(&shared_go::base64::decode(text.as_bytes()).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_files_of_consul_are_read() {
        let read = |json: &str| from_json(json.as_bytes()).expect("a keyring");
        let keys = read(r#"["OurOwnGossipKeyForTest==\n", "OurOwnGossipKeyForTesg=="]"#);
        assert_eq!(to_json(&keys), r#"["OurOwnGossipKeyForTesg=="]"#);
        let many: Vec<Key> = (0..20).map(|byte| Key::new(&[byte; 16]).expect("a key's size")).collect();
        assert_eq!(read(&to_json(&many)), many);
    }

    #[test]
    fn given_key_is_written_once_and_then_the_file_counts() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("serf/local.keyring");
        let key = |byte| Key::new(&[byte; 16]).expect("a key's size");
        assert_eq!(open(&path, None).expect("no file, no key"), []);
        assert_eq!(open(&path, Some(key(1))).expect("a new file"), [key(1)]);
        assert_eq!(open(&path, Some(key(2))).expect("the same file"), [key(1)]);
        save(&path, &[key(3), key(1)]).expect("a changed ring");
        assert_eq!(open(&path, None).expect("the changed ring"), [key(3), key(1)]);
        std::fs::write(&path, format!("\u{feff}{}\r\n", to_json(&[key(4)]))).expect("an edited file");
        assert_eq!(open(&path, None).expect("the edited ring"), [key(4)]);
        for damage in ["", "[]", "[\"AAAA\"]", "{}", "[\0"] {
            std::fs::write(&path, damage).expect("a damaged file");
            assert!(matches!(open(&path, Some(key(1))), Err(KeyringError::Damaged { .. })), "{damage}");
        }
    }
}

//! The file that remembers, for each cluster, whether its members may get the token and a login by ssh.
//!
//! It is not `console.toml`, which is the operator's to write, and which most clusters have no entry in.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use console_ui::messages::consent::{Answer, Store};
use serde::{Deserialize, Serialize};
use shared_api::address;
use shared_client::Settings;
use shared_files::input::{SETTINGS_BYTES_MAX, read_text};
use shared_files::{Access, IfExists};

/// The most entries of the file. The oldest answer is forgotten first, and its question is then asked again.
const ENTRIES_MAX: usize = 500;

#[derive(Debug, Serialize, Deserialize)]
struct Entry {
    context: Option<String>,
    addresses: Vec<String>,
    datacenter: String,
    #[serde(flatten)]
    answer: Answer,
}

impl Entry {
    fn is_in(&self, store: &Store) -> bool {
        self.context == store.context && self.addresses == store.addresses
    }
}

/// The place of a cluster's answers. A context that gets other addresses is another cluster.
pub fn store(file: PathBuf, context: Option<String>, agents: &[Settings]) -> Store {
    let without_user = |agent: &Settings| {
        let gateway = address::gateway(&agent.address);
        let user = address::parts(gateway).user;
        user.map_or(gateway.to_owned(), |user| gateway.replacen(&format!("{user}@"), "", 1))
    };
    Store { file, context, addresses: agents.iter().map(without_user).collect() }
}

/// The answers by datacenter. An unreadable file has none, and saving the next answer reports its fault.
pub fn load(store: &Store) -> BTreeMap<String, Answer> {
    let entries = read(&store.file).unwrap_or_default();
    entries.into_iter().filter(|entry| entry.is_in(store)).map(|entry| (entry.datacenter, entry.answer)).collect()
}

pub(crate) fn save(store: &Store, datacenter: String, answer: Answer) -> io::Result<()> {
    let mut entries = read(&store.file)?;
    entries.retain(|entry| !(entry.is_in(store) && entry.datacenter == datacenter));
    entries.push(Entry { context: store.context.clone(), addresses: store.addresses.clone(), datacenter, answer });
    entries.drain(..entries.len().saturating_sub(ENTRIES_MAX));
    let mut text = serde_json::to_vec_pretty(&entries)?;
    // An answer lists the members, so a few large clusters can fill the file.
    while text.len() as u64 > SETTINGS_BYTES_MAX {
        entries.remove(0);
        text = serde_json::to_vec_pretty(&entries)?;
    }
    if let Some(directory) = store.file.parent() {
        shared_files::create_directories(directory, Access::Owner)?;
    }
    // Other consoles may read the file meanwhile.
    let unfinished = store.file.with_extension(std::process::id().to_string());
    shared_files::write(&unfinished, Access::Owner, IfExists::Replace, text)?;
    std::fs::rename(unfinished, &store.file)
}

fn read(file: &Path) -> io::Result<Vec<Entry>> {
    match read_text(file, SETTINGS_BYTES_MAX) {
        Ok(text) => Ok(serde_json::from_str(&text)?),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_counts_only_for_its_context_addresses_and_datacenter() {
        let directory = shared_files::temporary_directory("consent-").expect("a directory");
        let file = directory.path().join("state/consent.json");
        let at = |context: Option<&str>, address: &str| {
            store(file.clone(), context.map(str::to_owned), &[Settings::default().at(address)])
        };
        let prod = at(Some("prod"), "https://me:secret@a:8501");
        let answer = |is_given| Answer { trust_members: Some(is_given), ..Answer::default() };
        for (datacenter, is_given) in [("fra", false), ("sin", false), ("fra", true)] {
            save(&prod, datacenter.to_owned(), answer(is_given)).expect("it is saved");
        }
        assert_eq!(load(&prod), [("fra".to_owned(), answer(true)), ("sin".to_owned(), answer(false))].into());
        assert!(load(&at(None, "https://a:8501")).is_empty());
        assert!(load(&at(Some("prod"), "https://b:8501")).is_empty());
        assert!(!std::fs::read_to_string(&file).expect("a file").contains("secret"));

        std::fs::write(&file, "[{").expect("it is written");
        assert!(load(&prod).is_empty());
        assert!(save(&prod, "fra".to_owned(), answer(true)).is_err(), "other clusters' refusals would be lost");
    }
}

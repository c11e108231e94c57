//! The agreement to form a cluster of exactly these servers. It is durable, so that a server that restarts does not
//! form another cluster. `initialize` makes it; a server without a log grants votes only to those it agreed with.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use agent_runtime::atomic_file;
use parking_lot::Mutex;

use super::plan::Founders;
use crate::types::ServerId;

/// The file of the agreement. The name must stay, or existing servers would lose their agreements.
pub(crate) const NAME: &str = "promise.json";
/// The size limit of the file: far more than the servers of a cluster take.
const BYTES_MAX: u64 = 64 << 10;

/// The set of servers with which this one has agreed to form a cluster. Clones share one agreement.
#[derive(Clone)]
pub(crate) struct Agreement {
    /// `raft/` under the data directory; none with `-dev`.
    dir: Option<PathBuf>,
    founders: Arc<Mutex<Option<Founders>>>,
}

impl Agreement {
    pub(crate) fn open(dir: Option<&Path>) -> io::Result<Self> {
        let founders = match dir {
            Some(dir) => read(dir)?,
            None => None,
        };
        Ok(Self { dir: dir.map(Path::to_owned), founders: Arc::new(Mutex::new(founders)) })
    }

    pub(crate) fn founders(&self) -> Option<Founders> {
        self.founders.lock().clone()
    }

    pub(crate) fn includes(&self, id: ServerId) -> bool {
        self.founders().is_some_and(|founders| founders.contains_key(&uuid::Uuid::from_u128(id.0)))
    }

    /// Replaces the agreement; it is on disk when this returns. Blocks.
    pub(crate) fn set(&self, new: &Founders) -> io::Result<()> {
        let mut founders = self.founders.lock();
        if founders.as_ref() == Some(new) {
            return Ok(());
        }
        if let Some(dir) = &self.dir {
            atomic_file::replace(&dir.join(NAME), &serde_json::to_vec_pretty(new)?)?;
        }
        *founders = Some(new.clone());
        Ok(())
    }

    /// The path of the agreement's file, for messages.
    pub(crate) fn place(&self) -> String {
        self.dir.as_ref().map_or_else(|| "memory".to_owned(), |dir| dir.join(NAME).display().to_string())
    }
}

fn read(dir: &Path) -> io::Result<Option<Founders>> {
    let file = match File::open(dir.join(NAME)) {
        Ok(file) => file,
        Err(missing) if missing.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let mut text = String::new();
    file.take(BYTES_MAX).read_to_string(&mut text)?;
    let invalid = |error| io::Error::new(io::ErrorKind::InvalidData, format!("{}: {error}", dir.join(NAME).display()));
    serde_json::from_str(&text).map(Some).map_err(invalid)
}

#[cfg(test)]
mod tests {
    use super::super::plan::Founder;
    use super::*;

    #[test]
    fn an_agreement_outlives_the_process_and_an_invalid_file_is_named() {
        let dir = tempfile::tempdir().expect("a directory");
        let agreement = Agreement::open(Some(dir.path())).expect("opens");
        assert_eq!(agreement.founders(), None);
        let founder = Founder { name: "one".to_owned(), address: "10.0.0.1:8300".to_owned() };
        let founders = Founders::from([(uuid::Uuid::from_u128(1), founder)]);
        agreement.set(&founders).expect("written");
        let reopened = Agreement::open(Some(dir.path())).expect("opens");
        assert_eq!(reopened.founders(), Some(founders));
        assert!(reopened.includes(ServerId(1)) && !reopened.includes(ServerId(2)));
        std::fs::write(dir.path().join(NAME), "{").expect("written");
        assert!(Agreement::open(Some(dir.path())).is_err_and(|error| error.to_string().contains(NAME)));
    }
}

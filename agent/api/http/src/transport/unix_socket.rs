//! Unix sockets for the HTTP API, with a configured owner and mode.
//!
//! An existing file at the path is replaced, unless it is a socket in use or has contents.
//! Consul: replaces those too.

use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};

use agent_config::UnixSockets;
use agent_runtime::sockets;
use nix::unistd::{Group, User};
use rustix::io::Errno;
use shared_go::os::error_text;
use socket2::{Domain, SockAddr, Socket, Type};
use tokio::net::{TcpStream, UnixListener};

const BACKLOG: i32 = 4_096;

/// Owner and mode of a socket's file. None: as the process creates it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Permissions {
    user: Option<u32>,
    group: Option<u32>,
    mode: Option<u32>,
}

/// An invalid owner or mode of a socket. The texts are Consul's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PermissionsError {
    #[error("failed to look up user {0}: user: unknown user {0}")]
    User(String),
    #[error("invalid group specified: {0}")]
    Group(String),
    #[error("invalid mode specified: {0}")]
    Mode(String),
}

#[derive(Debug, thiserror::Error)]
pub enum BindError {
    #[error("bind: {}", error_text(.0))]
    Bind(#[from] io::Error),
    #[error("the path is a file with contents, or a device: remove it, or choose another path")]
    Occupied,
    #[error("remove the old file: {}", error_text(.0))]
    Remove(io::Error),
    #[error("set the owner and mode of unix_sockets: {}", error_text(.0))]
    Permissions(io::Error),
}

impl Permissions {
    /// Resolves the configured user and group to their IDs, and parses the mode.
    pub fn resolve(configured: &UnixSockets) -> Result<Self, PermissionsError> {
        let UnixSockets { user, group, mode } = configured;
        let id = |text: &str, find: &dyn Fn(&str) -> Option<u32>, refused: fn(String) -> PermissionsError| match text {
            "" => Ok(None),
            text => text.parse().ok().or_else(|| find(text)).map(Some).ok_or_else(|| refused(text.to_owned())),
        };
        let find_user = |name: &str| User::from_name(name).ok().flatten().map(|user| user.uid.as_raw());
        let find_group = |name: &str| Group::from_name(name).ok().flatten().map(|group| group.gid.as_raw());
        let octal = |text: &str| u32::from_str_radix(text, 8).ok().filter(|mode| *mode <= 0o7777);
        Ok(Self {
            user: id(user, &find_user, PermissionsError::User)?,
            group: id(group, &find_group, PermissionsError::Group)?,
            mode: match mode.as_str() {
                "" => None,
                text => Some(octal(text).ok_or_else(|| PermissionsError::Mode(text.to_owned()))?),
            },
        })
    }

    fn apply(self, path: &Path) -> io::Result<()> {
        if self.user.is_some() || self.group.is_some() {
            chown(path, self.user, self.group)?;
        }
        match self.mode {
            Some(mode) => std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode)),
            None => Ok(()),
        }
    }
}

/// A listening socket. Its file is removed when it is dropped.
#[derive(Debug)]
pub struct UnixSocket {
    listener: UnixListener,
    path: PathBuf,
    /// The inode of the socket's file, which shows whether another agent has replaced the file.
    inode: u64,
}

impl UnixSocket {
    /// Creates the socket. Nobody can connect before the file has its owner and mode.
    pub fn bind(path: &Path, permissions: Permissions) -> Result<Self, BindError> {
        remove_unused(path)?;
        let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
        socket.set_nonblocking(true)?;
        socket.bind(&SockAddr::unix(path)?)?;
        permissions.apply(path).map_err(BindError::Permissions)?;
        socket.listen(BACKLOG)?;
        let listener = UnixListener::from_std(OwnedFd::from(socket).into())?;
        Ok(Self { listener, path: path.to_owned(), inode: std::fs::symlink_metadata(path)?.ino() })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the next connection. It has the type of a TCP connection, so that one server serves both: reading,
    /// writing and waiting are the same system calls.
    pub async fn accept(&self) -> TcpStream {
        loop {
            let accepted = self.listener.accept().await.and_then(|(stream, _)| {
                let stream = OwnedFd::from(stream.into_std()?);
                TcpStream::from_std(stream.into())
            });
            match accepted {
                Ok(stream) => return stream,
                Err(error) => sockets::pause_after_failed_accept(&self.path.to_string_lossy(), &error).await,
            }
        }
    }
}

impl Drop for UnixSocket {
    fn drop(&mut self) {
        if std::fs::symlink_metadata(&self.path).is_ok_and(|file| file.ino() == self.inode) {
            // The next start replaces the file if this fails.
            let _ = std::fs::remove_file(&self.path);
        }
    }
}

/// Removes what is at the socket's path if nothing is lost by that: an unused socket or link, an empty file, or an
/// empty directory, which container runtimes create for a missing mount.
fn remove_unused(path: &Path) -> Result<(), BindError> {
    let Ok(file) = std::fs::symlink_metadata(path) else { return Ok(()) };
    let is_socket_or_link = file.file_type().is_socket() || file.is_symlink();
    let is_empty_file = file.is_file() && file.len() == 0;
    if is_socket_or_link {
        let client = Socket::new(Domain::UNIX, Type::STREAM, None)?;
        client.set_nonblocking(true)?;
        if proves_use(client.connect(&SockAddr::unix(path)?)) {
            return Err(BindError::Bind(Errno::ADDRINUSE.into()));
        }
    } else if !is_empty_file && !file.is_dir() {
        return Err(BindError::Occupied);
    }
    tracing::warn!(target: "agent", path = %path.display(), "Replacing socket");
    let removed = if file.is_dir() { std::fs::remove_dir(path) } else { std::fs::remove_file(path) };
    removed.map_err(BindError::Remove)
}

/// Whether the result of connecting proves that a process listens on a socket. A full backlog and a socket of another
/// type prove it too; a denied connection proves nothing.
fn proves_use(connected: io::Result<()>) -> bool {
    let Err(error) = connected else { return true };
    matches!(Errno::from_io_error(&error), Some(Errno::AGAIN | Errno::INPROGRESS | Errno::PROTOTYPE))
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::UnixStream;

    use super::*;

    fn resolve(user: &str, group: &str, mode: &str) -> Result<Permissions, String> {
        let [user, group, mode] = [user, group, mode].map(str::to_owned);
        Permissions::resolve(&UnixSockets { user, group, mode }).map_err(|error| error.to_string())
    }

    #[test]
    fn owners_are_names_or_ids_and_modes_are_octal() {
        assert_eq!(resolve("", "", ""), Ok(Permissions::default()));
        assert_eq!(resolve("root", "0", "0660"), Ok(Permissions { user: Some(0), group: Some(0), mode: Some(0o660) }));
        assert_eq!(resolve("", "no such", ""), Err("invalid group specified: no such".to_owned()));
        assert_eq!(resolve("", "", "9z"), Err("invalid mode specified: 9z".to_owned()));
        assert_eq!(resolve("", "", "77777"), Err("invalid mode specified: 77777".to_owned()));
        assert!(resolve("no such", "", "").is_err());
    }

    #[tokio::test]
    async fn only_an_unused_socket_or_an_empty_file_is_replaced() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("http.sock");
        let bind = || UnixSocket::bind(&path, Permissions { mode: Some(0o640), ..Permissions::default() });
        let first = bind().expect("a free path");
        assert_eq!(std::fs::metadata(&path).expect("the socket").mode() & 0o7777, 0o640);
        assert_eq!(bind().expect_err("in use").to_string(), "bind: address already in use");
        // The refused second listener has connected once, to find out whether the socket is in use.
        drop(first.accept().await);
        let (client, mut accepted) = tokio::join!(UnixStream::connect(&path), first.accept());
        client.expect("connected").write_all(b"hello").await.expect("sent");
        let mut received = String::new();
        accepted.read_to_string(&mut received).await.expect("received");
        assert_eq!(received, "hello");
        drop(first);
        assert!(!path.exists(), "the file is still there");
        // A killed agent leaves its file.
        drop(std::os::unix::net::UnixListener::bind(&path).expect("a free path"));
        drop(bind().expect("replaced"));
        std::fs::write(&path, "").expect("a file");
        drop(bind().expect("an empty file is replaced"));
        std::fs::create_dir(&path).expect("a directory");
        drop(bind().expect("an empty directory is replaced"));
        std::os::unix::fs::symlink("nowhere", &path).expect("a link");
        drop(bind().expect("a link is replaced"));
        std::fs::write(&path, "data").expect("a file");
        assert!(matches!(bind(), Err(BindError::Occupied)));
        assert_eq!(std::fs::read(&path).expect("the file"), b"data");
    }

    #[test]
    fn the_socket_of_another_user_is_not_known_to_be_in_use() {
        let proves = |errno: Errno| proves_use(Err(errno.into()));
        assert_eq!([Errno::ACCESS, Errno::CONNREFUSED, Errno::AGAIN].map(proves), [false, false, true]);
    }
}

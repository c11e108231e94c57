//! Reads configuration files and directories. Only this file and `stamps` touch the file system.
//!
//! `load` parses the texts.

use std::io::ErrorKind;
use std::path::Path;

use shared_files::{input, memory, pipe};
use shared_go::os;
use shared_text::encoding;

use super::convert::Format;
use super::document::Document;

/// The size limit of a configuration file. It is far above any real configuration, and refuses files that were named by
/// mistake.
const FILE_BYTES_MAX: u64 = 16 * 1024 * 1024;
const WANTED: &str = "must be .hcl or .json, or config format must be set";
/// The directory for certificates beside the configuration. The command `secure init` makes it.
pub const CERTIFICATES_DIR: &str = "tls";
/// The configuration file that the command `secure init` makes.
pub const SECURE_FILE: &str = "secure.hcl";
/// The configuration file that overrides [`SECURE_FILE`] while a running cluster is secured.
pub const TRANSITION_FILE: &str = "transition.hcl";

#[derive(Debug, Default)]
pub(super) struct Files {
    pub documents: Vec<Document>,
    /// A message for each file that was skipped.
    pub skipped: Vec<String>,
    /// A message for each file in which bytes were replaced.
    pub repaired: Vec<String>,
    /// A message for each file that could not be read.
    pub errors: Vec<String>,
}

/// Reads files, and the files of directories sorted by name. `format` overrides the extensions.
pub(super) fn read(paths: &[String], format: Option<Format>) -> Files {
    let mut files = Files::default();
    for path in paths {
        match std::fs::metadata(path) {
            Err(error) => files.errors.push(open_error(path, &error)),
            Ok(metadata) if metadata.is_dir() => read_directory(path, format, &mut files),
            Ok(_) => read_named(Path::new(path), format, &mut files),
        }
    }
    files
}

/// Returns Consul's error text for a file that cannot be opened.
fn open_error(path: &str, error: &std::io::Error) -> String {
    format!("config: Open failed on {path}. open {path}: {}", os::error_text(error))
}

fn read_directory(path: &str, format: Option<Format>, files: &mut Files) {
    let entries = match std::fs::read_dir(path).and_then(Iterator::collect::<Result<Vec<_>, _>>) {
        Ok(entries) => entries,
        Err(error) => {
            return files.errors.push(format!("config: Readdir failed on {path}. {}", os::error_text(&error)));
        }
    };
    let mut names: Vec<_> = entries.iter().map(std::fs::DirEntry::file_name).collect();
    names.sort();
    for name in names {
        let entry = Path::new(path).join(&name);
        let inner = entry.to_string_lossy();
        match std::fs::metadata(&entry) {
            Ok(metadata) if metadata.is_file() => read_entry(&entry, format, files),
            // Do not read a special file such as a pipe. Consul would, which can block the start forever.
            Ok(metadata) if !metadata.is_dir() && format_of_target(&entry).is_some() => {
                files
                    .errors
                    .push(format!("config: {inner} is not a regular file: move it, and name it by -config-file"));
            }
            // Kubernetes keeps versions of mounted files in hidden directories.
            Ok(_) if name.as_encoded_bytes().starts_with(b".") => {}
            Ok(metadata) if metadata.is_dir() && name == CERTIFICATES_DIR => {}
            Ok(metadata) if metadata.is_dir() => {
                files.skipped.push(format!("skipping directory {inner}, only files of {path} itself are read"));
            }
            Ok(_) => files.skipped.push(format!("skipping {inner}, it is not a regular file")),
            Err(error) if error.kind() != ErrorKind::NotFound || entry.is_symlink() => {
                files.errors.push(open_error(&inner, &error));
            }
            // The entry was removed after the directory was listed.
            Err(_) => {}
        }
    }
}

fn format_of_name(path: &Path) -> Option<Format> {
    match path.to_string_lossy().rsplit_once('.')?.1 {
        "json" => Some(Format::Json),
        "hcl" => Some(Format::Hcl),
        _ => None,
    }
}

/// Returns the format that a file's extension implies, after following symbolic links.
fn format_of_target(path: &Path) -> Option<Format> {
    format_of_name(&std::fs::canonicalize(path).unwrap_or_else(|_| path.into()))
}

/// Returns the format of a pipe, whose name has no extension. HCL cannot begin with a brace.
fn format_of_contents(bytes: &[u8]) -> Format {
    if encoding::decode_lossy(bytes).text.trim_start().starts_with('{') { Format::Json } else { Format::Hcl }
}

/// Reads a file that was named explicitly. An unknown extension is an error and not a reason to skip it, since the file
/// may be the one that turns ACLs on.
fn read_named(path: &Path, format: Option<Format>, files: &mut Files) {
    match format.or_else(|| format_of_name(path)).or_else(|| format_of_target(path)) {
        Some(format) => read_file(path, format, files),
        None if pipe::is_pipe(path) => match read_bytes(path) {
            Ok(bytes) => add_document(path, &bytes, format_of_contents(&bytes), files),
            Err(error) => refuse(path, &error, files),
        },
        None => files.errors.push(format!("file {} has unknown extension; {WANTED}", path.display())),
    }
}

/// Reads a file that was found in a directory. Consul: for a symbolic link, the extension of the target counts.
fn read_entry(path: &Path, format: Option<Format>, files: &mut Files) {
    if let Some(format) = format.or_else(|| format_of_target(path)) {
        return read_file(path, format, files);
    }
    let link = std::fs::read_link(path).map_or(String::new(), |to| format!(", a link to {}", to.display()));
    files.skipped.push(format!("skipping file {}{link}, extension {WANTED}", path.display()));
}

fn read_file(path: &Path, format: Format, files: &mut Files) {
    match read_bytes(path) {
        Ok(bytes) => add_document(path, &bytes, format, files),
        Err(error) => refuse(path, &error, files),
    }
}

fn refuse(path: &Path, error: &ReadError, files: &mut Files) {
    files.errors.push(format!("config: failed to read {}: {error}", path.display()));
}

fn add_document(path: &Path, bytes: &[u8], format: Format, files: &mut Files) {
    let name = path.display().to_string();
    match decode(bytes, format) {
        Ok((text, malformed)) => {
            files
                .repaired
                .extend(malformed.map(|error| format!("{name} is read with U+FFFD for invalid bytes: {error}")));
            files.documents.push(Document { name, format, text });
        }
        Err(error) => refuse(path, &error, files),
    }
}

/// Returns the text, and the error of malformed bytes that were replaced. Consul: they are accepted only in JSON.
fn decode(bytes: &[u8], format: Format) -> Result<(String, Option<encoding::Error>), ReadError> {
    let encoding::Lossy { text, error } = encoding::decode_lossy(bytes);
    if let Some(error) = error.filter(|_| format != Format::Json) {
        return Err(ReadError::Encoding(error));
    }
    memory::require_for_tree(text.as_bytes()).map_err(ReadError::Memory)?;
    Ok((text.into_owned(), error))
}

#[derive(Debug, thiserror::Error)]
enum ReadError {
    #[error("{}", os::error_text(.0))]
    Io(std::io::Error),
    #[error("file has {size} bytes, limit is {FILE_BYTES_MAX}")]
    TooLarge { size: u64 },
    #[error("the pipe is empty: check the command that writes to it")]
    EmptyPipe,
    #[error(transparent)]
    Memory(std::io::Error),
    #[error(transparent)]
    Encoding(encoding::Error),
}

fn read_bytes(path: &Path) -> Result<Vec<u8>, ReadError> {
    let size = std::fs::metadata(path).map_err(ReadError::Io)?.len();
    if size > FILE_BYTES_MAX {
        return Err(ReadError::TooLarge { size });
    }
    let bytes = input::read_settings(path, FILE_BYTES_MAX).map_err(ReadError::Io)?;
    // The writer has probably failed, and its settings may be those that turn ACLs on.
    if bytes.is_empty() && pipe::is_pipe(path) { Err(ReadError::EmptyPipe) } else { Ok(bytes) }
}

pub(super) fn is_other_than_directory(path: &Path) -> bool {
    std::fs::metadata(path).is_ok_and(|metadata| !metadata.is_dir())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_of_a_directory_are_read_sorted_by_name() {
        let dir = tempfile::tempdir().expect("a directory");
        for name in ["b.json", "a.hcl", "c.txt", "B.json", "MAIN.JSON"] {
            std::fs::write(dir.path().join(name), name).expect("written");
        }
        std::fs::create_dir(dir.path().join("sub.json")).expect("made");
        std::fs::create_dir(dir.path().join("..data")).expect("made");
        std::fs::create_dir(dir.path().join("tls")).expect("made");
        std::os::unix::fs::symlink("a.hcl", dir.path().join("z.conf")).expect("linked");
        std::os::unix::fs::symlink("c.txt", dir.path().join("z.json")).expect("linked");
        let root = dir.path().to_string_lossy().into_owned();
        let files = read(&[root.clone(), format!("{root}/nope")], None);
        let texts: Vec<_> = files.documents.iter().map(|document| document.text.as_str()).collect();
        assert_eq!(texts, ["B.json", "a.hcl", "b.json", "a.hcl"]);
        let wanted = "extension must be .hcl or .json, or config format must be set";
        assert_eq!(
            files.skipped,
            [
                format!("skipping file {root}/MAIN.JSON, {wanted}"),
                format!("skipping file {root}/c.txt, {wanted}"),
                format!("skipping directory {root}/sub.json, only files of {root} itself are read"),
                format!("skipping file {root}/z.json, a link to c.txt, {wanted}"),
            ]
        );
        assert_eq!(
            files.errors,
            [format!("config: Open failed on {root}/nope. open {root}/nope: no such file or directory")]
        );
    }

    #[test]
    fn malformed_bytes_are_replaced_in_json_and_refused_in_hcl() {
        let dir = tempfile::tempdir().expect("a directory");
        let cases: [(&str, &[u8], Option<&str>, usize); 4] = [
            ("a.json", b"caf\xe9", Some("caf\u{fffd}"), 1),
            ("a.hcl", b"caf\xe9", None, 1),
            ("a.json", b"\xff\xfe\xe9\0", Some("é"), 0),
            ("a.hcl", b"\xff\xfe\xe9\0", Some("é"), 0),
        ];
        for (name, content, text, message_count) in cases {
            let path = dir.path().join(name);
            std::fs::write(&path, content).expect("written");
            let files = read(&[path.display().to_string()], None);
            assert_eq!(files.documents.first().map(|it| it.text.as_str()), text, "{name}");
            let messages = if text.is_some() { files.repaired } else { files.errors };
            assert_eq!(messages.len(), message_count, "{name}");
            assert!(messages.iter().all(|it| it.contains(name) && it.ends_with("save it as UTF-8")), "{messages:?}");
        }
    }

    #[test]
    fn a_pipe_has_the_format_of_its_contents_also_at_a_reload() {
        use std::io::Write;
        use std::os::fd::AsRawFd;

        let pipes = [(" {\"a\": 1}", Format::Json), ("a = {}", Format::Hcl)].map(|(text, format)| {
            let (reader, mut writer) = std::io::pipe().expect("a pipe");
            writer.write_all(text.as_bytes()).expect("written");
            (reader, text, format)
        });
        for (reader, text, format) in pipes.iter().chain(&pipes) {
            let files = read(&[format!("/dev/fd/{}", reader.as_raw_fd())], None);
            assert_eq!(files.documents.first().map(|it| (&*it.text, it.format)), Some((*text, *format)), "{files:?}");
        }
        let empty = std::io::pipe().expect("a pipe").0;
        for format in [None, Some(Format::Hcl)] {
            let errors = read(&[format!("/dev/fd/{}", empty.as_raw_fd())], format).errors;
            assert!(errors.concat().contains("the pipe is empty"), "{errors:?}");
        }
    }

    #[test]
    fn a_dangling_symbolic_link_is_an_error() {
        let dir = tempfile::tempdir().expect("a directory");
        std::os::unix::fs::symlink("gone", dir.path().join("a.json")).expect("linked");
        let root = dir.path().to_string_lossy().into_owned();
        let errors = read(std::slice::from_ref(&root), None).errors;
        assert_eq!(
            errors,
            [format!("config: Open failed on {root}/a.json. open {root}/a.json: no such file or directory")]
        );
    }

    #[test]
    fn a_named_file_is_read_or_refused() {
        let dir = tempfile::tempdir().expect("a directory");
        for (link, target, expected) in [
            ("acl.hcl", "secret", Some(Format::Hcl)),
            ("acl.json", "secret.hcl", Some(Format::Json)),
            ("current", "secret.hcl", Some(Format::Hcl)),
            ("acl.conf", "secret", None),
        ] {
            let link = dir.path().join(link);
            std::fs::write(dir.path().join(target), "").expect("written");
            std::os::unix::fs::symlink(target, &link).expect("linked");
            let files = read(&[link.display().to_string()], None);
            assert_eq!(files.documents.first().map(|it| it.format), expected, "{link:?}");
            assert_eq!(files.errors.is_empty(), expected.is_some(), "{link:?}");
        }
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn no_file_that_consul_reads_in_a_directory_is_skipped() {
        use std::os::unix::ffi::OsStrExt;

        let dir = tempfile::tempdir().expect("a directory");
        for name in [&b".hcl"[..], b"caf\xe9.hcl"] {
            std::fs::write(dir.path().join(std::ffi::OsStr::from_bytes(name)), "").expect("written");
        }
        std::os::unix::net::UnixListener::bind(dir.path().join("special.hcl")).expect("a socket");
        let files = read(&[dir.path().display().to_string()], None);
        assert_eq!((files.documents.len(), files.errors.len(), files.skipped.len()), (2, 1, 0));
    }
}

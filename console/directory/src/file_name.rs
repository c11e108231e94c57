//! Escapes logical paths, so that git can check them out on Linux, macOS and Windows, and none leaves its folder.
//!
//! - `%XX` is a byte, as in a URL.
//! - `%_` is nothing. It names an empty segment, and tells a file from a folder of the same name.
//! - `%long-HASH` stands for a path that is too long. The manifest lists the logical path.

use std::collections::{BTreeMap, BTreeSet};

use percent_encoding::percent_encode_byte;
use sha2::{Digest, Sha256};
use unicode_normalization::UnicodeNormalization;

pub(crate) const LONG: &str = "%long-";
const NOTHING: &str = "%_";
const SEGMENT_BYTES_MAX: usize = 255;
/// The longest escaped path below the directory. macOS allows 1,024 bytes, which include the path of the directory
/// itself.
const PATH_BYTES_MAX: usize = 640;

/// The characters that are escaped in file names. Windows forbids most of them; a tilde marks its short names, and the
/// backups of editors.
const SPECIAL: &str = "%\\:*?\"<>|~";
const DEVICES: [&str; 6] = ["con", "prn", "aux", "nul", "conin$", "conout$"];
const FOREIGN_NAMES: [&str; 7] =
    ["readme", "readme.md", "readme.txt", "readme.rst", "readme.adoc", "thumbs.db", "desktop.ini"];
const FOREIGN_ENDINGS: [&str; 8] = ["~", ".bak", ".orig", ".rej", ".swp", ".swo", ".tmp", ":zone.identifier"];

/// Returns the path on disk of each logical path. Each depends on its neighbours, with which it could collide.
pub(crate) fn encode_all<'a>(paths: impl Iterator<Item = &'a str> + Clone) -> BTreeMap<&'a str, String> {
    let mut folders = BTreeSet::new();
    let mut spellings: BTreeMap<(&str, String), BTreeSet<&str>> = BTreeMap::new();
    for (parent, segment) in paths.clone().filter(|path| path.len() <= PATH_BYTES_MAX).flat_map(segments) {
        folders.insert(parent);
        spellings.entry((parent, fold(segment))).or_default().insert(segment);
    }
    let encode = |path: &'a str| {
        if path.len() > PATH_BYTES_MAX {
            return long_name(path);
        }
        let escaped = segments(path).map(|(parent, segment)| {
            let has_twin = spellings.get(&(parent, fold(segment))).is_some_and(|all| all.len() > 1);
            escape(segment, has_twin)
        });
        let mut encoded = escaped.collect::<Vec<_>>().join("/");
        if folders.contains(format!("{path}/").as_str()) {
            encoded.push_str(NOTHING);
        }
        let fits = encoded.len() <= PATH_BYTES_MAX && encoded.split('/').all(|it| it.len() <= SEGMENT_BYTES_MAX);
        if fits { encoded } else { long_name(path) }
    };
    paths.map(|path| (path, encode(path))).collect()
}

/// The inverse of [`encode_all`] for all but long names. It also accepts characters that should have been escaped.
pub(crate) fn decode(path: &str) -> Option<String> {
    let parts: Result<Vec<_>, _> = path.split(NOTHING).map(shared_go::url::unescape).collect();
    String::from_utf8(parts.ok()?.concat()).ok()
}

/// The file of a path that is too long, directly in the folder of its kind.
pub(crate) fn long_name(path: &str) -> String {
    let (folder, _) = path.split_once('/').unwrap_or_default();
    format!("{folder}/{LONG}{}", hex::encode(&Sha256::digest(path)[..16]))
}

/// Whether a file or folder is not part of an export, because its name shows that it belongs to git, an editor, the
/// system or the user. An escaped name is never foreign.
pub(crate) fn is_foreign(name: &str) -> bool {
    has_foreign_start(name) || has_foreign_ending(name)
}

/// The segments of a path, each paired with the path of its parent, including the final slash.
fn segments(path: &str) -> impl Iterator<Item = (&str, &str)> {
    path.split('/').scan(0, |start, segment| {
        let parent = &path[..*start];
        *start += segment.len() + 1;
        Some((parent, segment))
    })
}

/// The form in which two names collide on disk: macOS and Windows ignore case, and macOS also the composition of
/// accents.
pub(crate) fn fold(name: &str) -> String {
    name.nfd().flat_map(char::to_lowercase).flat_map(char::to_uppercase).nfd().collect()
}

/// Escapes one segment of a path. With `has_twin`, a neighbour differs only by case or composition, so only lower-case
/// ASCII letters stay unescaped.
fn escape(segment: &str, has_twin: bool) -> String {
    if segment.is_empty() {
        return NOTHING.to_owned();
    }
    let escapes_start = segment.starts_with(' ') || has_foreign_start(segment) || is_device(segment);
    let escapes_end = segment.ends_with(['.', ' ']);
    let last_dot = segment.rfind('.');
    let is_backup = has_foreign_ending(segment);
    let mut escaped = String::new();
    for (at, letter) in segment.char_indices() {
        let is_special = SPECIAL.contains(letter) || shared_text::format::is_unsafe(letter);
        let is_ambiguous = has_twin && (letter.is_ascii_uppercase() || !letter.is_ascii());
        let is_bad_start = escapes_start && at == 0;
        let is_bad_end = escapes_end && at + 1 == segment.len();
        let is_bad_dot = is_backup && last_dot == Some(at);
        if is_special || is_ambiguous || is_bad_start || is_bad_end || is_bad_dot {
            escaped.extend(letter.encode_utf8(&mut [0; 4]).bytes().map(percent_encode_byte));
        } else {
            escaped.push(letter);
        }
    }
    escaped
}

fn has_foreign_start(name: &str) -> bool {
    name.starts_with(['.', '#']) || FOREIGN_NAMES.iter().any(|foreign| name.eq_ignore_ascii_case(foreign))
}

fn has_foreign_ending(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    FOREIGN_ENDINGS.iter().any(|ending| name.ends_with(ending))
}

/// Whether Windows reserves this name for a device, which it does with any extension.
fn is_device(name: &str) -> bool {
    let stem = name.split('.').next().unwrap_or_default().trim_end().to_ascii_lowercase();
    let port = stem.strip_prefix("com").or_else(|| stem.strip_prefix("lpt"));
    let is_port = port.is_some_and(|number| number.chars().count() == 1 && number.chars().all(char::is_numeric));
    is_port || DEVICES.contains(&stem.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(paths: &[(&str, &str)]) {
        let encoded = encode_all(paths.iter().map(|(path, _)| *path));
        for (path, expected) in paths {
            assert_eq!(encoded[path], *expected);
            assert_eq!(decode(expected).as_deref(), Some(*path));
        }
    }

    #[test]
    fn usual_names_stay_as_they_are() {
        for path in ["shop/config.json", "Shop/My File", "配置/é", "a,b=c@d"] {
            check(&[(path, path)]);
        }
    }

    #[test]
    fn names_with_a_meaning_to_git_or_a_system_are_escaped() {
        check(&[("a/../b", "a/%2E%2E/b"), ("./.git", "%2E/%2Egit"), ("GIT~1", "GIT%7E1"), ("c:\\x", "c%3A%5Cx")]);
        check(&[("/a//b/", "%_/a/%_/b/%_"), ("100%\n", "100%25%0A"), ("nul.txt", "%6Eul.txt"), ("end ", "end%20")]);
        check(&[("README.md", "%52EADME.md"), ("a.b.bak", "a.b%2Ebak"), ("#a#", "%23a#")]);
    }

    #[test]
    fn neighbours_do_not_collide() {
        check(&[("a", "a%_"), ("a/b", "a/b"), ("a/", "a/%_%_"), ("a//c", "a/%_/c")]);
        check(&[("App/x", "%41pp/x"), ("app", "app"), ("é", "%C3%A9"), ("e\u{301}", "e%CC%81")]);
    }

    #[test]
    fn a_percent_sign_without_an_escape_is_invalid() {
        for path in ["100%", "%zz", "%+1", "%FF", "%é", "%aé"] {
            assert_eq!(decode(path), None, "{path}");
        }
    }
}

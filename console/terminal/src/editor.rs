//! Runs the operator's editor on a temporary file, while the console has left its screen.

use std::io;

use shared_files::{Access, IfExists};
use shared_i18n::t;

/// An editor that ends sooner has probably passed the file on to a window.
const SESSION_US_MIN: u64 = 1_000_000;

/// Why nothing was edited.
#[derive(Debug, thiserror::Error)]
pub(crate) enum EditError {
    #[error("create a file: {0}")]
    Create(io::Error),
    #[error("write a file: {0}")]
    Write(io::Error),
    #[error("start the editor: {0}")]
    Start(io::Error),
    #[error("there is no editor {0:?}: set EDITOR to yours")]
    NoEditor(String),
    #[error("{editor} ended with status {code}: nothing was changed")]
    Failed { editor: String, code: i32 },
    #[error("read the edited file: {0}")]
    Read(io::Error),
    #[error("the edited text was not accepted: save it as UTF-8")]
    NotUtf8,
}

/// Returns the new text, or `None` if it is unchanged. Blocks until the editor ends.
///
/// `name` is the name of the temporary file: editors recognise the syntax by it.
pub(crate) fn edit(name: &str, text: &str) -> Result<Option<String>, EditError> {
    // The file is in a private directory, which also protects the swap files and backups of the editor.
    let directory = shared_files::temporary_directory("console-").map_err(EditError::Create)?;
    let path = directory.path().join(file_name(name));
    shared_files::write(&path, Access::Owner, IfExists::Fail, text).map_err(EditError::Write)?;
    let (_, editor) = configured();
    match console_platform::run_editor(&editor, &path).map_err(EditError::Start)? {
        0 => {}
        127 => return Err(EditError::NoEditor(editor)),
        code => return Err(EditError::Failed { editor, code }),
    }
    // The bytes are not decoded, since a byte-order mark is part of the value of a key.
    let bytes = std::fs::read(&path).map_err(EditError::Read)?;
    let edited = String::from_utf8(bytes).map_err(|_| EditError::NotUtf8)?;
    Ok(Some(edited).filter(|edited| edited != text))
}

/// Returns advice if an editor that has changed nothing ran too briefly for anybody to use it.
pub(crate) fn advice(ran_us: u64) -> Option<String> {
    let (variable, _) = configured();
    let text = t!("nothing was changed: the editor returned at once; add --wait to {variable}", variable);
    (ran_us < SESSION_US_MIN).then_some(text)
}

/// The variable that names the editor, and its command.
fn configured() -> (&'static str, String) {
    let read = |name| Some((name, std::env::var(name).ok().filter(|value| !value.is_empty())?));
    read("VISUAL").or_else(|| read("EDITOR")).unwrap_or_else(|| ("EDITOR", console_platform::EDITOR_DEFAULT.to_owned()))
}

/// Replaces what is special in a file name, and limits its length.
fn file_name(name: &str) -> String {
    let is_plain = |c: char| c.is_alphanumeric() || "-_.".contains(c);
    let name: String = name.chars().rev().take(60).map(|c| if is_plain(c) { c } else { '_' }).collect();
    let name: String = name.chars().rev().collect();
    // Prefix the name if it would be empty, `.`, `..` or that of a hidden file.
    format!("{}{name}", if name.starts_with('.') || name.is_empty() { "key" } else { "" })
}

#[cfg(test)]
mod tests {
    use super::file_name;

    #[test]
    fn file_names_keep_their_end_and_stay_in_the_directory() {
        assert_eq!(file_name("app.json"), "app.json");
        assert_eq!(file_name("a b\n"), "a_b_");
        assert_eq!(file_name(".."), "key..");
        assert_eq!(file_name(""), "key");
        assert_eq!(file_name(&"x".repeat(300)).len(), 60);
    }
}

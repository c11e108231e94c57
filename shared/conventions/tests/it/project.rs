//! Reads the files of the project.

use std::path::{Path, PathBuf};
use std::process::Command;

pub(crate) fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// Returns the paths of all files of the project.
fn files() -> Vec<String> {
    let listed = Command::new("git")
        .args(["ls-files", "--cached", "--others", "--exclude-standard"])
        .current_dir(root())
        .output()
        .ok()
        .filter(|output| output.status.success())
        .map(|output| String::from_utf8_lossy(&output.stdout).lines().map(str::to_owned).collect::<Vec<_>>());
    let mut files = match listed {
        // In a source archive that was unpacked inside another repository, git lists nothing.
        Some(files) if files.iter().any(|file| file == "Cargo.toml") => files,
        _ => {
            let mut files = Vec::new();
            walk(&root(), "", &mut files);
            files
        }
    };
    files.retain(|file| root().join(file).is_file());
    files.sort();
    files
}

fn walk(dir: &Path, prefix: &str, files: &mut Vec<String>) {
    for entry in std::fs::read_dir(dir).expect("the directory was listed just now").flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        let path = format!("{prefix}{name}");
        match entry.file_type() {
            Ok(kind) if kind.is_dir() && name != "target" && name != ".git" => {
                walk(&entry.path(), &format!("{path}/"), files);
            }
            Ok(kind) if kind.is_file() => files.push(path),
            _ => {}
        }
    }
}

/// Returns path and content of each text file.
pub(crate) fn texts() -> Vec<(String, String)> {
    let files = files();
    assert!(files.iter().any(|file| file == "agent/src/lib.rs"), "the files were not found: {files:?}");
    let read = |file: String| std::fs::read_to_string(root().join(&file)).ok().map(|text| (file, text));
    files.into_iter().filter_map(read).collect()
}

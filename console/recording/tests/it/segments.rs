//! Reads the files of a recording as text. The tests of the `console` package include this file.

use std::fs;
use std::io::Read;
use std::path::{Path, PathBuf};

pub(crate) fn files(directory: &Path) -> Vec<PathBuf> {
    let files = fs::read_dir(directory).expect("the directory").map(|entry| entry.expect("an entry").path());
    let mut files: Vec<_> = files.filter(|path| path.file_name().is_some_and(|name| name != "lock")).collect();
    files.sort();
    files
}

/// The content of all files, decompressed.
pub(crate) fn content(directory: &Path) -> String {
    let mut text = String::new();
    for path in files(directory) {
        let mut file = fs::File::open(&path).expect("a segment");
        if path.extension().is_some_and(|extension| extension == "gz") {
            flate2::read::MultiGzDecoder::new(file).read_to_string(&mut text).expect("gzip");
        } else {
            file.read_to_string(&mut text).expect("text");
        }
    }
    text
}

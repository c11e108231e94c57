//! Text for people: formats of ages and counts, encodings of files, chains of errors.
//! Nothing here is translated, so that a new text does not rebuild the many packages that use this one.

pub mod encoding;
pub mod error;
pub mod format;
pub mod stray_tokens;
pub mod table;

//! Text for people: formats of ages and counts, the filter language of lists, encodings of files, chains of errors.
//! Nothing here is translated, so that a new text does not rebuild the many packages that use this one.

pub mod encoding;
pub mod error;
pub mod format;
pub mod row_filter;
pub mod stray_tokens;
pub mod table;

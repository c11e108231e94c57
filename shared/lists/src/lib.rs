//! One definition of each list, for the console's screens, its verbs and the web UI: the fields of its rows, their
//! texts and order, and the filter language that finds them.
//!
//! A front end fills a row of [`rows`] from its own data, and decides only the layout. Nothing here is translated,
//! because the store depends on this package.

pub mod check_output;
pub mod field;
pub mod filter;
pub mod health;
pub mod locality;
pub mod order;
pub mod rows;
pub mod shown;
pub mod value;

#[cfg(test)]
mod tests;

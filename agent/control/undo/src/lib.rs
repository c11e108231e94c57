//! Undo beside the replicated state: each server keeps deleted keys and replaced states in files, as far as its own disk
//! allows. Nothing here can fail or delay a write.
//!
//! ```text
//! server:     store ── Keeper ── queue ── trash, states ── files ◄── Raft takes the room back
//!                                                            │
//! any agent:  list, restore ── survey ── Search ═══════════ page, of one server after another
//! ```
//!
//! The ledger in the state numbers the deletions, so an agent knows exactly what no server has.

mod error;
mod files;
mod keeper;
mod list;
mod page;
mod queue;
mod restore;
mod search;
mod segment;
mod states;
mod survey;
mod trash;

pub use self::error::UndoError;
pub use self::keeper::Keeper;
pub use self::list::{add_trash, purge, usage};
pub use self::restore::{preview, restore};

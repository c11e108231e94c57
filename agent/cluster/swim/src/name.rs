//! A member's name, shared by every record that mentions the member.

use std::sync::Arc;

pub type Name = Arc<str>;

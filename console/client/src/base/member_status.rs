//! Serf's status codes in `/v1/agent/members`.

pub const ALIVE: u8 = 1;
pub const LEFT: u8 = 3;
pub const FAILED: u8 = 4;

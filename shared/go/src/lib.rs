//! Imitation of Go. Where Consul's behaviour is that of Go's library, users see it in flags, durations, JSON and error
//! texts; these modules parse and format the same way.

pub mod addr;
pub mod base64;
pub mod duration;
pub mod flags;
pub mod json;
pub mod network;
pub mod os;
pub mod quote;
pub mod strconv;
pub mod time;
pub mod unmarshal;
pub mod url;

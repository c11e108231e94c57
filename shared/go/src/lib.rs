//! Imitates Go's standard library. Where Consul's behaviour is that of the library, users see it in flags, durations,
//! JSON and error texts, so these modules parse and format in the same way. The package is pure, and knows nothing of
//! agents.

pub mod addr;
pub mod base64;
pub mod duration;
pub mod flags;
pub mod json;
pub mod os;
pub mod quote;
pub mod strconv;
pub mod time;
pub mod unmarshal;
pub mod url;

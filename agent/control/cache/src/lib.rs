//! Two caches in front of the backend. [`AgentCache`] keeps answers, with each row once, and serves them while no
//! server answers; [`ReplyCache`] renders an answer once for all who ask the same.

mod agent_cache;
mod answer;
mod encoded_rows;
mod reply_cache;
mod revalidation;
mod store;
mod subscriptions;

pub use self::agent_cache::{AgentCache, Cached, Viewed};
pub use self::answer::{Answer, Row};
pub use self::encoded_rows::{Encoded, SharedRow};
pub use self::reply_cache::{Renderings, ReplyCache};
pub use self::revalidation::CacheControl;
pub use self::store::ConditionalRead;

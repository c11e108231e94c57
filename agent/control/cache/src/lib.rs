//! Two caches in front of the backend. [`AgentCache`] answers while no server does; [`ReplyCache`] renders a reply once
//! for all who ask the same. On a client, [`Views`] keeps the health of services current by subscriptions.

mod agent_cache;
mod encoded_rows;
mod reply_cache;
mod views;

pub use self::agent_cache::{AgentCache, CacheControl, Cached};
pub use self::encoded_rows::{Encoded, SharedRow};
pub use self::reply_cache::{Renderings, ReplyCache};
pub use self::views::Views;

//! Uses the web UI without a browser: reads pages, follows links, sends forms, and holds pages open as the script does.

mod html;
mod outline;
mod tabs;
mod visitor;

pub use self::html::{Element, unescaped};
pub use self::outline::difference;
pub use self::tabs::Tabs;
pub use self::visitor::{Page, Visitor};

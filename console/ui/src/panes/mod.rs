//! The common parts of all panes: the drawing of lists and popups, the selection, and the moves between objects.

pub(crate) mod detail_page;
mod difference;
pub(crate) mod filter_line;
pub(crate) mod groups;
pub(crate) mod links;
pub(crate) mod list;
pub mod navigation;
pub(crate) mod offer_text;
pub(crate) mod placeholder;
pub(crate) mod popup;
mod quorum;
pub(crate) mod resource_pane;
pub(crate) mod selection;
pub(crate) mod short_names;
pub(crate) mod status;

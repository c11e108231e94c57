//! The console's screens, in the Elm architecture. Uses no network, files, clock or terminal.
//!
//! Each folder uses only those before it: [`text`], [`messages`], [`table`], [`cluster`], `observe`, [`widget`],
//! [`model`], [`panes`], [`subjects`], [`keymap`], [`update`], [`view`]. `console/client` and `console/terminal`
//! perform the effects. `view` cannot send messages or change the model.

pub mod cluster;
pub mod keymap;
pub mod messages;
pub mod model;
mod observe;
pub mod panes;
pub mod subjects;
pub mod table;
pub mod text;
pub mod update;
pub mod view;
pub mod widget;

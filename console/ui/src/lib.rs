//! The console's screens, in the Elm architecture. Uses no network, files, clock or terminal.
//!
//! Reading order: [`msg`] has messages and effects, [`model`] the state, [`update`] the state changes, [`keymap`]
//! the keys, [`view`] the drawing. `console/client` and `console/terminal` perform the effects. `view` cannot send
//! messages or change the model. [`actions`] has all about each change to a cluster.

pub mod actions;
pub mod alerts;
pub mod change_request;
pub mod connection;
pub mod job;
pub mod keymap;
pub mod kind;
pub mod lookup;
pub mod model;
pub mod msg;
pub mod node_agent;
pub mod polled;
pub mod subjects;
pub mod text_field;
pub mod text_width;
pub mod theme;
pub mod update;
pub mod view;
pub mod visit;
pub mod widget;

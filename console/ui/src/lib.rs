//! The console: a live terminal view of a Consul cluster, in the Elm architecture.
//!
//! Reading order: [`msg`] has messages and effects, [`model`] the state, [`update`] the state changes, [`keymap`]
//! the keys, [`view`] the drawing. [`client`] and [`runtime`] perform the effects. `model` and `update` use neither
//! terminal nor HTTP; `view` cannot send messages or change the model.

pub mod change_request;
pub mod cli;
pub mod client;
pub mod clock;
pub mod completion;
pub mod configuration;
pub mod connection;
pub mod datacenters;
pub mod discover;
pub mod doctor;
mod editor;
mod help;
pub mod impact;
pub mod job;
pub mod keymap;
pub mod model;
pub mod msg;
pub mod observe;
pub mod options;
mod platform;
pub mod polled;
pub mod recording;
pub mod replay;
pub mod report;
pub mod restart;
pub mod roll_call;
pub mod runtime;
pub mod secret;
pub mod status;
pub mod tables;
pub mod terminal;
pub mod text_width;
pub mod theme;
mod token_prompt;
pub mod update;
pub mod view;
pub mod wait;
pub mod why;
pub mod widget;

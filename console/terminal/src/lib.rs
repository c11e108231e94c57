//! Runs the screens of `console/ui` in a terminal: reads keys, performs effects and draws. Start at [`main_loop`].

mod editor;
pub mod main_loop;
mod migration;
mod notification;
pub mod terminal;
mod token_prompt;
mod user_command;
pub mod visited;

//! The settings that say when and how the terminal rings or notifies.

use serde::Deserialize;

/// `[alerts]` of `console.toml`.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct AlertSettings {
    pub by: Vec<Channel>,
    pub on: Vec<Topic>,
}

impl Default for AlertSettings {
    fn default() -> Self {
        Self { by: Vec::new(), on: vec![Topic::Quorum, Topic::Services] }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Channel {
    Bell,
    Osc9,
    Osc777,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Topic {
    Quorum,
    Services,
}

//! The questions that an operator can ask about a cluster.

use serde::{Deserialize, Serialize};
use shared_i18n::t;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Question {
    WhoMay,
    Dns,
    Search,
    CompareFolder,
    Denied,
}

impl Question {
    pub const ALL: [Self; 5] = [Self::WhoMay, Self::Dns, Self::Search, Self::CompareFolder, Self::Denied];

    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|question| question.name() == name)
    }

    /// The name under which the question is asked, both as a command in the console and as a verb.
    pub const fn name(self) -> &'static str {
        match self {
            Self::WhoMay => "who-may",
            Self::Dns => "dns",
            Self::Search => "search",
            Self::CompareFolder => "diff",
            Self::Denied => "denied",
        }
    }

    pub fn help(self) -> &'static str {
        match self {
            Self::WhoMay => t!("list the tokens that have a permission"),
            Self::Dns => t!("ask DNS, and explain each instance"),
            Self::Search => t!("find objects of any kind, or values in a folder"),
            Self::CompareFolder => t!("compare a folder with a datacenter, context or backup"),
            Self::Denied => t!("list the requests that ACLs have refused"),
        }
    }

    /// The placeholders of the arguments; empty if it takes none.
    pub const fn usage(self) -> &'static str {
        match self {
            Self::WhoMay => "PERMISSION",
            Self::Dns => "NAME [TYPE]",
            Self::Search => "[FOLDER/] TEXT",
            Self::CompareFolder => "FOLDER OTHER",
            Self::Denied => "",
        }
    }

    /// An example of the arguments.
    pub const fn example(self) -> &'static str {
        match self {
            Self::WhoMay => "key:write app/db",
            Self::Dns => "web.service.consul SRV",
            Self::Search => "payments",
            Self::CompareFolder => "config/ dc2",
            Self::Denied => "",
        }
    }
}

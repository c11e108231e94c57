//! Health checks.

use std::borrow::Cow;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum CheckStatus {
    Passing,
    Warning,
    #[default]
    Critical,
}

impl CheckStatus {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Passing => "passing",
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CheckFields {
    pub id: String,
    pub name: String,
    pub status: CheckStatus,
    pub notes: String,
    pub output: String,
    /// Empty for a check of the node.
    pub service_id: String,
    /// Holds no NUL.
    pub kind: String,
    /// The JSON of Consul's `Definition`, for clients that run the check. Empty when none was given.
    pub definition: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Check {
    pub node: String,
    pub fields: CheckFields,
    /// The name of the check's service. Empty for a check of the node.
    pub service_name: String,
    pub service_tags: Vec<String>,
    pub create_index: u64,
    pub modify_index: u64,
}

/// The serialized form of [`CheckFields`]. The definition was added later: it follows the kind after a NUL, so that a
/// server of an earlier version can read the other fields.
#[derive(Serialize, Deserialize)]
#[serde(rename = "CheckFields")]
struct SerializedCheckFields<'a> {
    id: Cow<'a, str>,
    name: Cow<'a, str>,
    status: CheckStatus,
    notes: Cow<'a, str>,
    output: Cow<'a, str>,
    service_id: Cow<'a, str>,
    kind: Cow<'a, str>,
}

impl Serialize for CheckFields {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let kind = match &*self.definition {
            "" => Cow::Borrowed(&*self.kind),
            definition => Cow::Owned(format!("{}\0{definition}", self.kind)),
        };
        let (id, name, notes) = (&*self.id, &*self.name, &*self.notes);
        let (output, service_id) = (&*self.output, &*self.service_id);
        let serialized = SerializedCheckFields {
            id: id.into(),
            name: name.into(),
            status: self.status,
            notes: notes.into(),
            output: output.into(),
            service_id: service_id.into(),
            kind,
        };
        serialized.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for CheckFields {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let serialized = SerializedCheckFields::deserialize(deserializer)?;
        let kind = serialized.kind.into_owned();
        let (kind, definition) = match kind.split_once('\0') {
            Some((kind, definition)) => (kind.to_owned(), definition.to_owned()),
            None => (kind, String::new()),
        };
        Ok(Self {
            id: serialized.id.into_owned(),
            name: serialized.name.into_owned(),
            status: serialized.status,
            notes: serialized.notes.into_owned(),
            output: serialized.output.into_owned(),
            service_id: serialized.service_id.into_owned(),
            kind,
            definition,
        })
    }
}

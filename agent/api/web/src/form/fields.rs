//! The fields of a submitted form, and the names of those that every form has.

use ring::digest::{Context, SHA256};
use uuid::Uuid;

use super::fingerprint;

/// The anti-forgery token.
pub(super) const TOKEN: &str = "token";
/// The node whose agent drew the form.
pub(super) const AGENT: &str = "agent";
/// The random ID of the form. A field named `id` would hide that property of the form from scripts.
pub(super) const ID: &str = "form-id";
pub(super) const VERSION: &str = "version";
/// Followed by the name of a field for text: the fingerprint of the stored text with which that field was drawn.
pub(super) const DRAWN: &str = "drawn-";
pub(super) const CONFIRM: &str = "confirm";
/// Added by the script, which then only asks for the form to be drawn with this text.
pub(super) const RESUME: &str = "resume";
/// The secret of an ACL token, which no page shows again.
pub(crate) const SECRET: &str = "secret";

/// The fields of a submitted form. There is no `Debug`, because a field may hold the secret of an ACL token.
#[derive(Clone, Default)]
pub(crate) struct Fields(Vec<(String, String)>);

impl Fields {
    /// Parses the body of a request. Browsers submit each line end as CRLF, which becomes LF.
    pub(crate) fn parse(body: &[u8]) -> Self {
        Self(form_urlencoded::parse(body).map(|(name, value)| (name.into(), value.replace("\r\n", "\n"))).collect())
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.iter().find(|(known, _)| *known == name).map(|(_, value)| value)
    }

    /// The value without surrounding blanks; empty if the form has no such field.
    pub(crate) fn text(&self, name: &str) -> &str {
        self.get(name).unwrap_or_default().trim()
    }

    /// Returns a hash of the form's ID and `parts`, by which a repetition of the same submission is recognised. `None`
    /// if a program has posted the form without its ID.
    pub(crate) fn digest<'a>(&self, parts: impl IntoIterator<Item = &'a str>) -> Option<[u8; 16]> {
        let mut hash = Context::new(&SHA256);
        hash.update(self.id()?.as_bytes());
        for part in parts {
            hash.update(&part.len().to_be_bytes());
            hash.update(part.as_bytes());
        }
        hash.finish().as_ref().first_chunk().copied()
    }

    pub(super) fn id(&self) -> Option<Uuid> {
        Uuid::try_parse(self.text(ID)).ok()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// The names of the fields for text.
    pub(super) fn texts(&self) -> impl Iterator<Item = &str> {
        self.iter().filter_map(|(name, _)| name.strip_prefix(DRAWN))
    }

    /// Whether a field has the stored text with which it was drawn.
    pub(super) fn is_as_drawn(&self, name: &str) -> bool {
        self.get(name).is_some_and(|text| fingerprint(text) == self.text(&format!("{DRAWN}{name}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_is_as_drawn_whatever_line_ends_the_browser_sends() {
        let is_as_drawn = |value: &str| {
            Fields::parse(format!("a={value}&drawn-a={}", fingerprint("x &\ny")).as_bytes()).is_as_drawn("a")
        };
        assert_eq!(["x+%26%0D%0Ay", "x+%26%0Ay", "x+%26%0Ay+", ""].map(is_as_drawn), [true, true, false, false]);
    }

    #[test]
    fn a_digest_depends_on_the_id_and_on_the_bounds_of_its_parts() {
        let digest = |id: u128, parts: [&str; 2]| {
            Fields::parse(format!("form-id={}", Uuid::from_u128(id)).as_bytes()).digest(parts).expect("an ID")
        };
        assert_eq!(digest(1, ["a", "b"]), digest(1, ["a", "b"]));
        assert_ne!(digest(1, ["a", "b"]), digest(2, ["a", "b"]));
        assert_ne!(digest(1, ["a", "b"]), digest(1, ["ab", ""]));
        assert_eq!(Fields::default().digest(["a"]), None);
    }
}

//! The loss by a deletion of keys, an ACL object or a session, and the words that confirm it.

use shared_i18n::t;

use crate::mark::Mark;
use crate::operation::Confirmation;
use crate::wording::names;

/// A change that overwrites or deletes more keys than this must be confirmed by typed words.
const SMALL_LOSS_MAX: usize = 10;
/// The longest name of a key that is typed as a confirmation. For a longer one, the count of the keys is typed instead.
const TYPED_BYTES_MAX: usize = 40;

/// The keys that a change overwrites or deletes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyLoss<'a> {
    pub count: usize,
    /// The keys among them that a session holds.
    pub locked: Vec<&'a str>,
}

impl KeyLoss<'_> {
    /// Whether the loss must be confirmed by typed words. A lock makes it grave only among several keys, because the
    /// operator cannot overlook the warning about a single key.
    pub fn is_grave(&self) -> bool {
        self.count > SMALL_LOSS_MAX || (!self.locked.is_empty() && self.count > 1)
    }

    /// The warning about the locks, if there are any.
    pub fn warning(&self) -> Option<(Mark, String)> {
        let keys = names(self.locked.iter().copied());
        let text = || t!("Sessions have locked {keys}; undo cannot restore a lock.", keys);
        (!self.locked.is_empty()).then(|| (Mark::Failed, text()))
    }

    /// The words that confirm a grave loss: the name of the key, folder or file, or the count if that is hard to type.
    pub fn words(&self, subject: &str) -> String {
        let name = subject.trim_matches('/');
        let is_easy = (1..=TYPED_BYTES_MAX).contains(&name.len()) && name.bytes().all(|byte| byte.is_ascii_graphic());
        if is_easy { name.to_owned() } else { self.count.to_string() }
    }

    /// The confirmation for deleting the key or folder `subject`.
    pub fn confirmation(&self, subject: &str) -> Confirmation {
        Confirmation::Yes.or_words_if(self.is_grave(), &self.words(subject))
    }
}

/// The first group of a UUID, which is short enough to type. It confirms the change of a token, whose description may
/// be long, and of any object without a name.
pub fn short_id(id: &str) -> &str {
    id.split('-').next().unwrap_or(id)
}

/// The words that confirm the end of a session: its name, or the start of its ID if that is hard to type.
pub fn session_words<'a>(id: &'a str, name: &'a str) -> &'a str {
    if crate::shell::is_plain(name) { name } else { short_id(id) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lock_is_always_named_and_among_several_keys_needs_typed_words() {
        let words = |text: &str| Confirmation::Words(text.to_owned());
        for (subject, count, locked, expected) in [
            ("app/a", 1, vec![], Confirmation::Yes),
            ("app/a", 1, vec!["app/a"], Confirmation::Yes),
            ("app/", 10, vec![], Confirmation::Yes),
            ("app/", 11, vec![], words("app")),
            ("app/", 2, vec!["app/a"], words("app")),
            ("my app/", 2, vec!["my app/a"], words("2")),
            ("/", 300, vec![], words("300")),
        ] {
            let loss = KeyLoss { count, locked };
            assert_eq!(loss.confirmation(subject), expected, "{loss:?}");
            let warning = loss.warning().map(|(_, text)| text);
            assert_eq!(warning.is_some_and(|text| text.contains("app/a")), !loss.locked.is_empty(), "{loss:?}");
        }
    }
}

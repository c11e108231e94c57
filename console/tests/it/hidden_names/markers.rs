//! Finds the markers in a text. A marker is `qz` and the lower-case letters after it.

use std::collections::BTreeSet;

use base64::Engine;
use base64::prelude::BASE64_STANDARD_NO_PAD;

pub(super) type Markers = BTreeSet<String>;

/// The start of the markers of values, payloads and tokens, which not even a log may have.
const SECRET: &str = "qzv";
const SECRET_IN_BASE64: &str = "cXp2";

pub(super) fn is_secret(marker: &str) -> bool {
    marker.starts_with(SECRET)
}

/// Also finds the secrets that are encoded in base64.
pub(super) fn find(text: &str) -> Markers {
    let plain = words(text, "qz", char::is_ascii_lowercase).map(str::to_owned);
    let decode = |word| String::from_utf8(BASE64_STANDARD_NO_PAD.decode(word).ok()?).ok();
    plain.chain(words(text, SECRET_IN_BASE64, char::is_ascii_alphanumeric).filter_map(decode)).collect()
}

fn words<'a>(text: &'a str, start: &'a str, is_part: fn(&char) -> bool) -> impl Iterator<Item = &'a str> {
    // Search for one rare character: unlike the search for a text, that is fast without optimisation.
    let (offset, rare) = start.char_indices().find(|(_, letter)| "zX".contains(*letter)).expect("a rare letter");
    let rests = text.match_indices(rare).filter_map(move |(at, _)| text.get(at.checked_sub(offset)?..));
    rests.filter(move |rest| rest.starts_with(start)).filter_map(move |rest| rest.split(|it| !is_part(&it)).next())
}

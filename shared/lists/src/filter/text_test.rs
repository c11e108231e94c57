//! Tests of one text, without regard to case in any script.

use std::borrow::Cow;
use std::ops::Range;

use memchr::memchr2_iter;
use regex_lite::{Regex, RegexBuilder};

use super::Error;

/// Maximum size of a compiled regular expression in bytes. The time per row grows with it.
const PATTERN_SIZE_MAX: usize = 32 << 10;

#[derive(Clone, Debug)]
pub(super) struct TextTest {
    /// The folded text, or the source of the pattern.
    needle: String,
    mode: Mode,
    /// Whether the needle has a character that showing a value can add: a blank, a quote or an escape. Only then is
    /// the shown text worth making.
    pub(super) may_be_shown: bool,
    /// Whether the needle can be the text of a number, an age, a time or a missing value.
    pub(super) may_be_measure: bool,
}

#[derive(Clone, Debug)]
enum Mode {
    Contains,
    Equals,
    Matches(Regex),
}

impl PartialEq for TextTest {
    fn eq(&self, other: &Self) -> bool {
        self.needle == other.needle && std::mem::discriminant(&self.mode) == std::mem::discriminant(&other.mode)
    }
}

impl Eq for TextTest {}

impl TextTest {
    pub(super) fn contains(text: &str) -> Self {
        Self::new(fold(text).into_owned(), Mode::Contains)
    }

    pub(super) fn is(text: &str) -> Self {
        Self::new(fold(text).into_owned(), Mode::Equals)
    }

    pub(super) fn pattern(text: &str) -> Result<Self, Error> {
        // The engine ignores only the case of ASCII letters, which must stay as they are: `\D` is not `\d`.
        let source: String = text.chars().map(|c| if c.is_ascii() { c } else { fold_char(c) }).collect();
        let regex = RegexBuilder::new(&source).case_insensitive(true).size_limit(PATTERN_SIZE_MAX).build();
        let regex = regex.map_err(|error| Error::Pattern { reason: error.to_string() })?;
        Ok(Self { may_be_shown: text.contains([' ', '"']), ..Self::new(source, Mode::Matches(regex)) })
    }

    fn new(needle: String, mode: Mode) -> Self {
        let may_be_shown = needle.is_empty() || needle.contains([' ', '"', '\\']);
        let may_be_measure =
            needle.starts_with(|c: char| c.is_ascii_digit() || c == '>') || matches!(&*needle, "?" | "-" | "yesterday");
        Self { needle, mode, may_be_shown, may_be_measure }
    }

    /// Whether the needle can only be found as a part of one exact text.
    pub(super) fn is_plain(&self) -> bool {
        !self.may_be_shown && !self.may_be_measure && !self.needle.contains('\n')
    }

    pub(super) fn includes(&self, other: &Self) -> bool {
        self.needle.contains(&other.needle)
    }

    pub(super) fn equals(&self, text: &str) -> bool {
        fold_beyond_ascii(text).eq_ignore_ascii_case(&self.needle)
    }

    pub(super) fn passes(&self, text: &str) -> bool {
        match &self.mode {
            Mode::Contains => positions(&fold_beyond_ascii(text), &self.needle).next().is_some(),
            Mode::Equals => self.equals(text),
            Mode::Matches(regex) => regex.is_match(&fold_beyond_ascii(text)),
        }
    }

    /// The first parts of the text that match, as byte ranges.
    pub(super) fn find(&self, text: &str, count_max: usize) -> Vec<Range<usize>> {
        let folded = fold_beyond_ascii(text);
        let found: Vec<Range<usize>> = match &self.mode {
            Mode::Contains => {
                positions(&folded, &self.needle).take(count_max).map(|at| at..at + self.needle.len()).collect()
            }
            Mode::Equals => self.equals(text).then_some(0..folded.len()).into_iter().collect(),
            Mode::Matches(regex) => regex.find_iter(&folded).take(count_max).map(|it| it.range()).collect(),
        };
        // Folding keeps the number of characters, but not their lengths.
        let offset = |at: usize| text.char_indices().nth(folded[..at].chars().count()).map_or(text.len(), |it| it.0);
        found.into_iter().map(|range| offset(range.start)..offset(range.end)).collect()
    }
}

/// The text with one form for all cases of each letter.
pub(super) fn fold(text: &str) -> Cow<'_, str> {
    if text.bytes().all(|byte| byte.is_ascii() && !byte.is_ascii_uppercase()) {
        return text.into();
    }
    text.chars().map(fold_char).collect::<String>().into()
}

/// Like [`fold`], but leaves an ASCII text alone, which is compared without a copy.
fn fold_beyond_ascii(text: &str) -> Cow<'_, str> {
    if text.is_ascii() { text.into() } else { fold(text) }
}

/// Goes through upper case, which joins `ς` and `σ`.
fn fold_char(c: char) -> char {
    if c.is_ascii() {
        return c.to_ascii_lowercase();
    }
    let mut upper = c.to_uppercase();
    let upper = if upper.len() == 1 { upper.next().unwrap_or(c) } else { c };
    upper.to_lowercase().next().unwrap_or(c)
}

/// The offsets of a lower-case `needle` in `text`, ignoring ASCII case.
fn positions<'a>(text: &'a str, needle: &'a str) -> impl Iterator<Item = usize> + 'a {
    let text = text.as_bytes();
    let needle = needle.as_bytes();
    // The search scans for a digit or punctuation mark of the needle if it has one: those are rarer than letters, so
    // fewer places need a full comparison.
    let rare = needle.iter().position(|byte| !byte.is_ascii_alphabetic()).unwrap_or(0);
    let byte = needle.get(rare).copied().unwrap_or_default();
    let starts = if needle.is_empty() { 0 } else { (text.len() + 1).saturating_sub(needle.len()) };
    let places = if starts == 0 { &[][..] } else { &text[rare..rare + starts] };
    memchr2_iter(byte, byte.to_ascii_uppercase(), places)
        .filter(move |at| text[*at..at + needle.len()].eq_ignore_ascii_case(needle))
}

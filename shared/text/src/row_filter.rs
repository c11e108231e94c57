//! The filter language of lists: `text`, `!text`, `field=value`, `field!=value`, `field~regex`, `field!~regex`, a blank
//! for *and*, `or`.
//!
//! Rows are matched through a closure that tests the texts of a field, so that all lists share one language.

use std::ops::Range;

use memchr::memchr2_iter;
use regex_lite::{Regex, RegexBuilder};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowFilter {
    /// The text as typed.
    pub text: String,
    /// The parsed filter. A row passes if it matches all terms of any one alternative.
    alternatives: Vec<Vec<Term>>,
    /// Why a part of the text is ignored, such as an error in a regular expression.
    pub error: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Term {
    /// The field to test, in lower case. `None` matches any field.
    field: Option<String>,
    test: Test,
    negated: bool,
}

/// Texts are compared without regard to case.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Test {
    /// The text contains this string, which is in lower case.
    Contains(String),
    /// The text equals this string, which is in lower case.
    Equals(String),
    Matches(Pattern),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
struct Pattern(Regex);

impl PartialEq for Pattern {
    fn eq(&self, other: &Self) -> bool {
        self.0.as_str() == other.0.as_str()
    }
}

impl Eq for Pattern {}

impl From<Pattern> for String {
    fn from(pattern: Pattern) -> Self {
        pattern.0.as_str().to_owned()
    }
}

impl TryFrom<String> for Pattern {
    type Error = regex_lite::Error;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        RegexBuilder::new(&text).case_insensitive(true).size_limit(PATTERN_SIZE_MAX).build().map(Self)
    }
}

/// Maximum filter length in bytes.
pub const TEXT_MAX: usize = 200;
/// Maximum size of a compiled regular expression in bytes. The time per row grows with it.
const PATTERN_SIZE_MAX: usize = 32 << 10;
/// The most highlighted parts in one text.
const HIGHLIGHTS_MAX: usize = 20;

impl RowFilter {
    /// Parses a filter. A text that is longer than [`TEXT_MAX`] gives an error, and a filter that admits every row.
    pub fn parse(text: impl Into<String>) -> Self {
        let text = text.into();
        if text.len() > TEXT_MAX {
            let error = Some(format!("the filter is longer than {TEXT_MAX} bytes"));
            return Self { text, alternatives: Vec::new(), error };
        }
        let mut alternatives = Vec::new();
        let mut error = None;
        let mut terms = Vec::new();
        for word in text.split_whitespace() {
            if word.eq_ignore_ascii_case("or") {
                alternatives.push(std::mem::take(&mut terms));
                continue;
            }
            match Term::parse(word) {
                Ok(term) => terms.extend(term),
                Err(cause) => error = Some(cause.to_string()),
            }
        }
        alternatives.push(terms);
        // Ignore an empty side of `or`, which would match every row.
        alternatives.retain(|terms| !terms.is_empty());
        Self { text, alternatives, error }
    }

    /// Splits each `or` alternative into two filters: the terms whose field `is_first` accepts, and the others. An
    /// empty filter gives one pair that admits everything.
    pub fn split(&self, is_first: impl Fn(Option<&str>) -> bool) -> Vec<(Self, Self)> {
        let of = |terms: Vec<Term>| {
            let alternatives = Some(terms).filter(|terms| !terms.is_empty()).into_iter().collect();
            Self { alternatives, ..Self::default() }
        };
        let pair = |terms: &Vec<Term>| {
            let (first, others) = terms.iter().cloned().partition(|term| is_first(term.field.as_deref()));
            (of(first), of(others))
        };
        if self.alternatives.is_empty() {
            vec![<(Self, Self)>::default()]
        } else {
            self.alternatives.iter().map(pair).collect()
        }
    }

    pub fn is_active(&self) -> bool {
        !self.alternatives.is_empty()
    }

    /// Whether every row that passes this filter surely passes `other` too, as when the user has typed one more letter.
    pub fn narrows(&self, other: &Self) -> bool {
        match (&self.alternatives[..], &other.alternatives[..]) {
            (_, []) => true,
            ([terms], [others]) => {
                terms.len() >= others.len() && terms.iter().zip(others).all(|(term, other)| term.narrows(other))
            }
            _ => false,
        }
    }

    /// The fields that the filter names, each once. `None` stands for all fields that are searched for plain words.
    pub fn fields(&self) -> impl Iterator<Item = Option<&str>> {
        let mut fields: Vec<_> = self.alternatives.iter().flatten().map(|term| term.field.as_deref()).collect();
        fields.sort_unstable();
        fields.dedup();
        fields.into_iter()
    }

    /// Whether a row passes. `any` returns whether one of the texts of a field passes a test.
    pub fn matches(&self, any: impl Fn(Option<&str>, &dyn Fn(&str) -> bool) -> bool) -> bool {
        let matches = |term: &Term| any(term.field.as_deref(), &|text| term.test.passes(text)) != term.negated;
        self.alternatives.is_empty() || self.alternatives.iter().any(|terms| terms.iter().all(matches))
    }

    /// The parts of a text that match, as byte ranges. `is_in` returns whether the text belongs to a field.
    pub fn highlights(&self, text: &str, is_in: impl Fn(Option<&str>) -> bool) -> Vec<Range<usize>> {
        let terms = self.alternatives.iter().flatten().filter(|term| !term.negated && is_in(term.field.as_deref()));
        terms.flat_map(|term| term.test.find(text)).take(HIGHLIGHTS_MAX).collect()
    }
}

impl Term {
    /// Returns `None` for a term without a value: the user is still typing.
    fn parse(word: &str) -> Result<Option<Self>, regex_lite::Error> {
        let (field, negated, operator, value) = match word.split_once(['=', '~']) {
            Some((field, value)) if is_field(field.strip_suffix('!').unwrap_or(field)) => {
                let operator = word.as_bytes()[field.len()];
                (Some(field.trim_end_matches('!').to_lowercase()), field.ends_with('!'), operator, value)
            }
            _ => (None, word.starts_with('!'), b' ', word.strip_prefix('!').unwrap_or(word)),
        };
        if value.is_empty() {
            return Ok(None);
        }
        let test = match operator {
            b'=' => Test::Equals(value.to_lowercase()),
            b'~' => Test::Matches(Pattern::try_from(value.to_owned())?),
            _ => Test::Contains(value.to_lowercase()),
        };
        Ok(Some(Self { field, test, negated }))
    }
}

impl Term {
    fn narrows(&self, other: &Self) -> bool {
        let is_longer = match (&self.test, &other.test) {
            (Test::Contains(value), Test::Contains(part)) => value.contains(part.as_str()),
            _ => false,
        };
        self == other || (self.field == other.field && !self.negated && !other.negated && is_longer)
    }
}

/// Whether a word can name a field. Text such as a URL can contain `=` too.
fn is_field(word: &str) -> bool {
    !word.is_empty() && word.chars().all(|c| c.is_alphanumeric() || matches!(c, '-' | '_' | '.'))
}

impl Test {
    fn passes(&self, text: &str) -> bool {
        match self {
            Self::Contains(value) => contains(text, value),
            Self::Equals(value) => {
                text.eq_ignore_ascii_case(value) || !text.is_ascii() && text.to_lowercase() == *value
            }
            Self::Matches(Pattern(regex)) => regex.is_match(text),
        }
    }

    fn find(&self, text: &str) -> Vec<Range<usize>> {
        match self {
            Self::Contains(value) => positions(text, value).map(|at| at..at + value.len()).collect(),
            Self::Equals(_) => self.passes(text).then_some(0..text.len()).into_iter().collect(),
            Self::Matches(Pattern(regex)) => regex.find_iter(text).take(HIGHLIGHTS_MAX).map(|it| it.range()).collect(),
        }
    }
}

/// Searches `text` for a lower-case `needle`, ignoring ASCII case, without allocating.
fn contains(text: &str, needle: &str) -> bool {
    positions(text, needle).next().is_some()
}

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

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(filter: &str, expected: &[&str]) {
        let rows = [("srv-1", "alive"), ("srv-2", "failed"), ("Edge-7", "failed"), ("db-1", "suspect")];
        let filter = RowFilter::parse(filter);
        let matching: Vec<&str> = rows
            .iter()
            .filter(|(name, status)| {
                filter.matches(|field, test| match field {
                    None => test(name) || test(status),
                    Some("name") => test(name),
                    Some("status") => test(status),
                    Some(_) => false,
                })
            })
            .map(|(name, _)| *name)
            .collect();
        assert_eq!(matching, expected, "{}", filter.text);
    }

    #[test]
    fn filters_match_text_fields_and_negations() {
        check("", &["srv-1", "srv-2", "Edge-7", "db-1"]);
        check("edge", &["Edge-7"]);
        check("!srv", &["Edge-7", "db-1"]);
        check("status=failed", &["srv-2", "Edge-7"]);
        check("status!=alive", &["srv-2", "Edge-7", "db-1"]);
        check("srv failed", &["srv-2"]);
        check("name=srv-1 or status=suspect", &["srv-1", "db-1"]);
        check("nothing=x", &[]);
    }

    #[test]
    fn terms_are_split_by_their_fields() {
        let split = |text: &str| -> Vec<(usize, usize)> {
            let count = |filter: &RowFilter| filter.alternatives.iter().map(Vec::len).sum();
            let pairs = RowFilter::parse(text).split(|field| field == Some("node"));
            pairs.iter().map(|(first, others)| (count(first), count(others))).collect()
        };
        assert_eq!(split("node=a status=b c or status=d or node=e"), [(1, 2), (0, 1), (1, 0)]);
        assert_eq!(split(""), [(0, 0)]);
    }

    #[test]
    fn a_longer_word_narrows_a_filter() {
        let check = |filter: &str, other: &str, expected: bool| {
            let found = RowFilter::parse(filter).narrows(&RowFilter::parse(other));
            assert_eq!(found, expected, "{filter:?} after {other:?}");
        };
        check("a", "", true);
        check("", "a", false);
        check("ab", "a", true);
        check("a", "ab", false);
        check("x status=up ab", "x status=up a", true);
        check("!ab", "!a", false);
        check("status=ups", "status=up", false);
        check("name~ab", "name~a", false);
        check("a or b", "a", false);
        check("ab or", "a", true);
    }

    #[test]
    fn incomplete_terms_are_ignored() {
        check("!", &["srv-1", "srv-2", "Edge-7", "db-1"]);
        check("status=", &["srv-1", "srv-2", "Edge-7", "db-1"]);
        check("edge or ", &["Edge-7"]);
    }

    #[test]
    fn regular_expressions_match_parts_of_a_field() {
        check("name~^srv-[12]$", &["srv-1", "srv-2"]);
        check("name~EDGE", &["Edge-7"]);
        check("name!~srv status~^f", &["Edge-7"]);
        check("name~", &["srv-1", "srv-2", "Edge-7", "db-1"]);
    }

    #[test]
    fn an_invalid_regular_expression_is_reported_and_ignored() {
        assert!(RowFilter::parse("status=failed name~srv-(").error.is_some());
        check("status=failed name~srv-(", &["srv-2", "Edge-7"]);
        assert_eq!(RowFilter::parse("status=failed name~srv-()").error, None);
        assert!(RowFilter::parse("name~((a{99}){99}){99}").error.is_some(), "a pattern that is slow to match");
    }

    #[test]
    fn a_text_that_is_too_long_is_reported_and_filters_nothing() {
        let filter = RowFilter::parse("x ".repeat(TEXT_MAX));
        assert_eq!((filter.is_active(), filter.error.is_some()), (false, true));
    }

    #[test]
    fn a_word_with_an_equals_sign_is_text_unless_it_names_a_field() {
        let filter = RowFilter::parse("http://10.0.0.1/?a=b Status=up");
        assert_eq!(filter.fields().collect::<Vec<_>>(), [None, Some("status")]);
    }

    #[test]
    fn matching_parts_of_a_text_are_found() {
        let filter = RowFilter::parse("SRV !gone node~[0-9]+ other=x");
        let found = filter.highlights("srv-12 joined Srv-3", |field| field != Some("other"));
        assert_eq!(found, [0..3, 14..17, 4..6, 18..19]);
    }

    #[test]
    fn a_filter_survives_serialization() {
        let filter = RowFilter::parse("a or name~b.c status!=x");
        let text = serde_json::to_string(&filter).expect("JSON");
        assert_eq!(serde_json::from_str::<RowFilter>(&text).expect("a filter"), filter);
    }
}

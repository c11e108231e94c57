//! The filter language of all lists: `text`, `field=value`, `field==group`, `field~regex`, `field>bound`, their
//! negations with `!`, a blank for *and*, `or`, quotes around any text, and a range of times: `16:15-16:20`.
//!
//! A filter is parsed for the fields of one list, because `x=y` is plain text unless `x` is one of them.

mod bound;
mod selector;
mod syntax;
mod text_test;

use std::ops::Range;

use self::bound::{Comparison, TimeRange};
pub use self::selector::{Selector, group_label, group_term};
use self::syntax::{Condition, Operator, Token, Word};
pub use self::syntax::{first_term, quote, with_term};
use self::text_test::TextTest;
use crate::field::{Field, Kind, Row};
use crate::shown;
use crate::value::{Now, Value};

/// Maximum filter length in bytes.
pub const TEXT_MAX: usize = 1_000;
/// The most terms of a filter. The time per row grows with them.
const TERMS_MAX: usize = 50;
/// The most highlighted parts in one text.
const HIGHLIGHTS_MAX: usize = 20;

/// A row's value of the field with an index.
pub type Values<'v, 'a> = &'v dyn Fn(usize) -> Value<'a>;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Filter {
    /// A row passes if it matches all terms of any one alternative.
    alternatives: Vec<Vec<Term>>,
    /// Why a part of the text does not apply. A script must fail with it.
    pub error: Option<Error>,
    /// The first word that looks like a condition, but names no field. It is searched as text; a front end names the
    /// fields if no row matches.
    pub unknown_field: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("the filter is longer than {TEXT_MAX} bytes")]
    TooLong,
    #[error("the filter has more than {TERMS_MAX} terms")]
    TooManyTerms,
    #[error("{word} needs a value")]
    NoValue { word: String },
    /// The term applies nevertheless, with the text up to the end.
    #[error("{word} needs a closing quote")]
    OpenQuote { word: String },
    #[error("invalid regular expression: {reason}")]
    Pattern { reason: String },
    #[error("{field} is text; < and > compare only numbers, ages and times")]
    NotComparable { field: String },
    #[error("{word} needs {expected}")]
    Bound { word: String, expected: &'static str },
}

impl Error {
    /// Whether the text is merely unfinished, as while the user is typing.
    pub fn is_unfinished(&self) -> bool {
        matches!(self, Self::NoValue { .. } | Self::OpenQuote { .. })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Term {
    /// The indexes of the fields to test.
    fields: Vec<usize>,
    test: Test,
    is_negated: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Test {
    /// A word without a field. It is a part of a text, or the whole of a number, age or time.
    Word(TextTest),
    Field(TextTest),
    /// Tests the value of one key of [`Value::Pairs`].
    Key(String, TextTest),
    Compare(Comparison),
    During(TimeRange),
    /// Tests whether the row is in the group with this label.
    Group(Selector, String),
}

impl Filter {
    pub fn parse(text: &str, fields: &[Field]) -> Self {
        Self::with_aliases(text, fields, &|_, _| false)
    }

    /// Parses a filter for the rows of type `R`.
    pub fn of<'a, R: Row<'a>>(text: &str) -> Self {
        Self::parse(text, &R::fields())
    }

    /// Like [`Self::parse`], for a list with names that come from its data. `is_alias` returns whether a name in lower
    /// case stands for the field with an index.
    pub fn with_aliases(text: &str, fields: &[Field], is_alias: &dyn Fn(&str, usize) -> bool) -> Self {
        if text.len() > TEXT_MAX {
            return Self { error: Some(Error::TooLong), ..Self::default() };
        }
        let tokens = syntax::tokens(text);
        if tokens.iter().filter(|token| matches!(token, Token::Word(_))).count() > TERMS_MAX {
            return Self { error: Some(Error::TooManyTerms), ..Self::default() };
        }
        let mut filter = Self::default();
        let mut terms = Vec::new();
        for token in tokens {
            match token {
                Token::Or => filter.alternatives.push(std::mem::take(&mut terms)),
                Token::Word(word) => match filter.term(&word, fields, is_alias) {
                    Ok(term) => terms.push(term),
                    Err(error) => filter.note(error),
                },
            }
        }
        filter.alternatives.push(terms);
        // An empty side of `or` would match every row.
        filter.alternatives.retain(|terms| !terms.is_empty());
        filter
    }

    pub fn is_active(&self) -> bool {
        !self.alternatives.is_empty()
    }

    /// Whether a row of the type for which the filter was parsed passes. Such rows have no ages or times.
    pub fn admits<'a>(&self, row: &impl Row<'a>) -> bool {
        self.matches(Now::default(), &|at| row.value(at))
    }

    pub fn matches(&self, now: Now, values: Values<'_, '_>) -> bool {
        self.matches_cached(now, values, None)
    }

    /// Like [`Self::matches`], but several times faster with the row's [`search_text`].
    pub fn matches_cached(&self, now: Now, values: Values<'_, '_>, search_text: Option<&str>) -> bool {
        let holds = |term: &Term| term.finds(now, values, search_text) != term.is_negated;
        !self.is_active() || self.alternatives.iter().any(|terms| terms.iter().all(holds))
    }

    /// Whether a term names the field with this index.
    pub fn names(&self, field: usize) -> bool {
        self.terms().any(|term| !matches!(term.test, Test::Word(_)) && term.fields.contains(&field))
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

    /// The parts of a field's text that match, as byte ranges.
    pub fn highlights(&self, field: usize, kind: Kind, text: &str) -> Vec<Range<usize>> {
        let terms = self.terms().filter(|term| !term.is_negated && term.fields.contains(&field));
        let parts = terms.flat_map(|term| match &term.test {
            Test::Word(word) if kind != Kind::Text && !word.equals(text) => Vec::new(),
            Test::Word(test) | Test::Field(test) => test.find(text, HIGHLIGHTS_MAX),
            Test::Key(..) | Test::Compare(_) | Test::During(_) | Test::Group(..) => Vec::new(),
        });
        parts.take(HIGHLIGHTS_MAX).collect()
    }

    /// Splits each alternative into two filters: the terms about the fields before the index `first`, and the terms
    /// about the others. An empty filter gives one pair that admits everything.
    pub(crate) fn split(&self, first: usize) -> Vec<(Self, Self)> {
        let of = |terms: Vec<Term>| Self { alternatives: vec![terms], ..Self::default() };
        let pair = |terms: &Vec<Term>| {
            let (before, others) = terms.iter().cloned().partition(|term| term.fields.iter().all(|at| *at < first));
            (of(before), of(others))
        };
        if self.is_active() { self.alternatives.iter().map(pair).collect() } else { vec![Default::default()] }
    }

    fn terms(&self) -> impl Iterator<Item = &Term> {
        self.alternatives.iter().flatten()
    }

    /// Keeps the first error, but prefers one that more typing does not cure.
    fn note(&mut self, error: Error) {
        if self.error.as_ref().is_none_or(|known| known.is_unfinished() && !error.is_unfinished()) {
            self.error = Some(error);
        }
    }

    fn term(&mut self, word: &Word<'_>, fields: &[Field], alias: &dyn Fn(&str, usize) -> bool) -> Result<Term, Error> {
        if word.is_open {
            self.note(Error::OpenQuote { word: word.typed.to_owned() });
        }
        if let Some(condition) = &word.condition {
            if let Some(selector) = Selector::parse(condition.field, fields, alias) {
                return Term::of_condition(word, condition, fields, selector);
            }
            self.unknown_field.get_or_insert_with(|| condition.field.to_owned());
        }
        if word.text.is_empty() {
            return Err(Error::NoValue { word: word.typed.to_owned() });
        }
        let is_range = TimeRange::is_meant(&word.text) && word.typed.ends_with(&word.text);
        if is_range && let Some(time) = fields.iter().position(|field| field.kind == Kind::Time) {
            let invalid = || Error::Bound { word: word.typed.to_owned(), expected: TimeRange::EXPECTED };
            let test = Test::During(TimeRange::parse(&word.text).ok_or_else(invalid)?);
            return Ok(Term { fields: vec![time], test, is_negated: word.is_negated });
        }
        let test = Test::Word(TextTest::contains(&word.text));
        let searched = (0..fields.len()).filter(|at| fields[*at].is_searched).collect();
        Ok(Term { fields: searched, test, is_negated: word.is_negated })
    }
}

/// Appends the texts of a row in which a word without a field is searched, for [`Filter::matches_cached`]. They do not
/// depend on the time.
pub fn search_text(fields: &[Field], values: Values<'_, '_>, out: &mut String) {
    let searched = (0..fields.len()).filter(|at| fields[*at].is_searched).map(values);
    for value in searched.filter(|value| value.kind() == Some(Kind::Text)) {
        value.any(Now::default(), &mut |text| {
            out.push_str(text);
            out.push('\n');
            false
        });
    }
}

impl Term {
    fn of_condition(
        word: &Word<'_>,
        condition: &Condition<'_>,
        fields: &[Field],
        selector: Selector,
    ) -> Result<Self, Error> {
        let kind = selector.fields.iter().map(|at| fields[*at].kind).find(|kind| *kind != Kind::Text);
        let value = || condition.value.as_deref().ok_or_else(|| Error::NoValue { word: word.typed.to_owned() });
        let of_text = |test| match &selector.key {
            Some(key) => Test::Key(key.clone(), test),
            None => Test::Field(test),
        };
        let test = match (condition.operator, kind) {
            (Operator::Equals, _) => of_text(TextTest::is(value()?)),
            (Operator::IsInGroup, _) => Test::Group(selector.clone(), value()?.to_owned()),
            (Operator::Matches, _) => of_text(TextTest::pattern(value()?)?),
            (Operator::Compares(_), None) => return Err(Error::NotComparable { field: condition.field.to_owned() }),
            (Operator::Compares(relation), Some(kind)) => {
                let invalid = || Error::Bound { word: word.typed.to_owned(), expected: bound::expected(kind) };
                Test::Compare(Comparison::parse(relation, kind, value()?).ok_or_else(invalid)?)
            }
        };
        Ok(Self { fields: selector.fields, test, is_negated: word.is_negated != condition.is_negated })
    }

    fn finds(&self, now: Now, values: Values<'_, '_>, search_text: Option<&str>) -> bool {
        if let (Test::Word(word), Some(text)) = (&self.test, search_text)
            && word.is_plain()
        {
            return word.passes(text);
        }
        self.test.passes(&self.fields, values, now)
    }

    fn narrows(&self, other: &Self) -> bool {
        let is_longer = match (&self.test, &other.test) {
            (Test::Word(word), Test::Word(part)) => word.is_plain() && word.includes(part),
            _ => false,
        };
        self == other || (!self.is_negated && !other.is_negated && is_longer)
    }
}

impl Test {
    /// Whether one of a row's fields with these indexes passes.
    fn passes(&self, fields: &[usize], values: Values<'_, '_>, now: Now) -> bool {
        let mut tested = fields.iter().map(|at| values(*at));
        let has_text =
            |value: &Value<'_>, test: &TextTest| any_text(value, now, test.may_be_shown, &|text| test.passes(text));
        match self {
            Self::Word(word) => tested.any(|value| match value.kind() {
                Some(Kind::Text) => has_text(&value, word),
                _ => word.may_be_measure && any_text(&value, now, word.may_be_shown, &|text| word.equals(text)),
            }),
            Self::Field(test) => tested.any(|value| has_text(&value, test)),
            Self::Key(key, test) => tested.any(|value| {
                let Value::Pairs(pairs) = value else { return false };
                let mut values = pairs.iter().filter(|(name, _)| text_test::fold(name) == **key);
                values.any(|(_, value)| test.passes(value))
            }),
            Self::Compare(comparison) => tested.any(|value| comparison.holds(&value, now)),
            Self::During(range) => tested.any(|value| range.holds(&value, now)),
            Self::Group(by, label) => by.groups(values).iter().any(|value| group_label(value, now) == **label),
        }
    }
}

/// Whether an exact text of the value passes, or, with `also_shown`, its text as shown.
fn any_text(value: &Value<'_>, now: Now, also_shown: bool, test: &dyn Fn(&str) -> bool) -> bool {
    let passes_shown = || match value {
        Value::Text(text) => test(&shared_text::format::clean(text)) || test(&shown::prose(text)),
        value => test(&value.text(now)),
    };
    value.any(now, &mut |text| test(text)) || also_shown && passes_shown()
}

//! Splits the text of a filter into words. Knows no fields, so it gives both readings of `x=y`.

use std::borrow::Cow;

use super::bound::Relation;
use crate::shown;

/// The longer operators come first, since the shorter are their beginnings.
const OPERATORS: [(&str, Operator, bool); 9] = [
    ("==", Operator::IsInGroup, false),
    ("!=", Operator::Equals, true),
    ("!~", Operator::Matches, true),
    ("<=", Operator::Compares(Relation::AtMost), false),
    (">=", Operator::Compares(Relation::AtLeast), false),
    ("=", Operator::Equals, false),
    ("~", Operator::Matches, false),
    ("<", Operator::Compares(Relation::Less), false),
    (">", Operator::Compares(Relation::Greater), false),
];

pub(super) enum Token<'a> {
    Or,
    Word(Word<'a>),
}

pub(super) struct Word<'a> {
    pub(super) typed: &'a str,
    /// Whether the word begins with `!`.
    pub(super) is_negated: bool,
    /// The word as plain text, without the `!` and without quotes around the whole.
    pub(super) text: String,
    /// The word as a condition, if it has the form of one.
    pub(super) condition: Option<Condition<'a>>,
    /// Whether a quote is not closed.
    pub(super) is_open: bool,
}

pub(super) struct Condition<'a> {
    pub(super) field: &'a str,
    pub(super) operator: Operator,
    pub(super) is_negated: bool,
    /// `None` if nothing follows the operator. `""` is the empty value.
    pub(super) value: Option<String>,
}

#[derive(Clone, Copy)]
pub(super) enum Operator {
    Equals,
    IsInGroup,
    Matches,
    Compares(Relation),
}

/// Writes a text so that a filter takes it literally, as a word or after `field=`.
pub fn quote(text: &str) -> Cow<'_, str> {
    let has_syntax = text.is_empty() || text.contains(['!', '=', '~', '<', '>']) || text.eq_ignore_ascii_case("or");
    if has_syntax { shown::quoted(text).into() } else { shown::item(text) }
}

/// The filter that admits the rows which both a filter and one more term admit.
pub fn with_term(text: &str, term: &str) -> String {
    let tokens = tokens(text);
    let alternatives = tokens.split(|token| matches!(token, Token::Or)).filter(|words| !words.is_empty());
    // The term comes first, because an open quote at the end would swallow it.
    let narrowed = |words: &[Token<'_>]| {
        let words = words.iter().filter_map(|token| match token {
            Token::Word(word) if word.typed.eq_ignore_ascii_case("or") => Some("\"or\""),
            Token::Word(word) => Some(word.typed),
            Token::Or => None,
        });
        std::iter::once(term).chain(words).collect::<Vec<_>>().join(" ")
    };
    alternatives.map(narrowed).reduce(|one, other| format!("{one} or {other}")).unwrap_or_else(|| term.to_owned())
}

/// The first term of a filter, as typed. `None` if the filter has alternatives, since a row may then pass without it.
pub fn first_term(text: &str) -> Option<&str> {
    let tokens = tokens(text);
    let Token::Word(first) = tokens.first()? else { return None };
    tokens.iter().all(|token| matches!(token, Token::Word(_))).then_some(first.typed)
}

pub(super) fn tokens(text: &str) -> Vec<Token<'_>> {
    let mut tokens = Vec::new();
    let mut rest = text.trim_start();
    while !rest.is_empty() {
        let word = word(rest);
        rest = rest[word.typed.len()..].trim_start();
        // An `or` that follows no term is text, such as the beginning of `orders`.
        let is_or = word.typed.eq_ignore_ascii_case("or") && matches!(tokens.last(), Some(Token::Word(_)));
        tokens.push(if is_or { Token::Or } else { Token::Word(word) });
    }
    tokens
}

/// The first word of a text that does not begin with a blank.
fn word(text: &str) -> Word<'_> {
    let body = text.strip_prefix('!').unwrap_or(text);
    let (field, after_field) = body.split_at(body.find(|c| !is_in_field_name(c)).unwrap_or(body.len()));
    let operator = OPERATORS.into_iter().find(|(sign, ..)| !field.is_empty() && after_field.starts_with(sign));
    let value = literal(operator.map_or(body, |(sign, ..)| &after_field[sign.len()..]));
    let typed = &text[..text.len() - value.rest.len()];
    let plain = match operator {
        Some(_) => body[..body.len() - value.rest.len()].to_owned(),
        None => value.text.clone().unwrap_or_default(),
    };
    let condition =
        operator.map(|(_, operator, is_negated)| Condition { field, operator, is_negated, value: value.text });
    Word { typed, is_negated: body.len() < text.len(), text: plain, condition, is_open: value.is_open }
}

pub(super) fn is_in_field_name(c: char) -> bool {
    c.is_alphanumeric() || matches!(c, '-' | '_' | '.')
}

struct Literal<'a> {
    text: Option<String>,
    rest: &'a str,
    is_open: bool,
}

/// Reads a text in quotes, or else up to the next blank. Quotes count only around the whole, so that `"a":1` is plain.
fn literal(text: &str) -> Literal<'_> {
    match text.strip_prefix('"').map(shown::unquote) {
        Some((inner, None)) => Literal { text: Some(inner).filter(|it| !it.is_empty()), rest: "", is_open: true },
        Some((inner, Some(rest))) if rest.chars().next().is_none_or(char::is_whitespace) => {
            Literal { text: Some(inner), rest, is_open: false }
        }
        _ => {
            let (plain, rest) = text.split_at(text.find(char::is_whitespace).unwrap_or(text.len()));
            Literal { text: Some(plain.to_owned()).filter(|it| !it.is_empty()), rest, is_open: false }
        }
    }
}

//! Splits a template into text and actions, and each action into tokens, with the syntax of Go's `text/template`.

use std::fmt;

use shared_go::strconv;

use super::error::TemplateError;

/// The most tokens of one action, which bounds the recursion over its parentheses and pipes.
pub(super) const TOKENS_MAX: usize = 256;

pub(super) enum Item {
    Text(String),
    /// The inside of `{{ … }}`.
    Action(Vec<Token>),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Token {
    /// A function, a keyword, `true` or `false`.
    Name(String),
    /// The name with its `$`.
    Variable(String),
    /// A field of the preceding term. `.Name` by itself is [`Token::Dot`] and a field.
    Field(String),
    Text(String),
    Number(i64),
    Dot,
    Pipe,
    Open,
    Close,
    Comma,
    Declare,
    Assign,
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Token::Name(name) | Token::Variable(name) => f.write_str(name),
            Token::Field(name) => write!(f, ".{name}"),
            Token::Comma => f.write_str("\",\""),
            Token::Declare => f.write_str("\":=\""),
            Token::Assign => f.write_str("\"=\""),
            Token::Text(text) => write!(f, "{text:?}"),
            Token::Number(number) => write!(f, "{number}"),
            Token::Dot => f.write_str("\".\""),
            Token::Pipe => f.write_str("\"|\""),
            Token::Open => f.write_str("\"(\""),
            Token::Close => f.write_str("\")\""),
        }
    }
}

/// Splits a template. Comments and trimmed white space are left out.
pub(super) fn items(text: &str) -> Result<Vec<Item>, TemplateError> {
    let mut items = Vec::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once("{{") {
        let action = action(after)?;
        items.push(Item::Text(if action.trims_before { before.trim_end() } else { before }.to_owned()));
        match action.tokens.first() {
            Some(token) if action.is_comment => return Err(TemplateError::UnexpectedToken(token.to_string())),
            None if action.is_comment => {}
            _ => items.push(Item::Action(action.tokens)),
        }
        rest = if action.trims_after { action.rest.trim_start() } else { action.rest };
    }
    items.push(Item::Text(rest.to_owned()));
    Ok(items)
}

/// One `{{ … }}` and the text after it.
struct Action<'a> {
    tokens: Vec<Token>,
    is_comment: bool,
    /// `{{- ` removes white space before the action, ` -}}` after it.
    trims_before: bool,
    trims_after: bool,
    rest: &'a str,
}

/// Parses an action. `text` starts after its `{{`.
fn action(text: &str) -> Result<Action<'_>, TemplateError> {
    let trimmed = text.strip_prefix('-').filter(|rest| rest.starts_with(char::is_whitespace));
    let mut action = Action {
        tokens: Vec::new(),
        is_comment: false,
        trims_before: trimmed.is_some(),
        trims_after: false,
        rest: trimmed.unwrap_or(text),
    };
    if let Some(comment) = action.rest.trim_start().strip_prefix("/*") {
        action.is_comment = true;
        action.rest = comment.split_once("*/").ok_or(TemplateError::UnclosedComment)?.1;
    }
    loop {
        let rest = action.rest.trim_start();
        if let Some(after) = rest.strip_prefix("}}") {
            action.rest = after;
            return Ok(action);
        }
        if let Some(after) = rest.strip_prefix("-}}") {
            (action.rest, action.trims_after) = (after, true);
            return Ok(action);
        }
        let (token, after) = token(rest)?;
        let is_attached = rest.len() == action.rest.len()
            && matches!(action.tokens.last(), Some(Token::Variable(_) | Token::Field(_) | Token::Close));
        if matches!(token, Token::Field(_)) && !is_attached {
            action.tokens.push(Token::Dot);
        }
        action.tokens.push(token);
        if action.tokens.len() > TOKENS_MAX {
            return Err(TemplateError::TooLong);
        }
        action.rest = after;
    }
}

fn token(text: &str) -> Result<(Token, &str), TemplateError> {
    let Some(first) = text.chars().next() else { return Err(TemplateError::UnclosedAction) };
    let after = &text[first.len_utf8()..];
    let after_word = after.trim_start_matches(|c: char| c.is_alphanumeric() || c == '_');
    let word = &text[..text.len() - after_word.len()];
    match first {
        '|' => Ok((Token::Pipe, after)),
        '(' => Ok((Token::Open, after)),
        ')' => Ok((Token::Close, after)),
        '"' => quoted(after),
        '`' => {
            let (raw, after) = after.split_once('`').ok_or(TemplateError::UnclosedRawString)?;
            Ok((Token::Text(raw.to_owned()), after))
        }
        ',' => Ok((Token::Comma, after)),
        '=' => Ok((Token::Assign, after)),
        ':' if after.starts_with('=') => Ok((Token::Declare, &after[1..])),
        '.' if word.len() == 1 => Ok((Token::Dot, after)),
        '.' => Ok((Token::Field(word[1..].to_owned()), after_word)),
        '$' => Ok((Token::Variable(word.to_owned()), after_word)),
        '0'..='9' | '-' | '+' => {
            let number = strconv::parse_int(word).map_err(|_| TemplateError::InvalidNumber(word.to_owned()))?;
            Ok((Token::Number(number), after_word))
        }
        c if c.is_alphabetic() || c == '_' => Ok((Token::Name(word.to_owned()), after_word)),
        c => Err(TemplateError::UnexpectedCharacter(c)),
    }
}

/// Parses a string in double quotes. `text` starts after the opening quote.
fn quoted(text: &str) -> Result<(Token, &str), TemplateError> {
    let mut value = String::new();
    let mut chars = text.char_indices();
    while let Some((at, c)) = chars.next() {
        match c {
            '"' => return Ok((Token::Text(value), &text[at + 1..])),
            '\n' => break,
            '\\' => match chars.next() {
                Some((_, c @ ('"' | '\\'))) => value.push(c),
                Some((_, 't')) => value.push('\t'),
                Some((_, 'n')) => value.push('\n'),
                Some((_, c)) => return Err(TemplateError::UnknownEscape(c)),
                None => break,
            },
            c => value.push(c),
        }
    }
    Err(TemplateError::UnclosedString)
}

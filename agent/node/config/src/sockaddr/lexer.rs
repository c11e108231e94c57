//! Splits the inside of `{{ … }}` into tokens, with the syntax of Go's `text/template`.

use std::fmt;

use super::error::TemplateError;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Token {
    /// The name of a function.
    Name(String),
    Text(String),
    Number(i64),
    /// `.`, which stands for all interfaces.
    Dot,
    Pipe,
    Open,
    Close,
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Token::Name(name) => f.write_str(name),
            Token::Text(text) => write!(f, "{text:?}"),
            Token::Number(number) => write!(f, "{number}"),
            Token::Dot => f.write_str("\".\""),
            Token::Pipe => f.write_str("\"|\""),
            Token::Open => f.write_str("\"(\""),
            Token::Close => f.write_str("\")\""),
        }
    }
}

/// One `{{ … }}` and the text after it.
pub(super) struct Action<'a> {
    pub tokens: Vec<Token>,
    pub is_comment: bool,
    /// `{{- ` removes white space before the action, ` -}}` after it.
    pub trims_before: bool,
    pub trims_after: bool,
    pub rest: &'a str,
}

/// Parses an action. `text` starts after its `{{`.
pub(super) fn action(text: &str) -> Result<Action<'_>, TemplateError> {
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
        action.tokens.push(token);
        action.rest = after;
    }
}

fn token(text: &str) -> Result<(Token, &str), TemplateError> {
    let Some(first) = text.chars().next() else { return Err(TemplateError::UnclosedAction) };
    let after = &text[first.len_utf8()..];
    match first {
        '|' => Ok((Token::Pipe, after)),
        '(' => Ok((Token::Open, after)),
        ')' => Ok((Token::Close, after)),
        '"' => quoted(after),
        '`' => {
            let (raw, after) = after.split_once('`').ok_or(TemplateError::UnclosedRawString)?;
            Ok((Token::Text(raw.to_owned()), after))
        }
        '.' if !after.starts_with(char::is_alphanumeric) => Ok((Token::Dot, after)),
        c if c.is_ascii_digit() || c == '-' || c == '+' => {
            let end = after.find(|c: char| !c.is_ascii_digit()).unwrap_or(after.len());
            let (number, after) = text.split_at(end + 1);
            let number = number.parse().map_err(|_| TemplateError::InvalidNumber(number.to_owned()))?;
            Ok((Token::Number(number), after))
        }
        c if c.is_alphabetic() || c == '_' => {
            let (name, after) =
                text.split_at(text.find(|c: char| !(c.is_alphanumeric() || c == '_')).unwrap_or(text.len()));
            Ok((Token::Name(name.to_owned()), after))
        }
        '$' => Err(TemplateError::Variable),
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

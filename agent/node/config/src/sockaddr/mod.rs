//! Expands go-sockaddr templates: `{{ GetPrivateInterfaces | include "network" "10.0.0.0/8" | attr "address" }}`.
//!
//! `addresses` calls [`expand`]. Each `{{ … }}` holds one pipeline in the syntax of Go's `text/template`.
//! Variables and control structures (`with`, `range`, `if`) are not supported.

mod error;
mod functions;
mod interfaces;
mod lexer;
#[cfg(test)]
mod tests;

pub(super) use self::error::TemplateError;
use self::functions::{Value, call};
use self::lexer::{Token, action};
use super::Host;

/// The deepest nesting of parentheses, which bounds the parser's recursion.
const DEPTH_MAX: usize = 16;

/// Replaces each pipeline in `text` by its result.
pub(super) fn expand(text: &str, host: &Host) -> Result<String, TemplateError> {
    let mut expanded = String::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once("{{") {
        let action = action(after)?;
        expanded += if action.trims_before { before.trim_end() } else { before };
        // A comment has no tokens.
        if !action.is_comment {
            let mut pipeline = Pipeline { tokens: &action.tokens, host, depth: 0 };
            let value = pipeline.run()?;
            if let Some(token) = pipeline.tokens.first() {
                return Err(TemplateError::UnexpectedToken(token.to_string()));
            }
            expanded += &value.into_text()?;
        }
        rest = if action.trims_after { action.rest.trim_start() } else { action.rest };
    }
    Ok(expanded + rest)
}

struct Pipeline<'a> {
    /// The tokens that are not parsed yet.
    tokens: &'a [Token],
    host: &'a Host,
    depth: usize,
}

impl Pipeline<'_> {
    fn next(&mut self) -> Option<Token> {
        let (first, rest) = self.tokens.split_first()?;
        self.tokens = rest;
        Some(first.clone())
    }

    /// Runs commands separated by `|`. Each gets the result of the previous one as its last argument.
    fn run(&mut self) -> Result<Value, TemplateError> {
        let mut piped = None;
        loop {
            let result = self.command(piped)?;
            if self.tokens.first() != Some(&Token::Pipe) {
                return Ok(result);
            }
            self.next();
            piped = Some(result);
        }
    }

    fn command(&mut self, piped: Option<Value>) -> Result<Value, TemplateError> {
        let first = match self.next() {
            None => return Err(TemplateError::EmptyCommand),
            Some(Token::Name(name)) => name,
            Some(other) => {
                let shown = other.to_string();
                let value = self.operand(other)?;
                let is_alone =
                    piped.is_none() && matches!(self.tokens.first(), None | Some(Token::Pipe | Token::Close));
                return if is_alone { Ok(value) } else { Err(TemplateError::NotFunction(shown)) };
            }
        };
        let mut arguments = Vec::new();
        while !matches!(self.tokens.first(), None | Some(Token::Pipe | Token::Close)) {
            let token = self.next().expect("looked at above");
            arguments.push(self.operand(token)?);
        }
        arguments.extend(piped);
        call(&first, arguments, self.host)
    }

    fn operand(&mut self, token: Token) -> Result<Value, TemplateError> {
        match token {
            Token::Name(name) => call(&name, Vec::new(), self.host),
            Token::Text(text) => Ok(Value::Text(text)),
            Token::Number(number) => Ok(Value::Number(number)),
            Token::Dot => call("GetAllInterfaces", Vec::new(), self.host),
            Token::Open => {
                self.depth += 1;
                if self.depth > DEPTH_MAX {
                    return Err(TemplateError::TooDeep);
                }
                let value = self.run()?;
                self.depth -= 1;
                match self.next() {
                    Some(Token::Close) => Ok(value),
                    _ => Err(TemplateError::UnclosedParenthesis),
                }
            }
            Token::Pipe | Token::Close => Err(TemplateError::UnexpectedToken(token.to_string())),
        }
    }
}

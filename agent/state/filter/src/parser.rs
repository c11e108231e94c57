//! Parses text to an [`Expression`]: go-bexpr's grammar, written with `winnow`.
//!
//! Consul's syntax errors name the position where parsing failed and every token that the grammar allows there,
//! so [`ParseState`] records each failed token. A semantic error, such as an unterminated string, stops the parser
//! without trying alternatives. The parser runs in linear time; Consul's takes exponential time.

use std::collections::BTreeSet;

use shared_go::quote::unquote;
use winnow::Parser;
use winnow::combinator::{alt, opt, preceded, repeat};
use winnow::error::EmptyError;
use winnow::stream::{LocatingSlice, Location, Stateful, Stream};
use winnow::token::{literal, one_of, take_till};

use super::{BYTES_MAX, Comparison, DEPTH_MAX, Error, Expression, Operator};

type Input<'a> = Stateful<LocatingSlice<&'a str>, ParseState>;
type Parsed<O> = Result<O, EmptyError>;

/// Progress of the parser, from which error messages are made.
#[derive(Debug, Default)]
struct ParseState {
    /// The farthest offset at which a token was tried.
    farthest: usize,
    /// Tokens that failed at that offset, in Consul's notation.
    expected: BTreeSet<&'static str>,
    /// Whether the end of the input would have been valid at the offset `farthest`.
    expects_end: bool,
    /// Offset, grammar rule and message of each semantic error.
    errors: Vec<(usize, &'static str, String)>,
    depth: usize,
}

impl ParseState {
    fn reach(&mut self, at: usize) -> bool {
        if at > self.farthest {
            (self.farthest, self.expects_end) = (at, false);
            self.expected.clear();
        }
        at == self.farthest
    }

    fn expect_token(&mut self, at: usize, what: &'static str) {
        if self.reach(at) {
            self.expected.insert(what);
        }
    }

    fn expect_end(&mut self, at: usize) {
        if self.reach(at) {
            self.expects_end = true;
        }
    }

    fn fail(&mut self, at: usize, rule: &'static str, what: impl Into<String>) -> EmptyError {
        self.errors.push((at, rule, what.into()));
        EmptyError
    }

    fn error(self, text: &str) -> Error {
        if self.errors.is_empty() {
            let mut expected: Vec<&str> = self.expected.into_iter().collect();
            if self.expects_end {
                expected.push("EOF");
            }
            let last = expected.pop().unwrap_or_default();
            let list = if expected.is_empty() { last.to_owned() } else { format!("{} or {last}", expected.join(", ")) };
            return Error::Syntax(format!("{}: no match found, expected: {list}", position(text, self.farthest)));
        }
        let mut lines: Vec<String> = Vec::new();
        for (at, rule, what) in self.errors {
            let line = format!("{}: rule \"{rule}\": {what}", position(text, at));
            if !lines.contains(&line) {
                lines.push(line);
            }
        }
        Error::Syntax(lines.join("\n"))
    }
}

/// Formats an offset as Consul does: line, column in characters, offset in bytes.
fn position(text: &str, at: usize) -> String {
    let before = text.get(..at).unwrap_or(text);
    let is_line_end = text.as_bytes().get(at) == Some(&b'\n');
    let line = before.matches('\n').count() + 1 + usize::from(is_line_end);
    let column = before.rsplit('\n').next().unwrap_or(before).chars().count() + 1;
    format!("{line}:{} ({at})", if is_line_end { 0 } else { column })
}

pub(super) fn parse(text: &str) -> Result<Expression, Error> {
    if text.len() > BYTES_MAX {
        return Err(Error::TooLong(text.len()));
    }
    let mut input = Stateful { input: LocatingSlice::new(text), state: ParseState::default() };
    match whole_input(&mut input) {
        Ok(expression) if input.state.errors.is_empty() => Ok(expression),
        _ => Err(input.state.error(text)),
    }
}

fn whole_input(input: &mut Input<'_>) -> Parsed<Expression> {
    let expression = preceded(opt(spaces), disjunction).parse_next(input)?;
    opt(spaces).parse_next(input)?;
    if input.eof_offset() == 0 {
        return Ok(expression);
    }
    let at = input.current_token_start();
    input.state.expect_end(at);
    Err(EmptyError)
}

/// `and` binds tighter than `or`.
fn disjunction(input: &mut Input<'_>) -> Parsed<Expression> {
    Ok(unwrap_single(chain("\"or\"", "or", conjunction, input)?, Expression::Or))
}

fn conjunction(input: &mut Input<'_>) -> Parsed<Expression> {
    Ok(unwrap_single(chain("\"and\"", "and", negation, input)?, Expression::And))
}

fn unwrap_single(mut list: Vec<Expression>, of: fn(Vec<Expression>) -> Expression) -> Expression {
    match list.pop() {
        Some(only) if list.is_empty() => only,
        last => {
            list.extend(last);
            of(list)
        }
    }
}

fn chain<'a>(
    notation: &'static str,
    between: &'static str,
    part: fn(&mut Input<'a>) -> Parsed<Expression>,
    input: &mut Input<'a>,
) -> Parsed<Vec<Expression>> {
    let mut list = vec![part(input)?];
    while let Some(next) = opt(preceded((spaces, token(between, notation), spaces), part)).parse_next(input)? {
        list.push(next);
    }
    Ok(list)
}

fn negation(input: &mut Input<'_>) -> Parsed<Expression> {
    if input.state.depth >= DEPTH_MAX {
        let at = input.current_token_start();
        return Err(input.state.fail(at, "grouping", format!("nested deeper than {DEPTH_MAX} times")));
    }
    input.state.depth += 1;
    let not = preceded((token("not", "\"not\""), spaces), negation).map(|inner| Expression::Not(Box::new(inner)));
    let result = alt((not, group)).parse_next(input);
    input.state.depth -= 1;
    result
}

fn group(input: &mut Input<'_>) -> Parsed<Expression> {
    if opt(token("(", "\"(\"")).parse_next(input)?.is_none() {
        return comparison(input).map(Expression::Comparison);
    }
    let inner = preceded(opt(spaces), disjunction).parse_next(input)?;
    opt(spaces).parse_next(input)?;
    if opt(token(")", "\")\"")).parse_next(input)?.is_some() {
        return Ok(inner);
    }
    let at = input.current_token_start();
    Err(input.state.fail(at, "grouping", "Unmatched parentheses"))
}

fn comparison(input: &mut Input<'_>) -> Parsed<Comparison> {
    alt((selector_first, emptiness, value_first)).parse_next(input)
}

fn selector_first(input: &mut Input<'_>) -> Parsed<Comparison> {
    let selector = selector(input)?;
    let operator = alt((
        tight("==", "\"==\"", Operator::Equal),
        tight("!=", "\"!=\"", Operator::NotEqual),
        spaced("contains", "\"contains\"", Operator::In),
        preceded(not_before, spaced("contains", "\"contains\"", Operator::NotIn)),
        spaced("matches", "\"matches\"", Operator::Matches),
        preceded(not_before, spaced("matches", "\"matches\"", Operator::NotMatches)),
    ))
    .parse_next(input)?;
    let value = value(input)?;
    Ok(Comparison { selector, operator, value })
}

fn emptiness(input: &mut Input<'_>) -> Parsed<Comparison> {
    let selector = selector(input)?;
    (spaces, token("is", "\"is\""), spaces).parse_next(input)?;
    let not = opt((token("not", "\"not\""), spaces)).parse_next(input)?;
    token("empty", "\"empty\"").parse_next(input)?;
    let operator = if not.is_some() { Operator::IsNotEmpty } else { Operator::IsEmpty };
    Ok(Comparison { selector, operator, value: String::new() })
}

fn value_first(input: &mut Input<'_>) -> Parsed<Comparison> {
    let value = value(input)?;
    let operator =
        alt((spaced("in", "\"in\"", Operator::In), preceded(not_before, spaced("in", "\"in\"", Operator::NotIn))))
            .parse_next(input)?;
    let at = input.current_token_start();
    let selector = selector(input).map_err(|_| input.state.fail(at, "match", "Invalid selector"))?;
    Ok(Comparison { selector, operator, value })
}

/// An operator that may stand without spaces around it.
fn tight<'a>(
    text: &'static str,
    notation: &'static str,
    operator: Operator,
) -> impl Parser<Input<'a>, Operator, EmptyError> {
    (opt(spaces), token(text, notation), opt(spaces)).value(operator)
}

fn spaced<'a>(
    text: &'static str,
    notation: &'static str,
    operator: Operator,
) -> impl Parser<Input<'a>, Operator, EmptyError> {
    (spaces, token(text, notation), spaces).value(operator)
}

/// The `not` of `not in`, `not contains` and `not matches`. The spaces after it belong to the next token.
fn not_before(input: &mut Input<'_>) -> Parsed<()> {
    (spaces, token("not", "\"not\"")).void().parse_next(input)
}

/// Parses a selector such as `a.b["c"]`.
fn selector(input: &mut Input<'_>) -> Parsed<Vec<String>> {
    let first = identifier(input)?;
    let rest: Vec<String> = repeat(0.., alt((preceded(token(".", "\".\""), identifier), index))).parse_next(input)?;
    Ok(std::iter::once(first).chain(rest).collect())
}

fn identifier(input: &mut Input<'_>) -> Parsed<String> {
    let letter = class(|next| next.is_ascii_alphabetic(), "[a-zA-Z]");
    let rest = class(|next| next.is_ascii_alphanumeric() || next == '_', "[a-zA-Z0-9_]");
    let rest = repeat::<_, _, (), _, _>(0.., rest);
    (letter, rest).take().map(str::to_owned).parse_next(input)
}

fn index(input: &mut Input<'_>) -> Parsed<String> {
    (token("[", "\"[\""), opt(spaces)).parse_next(input)?;
    let at = input.current_token_start();
    let name = string(input).map_err(|_| input.state.fail(at, "index", "Invalid index"))?;
    opt(spaces).parse_next(input)?;
    if opt(token("]", "\"]\"")).parse_next(input)?.is_some() {
        return Ok(name);
    }
    let at = input.current_token_start();
    Err(input.state.fail(at, "index", "Unclosed index expression"))
}

fn value(input: &mut Input<'_>) -> Parsed<String> {
    alt((selector.map(|path| path.join(".")), number, string)).parse_next(input)
}

fn number(input: &mut Input<'_>) -> Parsed<String> {
    let digit = || class(|next| next.is_ascii_digit(), "[0-9]");
    let first = class(|next| ('1'..='9').contains(&next), "[1-9]");
    let many = (first, repeat::<_, _, (), _, _>(0.., digit())).void();
    let fraction = (token(".", "\".\""), repeat::<_, _, (), _, _>(1.., digit()));
    let number = (opt(token("-", "\"-\"")), alt((token("0", "\"0\""), many)), opt(fraction)).take();
    let number = number.map(str::to_owned).parse_next(input)?;
    let start = input.checkpoint();
    let at = input.current_token_start();
    let is_last = input.eof_offset() == 0;
    let ends = opt(spaces).parse_next(input)?.is_some() || is_last || {
        input.state.expect_end(at);
        opt(token(")", "\")\"")).parse_next(input)?.is_some()
    };
    input.reset(&start);
    if ends { Ok(number) } else { Err(input.state.fail(at, "number", "Invalid number literal")) }
}

fn string(input: &mut Input<'_>) -> Parsed<String> {
    let start = input.current_token_start();
    let quote = alt((token("`", "\"`\"").value('`'), token("\"", "\"\\\"\"").value('"'))).parse_next(input)?;
    let inside: &str = take_till(0.., quote).parse_next(input)?;
    if input.eof_offset() == 0 {
        let at = input.current_token_start();
        return Err(input.state.fail(at, "string", "Unterminated string literal"));
    }
    one_of(quote).parse_next(input)?;
    Ok(unquote(quote, inside).unwrap_or_else(|| {
        input.state.fail(start, "string", "invalid syntax");
        String::new()
    }))
}

fn spaces(input: &mut Input<'_>) -> Parsed<()> {
    repeat(1.., class(|next| matches!(next, ' ' | '\t' | '\r' | '\n'), "[ \\t\\r\\n]")).parse_next(input)
}

/// A literal token, and its notation in Consul's error messages.
fn token<'a>(text: &'static str, notation: &'static str) -> impl Parser<Input<'a>, (), EmptyError> {
    move |input: &mut Input<'a>| recorded(literal(text).void(), notation, input)
}

fn class<'a>(accepts: fn(char) -> bool, notation: &'static str) -> impl Parser<Input<'a>, (), EmptyError> {
    move |input: &mut Input<'a>| recorded(one_of(accepts).void(), notation, input)
}

/// Runs a token parser. On failure, records the token as expected at this position.
fn recorded<'a>(
    mut parser: impl Parser<Input<'a>, (), EmptyError>,
    notation: &'static str,
    input: &mut Input<'a>,
) -> Parsed<()> {
    let at = input.current_token_start();
    let start = input.checkpoint();
    let result = parser.parse_next(input);
    if result.is_err() {
        input.reset(&start);
        input.state.expect_token(at, notation);
    }
    result
}

//! PURE: evaluates `${…}` in the texts of a query template: variables, `match(N)`, numbers and quoted texts.
//!
//! `$$` stands for a dollar sign. Consul: arithmetic works there and is refused here.

use std::fmt;

/// The deepest nesting of quoted texts within expressions.
const DEPTH_MAX: usize = 8;

/// The values that an expression can name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Variables<'a> {
    /// The query name that the caller asked for (`name.full`).
    pub(super) full: &'a str,
    /// The name of the template (`name.prefix`).
    pub(super) prefix: &'a str,
    /// The part of the requested name after the template's name (`name.suffix`).
    pub(super) suffix: &'a str,
    /// The groups that the template's regular expression captures in the requested name; the first is the whole match.
    pub(super) groups: Vec<&'a str>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Error {
    Syntax(&'static str),
    /// An expression cannot be evaluated. Holds its line and column, counted from 1, and the reason.
    Evaluation(usize, usize, String),
    TooLong,
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Syntax(reason) => write!(f, "parse error: {reason}"),
            Self::Evaluation(line, column, reason) => write!(f, "{line}:{column}: {reason}"),
            Self::TooLong => write!(f, "the expressions expand beyond the limit"),
        }
    }
}

/// Replaces the expressions in a text by their values. The bytes that they add are subtracted from `room`.
pub(super) fn interpolate(text: &str, variables: &Variables, room: &mut usize) -> Result<String, Error> {
    let mut parser = Parser { text, at: 0, depth: 0, variables, room };
    parser.text(None)
}

struct Parser<'a> {
    text: &'a str,
    at: usize,
    depth: usize,
    variables: &'a Variables<'a>,
    room: &'a mut usize,
}

const SYNTAX: Error = Error::Syntax("syntax error");

impl<'a> Parser<'a> {
    fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    fn next(&mut self) -> Option<char> {
        let next = self.rest().chars().next()?;
        self.at += next.len_utf8();
        Some(next)
    }

    /// Consumes `token` if it comes next.
    fn accept(&mut self, token: &str) -> bool {
        let accepted = self.rest().starts_with(token);
        self.at += if accepted { token.len() } else { 0 };
        accepted
    }

    fn skip_blanks(&mut self) {
        let rest = self.rest();
        self.at += rest.len() - rest.trim_start().len();
    }

    /// The text up to `end`, or to the end of the template.
    fn text(&mut self, end: Option<char>) -> Result<String, Error> {
        let mut out = String::new();
        loop {
            if self.accept("$$") {
                out.push('$');
            } else if self.accept("${") {
                let value = self.expression()?;
                *self.room = self.room.checked_sub(value.len()).ok_or(Error::TooLong)?;
                out.push_str(&value);
            } else {
                match self.next() {
                    next if next == end => return Ok(out),
                    None => return Err(SYNTAX),
                    Some('\\') if end.is_some() => out.push_str(self.escaped()),
                    Some(next) => out.push(next),
                }
            }
        }
    }

    /// The character that an escape in a quoted text stands for. Unknown escapes stay as they are.
    fn escaped(&mut self) -> &'static str {
        for (escape, text) in [("n", "\n"), ("\"", "\""), ("\\", "\\")] {
            if self.accept(escape) {
                return text;
            }
        }
        "\\"
    }

    /// An expression and the brace that ends it.
    fn expression(&mut self) -> Result<String, Error> {
        self.skip_blanks();
        let start = self.at;
        let value = if self.accept("\"") {
            if self.depth == DEPTH_MAX {
                return Err(Error::Syntax("texts are nested too deeply"));
            }
            self.depth += 1;
            let text = self.text(Some('"'))?;
            self.depth -= 1;
            text
        } else {
            self.word(start)?
        };
        self.skip_blanks();
        if self.accept("}") {
            return Ok(value);
        }
        let is_arithmetic = self.rest().starts_with(['+', '-', '*', '/', '%']);
        Err(if is_arithmetic { Error::Syntax("arithmetic is not supported in templates") } else { SYNTAX })
    }

    /// A number, a variable or a call.
    fn word(&mut self, start: usize) -> Result<String, Error> {
        let rest = self.rest();
        let length = rest.find(|c: char| c.is_whitespace() || "(){}\",+*/%$".contains(c)).ok_or(SYNTAX)?;
        let word = &rest[..length];
        self.at += length;
        if word.is_empty() {
            return Err(SYNTAX);
        }
        if word.starts_with(|c: char| c.is_ascii_digit() || c == '-') {
            let number = integer(word).map(|number| number.to_string());
            return number.or_else(|| fraction(word).map(|number| number.to_string())).ok_or(SYNTAX);
        }
        self.skip_blanks();
        if self.accept("(") {
            return self.call(word, start);
        }
        Ok(match word {
            "name.full" => self.variables.full.to_owned(),
            "name.prefix" => self.variables.prefix.to_owned(),
            "name.suffix" => self.variables.suffix.to_owned(),
            // Network segments are a feature of Consul Enterprise: agents are in the one without a name.
            "agent.segment" => String::new(),
            _ => return Err(self.fault(start, format!("unknown variable accessed: {word}"))),
        })
    }

    fn call(&mut self, function: &str, start: usize) -> Result<String, Error> {
        let (arguments, rest) = self.rest().split_once(')').ok_or(SYNTAX)?;
        self.at = self.text.len() - rest.len();
        if function != "match" {
            return Err(self.fault(start, format!("unknown function called: {function}")));
        }
        let count = if arguments.trim().is_empty() { 0 } else { arguments.split(',').count() };
        if count != 1 {
            return Err(self.fault(start, format!("match: expected 1 arguments, got {count}")));
        }
        let Some(group) = integer(arguments.trim()) else {
            return Err(self.fault(start, format!("match: {} is not the number of a group", arguments.trim())));
        };
        // Consul: a group that does not exist is empty.
        let group = usize::try_from(group).ok().and_then(|group| self.variables.groups.get(group));
        Ok(group.copied().unwrap_or_default().to_owned())
    }

    /// An error at the expression that begins at `start`.
    fn fault(&self, start: usize, reason: String) -> Error {
        let before = &self.text[..start];
        let line = before.matches('\n').count() + 1;
        let column = before.rsplit('\n').next().unwrap_or_default().chars().count() + 1;
        Error::Evaluation(line, column, reason)
    }
}

fn is_digits(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Parses an integer. A leading zero makes it octal, unlike in Consul 1.21, and a plus sign is not accepted.
fn integer(word: &str) -> Option<i64> {
    let (sign, digits) = word.strip_prefix('-').map_or((1, word), |digits| (-1, digits));
    if !is_digits(digits) {
        return None;
    }
    let radix = if digits.starts_with('0') { 8 } else { 10 };
    i64::from_str_radix(digits, radix).ok().map(|number| sign * number)
}

fn fraction(word: &str) -> Option<f64> {
    let (whole, rest) = word.strip_prefix('-').unwrap_or(word).split_once('.')?;
    if whole.is_empty() || !is_digits(whole) || !is_digits(rest) {
        return None;
    }
    word.parse().ok().filter(|number: &f64| number.is_finite())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn variables() -> Variables<'static> {
        Variables { full: "geo-db-main", prefix: "geo-", suffix: "db-main", groups: vec!["geo-db-main", "db", "main"] }
    }

    #[track_caller]
    fn check(text: &str, expected: &str) {
        assert_eq!(interpolate(text, &variables(), &mut 1_000), Ok(expected.to_owned()), "{text}");
    }

    #[track_caller]
    fn refused(text: &str, expected: &str) {
        let result = interpolate(text, &variables(), &mut 1_000).map_err(|error| error.to_string());
        assert_eq!(result, Err(expected.to_owned()), "{text}");
    }

    /// The expected texts are those of Consul 1.8.7.
    #[test]
    fn expressions_are_replaced() {
        check("web", "web");
        check("", "");
        check("${name.full}|${ name.prefix }|${name.suffix\n}|${agent.segment}|", "geo-db-main|geo-|db-main||");
        check("${match(0)}.${match(1)}.${match (2)}.${match(3)}.${match(-1)}.", "geo-db-main.db.main...");
        check("é${name.prefix}é}", "égeo-é}");
        check("${1}${-1}${1.5}", "1-11.5");
        check("${010}|${-0}|${1.}|${01.50}|${match(02)}", "8|0|1|1.5|main");
        check(r#"${"lit"}b${"a\nb\"\\\x}"}"#, "litba\nb\"\\\\x}");
        check(r#"${"a${"b"}${name.prefix}$${c"}"#, "abgeo-${c");
        for (text, expected) in
            [("$$", "$"), ("$$$", "$$"), ("a$b", "a$b"), ("$${x}", "${x}"), ("$$${name.prefix}", "$geo-"), ("a$", "a$")]
        {
            check(text, expected);
        }
    }

    #[test]
    fn errors_name_the_place() {
        for text in ["${", "${}", "a${name.full", "${1 2}", "${*}", "${\"a}", "${match(1}", "${-}"] {
            refused(text, "parse error: syntax error");
        }
        // These numbers are refused because Consul cannot restore a snapshot whose template contains one of them.
        for text in ["${08}", "${-.5}", "${99999999999999999999}"] {
            refused(text, "parse error: syntax error");
        }
        refused("${match(08)}", "1:3: match: 08 is not the number of a group");
        refused("${match(+1)}", "1:3: match: +1 is not the number of a group");
        refused("${nope}", "1:3: unknown variable accessed: nope");
        refused("a\nbé${ nope}", "2:6: unknown variable accessed: nope");
        refused("${upper(1)}", "1:3: unknown function called: upper");
        refused("${match()}", "1:3: match: expected 1 arguments, got 0");
        refused("${match(1,2)}", "1:3: match: expected 1 arguments, got 2");
        refused("${match(\"1\")}", "1:3: match: \"1\" is not the number of a group");
        refused("${match(1) + 1}", "parse error: arithmetic is not supported in templates");
        refused(&"${\"".repeat(100_000), "parse error: texts are nested too deeply");
    }
}

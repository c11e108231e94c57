//! Regular expressions in Go's syntax, with Go's error messages.
//!
//! `regex_lite` has other flags, escapes, classes and limits, so a pattern is translated. What Go refuses must be
//! refused here too: Consul crashes when it restores a query template with such a pattern.

use regex_lite::{Regex, RegexBuilder};

/// Memory limit of one compiled expression.
const BYTES_MAX: usize = 256 << 10;
/// Memory limit of all expressions of one filter.
const TOTAL_BYTES_MAX: usize = 4 * BYTES_MAX;
/// The most capturing groups of a pattern. A search takes memory for each of them in each state of the expression.
const GROUPS_MAX: usize = 64;
/// Go's limit on the count of a repetition, and on the product of nested counts.
const COUNT_MAX: u32 = 1000;
const ASCII_CLASSES: &[&str] = &[
    "alnum", "alpha", "ascii", "blank", "cntrl", "digit", "graph", "lower", "print", "punct", "space", "upper", "word",
    "xdigit",
];

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// Go refuses the pattern too. `part` is the part of it that Go quotes.
    #[error("error parsing regexp: {reason}: `{part}`")]
    Syntax { reason: &'static str, part: String },
    #[error("error parsing regexp: more than {GROUPS_MAX} groups")]
    TooManyGroups,
    /// The pattern is too large, or uses what `regex_lite` lacks, such as Unicode classes.
    #[error("error parsing regexp: {}", .0.to_string().replace('\n', " "))]
    Unsupported(regex_lite::Error),
}

impl Error {
    fn syntax(reason: &'static str, part: &str) -> Self {
        Self::Syntax { reason, part: part.to_owned() }
    }
}

/// Compiles a pattern that is only matched: its groups capture nothing.
pub fn compile(pattern: &str) -> Result<Regex, Error> {
    build(pattern, BYTES_MAX, None)
}

/// Compiles one of `count` patterns that are kept together, and share a memory limit.
pub(super) fn compile_one_of(pattern: &str, count: usize) -> Result<Regex, Error> {
    build(pattern, BYTES_MAX.min(TOTAL_BYTES_MAX / count.max(1)), None)
}

/// Like [`compile`], with groups that capture.
pub fn compile_with_groups(pattern: &str) -> Result<Regex, Error> {
    build(pattern, BYTES_MAX, Some(0))
}

fn build(pattern: &str, bytes_max: usize, groups: Option<usize>) -> Result<Regex, Error> {
    let translator =
        Translator { pattern, at: 0, out: String::new(), groups, last_ascii_class_end: pattern.rfind(":]") };
    RegexBuilder::new(&translator.translate()?).size_limit(bytes_max).build().map_err(Error::Unsupported)
}

/// The item before a repetition operator.
#[derive(Clone, Copy)]
enum Previous {
    None,
    /// An item that can be repeated, with the largest product of the nested counts in it.
    Atom(u32),
    /// Another repetition operator, with its offset in the pattern and the product of the nested counts up to it.
    Repetition(usize, u32),
}

struct Translator<'a> {
    pattern: &'a str,
    at: usize,
    out: String,
    /// The number of capturing groups so far; `None` if groups are translated to non-capturing ones.
    groups: Option<usize>,
    /// The offset of the last `:]` in the pattern. It is kept so that a later `[:` does not search the rest of the
    /// pattern for its end in vain.
    last_ascii_class_end: Option<usize>,
}

impl<'a> Translator<'a> {
    fn translate(mut self) -> Result<String, Error> {
        // `product` is the largest product of nested repetition counts in the current group; `around` has that of each
        // enclosing group.
        let mut product = 1;
        let mut around = Vec::new();
        let mut previous = Previous::None;
        while let Some(next) = self.rest().chars().next() {
            let start = self.at;
            if let Some(counts) = self.repetition() {
                previous = Previous::Repetition(start, self.repeat(previous, start, counts)?);
                continue;
            }
            if let Previous::Atom(of_item) | Previous::Repetition(_, of_item) = previous {
                product = product.max(of_item);
            }
            self.at += next.len_utf8();
            previous = if matches!(next, '(' | '|') { Previous::None } else { Previous::Atom(1) };
            match next {
                '(' if self.open_group(start)? => around.push(std::mem::replace(&mut product, 1)),
                '(' => {}
                ')' => {
                    previous = Previous::Atom(product);
                    product = around.pop().ok_or_else(|| Error::syntax("unexpected )", self.pattern))?;
                    self.out.push(next);
                }
                '[' => self.class(start)?,
                // An empty quotation writes nothing: `(\Q\E?i)` must not become the flag group `(?i)`.
                '\\' if self.accept(r"Q\E") => previous = Previous::None,
                '\\' => self.escape(start)?,
                '|' | '^' | '$' | '.' => self.out.push(next),
                _ => self.literal(next),
            }
        }
        if around.is_empty() { Ok(self.out) } else { Err(Error::syntax("missing closing )", self.pattern)) }
    }

    fn rest(&self) -> &'a str {
        &self.pattern[self.at..]
    }

    fn next(&mut self) -> Option<char> {
        self.rest().chars().next().inspect(|next| self.at += next.len_utf8())
    }

    /// Consumes `token` if it comes next.
    fn accept(&mut self, token: &str) -> bool {
        let accepted = self.rest().starts_with(token);
        self.at += if accepted { token.len() } else { 0 };
        accepted
    }

    /// An error that quotes the pattern from `start` to here.
    fn error(&self, reason: &'static str, start: usize) -> Error {
        Error::syntax(reason, &self.pattern[start..self.at])
    }

    fn literal(&mut self, character: char) {
        if r"\.+*?()|[]{}^$&~-".contains(character) {
            self.out.push('\\');
        }
        self.out.push(character);
    }

    /// Consumes a repetition operator and returns its least and most count. Braces without a count are literal.
    fn repetition(&mut self) -> Option<(u32, Option<u32>)> {
        let count = |text: &str| {
            let is_number = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
            (is_number && (text == "0" || !text.starts_with('0'))).then(|| text.parse().unwrap_or(u32::MAX))
        };
        let (length, counts) = match self.rest().as_bytes().first()? {
            b'*' | b'+' | b'?' => (1, (1, None)),
            b'{' => {
                let inside = &self.rest()[1..];
                let (inside, after) = inside.split_at(inside.find(|c: char| !c.is_ascii_digit() && c != ',')?);
                let (least, most) = inside.split_once(',').unwrap_or((inside, inside));
                let most = if most.is_empty() { None } else { Some(count(most)?) };
                (after.starts_with('}').then_some(inside.len() + 2)?, (count(least)?, most))
            }
            _ => return None,
        };
        self.at += length;
        self.accept("?");
        Some(counts)
    }

    /// Writes the operator that begins at `start`, and returns the product of its count and those nested in it.
    fn repeat(&mut self, previous: Previous, start: usize, (least, most): (u32, Option<u32>)) -> Result<u32, Error> {
        let nested = match previous {
            Previous::None => return Err(self.error("missing argument to repetition operator", start)),
            Previous::Repetition(from, _) => return Err(self.error("invalid nested repetition operator", from)),
            Previous::Atom(nested) => nested,
        };
        let product = nested.saturating_mul(most.unwrap_or(least.max(1)));
        if product > COUNT_MAX || most.is_some_and(|most| most < least) {
            return Err(self.error("invalid repeat count", start));
        }
        self.out.push_str(&self.pattern[start..self.at]);
        Ok(product)
    }

    /// Reads what follows `(`. Returns false if that opens no group, as in `(?i)`.
    fn open_group(&mut self, start: usize) -> Result<bool, Error> {
        if self.accept("?P<") {
            let name = self.rest().split_once('>').map(|(name, _)| name);
            self.at += name.map_or(self.rest().len(), |name| name.len() + 1);
            let is_word = |name: &str| name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
            if !name.is_some_and(|name| !name.is_empty() && is_word(name)) {
                return Err(self.error("invalid named capture", start));
            }
        } else if self.accept("?") {
            return self.flags(start);
        }
        // The group's name is dropped, since groups are used only by their numbers.
        self.out.push_str(if self.groups.is_some() { "(" } else { "(?:" });
        self.groups = self.groups.map(|count| count + 1);
        if self.groups > Some(GROUPS_MAX) {
            return Err(Error::TooManyGroups);
        }
        Ok(true)
    }

    fn flags(&mut self, start: usize) -> Result<bool, Error> {
        let mut sign = "";
        let mut flags = String::new();
        let mut lacks_flag = false;
        loop {
            match self.next() {
                Some(flag @ ('i' | 'm' | 's' | 'U')) => {
                    // Each flag gets a group of its own, because `regex_lite` refuses a flag that is named twice in
                    // one.
                    flags.push_str(&format!("(?{sign}{flag})"));
                    lacks_flag = false;
                }
                Some('-') if sign.is_empty() => (sign, lacks_flag) = ("-", true),
                Some(end @ (':' | ')')) if !lacks_flag => {
                    self.out.push_str(if end == ':' { "(?:" } else { "" });
                    self.out.push_str(&flags);
                    return Ok(end == ':');
                }
                _ => return Err(self.error("invalid or unsupported Perl syntax", start)),
            }
        }
    }

    /// Reads what follows a backslash outside of a class.
    fn escape(&mut self, start: usize) -> Result<(), Error> {
        if self.accept("Q") {
            let text = self.rest().split_once(r"\E").map_or(self.rest(), |(text, _)| text);
            self.at += text.len();
            self.accept(r"\E");
            text.chars().for_each(|character| self.literal(character));
        } else if !self.keep_escape("AbBzdDsSwWpP") {
            let character = self.escaped_character(start)?;
            self.literal(character);
        }
        Ok(())
    }

    /// Copies the next escape unchanged if its letter is in `letters`, the escapes that mean the same in Go and in
    /// `regex_lite`. Returns whether it did.
    fn keep_escape(&mut self, letters: &str) -> bool {
        let Some(letter) = self.rest().chars().next().filter(|letter| letters.contains(*letter)) else { return false };
        self.at += 1;
        self.out.extend(['\\', letter]);
        true
    }

    fn escaped_character(&mut self, start: usize) -> Result<char, Error> {
        let character = match self.next().ok_or_else(|| Error::syntax("trailing backslash at end of expression", ""))? {
            // A single digit other than 0 would be a backreference.
            digit @ '0'..='7' if digit == '0' || self.rest().starts_with(|next: char| next.is_digit(8)) => {
                self.at += self.rest().chars().take(2).take_while(|next| next.is_digit(8)).count();
                u32::from_str_radix(&self.pattern[start + 1..self.at], 8).ok().and_then(char::from_u32)
            }
            'x' => self.hexadecimal(),
            'a' => Some('\x07'),
            'f' => Some('\x0c'),
            'n' => Some('\n'),
            'r' => Some('\r'),
            't' => Some('\t'),
            'v' => Some('\x0b'),
            other => Some(other).filter(|other| other.is_ascii() && !other.is_ascii_alphanumeric()),
        };
        character.ok_or_else(|| self.error("invalid escape sequence", start))
    }

    /// Reads the character code of a `\x` escape: two hexadecimal digits, or any number of them in braces.
    fn hexadecimal(&mut self) -> Option<char> {
        let limit = if self.accept("{") { usize::MAX } else { 2 };
        let digits = &self.rest()[..self.rest().bytes().take(limit).take_while(u8::is_ascii_hexdigit).count()];
        self.at += digits.len();
        let is_complete = if limit == 2 { digits.len() == 2 } else { self.accept("}") };
        if !is_complete {
            return None;
        }
        u32::from_str_radix(digits, 16).ok().and_then(char::from_u32)
    }

    /// Reads what follows `[`.
    fn class(&mut self, start: usize) -> Result<(), Error> {
        let opening = if self.accept("^") { "[^" } else { "[" };
        self.out.push_str(opening);
        // A closing bracket in first position is literal.
        loop {
            self.class_item(start)?;
            if self.accept("]") {
                self.out.push(']');
                return Ok(());
            }
        }
    }

    fn class_item(&mut self, class_start: usize) -> Result<(), Error> {
        let start = self.at;
        if Some(start) < self.last_ascii_class_end
            && let Some(rest) = self.rest().strip_prefix("[:")
            && let Some((name, _)) = rest.split_once(":]")
        {
            self.at += name.len() + 4;
            self.out.push_str(&self.pattern[start..self.at]);
            let is_known = ASCII_CLASSES.contains(&name.strip_prefix('^').unwrap_or(name));
            return if is_known { Ok(()) } else { Err(self.error("invalid character class range", start)) };
        }
        if self.accept("\\") && self.keep_escape("dDsSwWpP") {
            return Ok(());
        }
        self.at = start;
        let first = self.class_character(class_start)?;
        self.literal(first);
        if !self.rest().starts_with("-]") && self.accept("-") {
            let last = self.class_character(class_start)?;
            if last < first {
                return Err(self.error("invalid character class range", start));
            }
            self.out.push('-');
            self.literal(last);
        }
        Ok(())
    }

    fn class_character(&mut self, class_start: usize) -> Result<char, Error> {
        let start = self.at;
        match self.next() {
            None => Err(self.error("missing closing ]", class_start)),
            Some('\\') => self.escaped_character(start),
            Some(character) => Ok(character),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::compile;

    #[test]
    fn invalid_patterns_get_gos_error_message() {
        let check = |pattern: &str, reason: &str| {
            assert_eq!(compile(pattern).expect_err(pattern).to_string(), format!("error parsing regexp: {reason}"));
        };
        check("(", "missing closing ): `(`");
        check("[]a](b", "missing closing ): `[]a](b`");
        check("a[b", "missing closing ]: `[b`");
        check("a)", "unexpected ): `a)`");
        check("*", "missing argument to repetition operator: `*`");
        check("a|+", "missing argument to repetition operator: `+`");
        check("a\\", "trailing backslash at end of expression: ``");
        check("a**", "invalid nested repetition operator: `**`");
        check("a*?+", "invalid nested repetition operator: `*?+`");
        check("a{2}{3}", "invalid nested repetition operator: `{2}{3}`");
        check("a{1}??", "invalid nested repetition operator: `{1}??`");
        check("a{1001}", "invalid repeat count: `{1001}`");
        check("a{2,1}", "invalid repeat count: `{2,1}`");
        check("{2}", "missing argument to repetition operator: `{2}`");
        check("(?<n>a)", "invalid or unsupported Perl syntax: `(?<`");
        check("\\8", "invalid escape sequence: `\\8`");
        check("(?u)a", "invalid or unsupported Perl syntax: `(?u`");
        check("(?i-)a", "invalid or unsupported Perl syntax: `(?i-)`");
        check("(?P<a.b>x)", "invalid named capture: `(?P<a.b>`");
        check("(a{40}){40}", "invalid repeat count: `{40}`");
        check("((a{30,}b)*){0,40}", "invalid repeat count: `{0,40}`");
        check("[\\u0041]", "invalid escape sequence: `\\u`");
        check(r"(\Q\E?i)a", "missing argument to repetition operator: `?`");
        check("[z-a]", "invalid character class range: `z-a`");
        check("[[:nope:]]", "invalid character class range: `[:nope:]`");
        for good in [
            "",
            "^a.*[()]$",
            "(?i)A|\\(",
            "[]]",
            "[^]]",
            "a??",
            "a{2,3}?b*",
            "(?:a+)+",
            "(?P<n>a)*",
            "[\\](]",
            "[[:alpha:](]",
            "\\d+\\**",
            "é?(a|b)+",
        ] {
            assert!(compile(good).is_ok(), "{good}");
        }
    }

    /// The expected matches are those of Consul 1.8.7.
    #[test]
    fn patterns_mean_what_they_mean_to_go() {
        let check = |pattern: &str, text: &str, expected: &str| {
            let found = compile(pattern).map(|regex| regex.find(text).map(|found| found.as_str().to_owned()));
            assert_eq!(found, Ok(Some(expected.to_owned())), "{pattern}");
        };
        check("a{,3}|b{01}|c{", "a b c{", "c{");
        check("[a&&b]+", "x&ab", "&ab");
        check("[[a]]", "a[]", "[]");
        check(r"[\d-a]+", "x1-ab", "1-a");
        check(r"\Qa.\E+", "ab a..", "a..");
        check(r"\<\101\x42\x{43}\>", "<ABC>", "<ABC>");
        check("(?P<1>a)(?P<1>b)(?)", "ab", "ab");
        check("(?ii:a)a", "AA Aa", "Aa");
        check("(?i-i)a", "Aa", "a");
        check("((a{40}){0}){40}b", "b", "b");
    }

    proptest::proptest! {
        #[test]
        fn no_pattern_panics_or_hides_an_unclosed_group(parts in proptest::collection::vec(proptest::sample::select(PARTS), 0..10)) {
            // An added `(` must make a valid pattern invalid, except after `\Q`, where it may be literal.
            let pattern = parts.concat();
            let is_valid = compile(&pattern).is_ok();
            assert!(!is_valid || pattern.contains(r"\Q") || compile(&format!("{pattern}(")).is_err(), "{pattern}");
        }
    }

    const PARTS: &[&str] = &[
        "\\", "(", "(?", "(?P<", ">", ")", "[", "[:", ":]", "]", "{", "}", ",", "-", "^", "*", "?", "0", "7", "x", "Q",
        "i", "é",
    ];
}

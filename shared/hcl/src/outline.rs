//! The lines of the keys in an HCL or JSON text, for error messages. The parsed values do not keep them.

use super::{DEPTH_MAX, Parser, is_name_start};

/// A key or a list entry, with the keys or entries inside it.
#[derive(Debug, Default)]
pub struct Outline {
    /// The name of the key; empty for a list entry.
    name: String,
    line: usize,
    is_list: bool,
    children: Vec<Outline>,
}

impl Outline {
    /// Outlines a text that is known to parse. Of any other text, the part before its first error is outlined.
    pub fn new(text: &str, is_json: bool) -> Self {
        let mut scanner = Scanner { parser: Parser { text, ..Parser::default() }, is_json, counted: 0, line: 1 };
        let mut root = Self { line: 1, ..Self::default() };
        let _ = if is_json { scanner.value(&mut root, 0) } else { scanner.keys(&mut root, 0) };
        root
    }

    /// The line of a path such as `services[1].check.ttl`, or of its longest prefix that exists.
    pub fn line(&self, path: &str) -> usize {
        self.find(path).last().map_or(self.line, |key| key.line)
    }

    /// The line of each entry of the list at `path`. Repeated blocks are entries too.
    pub fn entry_lines(&self, path: &str) -> Vec<usize> {
        self.find(path).into_iter().flat_map(Self::entries).map(|entry| entry.line).collect()
    }

    fn entries(&self) -> &[Self] {
        if self.is_list { &self.children } else { std::slice::from_ref(self) }
    }

    /// Every occurrence of the key at `path`, or else the deepest key on the way to it.
    fn find(&self, path: &str) -> Vec<&Self> {
        // A block may be written as a list with one entry.
        let keys = self.entries().iter().flat_map(|block| &block.children);
        let Some((name, rest)) = keys.clone().find_map(|key| Some((&key.name, after_name(path, &key.name)?))) else {
            return vec![self];
        };
        let found: Vec<_> = keys.filter(|key| key.name == *name).collect();
        let index = rest.strip_prefix('[').and_then(|rest| rest.split_once(']'));
        let inner = match index.and_then(|(index, rest)| Some((index.parse::<usize>().ok()?, rest))) {
            Some((index, rest)) => found.iter().flat_map(|key| key.entries()).nth(index).zip(Some(rest)),
            None if rest.is_empty() => None,
            None => found.last().copied().zip(Some(rest)),
        };
        inner.map_or(found, |(key, rest)| key.find(rest))
    }
}

/// The rest of a path that begins with `name`, `.name` or `[name]`.
fn after_name<'a>(path: &'a str, name: &str) -> Option<&'a str> {
    let rest = match path.strip_prefix('[') {
        Some(path) => path.strip_prefix(name)?.strip_prefix(']')?,
        None => path.strip_prefix('.').unwrap_or(path).strip_prefix(name)?,
    };
    (!name.is_empty() && (rest.is_empty() || rest.starts_with(['.', '[']))).then_some(rest)
}

/// Reads a text into an [`Outline`]. Its methods return `None` at a syntax error.
struct Scanner<'a> {
    parser: Parser<'a>,
    is_json: bool,
    /// The byte offset up to which lines were counted. `line` is the line at that offset.
    counted: usize,
    line: usize,
}

impl Scanner<'_> {
    /// Skips blanks, comments and separators, and returns the next character.
    fn next(&mut self) -> Option<char> {
        loop {
            self.parser.skip().ok()?;
            if !matches!(self.parser.peek()?, ',' | '=' | ':') {
                break;
            }
            self.parser.bump();
        }
        self.line += self.parser.text[self.counted..self.parser.at].matches('\n').count();
        self.counted = self.parser.at;
        self.parser.peek()
    }

    /// Reads keys up to and including a closing brace.
    fn keys(&mut self, block: &mut Outline, depth: usize) -> Option<()> {
        while self.next()? != '}' {
            self.key(block, depth + 1)?;
        }
        self.parser.bump().map(drop)
    }

    fn key(&mut self, block: &mut Outline, depth: usize) -> Option<()> {
        let next = self.next()?;
        if depth > DEPTH_MAX {
            return None;
        }
        let name = match next {
            '"' => self.string()?,
            first if is_name_start(first) => self.parser.name(),
            _ => return None,
        };
        block.children.push(Outline { name, line: self.line, ..Outline::default() });
        let key = block.children.last_mut()?;
        self.parser.skip().ok()?;
        // The label of a block is a key inside it.
        if matches!(self.parser.peek()?, '=' | ':' | '{') { self.value(key, depth) } else { self.key(key, depth + 1) }
    }

    fn value(&mut self, key: &mut Outline, depth: usize) -> Option<()> {
        let next = self.next()?;
        if depth > DEPTH_MAX {
            return None;
        }
        match next {
            '{' => {
                self.parser.bump();
                self.keys(key, depth)
            }
            '[' => {
                self.parser.bump();
                key.is_list = true;
                while self.next()? != ']' {
                    key.children.push(Outline { line: self.line, ..Outline::default() });
                    self.value(key.children.last_mut()?, depth + 1)?;
                }
                self.parser.bump().map(drop)
            }
            '"' => self.string().map(drop),
            first if is_name_start(first) => {
                self.parser.name();
                Some(())
            }
            _ => self.parser.value().ok().map(drop),
        }
    }

    /// Reads a quoted string. JSON needs its own code, since it has other escapes than HCL, and no templates.
    fn string(&mut self) -> Option<String> {
        if !self.is_json {
            return self.parser.string().ok();
        }
        let mut strings = serde_json::Deserializer::from_str(&self.parser.text[self.parser.at..]).into_iter::<String>();
        let string = strings.next()?.ok()?;
        self.parser.at += strings.byte_offset();
        Some(string)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(text: &str, path: &str, expected: usize) {
        assert_eq!(Outline::new(text, text.starts_with('{')).line(path), expected, "{path} in {text}");
    }

    #[test]
    fn keys_are_found_by_path() {
        check("a = 1\nab = 2\nb { a = 3 }", "ab", 2);
        check("a = 1\nb {\n  a = 3\n}", "b.a", 3);
        check("a = 1\n\na = 2", "a", 3);
        check("\n\"a.b\" = 1", "a.b", 2);
        check("\na \"label\" {\n  b = 1\n}\nc = 1", "a.label.b", 3);
        check("a {\n  x = 1\n  \"y.z\" = 2\n}", "a[y.z]", 3);
        check("{\n\"a\": [{\n\"b\": null,\n\"c\": -1e3}]}", "a.c", 4);
    }

    #[test]
    fn missing_key_has_the_line_of_its_block() {
        check("\na {\n  b = 1\n}", "a.c", 2);
        check("\na = [1]", "a[7].c", 2);
    }

    #[test]
    fn comments_and_strings_hide_no_keys_and_make_none() {
        check("# a = 1\n/* a = 1\n*/ b = <<E\na = 1\nE\nc = \"${\"a\"} a = 1\"\na = 1", "a", 7);
        check("{\"b\": \"\\/ \\ud83d\\ude00 ${ \\\"a\\\":\",\r\n\"a\": 1}", "a", 2);
    }

    #[test]
    fn repeated_blocks_and_lists_have_the_same_entries() {
        for text in ["a { b = 1 }\na {\n  b = 2\n}", "a = [{ b = 1 },\n{\n  b = 2\n}]", "{\"a\": [{},\n{\n\"b\": 2}]}"]
        {
            check(text, "a[1].b", 3);
            assert_eq!(Outline::new(text, text.starts_with('{')).entry_lines("a"), [1, 2], "{text}");
        }
    }

    #[test]
    fn nesting_is_limited() {
        for level in ["a {", "a ", "a = ["] {
            check(&format!("\n{}", level.repeat(100_000)), "a", 2);
        }
        check(&format!("\na = {}", "[".repeat(100_000)), "a", 2);
    }
}

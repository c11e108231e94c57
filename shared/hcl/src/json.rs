//! JSON as HCL 1 reads it, for the ACL rules that Consul has stored.
//!
//! Consul accepts trailing commas, missing braces at the end and text after the last one. A missing comma ends an
//! object, and what follows is ignored. To grant neither more nor less than Consul, this parser does the same.

use serde_json::{Map, Value};

use super::{DEPTH_MAX, Parser, SyntaxError, put};

enum Token {
    Sign(char),
    Text(String),
    /// A number or a boolean.
    Literal(Value),
    End,
}

/// Why a value is incomplete.
enum Interruption {
    /// A closing brace or the end of the text came in place of the value. The enclosing object ends without that value.
    ObjectEnds,
    Error(SyntaxError),
}

impl From<SyntaxError> for Interruption {
    fn from(error: SyntaxError) -> Self {
        Self::Error(error)
    }
}

/// Parses the object at the beginning of a text. Blocks with the same name become a list.
pub fn parse_json(text: &str) -> Result<Map<String, Value>, SyntaxError> {
    let mut parser = Parser { text, ..Parser::default() };
    match parser.json_token()? {
        Token::Sign('{') => parser.json_object(),
        _ => parser.fail(0, "expected an object"),
    }
}

impl Parser<'_> {
    /// Parses the rest of an object.
    fn json_object(&mut self) -> Result<Map<String, Value>, SyntaxError> {
        let mut object = Map::new();
        let depth = self.depth;
        loop {
            let item = self.json_item();
            self.depth = depth;
            match item {
                Ok((name, value)) => put(&mut object, name, value),
                Err(Interruption::ObjectEnds) => return Ok(object),
                Err(Interruption::Error(error)) => return Err(error),
            }
            if !matches!(self.json_token()?, Token::Sign(',')) {
                return Ok(object);
            }
        }
    }

    /// Parses `"name": value`. Further names before the colon are levels of the value, as the labels of a block.
    fn json_item(&mut self) -> Result<(String, Value), Interruption> {
        let mut names = Vec::new();
        loop {
            match self.json_token()? {
                Token::Text(_) if self.depth >= DEPTH_MAX => {
                    return Err(self.error(self.at, "nested too deeply").into());
                }
                Token::Text(name) => names.push(name),
                Token::Sign(':') if !names.is_empty() => break,
                other => return Err(self.unexpected(&other)),
            }
            self.depth += 1;
        }
        let value = match self.json_token()? {
            Token::Text(text) => text.into(),
            Token::Literal(value) => value,
            Token::Sign('{') => self.json_object()?.into(),
            Token::Sign('[') => self.json_list()?,
            other => return Err(self.unexpected(&other)),
        };
        let name = names.remove(0);
        Ok((name, names.into_iter().rfold(value, |value, label| Map::from_iter([(label, value)]).into())))
    }

    /// Parses the rest of a list. Commas are optional.
    fn json_list(&mut self) -> Result<Value, Interruption> {
        let mut values = Vec::new();
        loop {
            match self.json_token()? {
                Token::Text(text) => values.push(text.into()),
                Token::Literal(value) => values.push(value),
                Token::Sign('{') => values.push(self.json_object()?.into()),
                Token::Sign(',') => {}
                Token::Sign(']') => return Ok(values.into()),
                Token::End => return Err(self.error(self.at, "list not terminated").into()),
                other => return Err(self.unexpected(&other)),
            }
        }
    }

    fn unexpected(&self, token: &Token) -> Interruption {
        match token {
            Token::Sign('}') | Token::End => Interruption::ObjectEnds,
            _ => self.error(self.at, "unexpected token").into(),
        }
    }

    fn json_token(&mut self) -> Result<Token, SyntaxError> {
        self.at = self.text.len() - self.rest().trim_start().len();
        let start = self.at;
        Ok(match self.peek() {
            None => Token::End,
            Some('"') => Token::Text(self.string()?),
            Some(sign @ ('{' | '}' | '[' | ']' | ',' | ':')) => {
                self.bump();
                Token::Sign(sign)
            }
            Some('-' | '0'..='9') => Token::Literal(self.number()?),
            Some(_) => match self.name().as_str() {
                "null" => Token::Text(String::new()),
                word @ ("true" | "false") => Token::Literal((word == "true").into()),
                _ => return self.fail(start, "illegal char"),
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn mistakes_are_read_as_by_consul() {
        for (text, expected) in [
            (r#"{"a":{"b":"c",},}"#, json!({"a": {"b": "c"}})),
            (r#"{"a":{"b":"c""#, json!({"a": {"b": "c"}})),
            (r#"{"a":"b"}} more"#, json!({"a": "b"})),
            (r#"{"a":"b" "c":"d"}"#, json!({"a": "b"})),
            (r#"{"a":"b", "c"}"#, json!({"a": "b"})),
            (r#"{"a":[{"b":1} {"c":null},]}"#, json!({"a": [{"b": 1}, {"c": ""}]})),
            (r#"{"a" "b":{"c":"\x41"}}"#, json!({"a": {"b": {"c": "A"}}})),
        ] {
            assert_eq!(parse_json(text).map(Value::Object), Ok(expected), "{text}");
        }
    }

    #[test]
    fn what_consul_refuses_is_refused() {
        for text in [r#"{,"a":"b"}"#, r#"{"a":"b",,"c":"d"}"#, r#"{a:"b"}"#, "{\"a\":\"b\" // c\n}", r#"{"a":["#] {
            assert!(parse_json(text).is_err(), "{text}");
        }
        for level in [r#""a":{"#, r#""a":[{"#, r#""a" "#] {
            let error = parse_json(&format!("{{{}", level.repeat(10_000))).expect_err(level);
            assert_eq!(error.reason, "nested too deeply");
        }
    }
}

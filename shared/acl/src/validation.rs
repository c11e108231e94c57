//! Checks the rules that an operator has edited, and finds the line of the mistake.

use super::{Rules, RulesError, SyntaxError};

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}{cause}", .line.map(|line| format!("line {line}: ")).unwrap_or_default())]
pub struct InvalidRules {
    /// The line of the mistake, counted from 1, if it was found.
    pub line: Option<usize>,
    pub cause: String,
}

/// Accepts the rules that the servers accept for a new policy.
pub fn validate(text: &str) -> Result<(), InvalidRules> {
    let Err(error) = Rules::parse(text) else { return Ok(()) };
    let line = match &error {
        RulesError::Syntax(SyntaxError::Hcl(error)) => {
            return Err(InvalidRules { line: Some(error.line), cause: error.reason.clone() });
        }
        RulesError::Syntax(SyntaxError::Json(error)) => Some(error.line()),
        RulesError::Syntax(SyntaxError::NotObject) => None,
        RulesError::WithoutBlock(kind) => line_of_rule(text, &error).or_else(|| only_line_with(text, kind)),
        RulesError::UnknownRule(word)
        | RulesError::TwoPolicies(word)
        | RulesError::InvalidNamed { policy: word, .. }
        | RulesError::InvalidScope(_, word) => line_of_rule(text, &error).or_else(|| only_line_with(text, word)),
    };
    Err(InvalidRules { line, cause: error.to_string().trim_start_matches("Failed to parse ACL rules: ").to_owned() })
}

/// The longest rule that [`line_of_rule`] can locate. Its work grows with the square of a rule's length.
const RULE_LINES_MAX: usize = 50;

/// Finds the line of the rule that causes `error`. Parsed rules have no positions, so the rules are parsed one by one
/// until one gives the same error. `None` for rules in JSON.
fn line_of_rule(text: &str, error: &RulesError) -> Option<usize> {
    if text.trim_start().starts_with('{') {
        return None;
    }
    let lines: Vec<&str> = text.split_inclusive('\n').collect();
    let mut start = 0;
    for end in 0..lines.len() {
        match Rules::parse(&lines[start..=end].concat()) {
            Err(RulesError::Syntax(_)) if end - start >= RULE_LINES_MAX => return None,
            Err(RulesError::Syntax(_)) => {}
            Err(found) if found.to_string() == error.to_string() => return Some(start + 1),
            _ => start = end + 1,
        }
    }
    None
}

fn only_line_with(text: &str, word: &str) -> Option<usize> {
    let quoted = format!("{word:?}");
    let mut numbers = (1..).zip(text.lines()).filter(|(_, line)| line.contains(&quoted)).map(|(number, _)| number);
    match (numbers.next(), numbers.next()) {
        (only, None) => only,
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mistake_is_reported_with_its_line() {
        let valid = "# keys\nkey \"a\" {\n  policy = \"list\"\n}\n\n";
        assert_eq!(validate(valid), Ok(()));
        for (mistake, expected) in [
            ("keys \"a\" { policy = \"read\" }", "line 6: there is no rule \"keys\""),
            ("node \"a\" {\n policy = \"list\"\n}", "line 6: Invalid node policy: \"list\""),
            ("operator = \"all\"", "line 6: Invalid operator policy"),
            ("node \"a\" {\n policy = read\n}", "line 7: "),
        ] {
            let error = validate(&format!("{valid}{mistake}\n")).unwrap_err().to_string();
            assert!(error.starts_with(expected), "{error}");
        }
        assert_eq!(validate("{\n\"acl\": \"all\"\n}").unwrap_err().line, Some(2));
        assert_eq!(validate("{\n\n\"acl\" 1}").unwrap_err().line, Some(3));
    }
}

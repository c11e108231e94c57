//! PURE: `?filter=` expressions (Consul's go-bexpr), which select rows of a response.
//!
//! [`Filter::compile`] parses an expression and checks it against the [`Schema`] of the rows: which selectors exist and
//! which operators each allows. [`Filter::matches`] evaluates it for one [`Row`]. The package knows no endpoint, so
//! that every user of filters gets the same language; `schema` describes the rows of Consul's responses.

mod parser;
pub mod regex;
mod row;
mod schema;
#[cfg(test)]
mod tests;

use regex_lite::Regex;
use serde_json::Value;
use shared_go::strconv;

pub use self::row::{Field, Row};
pub use self::schema::{CHECK, INSTANCE, MEMBER, NODE, NODE_INFO, SERVICE, SERVICE_NODE, Schema};

/// Maximum length of an expression in bytes, far above what people and programs write.
pub const BYTES_MAX: usize = 16 << 10;
/// Maximum nesting depth of parentheses and `not`.
pub const DEPTH_MAX: usize = 64;

/// Why an expression was rejected, in Consul's words where Consul has the same error.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The position where parsing failed, and what the grammar allows there.
    #[error("{0}")]
    Syntax(String),
    #[error("the expression has {0} bytes, the limit is {BYTES_MAX}")]
    TooLong(usize),
    #[error("Selector {0:?} is not valid")]
    Selector(String),
    #[error("Invalid match operator {operator:?} for selector {selector:?}")]
    Operator { operator: &'static str, selector: String },
    #[error("Failed to coerce value {value:?} for selector {selector:?}: {reason}")]
    Value { value: String, selector: String, reason: strconv::Error },
    #[error("Failed to compile regular expression {pattern:?}: {reason}")]
    Pattern { pattern: String, reason: regex::Error },
}

impl Error {
    /// Whether parsing failed, as opposed to the check against the schema.
    pub fn is_syntax(&self) -> bool {
        matches!(self, Self::Syntax(_) | Self::TooLong(_))
    }
}

/// Syntax tree of an expression, before the check against a schema.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Expression {
    Not(Box<Self>),
    /// The conjunction of at least two operands.
    And(Vec<Self>),
    /// The disjunction of at least two operands.
    Or(Vec<Self>),
    Comparison(Comparison),
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Comparison {
    /// The path of the field, with at least one name.
    selector: Vec<String>,
    operator: Operator,
    /// Empty if the operator takes no value.
    value: String,
}

/// `a contains b` is parsed as `b in a`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Operator {
    Equal,
    NotEqual,
    In,
    NotIn,
    IsEmpty,
    IsNotEmpty,
    Matches,
    NotMatches,
}

impl Operator {
    /// The name in Consul's error messages.
    fn name(self) -> &'static str {
        match self {
            Self::Equal => "Equal",
            Self::NotEqual => "Not Equal",
            Self::In => "In",
            Self::NotIn => "Not In",
            Self::IsEmpty => "Is Empty",
            Self::IsNotEmpty => "Is Not Empty",
            Self::Matches => "Matches",
            Self::NotMatches => "Not Matches",
        }
    }

    fn is_negated(self) -> bool {
        matches!(self, Self::NotEqual | Self::NotIn | Self::IsNotEmpty | Self::NotMatches)
    }
}

/// An expression that was checked against the schema of its rows.
#[derive(Clone, Debug)]
pub struct Filter {
    root: Condition,
    schema: &'static Schema,
}

#[derive(Clone, Debug)]
enum Condition {
    Not(Box<Self>),
    And(Vec<Self>),
    Or(Vec<Self>),
    Predicate(Predicate),
}

/// A comparison whose value was converted to the selector's type.
#[derive(Clone, Debug)]
struct Predicate {
    selector: Vec<String>,
    operator: Operator,
    operand: Operand,
    /// The result if the selector names a key that its map lacks.
    if_missing: bool,
}

#[derive(Clone, Debug)]
enum Operand {
    None,
    Text(String),
    Number(i64),
    Bool(bool),
    Pattern(Box<Regex>),
}

impl Filter {
    pub fn compile(text: &str, schema: &'static Schema) -> Result<Self, Error> {
        let expression = parser::parse(text)?;
        let patterns = count_patterns(&expression);
        Ok(Self { root: compile_expression(expression, schema, patterns)?, schema })
    }

    /// Makes the operator `matches` false for a key that a map lacks, whereas it is true in Consul's filters. This is
    /// for expressions that grant permissions.
    #[must_use]
    pub fn strict(mut self) -> Self {
        self.root.make_strict();
        self
    }

    pub fn matches(&self, row: &dyn Row) -> bool {
        self.root.matches(&Field::Row(row), self.schema)
    }
}

fn count_patterns(expression: &Expression) -> usize {
    match expression {
        Expression::Not(inner) => count_patterns(inner),
        Expression::And(list) | Expression::Or(list) => list.iter().map(count_patterns).sum(),
        Expression::Comparison(one) => matches!(one.operator, Operator::Matches | Operator::NotMatches).into(),
    }
}

/// Checks an expression against the schema, and compiles it. `patterns` is the number of regular expressions in the
/// whole filter, which share a memory limit.
fn compile_expression(expression: Expression, schema: &'static Schema, patterns: usize) -> Result<Condition, Error> {
    let compile_all = |list: Vec<Expression>| {
        list.into_iter().map(|one| compile_expression(one, schema, patterns)).collect::<Result<_, _>>()
    };
    Ok(match expression {
        Expression::Not(inner) => Condition::Not(Box::new(compile_expression(*inner, schema, patterns)?)),
        Expression::And(list) => Condition::And(compile_all(list)?),
        Expression::Or(list) => Condition::Or(compile_all(list)?),
        Expression::Comparison(comparison) => Condition::Predicate(compile_comparison(comparison, schema, patterns)?),
    })
}

fn compile_comparison(comparison: Comparison, schema: &'static Schema, patterns: usize) -> Result<Predicate, Error> {
    let Comparison { selector, operator, value } = comparison;
    let path = || selector.join(".");
    let field = schema.resolve(&selector).ok_or_else(|| Error::Selector(unresolved_prefix(&selector, schema)))?;
    if !field.allows(operator) {
        return Err(Error::Operator { operator: operator.name(), selector: path() });
    }
    let invalid = |reason| Error::Value { value: value.clone(), selector: path(), reason };
    let operand = match (operator, field) {
        (Operator::IsEmpty | Operator::IsNotEmpty, _) => Operand::None,
        (Operator::Matches | Operator::NotMatches, _) => Operand::Pattern(Box::new(compile_regex(value, patterns)?)),
        (_, Schema::Number) => Operand::Number(strconv::parse_int(&value).map_err(invalid)?),
        (_, Schema::Bool) => Operand::Bool(strconv::parse_bool(&value).map_err(invalid)?),
        _ => Operand::Text(value),
    };
    // Consul: for a missing key, these three operators are false and all others true, even `matches`.
    let if_missing = !matches!(operator, Operator::Equal | Operator::In | Operator::IsNotEmpty);
    Ok(Predicate { selector, operator, operand, if_missing })
}

/// The shortest prefix of a selector that the schema does not have.
fn unresolved_prefix(selector: &[String], schema: &'static Schema) -> String {
    let mut prefixes = (1..selector.len()).map(|length| &selector[..length]);
    prefixes.find(|prefix| schema.resolve(prefix).is_none()).unwrap_or(selector).join(".")
}

fn compile_regex(pattern: String, patterns: usize) -> Result<Regex, Error> {
    regex::compile_one_of(&pattern, patterns).map_err(|reason| Error::Pattern { pattern, reason })
}

impl Condition {
    fn make_strict(&mut self) {
        match self {
            Self::Not(inner) => inner.make_strict(),
            Self::And(list) | Self::Or(list) => list.iter_mut().for_each(Self::make_strict),
            Self::Predicate(predicate) => predicate.if_missing &= predicate.operator != Operator::Matches,
        }
    }

    fn matches(&self, row: &Field<'_>, schema: &Schema) -> bool {
        match self {
            Self::Not(inner) => !inner.matches(row, schema),
            Self::And(all) => all.iter().all(|one| one.matches(row, schema)),
            Self::Or(any) => any.iter().any(|one| one.matches(row, schema)),
            Self::Predicate(predicate) => predicate.matches(row, schema, &predicate.selector),
        }
    }
}

impl Predicate {
    /// Evaluates the predicate below `value`; `path` is the rest of the selector from there.
    fn matches(&self, value: &Field<'_>, schema: &Schema, path: &[String]) -> bool {
        let Some((first, rest)) = path.split_first() else { return self.matches_value(value, schema) };
        match schema {
            Schema::Fields(fields) => fields
                .iter()
                .find(|(name, _)| name == first)
                .is_some_and(|(name, schema)| self.matches(&value.get(name).unwrap_or(Field::Missing), schema, rest)),
            Schema::Map(schema) => value.get(first).map_or(self.if_missing, |value| self.matches(&value, schema, rest)),
            // Consul: one matching element suffices, for negated operators too.
            Schema::List(schema) => value.has_element(&|one| self.matches(one, schema, path)),
            _ => false,
        }
    }

    fn matches_value(&self, value: &Field<'_>, schema: &Schema) -> bool {
        let text = || value.text().unwrap_or("");
        let is_match = match &self.operand {
            Operand::None => value.is_empty(),
            Operand::Number(number) => value.json().and_then(Value::as_i64).unwrap_or(0) == *number,
            Operand::Bool(expected) => value.json().and_then(Value::as_bool).unwrap_or(false) == *expected,
            Operand::Pattern(pattern) => pattern.is_match(text()),
            Operand::Text(expected) => match (schema, self.operator) {
                (Schema::Map(_), _) => value.get(expected).is_some(),
                (Schema::TextList, _) => value.has_element(&|one| one.text() == Some(expected)),
                (_, Operator::In | Operator::NotIn) => text().contains(expected.as_str()),
                _ => text() == expected,
            },
        };
        is_match != self.operator.is_negated()
    }
}

//! Builds the tree of a template. Functions and variables are checked here, so that a typo is also found in a branch that
//! this host does not take.

use std::vec;

use super::error::TemplateError;
use super::lexer::{self, Item, Token};
use super::value::Value;
use super::{builtins, functions};

/// The deepest nesting of blocks, which bounds the recursion. Each `else if` is one level.
pub(super) const DEPTH_MAX: usize = 64;
/// The variable that holds all interfaces.
pub(super) const ROOT: &str = "$";

pub(super) enum Node {
    Text(String),
    /// Prints its value, unless it sets a variable.
    Action(Pipeline),
    Block(Block),
    Break,
    Continue,
}

pub(super) struct Block {
    pub keyword: Keyword,
    pub pipeline: Pipeline,
    pub body: Vec<Node>,
    pub otherwise: Vec<Node>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Keyword {
    If,
    With,
    Range,
}

pub(super) struct Pipeline {
    /// The variables that get the value. Only `range` may have two: the index and the item.
    pub variables: Vec<String>,
    /// Whether the variables are new (`:=`).
    pub declares: bool,
    pub expression: Expression,
}

/// A value. `a | f b` is the call `f b a`.
pub(super) enum Expression {
    Constant(Value),
    Dot,
    Variable(String),
    Field(Box<Expression>, String),
    Call(String, Vec<Expression>),
}

pub(super) fn parse(text: &str) -> Result<Vec<Node>, TemplateError> {
    let items = lexer::items(text)?.into_iter();
    let mut parser = Parser { items, variables: vec![ROOT.to_owned()], depth: 0, open_ranges: 0 };
    match parser.list()? {
        (nodes, Terminator::Text) => Ok(nodes),
        (_, Terminator::End) => Err(TemplateError::Misplaced("end")),
        (_, Terminator::Else(_)) => Err(TemplateError::Misplaced("else")),
    }
}

impl Keyword {
    fn name(self) -> &'static str {
        match self {
            Self::If => "if",
            Self::With => "with",
            Self::Range => "range",
        }
    }

    fn find(name: &str) -> Option<Self> {
        [Self::If, Self::With, Self::Range].into_iter().find(|keyword| keyword.name() == name)
    }
}

/// The item after a list of nodes.
enum Terminator {
    Text,
    End,
    /// Has the tokens after `else`.
    Else(Vec<Token>),
}

struct Parser {
    items: vec::IntoIter<Item>,
    /// The variables in scope.
    variables: Vec<String>,
    depth: usize,
    open_ranges: usize,
}

impl Parser {
    fn list(&mut self) -> Result<(Vec<Node>, Terminator), TemplateError> {
        let scope = self.variables.len();
        let mut nodes = Vec::new();
        let end = loop {
            let tokens = match self.items.next() {
                None => break Terminator::Text,
                Some(Item::Action(tokens)) => tokens,
                Some(Item::Text(text)) => {
                    nodes.push(Node::Text(text));
                    continue;
                }
            };
            nodes.push(match first_word(&tokens) {
                ("else", rest) => break Terminator::Else(rest.to_vec()),
                ("end" | "break" | "continue", [extra, ..]) => return Err(unexpected(extra)),
                ("end", _) => break Terminator::End,
                ("break", _) if self.open_ranges == 0 => return Err(TemplateError::Misplaced("break")),
                ("continue", _) if self.open_ranges == 0 => return Err(TemplateError::Misplaced("continue")),
                ("break", _) => Node::Break,
                ("continue", _) => Node::Continue,
                (word @ ("define" | "template" | "block"), _) => {
                    return Err(TemplateError::NamedTemplate(word.to_owned()));
                }
                (word, rest) => match Keyword::find(word) {
                    Some(keyword) => self.block(keyword, rest)?,
                    None => Node::Action(self.pipeline(&tokens, false)?),
                },
            });
        };
        self.variables.truncate(scope);
        Ok((nodes, end))
    }

    /// Parses a block up to its `end`. `tokens` follow its keyword.
    fn block(&mut self, keyword: Keyword, tokens: &[Token]) -> Result<Node, TemplateError> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(TemplateError::TooDeep);
        }
        let scope = self.variables.len();
        let is_range = keyword == Keyword::Range;
        let pipeline = self.pipeline(tokens, is_range)?;
        self.open_ranges += usize::from(is_range);
        let (body, end) = self.list()?;
        self.open_ranges -= usize::from(is_range);
        let otherwise = match end {
            Terminator::Text => return Err(TemplateError::UnclosedBlock(keyword.name())),
            Terminator::End => Vec::new(),
            Terminator::Else(tokens) => self.otherwise(keyword, &tokens)?,
        };
        self.variables.truncate(scope);
        self.depth -= 1;
        Ok(Node::Block(Block { keyword, pipeline, body, otherwise }))
    }

    /// Parses the rest of a block. `tokens` follow its `else`.
    fn otherwise(&mut self, keyword: Keyword, tokens: &[Token]) -> Result<Vec<Node>, TemplateError> {
        if let Some(first) = tokens.first() {
            let (word, rest) = first_word(tokens);
            let is_chained = word == keyword.name() && keyword != Keyword::Range;
            return if is_chained { Ok(vec![self.block(keyword, rest)?]) } else { Err(unexpected(first)) };
        }
        match self.list()? {
            (nodes, Terminator::End) => Ok(nodes),
            (_, Terminator::Else(_)) => Err(TemplateError::Misplaced("else")),
            (_, Terminator::Text) => Err(TemplateError::UnclosedBlock(keyword.name())),
        }
    }

    fn pipeline(&mut self, tokens: &[Token], is_range: bool) -> Result<Pipeline, TemplateError> {
        use Token::{Assign, Comma, Declare, Variable};
        let (variables, declares, tokens) = match tokens {
            [Variable(name), sign @ (Declare | Assign), rest @ ..] => (vec![name.clone()], *sign == Declare, rest),
            [Variable(index), Comma, Variable(item), sign @ (Declare | Assign), rest @ ..] if is_range => {
                (vec![index.clone(), item.clone()], *sign == Declare, rest)
            }
            _ => (Vec::new(), false, tokens),
        };
        let mut commands = Commands { tokens, variables: &self.variables };
        let expression = commands.pipeline()?;
        if let Some(token) = commands.tokens.first() {
            return Err(unexpected(token));
        }
        if declares {
            self.variables.extend(variables.iter().cloned());
        }
        match variables.iter().find(|name| !self.variables.contains(name)) {
            Some(name) => Err(TemplateError::UnknownVariable(name.clone())),
            None => Ok(Pipeline { variables, declares, expression }),
        }
    }
}

/// Splits the leading name from the tokens of an action. It is empty if they begin otherwise.
fn first_word(tokens: &[Token]) -> (&str, &[Token]) {
    match tokens {
        [Token::Name(word), rest @ ..] => (word, rest),
        _ => ("", tokens),
    }
}

fn unexpected(token: &Token) -> TemplateError {
    TemplateError::UnexpectedToken(token.to_string())
}

/// Parses the commands of one action. The lexer's limit of tokens bounds the recursion.
struct Commands<'a> {
    /// The tokens that are not parsed yet.
    tokens: &'a [Token],
    variables: &'a [String],
}

impl Commands<'_> {
    fn skip(&mut self, wanted: &Token) -> bool {
        self.tokens.first() == Some(wanted) && self.tokens.split_off_first().is_some()
    }

    fn pipeline(&mut self) -> Result<Expression, TemplateError> {
        let mut expression = self.command(None)?;
        while self.skip(&Token::Pipe) {
            expression = self.command(Some(expression))?;
        }
        Ok(expression)
    }

    fn command(&mut self, piped: Option<Expression>) -> Result<Expression, TemplateError> {
        let tokens = self.tokens;
        let first = self.operand()?.ok_or(TemplateError::EmptyCommand)?;
        let mut arguments = Vec::new();
        while let Some(argument) = self.operand()? {
            arguments.push(argument);
        }
        arguments.extend(piped);
        match (&tokens[0], first) {
            (Token::Name(_), Expression::Call(name, _)) => Ok(Expression::Call(name, arguments)),
            (_, value) if arguments.is_empty() => Ok(value),
            (_, Expression::Field(_, name)) => Err(TemplateError::NotFunction(format!(".{name}"))),
            (token, _) => Err(TemplateError::NotFunction(token.to_string())),
        }
    }

    /// Parses a term with its fields. `None` at the end of a command.
    fn operand(&mut self) -> Result<Option<Expression>, TemplateError> {
        let [token, rest @ ..] = self.tokens else { return Ok(None) };
        if matches!(token, Token::Pipe | Token::Close) {
            return Ok(None);
        }
        self.tokens = rest;
        let mut operand = self.term(token)?;
        while let [Token::Field(name), rest @ ..] = self.tokens {
            operand = Expression::Field(Box::new(operand), name.clone());
            self.tokens = rest;
        }
        Ok(Some(operand))
    }

    fn term(&mut self, token: &Token) -> Result<Expression, TemplateError> {
        Ok(match token {
            Token::Text(text) => Expression::Constant(Value::Text(text.clone())),
            Token::Number(number) => Expression::Constant(Value::Number(*number)),
            Token::Name(name) if name == "true" || name == "false" => Expression::Constant(Value::Bool(name == "true")),
            Token::Name(name) if is_function(name) => Expression::Call(name.clone(), Vec::new()),
            Token::Name(name) => return Err(TemplateError::UnknownFunction(name.clone())),
            Token::Variable(name) if self.variables.contains(name) => Expression::Variable(name.clone()),
            Token::Variable(name) => return Err(TemplateError::UnknownVariable(name.clone())),
            Token::Dot => Expression::Dot,
            Token::Open => {
                let inner = self.pipeline()?;
                if !self.skip(&Token::Close) {
                    return Err(TemplateError::UnclosedParenthesis);
                }
                inner
            }
            _ => return Err(unexpected(token)),
        })
    }
}

fn is_function(name: &str) -> bool {
    builtins::NAMES.contains(&name) || functions::arity(name).is_some()
}

//! Runs the tree of a template on the interfaces of a host.

use super::error::TemplateError;
use super::parser::{Block, Expression, Keyword, Node, Pipeline, ROOT};
use super::value::Value;
use super::{builtins, functions};
use crate::Host;

/// The most values, items of lists and bytes of text that a template may produce. It bounds time and memory, which
/// nested ranges multiply, and is far above a pipeline over thousands of addresses.
pub(super) const WORK_MAX: usize = 1_000_000;

pub(super) fn run(nodes: &[Node], host: &Host) -> Result<String, TemplateError> {
    let all = Value::Interfaces(host.interfaces.clone());
    let mut evaluator = Evaluator { host, variables: vec![(ROOT, all.clone())], output: String::new(), work: 0 };
    evaluator.list(nodes, &all)?;
    Ok(evaluator.output)
}

/// How the innermost `range` goes on after a node.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Flow {
    Next,
    Break,
    Continue,
}

struct Evaluator<'a> {
    host: &'a Host,
    /// The variables in scope, the innermost last.
    variables: Vec<(&'a str, Value)>,
    output: String,
    work: usize,
}

impl<'a> Evaluator<'a> {
    fn list(&mut self, nodes: &'a [Node], dot: &Value) -> Result<Flow, TemplateError> {
        let scope = self.variables.len();
        let mut flow = Flow::Next;
        for node in nodes {
            flow = self.node(node, dot)?;
            if flow != Flow::Next {
                break;
            }
        }
        self.variables.truncate(scope);
        Ok(flow)
    }

    fn node(&mut self, node: &'a Node, dot: &Value) -> Result<Flow, TemplateError> {
        match node {
            Node::Text(text) => {
                self.charge(1 + text.len())?;
                self.output += text;
            }
            Node::Action(pipeline) => {
                let value = self.pipeline(pipeline, dot)?;
                if pipeline.variables.is_empty() {
                    self.output += &value.to_text()?;
                }
            }
            Node::Block(block) => return self.block(block, dot),
            Node::Break => return Ok(Flow::Break),
            Node::Continue => return Ok(Flow::Continue),
        }
        Ok(Flow::Next)
    }

    fn block(&mut self, block: &'a Block, dot: &Value) -> Result<Flow, TemplateError> {
        let scope = self.variables.len();
        let value = self.pipeline(&block.pipeline, dot)?;
        let flow = match (block.keyword, value) {
            (Keyword::Range, Value::Interfaces(list)) if !list.is_empty() => {
                self.range(block, list.into_iter().map(Value::Interface))?;
                Flow::Next
            }
            (Keyword::Range, value) if !matches!(value, Value::Interfaces(_)) => {
                return Err(TemplateError::NotList(value.kind()));
            }
            (Keyword::If, value) if value.is_true() => self.list(&block.body, dot)?,
            (Keyword::With, value) if value.is_true() => self.list(&block.body, &value)?,
            _ => self.list(&block.otherwise, dot)?,
        };
        self.variables.truncate(scope);
        Ok(flow)
    }

    fn range(&mut self, block: &'a Block, items: impl Iterator<Item = Value>) -> Result<(), TemplateError> {
        for (index, item) in items.enumerate() {
            // A single variable gets the item.
            for (name, value) in block.pipeline.variables.iter().rev().zip([item.clone(), Value::count(index)]) {
                *self.variable(name) = value;
            }
            if self.list(&block.body, &item)? == Flow::Break {
                break;
            }
        }
        Ok(())
    }

    fn pipeline(&mut self, pipeline: &'a Pipeline, dot: &Value) -> Result<Value, TemplateError> {
        let value = self.evaluate(&pipeline.expression, dot)?;
        for name in &pipeline.variables {
            if pipeline.declares {
                self.variables.push((name, value.clone()));
            } else {
                *self.variable(name) = value.clone();
            }
        }
        Ok(value)
    }

    fn variable(&mut self, name: &str) -> &mut Value {
        let found = self.variables.iter_mut().rfind(|(known, _)| *known == name);
        &mut found.expect("the parser has the same scopes").1
    }

    fn evaluate(&mut self, expression: &Expression, dot: &Value) -> Result<Value, TemplateError> {
        let value = match expression {
            Expression::Constant(value) => value.clone(),
            Expression::Dot => dot.clone(),
            Expression::Variable(name) => self.variable(name).clone(),
            Expression::Field(owner, name) => self.evaluate(owner, dot)?.field(name)?,
            Expression::Call(name, arguments) => self.call(name, arguments, dot)?,
        };
        self.charge(1 + value.length().unwrap_or(0))?;
        Ok(value)
    }

    fn call(&mut self, name: &str, arguments: &[Expression], dot: &Value) -> Result<Value, TemplateError> {
        let mut values = Vec::new();
        for argument in arguments {
            let value = self.evaluate(argument, dot)?;
            let is_last = values.len() + 1 == arguments.len();
            let is_result = match name {
                "and" => is_last || !value.is_true(),
                "or" => is_last || value.is_true(),
                _ => false,
            };
            if is_result {
                return Ok(value);
            }
            values.push(value);
        }
        if builtins::NAMES.contains(&name) {
            builtins::call(name, &values)
        } else {
            functions::call(name, values, self.host)
        }
    }

    fn charge(&mut self, work: usize) -> Result<(), TemplateError> {
        self.work += work;
        if self.work > WORK_MAX { Err(TemplateError::TooMuchWork) } else { Ok(()) }
    }
}

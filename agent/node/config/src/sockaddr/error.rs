//! Why a template cannot be expanded. The texts are those of Go's `text/template` and of go-sockaddr where they have
//! one.

use super::evaluator::WORK_MAX;
use super::lexer::TOKENS_MAX;
use super::parser::DEPTH_MAX;

#[derive(Debug, thiserror::Error)]
pub(crate) enum TemplateError {
    #[error("unclosed action: }}}} is missing")]
    UnclosedAction,
    #[error("unclosed comment")]
    UnclosedComment,
    #[error("unclosed left paren")]
    UnclosedParenthesis,
    #[error("unterminated quoted string")]
    UnclosedString,
    #[error("unterminated raw quoted string")]
    UnclosedRawString,
    #[error("unknown escape \\{0} in a quoted string: use backquotes")]
    UnknownEscape(char),
    #[error("bad number syntax: {0:?}")]
    InvalidNumber(String),
    #[error("unexpected {0:?} in the template")]
    UnexpectedCharacter(char),
    /// A token that is not allowed at its place, as Go prints it.
    #[error("unexpected {0} in the template")]
    UnexpectedToken(String),
    #[error("{{{{ {0} }}}} is not closed: add {{{{ end }}}}")]
    UnclosedBlock(&'static str),
    #[error("unexpected {{{{ {0} }}}}: no open block takes it")]
    Misplaced(&'static str),
    #[error("{{{{ {0} }}}} is not supported in address templates: write the named template in its place")]
    NamedTemplate(String),
    #[error("undefined variable {0:?}")]
    UnknownVariable(String),
    #[error("the template nests more than {DEPTH_MAX} blocks")]
    TooDeep,
    #[error("an action has more than {TOKENS_MAX} words and signs: split it with a variable")]
    TooLong,
    #[error("the template produces more than {WORK_MAX} values and bytes: filter the interfaces before a range")]
    TooMuchWork,
    #[error("missing value for command")]
    EmptyCommand,
    /// A token that stands where a function is needed, as Go prints it.
    #[error("can't give argument to non-function {0}")]
    NotFunction(String),
    #[error("function {0:?} not defined")]
    UnknownFunction(String),
    #[error("wrong number of args for {function}: want {wanted} got {count}")]
    ArgumentCount { function: String, wanted: usize, count: usize },
    #[error("wrong kind of argument for {0}")]
    ArgumentKind(String),
    #[error("error calling {function}: {cause}")]
    Call { function: String, cause: FunctionError },
    #[error("{function} does not take {kinds}")]
    Arguments { function: String, kinds: String },
    #[error("error calling {function}: index out of range, the length is {length}")]
    OutOfRange { function: &'static str, length: usize },
    #[error("printf cannot format {kinds} by {format:?}: give one of %s, %d, %t, %q and %v for each, without a width")]
    Format { format: String, kinds: String },
    #[error("range can't iterate over {0}: give it a list, such as GetPrivateInterfaces")]
    NotList(&'static str),
    #[error("can't evaluate field {name} in {kind}")]
    UnknownField { name: String, kind: &'static str },
    /// The field, and the name of the interface.
    #[error("this system does not report the {0} of {1}: select the interface by its name")]
    UnknownLink(String, String),
    #[error("the pipeline ends in {0}: add | attr \"address\"")]
    NotText(&'static str),
}

/// Why a function refuses its arguments.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FunctionError {
    #[error("No default interface found")]
    NoDefaultInterface,
    #[error("unsupported unique constraint {0:?}")]
    UnknownConstraint(String),
    #[error("offset ({distance}) exceeds the number of interfaces ({count})")]
    OffsetTooLarge { distance: usize, count: usize },
    #[error("unknown sort type: {0:?}")]
    UnknownSortType(String),
    #[error("invalid selector {0:?}")]
    UnknownSelector(String),
    #[error("bad {selector} pattern {pattern:?}: {cause}")]
    InvalidPattern { selector: String, pattern: String, cause: regex_lite::Error },
    #[error("Unknown interface flag: {0:?}")]
    UnknownFlag(String),
    #[error("invalid network {0:?}")]
    InvalidNetwork(String),
    #[error("unsupported RFC {0}")]
    UnknownRfc(String),
    #[error("invalid size {0:?}: give the bits of the mask")]
    InvalidSize(String),
    #[error("unsupported type {0:?}")]
    UnknownType(String),
    #[error("unsupported math operation: {0:?}")]
    UnknownOperation(String),
    #[error("{operation} needs a signed number such as \"+1\", not {value:?}")]
    NotSigned { operation: String, value: String },
    #[error("invalid mask")]
    InvalidMask,
    #[error("unsupported attribute name {0:?}")]
    UnknownAttribute(String),
}

//! PURE: why an entry of `retry_join`, or one of its arguments, is left out. No error shows a secret argument.

use super::join_provider;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum JoinTargetError {
    /// The text is not a `key=value` pair. `after` is the key of the last valid pair.
    #[error(
        "{}: expected key=value; a value with spaces needs double quotes",
        .after.as_ref().map_or_else(|| "at the beginning".to_owned(), |key| format!("after {key}=…"))
    )]
    NotPair { after: Option<String> },
    #[error("missing closing quote after {0}=")]
    UnclosedQuote(String),
    #[error("{0} is set twice")]
    Repeated(String),
    #[error("provider= needs a name: {}", join_provider::names())]
    NoProvider,
    #[error("unknown provider {0}: use one of {names}", names = join_provider::names())]
    UnknownProvider(String),
    #[error("unknown provider {name}: did you mean {similar}?")]
    MisspelledProvider { name: String, similar: &'static str },
    #[error("the provider {provider} has no setting {name}: it has {}", .known.join(", "))]
    UnknownArgument { provider: &'static str, name: String, known: Vec<&'static str> },
    #[error("the provider {provider} has no setting {name}: did you mean {similar}?")]
    MisspelledArgument { provider: &'static str, name: String, similar: &'static str },
    /// An argument has an invalid value. `pair` is `name=value`, with a secret value hidden.
    #[error("{pair}: {cause}")]
    InvalidArgument { pair: String, cause: ArgumentError },
    #[error("provider={provider} needs {}=…", .names.join("=… and "))]
    MissingArguments { provider: &'static str, names: Vec<&'static str> },
    #[error("v4 and v6 cannot both be false")]
    MdnsNoFamily,
    #[error("service=ecs finds only addresses of the type private_v4")]
    EcsAddressType,
    #[error("provider=azure needs either tag_name and tag_value, or resource_group and vm_scale_set")]
    AzureSelector,
    #[error("provider=gce needs tag_value=…, or label_key and label_value")]
    GceSelector,
}

/// A value that its argument does not take.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ArgumentError {
    #[error("must be {}", .0.join(" or "))]
    NotOneOf(&'static [&'static str]),
    #[error("must end in ._tcp or ._udp")]
    NotService,
    #[error(transparent)]
    Duration(#[from] shared_go::duration::ParseError),
    #[error(transparent)]
    Pattern(#[from] regex_lite::Error),
}

//! The reasons why an export or a plan fails, in words for the operator. None has changed the cluster.

use std::io;
use std::path::{Path, PathBuf};

use console_client::base::inquiry_error::InquiryError;
use console_client::base::job_error::JobError;
use console_plan::object::{Kind, Name};
use shared_client::Error::Status;

use crate::document::InvalidField;
use crate::manifest::MANIFEST;
use crate::scope::{InvalidPattern, folder_name, kind_names, label};

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{}: {cause}", .path.display())]
    File { path: PathBuf, cause: FileError },
    #[error("--kind must be one of {}, not {name:?}", kind_names().join(", "), name = .0)]
    UnknownKind(String),
    #[error("{MANIFEST} does not have {0} in its scope; add it there, or remove the flag")]
    Unclaimed(String),
    #[error(transparent)]
    Pattern(#[from] InvalidPattern),
    #[error("{MANIFEST} selects the {} with other patterns or none; put the pattern into its list \"only\"", folder_name(*.0))]
    ClaimedOtherwise(Kind),
    #[error("the file of kv export and --into concern only keys; remove --kind")]
    OnlyKeys,
    #[error("--into needs one prefix to take the keys from; name it with --folder")]
    SeveralFolders,
    #[error("the file of kv export has no scope; name the prefix to prune with --folder")]
    NothingToPrune,
    #[error("read the {}: {cause}", folder_name(*.kind))]
    Read { kind: Kind, cause: Box<JobError> },
    #[error("read the {}: {cause}; use another token, or select less with --kind or --folder", folder_name(*.kind))]
    Denied { kind: Kind, cause: Box<JobError> },
    #[error("read the {}: {cause}; the cluster does not know the token, so use another one", folder_name(*.kind))]
    UnknownToken { kind: Kind, cause: Box<JobError> },
    #[error("read the {}: {cause}", folder_name(*.kind))]
    Response { kind: Kind, cause: InvalidField },
    #[error("ACLs are disabled in this cluster, so it has no {}; choose others with --kind", folder_name(*.0))]
    AclsDisabled(Kind),
    #[error(transparent)]
    ExportFile(Box<JobError>),
    #[error("ACLs cannot be written through another datacenter; give --addr of an agent in {0}")]
    AclsOutOfReach(String),
    #[error(transparent)]
    Inquiry(#[from] InquiryError),
    #[error("{}: {cause}", label(.name))]
    Object { name: Name, cause: ObjectError },
    #[error(
        "--prune would delete {}, which the export may have missed; \
         export again with a token that reads all, or remove \"partial\" from {MANIFEST}",
        label(.0)
    )]
    PartialExport(Name),
}

#[derive(Debug, thiserror::Error)]
pub enum FileError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Encoding(#[from] shared_text::encoding::Error),
    #[error("invalid JSON: {0}")]
    Json(#[from] serde_json::Error),
    #[error(transparent)]
    Field(#[from] InvalidField),
    #[error("it is a symbolic link or a special file, and could lead out of the directory; replace it by a plain file")]
    NotPlain,
    #[error("the name is not UTF-8, or has a % that begins no escape; write % as %25")]
    InvalidName,
    #[error("its long name is not in {MANIFEST}; restore that line, or remove the file")]
    UnlistedLongName,
    #[error("it names the same object as {}; remove one of the two", .0.display())]
    Duplicate(PathBuf),
    #[error("the files are larger than {0} MiB together; split the directory")]
    TooLarge(usize),
    #[error("it is in the way of the export, and is no part of an earlier one; move it, or choose another directory")]
    InTheWay,
    #[error(transparent)]
    Pattern(#[from] InvalidPattern),
    #[error("it is damaged; remove it")]
    DamagedRecord,
    #[error("it is missing; console export writes one, and --into FOLDER applies a tree without one")]
    NoManifest,
    #[error("it has the format {0}, which needs a later console")]
    LaterFormat(u64),
    #[error("{name:?} is no kind; the kinds are {}", kind_names().join(", "), name = .0)]
    UnknownKind(String),
    #[error("\"folders\" needs the kind \"keys\", and that kind needs a folder; \"/\" stands for all keys")]
    KeysWithoutFolders,
    #[error("it has flags for the key {0:?}, which has no file; remove that line")]
    FlagsWithoutKey(String),
    #[error("it is outside the folders and patterns in the scope of {MANIFEST}; add it there, or remove the file")]
    OutsideOfClaim,
    #[error("the files of this folder end with {0}; rename or remove it")]
    Extension(&'static str),
    #[error("the policy has no rules: {0} is missing")]
    NoRules(String),
    #[error("the rules belong in the .hcl file; remove \"Rules\"")]
    RulesInJson,
    #[error("{field} is {found}, but the name of the file says {expected:?}; remove the field")]
    OtherName { field: &'static str, found: String, expected: String },
    #[error(
        "this name is not read, so --prune would delete {}; rename it to {escaped}, or remove it",
        label(.name)
    )]
    UnreadButPruned { name: Name, escaped: String },
    #[error("this name is not read, so --prune would delete {}; leave that alone with --exclude, or remove the file", label(.0))]
    UnreadInPlainTree(Name),
    #[error("git ignores this file, so --prune cannot tell that {} should go; exclude it from the scope, or delete it by hand", label(.0))]
    IgnoredButPruned(Name),
    #[error("it is not read, and may be the file of {}, which --prune would delete; move it back, or remove it", label(.0))]
    MovedButPruned(Name),
    #[error("{0}; it may have the files that --prune misses, so make it readable, or move it out of the directory")]
    UnreadableButPruned(io::Error),
    #[error(
        "it has more than {0} unread files, which may include those that --prune misses; give the export a folder of its own"
    )]
    TooManyUnread(usize),
    #[error("it belongs to an export, whose files are no plain keys; give the directory of that export")]
    ExportInPlainTree,
    #[error("it is missing, so --prune would delete all keys in scope; if you mean that, create the folder")]
    NoKeysFolder,
    #[error("it has no keys, so --prune would empty the folder; delete that by hand if you mean it")]
    EmptyTree,
    #[error("it must be a list of binding rules")]
    NotAList,
    #[error("a secret does not belong in a file; remove \"Token\", and the query keeps the token that it has")]
    QueryToken,
}

/// Why the cluster would refuse the write of an object, or the write would do harm.
#[derive(Debug, thiserror::Error)]
pub enum ObjectError {
    #[error("the token may not read it; use another token, or narrow the plan with --kind or --folder")]
    Unreadable,
    #[error("it is built in or belongs to a session, so no file manages it; remove its file")]
    Unmanaged,
    #[error("invalid name; use letters, digits, - and _")]
    InvalidName,
    #[error("invalid rules: {0}")]
    Rules(shared_acl::InvalidRules),
    #[error("it links to the policy {0:?}, which would not exist; add that policy, or remove the link")]
    MissingPolicy(String),
    #[error(
        "the cluster lacks the auth method {0:?}, which is not exported since it may have secrets; \
         create it first, or leave out the binding rules with --kind"
    )]
    MissingAuthMethod(String),
    #[error("{0} is missing")]
    MissingField(&'static str),
    #[error("DNS.TTL must be a duration with a unit, such as \"5s\", and not negative; it is {0:?}")]
    InvalidTtl(String),
    #[error("a change would lose its token, which only a token with acl:write can read; use such a token")]
    HiddenQueryToken,
    #[error("a change would lose {0}, which this console does not know; change the object with Consul's own tools")]
    UnknownField(String),
    #[error(
        "its value has {bytes} bytes, and the agent accepts {limit}; shorten it, or raise limits.kv_max_value_size"
    )]
    TooLarge { bytes: usize, limit: usize },
}

impl Error {
    pub(crate) fn of_read(kind: Kind, cause: JobError) -> Self {
        let cause = Box::new(cause);
        match &*cause {
            JobError::Request(Status { code: 403, body }) if body.contains("ACL not found") => {
                Self::UnknownToken { kind, cause }
            }
            JobError::Request(Status { code: 403, .. }) => Self::Denied { kind, cause },
            _ => Self::Read { kind, cause },
        }
    }
}

impl FileError {
    pub(crate) fn at(self, path: &Path) -> Error {
        Error::File { path: path.to_owned(), cause: self }
    }
}

impl ObjectError {
    pub(crate) fn of(self, name: &Name) -> Error {
        Error::Object { name: name.clone(), cause: self }
    }
}

/// Adds the path to the error of a file.
pub(crate) trait AtPath<T> {
    fn at(self, path: &Path) -> Result<T, Error>;
}

impl<T, E: Into<FileError>> AtPath<T> for Result<T, E> {
    fn at(self, path: &Path) -> Result<T, Error> {
        self.map_err(|cause| cause.into().at(path))
    }
}

//! The flags that several ACL commands share, and the checks for required flags.

use shared_go::flags::{Flag, Kind};

use crate::{Call, Output};

pub(super) const TOKEN_ID: Flag = Flag::new("id", Kind::String, "The earlier name of -accessor-id.");
pub(super) const ACCESSOR_ID: Flag =
    Flag::new("accessor-id", Kind::String, "Accessor ID of the token, or its unique beginning, or anonymous.");
pub(super) const NO_MERGE: Flag = Flag::new("no-merge", Kind::Bool, "Remove what is not given.");

// The flags that grant permissions to a token or role.
pub(super) const POLICY_ID: Flag =
    Flag::new("policy-id", Kind::List, "ID of a policy, or its unique beginning. Can be given several times.");
pub(super) const POLICY_NAME: Flag =
    Flag::new("policy-name", Kind::List, "Name of a policy. Can be given several times.");
pub(super) const ROLE_ID: Flag =
    Flag::new("role-id", Kind::List, "ID of a role, or its unique beginning. Can be given several times.");
pub(super) const ROLE_NAME: Flag = Flag::new("role-name", Kind::List, "Name of a role. Can be given several times.");
pub(super) const SERVICE_IDENTITY: Flag = Flag::new(
    "service-identity",
    Kind::List,
    "Grants what instances of a service need: SERVICE or SERVICE:DATACENTER1,DATACENTER2. Can be given several times.",
);
pub(super) const NODE_IDENTITY: Flag = Flag::new(
    "node-identity",
    Kind::List,
    "Grants what the agent of a node needs: NODE:DATACENTER. Can be given several times.",
);
pub(super) const TEMPLATED_POLICY: Flag =
    Flag::new("templated-policy", Kind::String, "Name of a templated policy, such as builtin/dns.");
pub(super) const TEMPLATED_POLICY_FILE: Flag = Flag::new(
    "templated-policy-file",
    Kind::String,
    "File with templated policies and their variables, in HCL or JSON.",
);
pub(super) const APPEND_TEMPLATED_POLICY: Flag =
    Flag::new("append-templated-policy", Kind::String, "Adds a templated policy.");
pub(super) const APPEND_TEMPLATED_POLICY_FILE: Flag =
    Flag::new("append-templated-policy-file", Kind::String, "Adds those of a file.");
pub(super) const REPLACE_TEMPLATED_POLICY: Flag =
    Flag::new("replace-templated-policy", Kind::String, "Replaces the templated policies by one.");
pub(super) const REPLACE_TEMPLATED_POLICY_FILE: Flag =
    Flag::new("replace-templated-policy-file", Kind::String, "Replaces them by those of a file.");
pub(super) const REPLACING: [&str; 2] = ["replace-templated-policy", "replace-templated-policy-file"];
pub(super) const VAR: Flag = Flag::new("var", Kind::List, "Variable of the templated policy: name:VALUE.");

/// Fails with Consul's text if `value`, the value of the flag that selects an object, is empty.
pub(super) fn require(value: &str, flag: &str) -> Result<(), Output> {
    if value.is_empty() { Err(Output::failure(format!("Must specify the -{flag} parameter"))) } else { Ok(()) }
}

/// Like [`require`], with the text that Consul has for updates. `kind` names the object: `role` or `token`.
pub(super) fn require_for_update(value: &str, flag: &str, kind: &str) -> Result<(), Output> {
    if value.is_empty() {
        return Err(Output::failure(format!("Cannot update a {kind} without specifying the -{flag} parameter")));
    }
    Ok(())
}

/// Refuses a call that selects no policy or role.
pub(super) fn require_id_or_name(call: &Call) -> Result<(), Output> {
    match (call.flags.text("id"), call.flags.text("name")) {
        ("", "") => Err(Output::failure("Must specify either the -id or -name parameters")),
        _ => Ok(()),
    }
}

/// The value of `-name` for a new policy or role.
pub(super) fn new_name(call: &Call) -> Result<&str, Output> {
    match call.flags.text("name") {
        "" => Err(Output::failure(format!("Missing required '-name' flag\n{}", call.help()))),
        name => Ok(name),
    }
}

/// Returns the value of a flag, or `present` if the flag is missing or empty, so that an update keeps the field.
pub(super) fn given_or(call: &Call, flag: &str, present: String) -> String {
    match call.flags.text(flag) {
        "" => present,
        given => given.to_owned(),
    }
}

/// Whether one of the flags has a value.
pub(super) fn has_any(call: &Call, flags: &[&str]) -> bool {
    flags.iter().any(|flag| !call.flags.list(flag).is_empty() || call.flags.given_text(flag).is_some())
}

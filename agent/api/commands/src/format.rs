//! The flag `-format` of commands that print either a text or JSON.

use serde::Serialize;
use shared_go::flags::{Flag, Kind};

use super::{Call, Output};

pub(super) const FLAG: Flag =
    Flag::new("format", Kind::String, "Output format: pretty or json.").value("format").default("pretty");

pub(super) fn is_json(call: &Call) -> Result<bool, Output> {
    match call.flags.text("format") {
        "pretty" => Ok(false),
        "json" => Ok(true),
        other => Err(Output::failure(format!("Unknown format: {other}"))),
    }
}

pub(super) fn json(value: &impl Serialize) -> Result<Output, Output> {
    serde_json::to_string_pretty(value).map(|text| Output::success(text + "\n")).map_err(Output::from_error)
}

//! `console members`, `raft`, `services` and the like: the lists of the screens, for scripts.
//!
//! They have the form of an exported list.

use std::path::PathBuf;

use color_eyre::eyre::{Result, bail};
use console_client::session::headless::{Observer, Target};
use console_recording::recorded_model;
use console_ui::messages::Source;
use console_ui::model::Model;
use console_ui::model::export::{self, Format};
use console_ui::model::kind::ObjectKind;
use console_ui::model::kind::verb::{ListVerb, PastRows};
use console_ui::table::filter::Filter;
use console_ui::update::headless;
use shared_lists::field::usual_names;
use shared_lists::filter::TEXT_MAX;

use crate::events::observe_events;
use crate::output::remark;
use crate::status::{Report, exit_code};

/// Parses the value of a flag such as `--filter`. Its terms are judged by [`set_filter`], which knows the list.
pub fn parse_filter(flag: &str, text: &str) -> Result<Filter> {
    let mut filter = Filter::default();
    if !filter.paste(text) {
        bail!("{flag} is longer than {TEXT_MAX} bytes");
    }
    if text.trim().is_empty() {
        bail!("{flag} needs a text, or a condition such as field=value");
    }
    Ok(filter)
}

/// Gives the list its filter. A screen ignores a faulty term, since the user may be typing; a script must fail.
pub(crate) fn set_filter(model: &mut Model, kind: &'static ObjectKind, flag: &str, mut filter: Filter) -> Result<()> {
    let Some(list) = kind.list else { return Ok(()) };
    filter.set_fields(list.fields(model));
    if let Some(error) = &filter.error {
        bail!("{flag}: {error}");
    }
    headless::set_filter(model, kind, filter);
    Ok(())
}

/// Fails if the filter has what looks like a condition on a field that the list lacks, and no row has it as a text.
pub(crate) fn check_fields(model: &Model, kind: &'static ObjectKind) -> Result<()> {
    let Some(list) = kind.list.filter(|list| list.len(model) == 0) else { return Ok(()) };
    let filter = &list.settings(model).filter;
    let Some(field) = &filter.unknown_field else { return Ok(()) };
    let fields = usual_names(filter.fields()).join(", ");
    bail!("--filter matches no row, and has the unknown field {field:?}; the fields are {fields}")
}

/// Fails if the list is grouped by a field that it lacks.
pub(crate) fn check_grouping(model: &Model, kind: &'static ObjectKind) -> Result<()> {
    let Some(list) = kind.list else { return Ok(()) };
    let fields = list.fields(model);
    match list.settings(model).grouped_by() {
        Some(field) if fields.selector(field).is_none() => {
            bail!("--group has the unknown field {field:?}; the fields are {}", usual_names(&fields.all).join(", "))
        }
        _ => Ok(()),
    }
}

/// A list that has been read, and has no filter yet.
pub(crate) struct Listed {
    pub(crate) model: Model,
    /// Whether every source of past rows has answered.
    pub(crate) is_whole: bool,
    /// The permission without which the rows are unknown.
    pub(crate) missing_permission: Option<&'static str>,
    /// The exit code that `console status` would have.
    status_code: u8,
}

/// Reads a list with the data that this filter and grouping need. `recordings` may know elections and events that the
/// agent does not report.
pub(crate) fn read(
    target: &Target,
    kind: &'static ObjectKind,
    verb: ListVerb,
    recordings: &[PathBuf],
    filter: &Filter,
    group: Option<&str>,
) -> Result<Listed> {
    let (observer, is_whole) = match verb.past {
        Some(PastRows::EventLog) => observe_events(target, recordings)?,
        _ => (Observer::grouped_list(target, kind, filter, group)?, true),
    };
    let mut model = observer.model;
    let status_code = exit_code(model.cluster.verdict());
    let refused = kind.required_sources(&model).find(|source| model.cluster.is_forbidden(*source));
    // Use the recording only if the agent reports no rows, because the agent's own report is more complete.
    if verb.past == Some(PastRows::Recording)
        && kind.list.is_some_and(|list| list.total(&model) == 0)
        && let Some(recorded) = recorded_model(&model, recordings)
    {
        model = recorded;
    }
    headless::set_grouping(&mut model, kind, group);
    // The fields that are named after data, such as voters, are known once the rows are arranged.
    headless::arrange(&mut model, kind);
    let missing_permission = refused.map(Source::permission).or_else(|| (verb.missing_permission)(&model));
    Ok(Listed { model, is_whole, missing_permission, status_code })
}

/// Reports a list once.
pub fn report(
    target: &Target,
    kind: &'static ObjectKind,
    verb: ListVerb,
    recordings: &[PathBuf],
    filter: Filter,
    group: Option<&str>,
    is_json: bool,
) -> Result<Report> {
    let Listed { mut model, is_whole, missing_permission, status_code } =
        read(target, kind, verb, recordings, &filter, group)?;
    if model.is_filtered_by_acls(kind) {
        remark("the list is incomplete: ACLs hide rows that the token may not read");
    }
    if kind.lacks_mesh(&model) {
        remark("there are none: Quorate has no service mesh");
    }
    if let Some(text) = (verb.remark)(&model) {
        remark(text);
    }
    set_filter(&mut model, kind, "--filter", filter)?;
    check_fields(&model, kind)?;
    check_grouping(&model, kind)?;
    let mut text = export::of_kind(&model, kind, format(is_json)).unwrap_or_default();
    let mut code = if is_whole { (verb.exit_code)(&model, status_code) } else { 2 };
    match missing_permission {
        None => {}
        Some(permission) => {
            code = code.max(2);
            text = if is_json { "null\n".to_owned() } else { format!("{text}?: the token needs {permission}\n") };
        }
    }
    Ok(Report { text, code })
}

pub(crate) fn format(is_json: bool) -> Format {
    if is_json { Format::Json } else { Format::Text }
}

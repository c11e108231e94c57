//! The condition of `console wait LIST`: how many rows a filter admits, and what all of them must match.
//!
//! Each round reads the list as `console get` does, so no row is left over from before a lost connection.

use std::collections::HashSet;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use color_eyre::eyre::{Result, bail, eyre};
use console_client::inquiry::completeness;
use console_client::session::headless::{Observer, Target};
use console_config::options::Options;
use console_platform::clock;
use console_ui::messages::Source;
use console_ui::messages::object::RowId;
use console_ui::model::Model;
use console_ui::model::export::{self, Format};
use console_ui::model::kind::ObjectKind;
use console_ui::model::kind::verb::ListVerb;
use console_ui::table::filter::Filter;
use console_ui::update::headless;
use serde_json::Value;
use shared_lists::field::usual_names;
use shared_lists::filter::first_term;
use shared_lists::value::Value as Cell;

use super::{State, disconnection};
use crate::{replay, tables};

/// The shortest pause between two readings.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// The pause in multiples of the time that a reading took, which spares the servers of a large catalog.
const PAUSE_FACTOR: u32 = 2;

pub(super) struct RowCondition {
    kind: &'static ObjectKind,
    verb: ListVerb,
    recordings: Vec<PathBuf>,
    filter: Filter,
    count: RangeInclusive<usize>,
    all: Option<Filter>,
    /// Whether the rows that ACLs hide may be left out.
    is_partial: bool,
    pause: Duration,
    /// The result of the last round, unless that could not read the list.
    last: Option<Reading>,
}

struct Reading {
    model: Model,
    /// The rows that the filter admits.
    admitted: Vec<RowId>,
    /// The positions of the admitted rows that do not match `--all`.
    failing: Vec<usize>,
}

impl RowCondition {
    /// The condition of the options, if they name a list.
    pub(super) fn of(options: &Options) -> Result<Option<Self>> {
        let name = match &options.arguments[..] {
            [name] => name,
            [_, more, ..] => bail!("unexpected argument {more:?}; wait takes one list"),
            [] if options.filter.is_none() && options.count.is_none() && options.all.is_none() && !options.partial => {
                return Ok(None);
            }
            [] => bail!("--filter, --count, --all and --partial need a list, as in console wait instances"),
        };
        let lists = ObjectKind::all().filter(|kind| kind.list.is_some());
        let named = lists.filter_map(|kind| Some((kind, kind.verb?))).find(|(_, verb)| verb.name == name);
        let (kind, verb) = named.ok_or_else(|| eyre!("cannot wait for the list {name:?}; see console get --help"))?;
        let count = options.count.clone().unwrap_or(1..=usize::MAX);
        if *count.end() == 0 && options.all.is_some() {
            bail!("--count none leaves no row for --all; remove one of the two");
        }
        let parse = |flag, text: &Option<String>| text.as_deref().map(|it| tables::parse_filter(flag, it)).transpose();
        Ok(Some(Self {
            kind,
            verb,
            recordings: replay::directories(options),
            filter: parse("--filter", &options.filter)?.unwrap_or_default(),
            count,
            all: parse("--all", &options.all)?,
            is_partial: options.partial,
            pause: Duration::ZERO,
            last: None,
        }))
    }

    /// The time until the next reading is due.
    pub(super) fn pause(&self) -> Duration {
        self.pause
    }

    /// Reads the list, and judges it. A failure that may pass is a state; any other is an error.
    pub(super) fn read(&mut self, target: &Target, observer: &Observer) -> Result<State> {
        self.last = None;
        if let Some(cause) = disconnection(&observer.model)? {
            return Ok((false, cause));
        }
        self.pause = PAUSE_MIN;
        // A server that lags or is cut off would answer with its old rows.
        let target = &Target { is_consistent: self.kind.is_replicated(), ..target.clone() };
        let began = clock::now();
        let listed = match tables::read(target, self.kind, self.verb, &self.recordings, &self.needs()?, None) {
            Ok(listed) => listed,
            Err(error) => return Ok((false, format!("{error:#}"))),
        };
        self.pause = PAUSE_MIN.max(Duration::from_micros(clock::now().micros_since(began)) * PAUSE_FACTOR);
        let name = self.verb.name;
        if let Some(permission) = listed.missing_permission {
            bail!("the {name} are unknown: the token needs {permission}");
        }
        if !listed.is_whole {
            return Ok((false, format!("a part of the {name} could not be read")));
        }
        // A hidden row can only help to reach a lower limit, but it may break any other.
        let needs_all_rows = !self.is_partial && (self.all.is_some() || *self.count.end() < usize::MAX);
        let mut gap = self.gap(&listed.model);
        let mut reading = self.judge(listed.model)?;
        if needs_all_rows && gap.is_none() && observer.model.cluster.may_hide_catalog() {
            let identity = observer.model.cluster.agent().and_then(|agent| agent.identity.as_ref());
            let version = identity.map(|identity| identity.version.as_str());
            match observer.block_on(completeness::may_hide_rows_silently(&observer.http()?, self.kind.id, version)) {
                Ok(may_hide) => gap = may_hide.then(|| format!("ACLs may hide some {name} from this token")),
                Err(error) => return Ok((false, error.to_string())),
            }
        }
        if needs_all_rows && let Some(gap) = &gap {
            bail!("more rows may be in the way: {gap}; add --partial to judge only those that can be read");
        }
        if needs_all_rows && let Some(field) = self.unknown_value(&mut reading.model)? {
            return Ok((false, format!("{name}: the field {field} is unknown for some; --partial judges the others")));
        }
        let holds = self.count.contains(&reading.admitted.len()) && reading.failing.is_empty();
        let note = gap.map(|gap| format!("; {gap}")).unwrap_or_default();
        let state = format!("{name}: {}{note}", self.progress(&reading));
        self.last = Some(reading);
        Ok((holds, state))
    }

    /// Describes why the list is known to be incomplete, if it is.
    fn gap(&self, model: &Model) -> Option<String> {
        let joined = self.kind.required_sources(model).filter_map(|source| match source {
            Source::List(id) => Some(ObjectKind::of(id)),
            _ => None,
        });
        if joined.chain([self.kind]).any(|kind| model.is_filtered_by_acls(kind)) {
            return Some(format!("ACLs hide some {} or their fields from this token", self.verb.name));
        }
        // The remark of a history says that a part of it is missing.
        if self.kind.is_replicated() { None } else { (self.verb.remark)(model).map(str::to_owned) }
    }

    /// A field of `--filter` that is unknown in some row, which the filter may therefore reject wrongly.
    fn unknown_value(&self, model: &mut Model) -> Result<Option<&'static str>> {
        let Some(list) = self.kind.list else { return Ok(None) };
        let filter = list.settings(model).filter.clone();
        headless::set_filter(model, self.kind, Filter::default());
        let unknown = {
            let values = list.field_values(model);
            let is_unknown = |field: usize| (0..list.len(model)).any(|at| matches!(values(at, field), Cell::Unknown));
            (0..filter.fields().len()).find(|field| filter.names(*field) && is_unknown(*field))
        };
        let name = unknown.and_then(|field| filter.fields()[field].names.first().copied());
        tables::set_filter(model, self.kind, "--filter", filter)?;
        Ok(name)
    }

    /// The rows that are in the way as a table under a heading, or nothing.
    pub(super) fn into_text(self) -> Result<String> {
        let table = self.rows_in_the_way(Format::Text)?;
        Ok(table.map(|table| format!("in the way:\n{table}")).unwrap_or_default())
    }

    /// Adds `Count` and `InTheWay`, which are `null` if the list could not be read.
    pub(super) fn add_json(self, fields: &mut Value) -> Result<()> {
        let count = self.last.as_ref().map(|reading| reading.admitted.len());
        let rows: Vec<Value> = serde_json::from_str(self.rows_in_the_way(Format::Json)?.as_deref().unwrap_or("[]"))?;
        fields["Count"] = count.into();
        fields["InTheWay"] = count.map(|_| rows).into();
        Ok(())
    }

    /// A filter with the fields of both flags, since a list fetches only what its filter needs.
    fn needs(&self) -> Result<Filter> {
        let Some(all) = &self.all else { return Ok(self.filter.clone()) };
        tables::parse_filter("--filter with --all", &format!("{} {}", self.filter.text, all.text))
    }

    fn judge(&self, mut model: Model) -> Result<Reading> {
        let matching = self.all.as_ref().map(|all| self.select(&mut model, "--all", all)).transpose()?;
        // In services, such a term chooses the instances that are counted, so that one of them would satisfy it.
        if matching.is_some() && model.cluster.services.selection.is_some() {
            bail!("--all of services takes no field of instances; use console wait instances");
        }
        let admitted = self.select(&mut model, "--filter", &self.filter)?;
        let failing = matching.map(|matching| positions_outside(&admitted, &matching)).unwrap_or_default();
        Ok(Reading { model, admitted, failing })
    }

    /// Gives the list a filter, and returns its rows. An unknown field is refused, because a wait cannot tell from an
    /// empty result that it is mistyped.
    fn select(&self, model: &mut Model, flag: &str, filter: &Filter) -> Result<Vec<RowId>> {
        tables::set_filter(model, self.kind, flag, filter.clone())?;
        if let Some(filter) = self.kind.list.map(|list| &list.settings(model).filter)
            && let Some(field) = &filter.unknown_field
        {
            let fields = usual_names(filter.fields()).join(", ");
            bail!("{flag} has the unknown field {field:?}; put a text in quotes, or use one of {fields}");
        }
        Ok(headless::row_ids(model, self.kind))
    }

    fn progress(&self, Reading { admitted, failing, .. }: &Reading) -> String {
        let count = admitted.len();
        let wanted = match (*self.count.start(), *self.count.end()) {
            (_, 0) => "none".to_owned(),
            (least, usize::MAX) => format!("at least {least}"),
            (least, most) if least == most => format!("exactly {least}"),
            (least, most) => format!("{least} to {most}"),
        };
        let Some(all) = &self.all else { return format!("{count} found, {wanted} wanted") };
        let share = format!("{} of {count} match {}", count - failing.len(), all.text);
        if self.count.contains(&count) { share } else { format!("{share}, {wanted} wanted") }
    }

    /// Exports the rows that keep the condition from holding, if there are any. With too few rows, these are the ones
    /// that the filter rejects although they match its first term, such as the other instances of `service=web`.
    fn rows_in_the_way(mut self, format: Format) -> Result<Option<String>> {
        let Some(Reading { mut model, admitted, mut failing }) = self.last.take() else { return Ok(None) };
        if admitted.len() > *self.count.end() {
            failing = (0..admitted.len()).collect();
        }
        if admitted.len() < *self.count.start()
            && failing.is_empty()
            && let Some(term) = first_term(&self.filter.text)
        {
            let candidates = self.select(&mut model, "--filter", &tables::parse_filter("--filter", term)?)?;
            failing = positions_outside(&candidates, &admitted);
        }
        Ok(if failing.is_empty() { None } else { export::of_rows(&model, self.kind, &failing, format) })
    }
}

/// The positions of the rows that `others` lacks.
fn positions_outside(rows: &[RowId], others: &[RowId]) -> Vec<usize> {
    let others: HashSet<&RowId> = others.iter().collect();
    (0..rows.len()).filter(|at| !others.contains(&rows[*at])).collect()
}

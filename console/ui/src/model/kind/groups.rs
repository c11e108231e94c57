//! The groups of any list: its rows, divided by the values of one field and counted by status.

use std::collections::{BTreeSet, HashMap};

use shared_cluster::mark::Mark;
use shared_lists::field::usual_names;
use shared_lists::filter::{group_label, group_term, with_term};
use shared_lists::order::SortKey;
use shared_lists::value::{Now, Value};

use super::ObjectKind;
use crate::model::Model;
use crate::table::list::ListState;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    /// The exact value of the field: empty for the rows without one, and `?` if it is unknown.
    pub value: String,
    /// The positions of its rows in the list.
    pub rows: Vec<usize>,
    pub count: usize,
    /// The number of rows in all groups. A row that is in several counts once.
    pub total: usize,
    /// The rows by status, best first. Empty in a list without that field.
    pub statuses: Vec<StatusCount>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StatusCount {
    pub word: String,
    pub count: usize,
    pub mark: Mark,
}

/// The groups that a pane shows, derived before each frame, and the selection among them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupTable {
    pub groups: Vec<Group>,
    pub list: ListState<String>,
}

/// A row as a member of one group.
pub(crate) struct Membership<'a> {
    pub(crate) value: Value<'a>,
    /// `None` for a row that the filter admits only within this group.
    pub(crate) position: Option<usize>,
    pub(crate) status: Option<Value<'a>>,
    pub(crate) mark: Option<Mark>,
}

/// The memberships of all rows, and the number of those rows.
pub(crate) type Division<'a> = (Vec<Membership<'a>>, usize);

/// The grouping of a list whose rows consist of parts with fields of their own, as services do of instances.
#[derive(Clone, Copy)]
pub(crate) struct Parts {
    /// Divides the rows by a field of their parts. `None` for any other field.
    pub(crate) divide: for<'a> fn(&'a Model, &str) -> Option<Division<'a>>,
    /// The keys in the metadata of the parts.
    pub(crate) meta_keys: fn(&Model) -> BTreeSet<&str>,
}

impl Group {
    /// The mark of the group as a whole, which has failed only if all its rows have.
    pub fn mark(&self) -> Option<Mark> {
        let marks = || self.statuses.iter().map(|status| status.mark);
        let has = |wanted: &[Mark]| marks().any(|mark| wanted.contains(&mark));
        match marks().next()? {
            _ if marks().all(|mark| mark == Mark::Failed) => Some(Mark::Failed),
            _ if has(&[Mark::Failed, Mark::Warning, Mark::Suspect]) => Some(Mark::Warning),
            _ if has(&[Mark::Unknown]) => Some(Mark::Unknown),
            Mark::Leader => Some(Mark::Good),
            best => Some(best),
        }
    }

    /// The value as screens and verbs show it.
    pub fn text(&self) -> String {
        if self.value.is_empty() { "-".to_owned() } else { shared_lists::shown::name(&self.value).into_owned() }
    }

    /// The filter that lists the rows of this group of a field, among those that `outer` admits.
    pub fn filter(&self, field: &str, outer: &str) -> String {
        with_term(outer, &group_term(field, &self.value))
    }

    fn add(&mut self, member: &Membership<'_>, now: Now) {
        self.count += 1;
        self.rows.extend(member.position);
        let Some(status) = &member.status else { return };
        let word = status.text(now);
        let mark = member.mark.unwrap_or(Mark::Quiet);
        match self.statuses.iter_mut().find(|known| known.word == word) {
            Some(known) => {
                known.count += 1;
                known.mark = known.mark.min(mark);
            }
            None => self.statuses.push(StatusCount { word: word.into_owned(), count: 1, mark }),
        }
    }
}

/// Computes the groups of an arranged list, in the order of their values. `None` if the list is not grouped, or lacks
/// the field.
pub fn of(model: &Model, kind: &ObjectKind) -> Option<Vec<Group>> {
    let field = kind.list?.settings(model).grouped_by()?;
    let of_parts = kind.parts.and_then(|parts| (parts.divide)(model, field));
    let (members, total) = of_parts.or_else(|| divide(model, kind, field))?;
    let now = model.reader_now();
    let mut groups: HashMap<_, (SortKey<'_>, Group)> = HashMap::new();
    for member in &members {
        let (_, group) = groups.entry(group_label(&member.value, now)).or_insert_with_key(|label| {
            let group = Group { value: label.to_string(), rows: Vec::new(), count: 0, total, statuses: Vec::new() };
            (member.value.clone().into(), group)
        });
        group.add(member, now);
    }
    let mut groups: Vec<_> = groups.into_values().collect();
    groups.sort_by(|(a, one), (b, other)| a.compare(b, false).then_with(|| one.value.cmp(&other.value)));
    for (_, group) in &mut groups {
        group.statuses.sort_by(|one, other| (one.mark, &one.word).cmp(&(other.mark, &other.word)));
    }
    Some(groups.into_iter().map(|(_, group)| group).collect())
}

fn divide<'a>(model: &'a Model, kind: &ObjectKind, field: &str) -> Option<Division<'a>> {
    let list = kind.list?;
    let fields = list.fields(model);
    let by = fields.selector(field)?;
    let status = fields.all.iter().position(|field| field.names.first() == Some(&"status"));
    let values = list.field_values(model);
    let mut members = Vec::new();
    for at in 0..list.len(model) {
        let mark = status.and_then(|_| list.row_mark(model, at));
        let member = |value| Membership { value, position: Some(at), status: status.map(|it| values(at, it)), mark };
        members.extend(by.groups(&|field| values(at, field)).into_iter().map(member));
    }
    Some((members, list.len(model)))
}

/// The groups of a pane, if it shows them in place of its rows.
pub fn shown<'a>(model: &'a Model, kind: &ObjectKind) -> Option<&'a GroupTable> {
    kind.list?.settings(model).grouped_by()?;
    model.place.groups.get(&kind.id)
}

/// The number of lines that a pane needs: its groups, or else its rows.
pub(crate) fn line_count(model: &Model, kind: &ObjectKind) -> usize {
    shown(model, kind).map_or_else(|| kind.list.map_or(0, |list| list.len(model)), |table| table.groups.len())
}

pub fn selected<'a>(model: &'a Model, kind: &ObjectKind) -> Option<&'a Group> {
    let table = shown(model, kind)?;
    table.groups.get(table.list.selected_index()?)
}

/// The names by which a list can be grouped: its fields, and the keys that the metadata of its rows have.
pub(crate) fn field_names(model: &Model, kind: &ObjectKind) -> Vec<String> {
    let Some(list) = kind.list else { return Vec::new() };
    let fields = list.fields(model);
    let values = list.field_values(model);
    let mut keys = kind.parts.map(|parts| (parts.meta_keys)(model)).unwrap_or_default();
    for field in (0..fields.all.len()).filter(|at| fields.all[*at].names.contains(&"meta.")) {
        for at in 0..list.len(model) {
            let Value::Pairs(map) = values(at, field) else { continue };
            keys.extend(map.iter().filter(|(_, value)| !value.is_empty()).map(|(key, _)| key.as_str()));
        }
    }
    let own = usual_names(&fields.all).into_iter().filter(|name| !name.ends_with(".KEY"));
    let of_keys = keys.into_iter().map(|key| format!("meta.{key}"));
    own.chain(of_keys).filter(|name| fields.selector(name).is_some()).collect()
}

//! A pane that shows the groups of its list in place of the rows. Opening a group adds its term to the filter.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use shared_cluster::mark::Mark;
use shared_i18n::t;
use shared_lists::filter::Error;
use shared_text::format;

use super::{list, placeholder, status};
use crate::messages::{Action, Motion};
use crate::model::Model;
use crate::model::kind::ObjectKind;
use crate::model::kind::groups::{self, Group, GroupTable};
use crate::model::scene::Scene;
use crate::table::filter::Filter;
use crate::table::list::SelectionMode;
use crate::table::table_state::Grouping;
use crate::text::text_width;
use crate::widget::table::{Cell, Column, Lead, Table};
use crate::widget::theme::Part;
use crate::widget::{labels, row, sparkline};

/// The width of the bar that shows a group's share of the rows.
const BAR_WIDTH: u16 = 10;
const VALUE_WIDTH_MAX: u16 = 64;

/// Groups the focused list by a field. The filter stays, so the rows of an open group are divided further.
pub(crate) fn group(model: &mut Model, field: &str) {
    let kind = model.focused();
    let Some(list) = kind.list else { return };
    let settings = list.change(model);
    settings.grouping = Some(Grouping::by(field));
    settings.filter.keeps_rows = false;
    model.place.groups.remove(&kind.id);
    model.place.pinned_node = None;
}

/// Shows the rows of a list in place of its groups.
pub(super) fn ungroup(model: &mut Model, kind: &ObjectKind) {
    if let Some(list) = kind.list.filter(|list| list.settings(model).grouped_by().is_some()) {
        list.change(model).grouping = None;
    }
}

/// Lists the rows of the selected group.
pub(crate) fn open(model: &mut Model) {
    let kind = model.focused();
    let Some((list, group)) = kind.list.zip(groups::selected(model, kind)) else { return };
    let settings = list.settings(model);
    let Some(field) = settings.grouped_by() else { return };
    let mut filter = Filter::default();
    let fits = filter.paste(&group.filter(field, &settings.filter.text));
    let error = if fits { filter.error.clone() } else { Some(Error::TooLong) };
    if let Some(error) = error.or_else(|| settings.filter.error.clone()) {
        status::reject(model, t!("cannot open the group: {error}", error));
        return;
    }
    let grouping = Grouping { outer_filter: Some(settings.filter.text.clone()), ..Grouping::by(field) };
    let settings = list.change(model);
    settings.filter = filter;
    settings.grouping = Some(grouping);
    list.go(model, Motion::Top);
}

/// Returns from the rows of a group to the groups, and from the groups to all rows.
pub(crate) fn back(model: &mut Model, Grouping { field, outer_filter }: Grouping) {
    let Some(list) = model.focused().list else { return };
    let settings = list.change(model);
    settings.grouping = outer_filter.is_some().then(|| Grouping::by(&field));
    if let Some(outer) = outer_filter {
        settings.filter = Filter::default();
        settings.filter.paste(&outer);
    }
}

/// Closes the open group if its term is gone, as when another service is selected above its instances.
pub(super) fn close_if_unfiltered(model: &mut Model, kind: &ObjectKind) {
    let Some(list) = kind.list else { return };
    let settings = list.settings(model);
    let is_open = settings.grouping.as_ref().is_some_and(|it| it.outer_filter.is_some());
    if is_open && settings.filter.text.is_empty() && !settings.filter.open {
        list.change(model).grouping.iter_mut().for_each(|grouping| grouping.outer_filter = None);
    }
}

/// Divides the arranged rows anew. `page` is the number of visible groups, if it is known.
pub(super) fn refresh(model: &mut Model, kind: &'static ObjectKind, page: Option<usize>, mode: SelectionMode) {
    let is_grouped = kind.list.is_some_and(|list| list.settings(model).grouped_by().is_some());
    if !is_grouped || kind.screen != model.place.screen {
        return;
    }
    let new = groups::of(model, kind).unwrap_or_default();
    let GroupTable { groups, list } = model.place.groups.entry(kind.id).or_default();
    *groups = new;
    list.mode = mode;
    let find = |value: &String| groups.iter().position(|group| group.value == *value);
    list.reconcile(groups.len(), page.unwrap_or(list.page), find, |at| Some(groups.get(at)?.value.clone()));
}

/// Moves the selection among the groups of the focused pane, from the group at a position if one is given. Returns
/// whether the pane shows groups.
pub(crate) fn go(model: &mut Model, from: Option<usize>, motion: Motion) -> bool {
    let kind = model.focused();
    if groups::shown(model, kind).is_none() {
        return false;
    }
    let GroupTable { groups, list } = model.place.groups.entry(kind.id).or_default();
    list.at = from.unwrap_or(list.at);
    list.go(motion, groups.len(), |at| Some(groups.get(at)?.value.clone()));
    true
}

/// Draws rows such as `2.4.1   9 of 30  ███   8 passing  1 critical`.
pub(super) fn draw(scene: Scene<'_>, kind: &'static ObjectKind, shown: &GroupTable, area: Rect, buf: &mut Buffer) {
    let Scene { model, theme, .. } = scene;
    let Some(list) = kind.list else { return };
    let GroupTable { groups, list: state } = shown;
    if groups.is_empty() {
        return placeholder::draw(scene, area, t!("no row matches the filter"), buf);
    }
    let has_header = kind.pane.has_header;
    let height = usize::from(area.height.saturating_sub(u16::from(has_header)));
    let top = state.top.max((state.at + 1).saturating_sub(height));
    let visible: Vec<(usize, &Group)> = groups.iter().enumerate().skip(top).take(height).collect();
    let share = |group: &Group| t!("{shown} of {count}", shown = group.count, count = group.total);
    let title = list.settings(model).grouped_by().unwrap_or_default().to_uppercase();
    let values: Vec<String> = visible.iter().map(|(_, group)| group.text()).collect();
    let shares: Vec<String> = visible.iter().map(|(_, group)| share(group)).collect();
    let value_width = labels::column_width(values.iter().chain([&title]).map(String::as_str), 4, VALUE_WIDTH_MAX);
    let has_statuses = groups.iter().any(|group| !group.statuses.is_empty());
    let statuses: Vec<Cell<'_>> = visible.iter().map(|(_, group)| statuses(scene, kind, group)).collect();
    let status_width = labels::column_width(statuses.iter().map(|cell| &*cell.text), 6, area.width / 2);
    let columns = [
        Column { header: title.into(), least: value_width.min(12), ..Column::new("", value_width) },
        Column::new("COUNT", labels::column_width(shares.iter().map(String::as_str), 5, 20)).right(),
        Column::new("", BAR_WIDTH).rank(1),
        Column::new(if has_statuses { "STATUS" } else { "" }, status_width).grows(),
    ];
    let focused = scene.focused(kind);
    let table = Table { theme, columns: &columns, marked: true, focused };
    let fit = table.fit(area.width);
    if has_header {
        table.header(&fit, row(area, 0), buf);
    }
    let marked = list.marked_positions(model);
    let selected = state.selected_index().filter(|_| focused || kind.pane.keeps_selection);
    for (line, (at, group)) in visible.into_iter().enumerate() {
        let place = row(area, u16::try_from(line).unwrap_or(u16::MAX).saturating_add(has_header.into()));
        if group.rows.iter().any(|at| marked.binary_search(at).is_ok()) {
            table.star(place, buf);
        }
        scene.on_click(place, Action::SelectRow { kind: kind.id, at });
        let lead = Lead { mark: list::known(model, kind, group.mark()), selected: selected == Some(at) };
        table.row(&fit, place, buf, lead, |column| match column {
            0 => {
                let others = values.iter().map(String::as_str);
                let width = usize::from(fit.width(0));
                let text = text_width::fit_among(values[line].as_str(), others, width, scene.ellipsis());
                Cell::new(text, theme.part(Part::Strong))
            }
            1 => Cell::new(shares[line].as_str(), theme.part(Part::Text)),
            2 => {
                let bar = sparkline::bar(group.count as u64, group.total as u64, BAR_WIDTH.into(), theme.lines());
                Cell::new(bar, theme.part(Part::Faint))
            }
            _ => statuses[line].clone(),
        });
    }
}

/// The counts by status, each in its colour.
fn statuses(scene: Scene<'_>, kind: &ObjectKind, group: &Group) -> Cell<'static> {
    let mut text = String::new();
    let mut parts = Vec::new();
    for status in &group.statuses {
        let mark = list::known(scene.model, kind, Some(status.mark)).unwrap_or(Mark::Unknown);
        let word = if mark == status.mark { &status.word } else { "?" };
        text.push_str(if text.is_empty() { "" } else { "  " });
        let start = text.len();
        text.push_str(&format!("{} {}", status.count, format::clean(word)));
        parts.push((start..text.len(), scene.theme.mark(mark)));
    }
    Cell { parts, ..Cell::new(text, scene.theme.part(Part::Text)) }
}

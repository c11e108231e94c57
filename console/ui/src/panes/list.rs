//! Draws the list of any pane from its column descriptions.

use std::borrow::Cow;
use std::ops::Range;

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::{Modifier, Style};
use shared_cluster::mark::Mark;
use shared_cluster::wording;
use shared_i18n::t;
use shared_lists::value::Value;
use shared_text::format;

use super::filter_line;
use super::{placeholder, short_names};
use crate::messages::{Action, Screen};
use crate::model::Model;
use crate::model::kind::column::{Emphasis, Heading, cell_text};
use crate::model::kind::lists::List;
use crate::model::kind::{ObjectKind, groups};
use crate::model::scene::Scene;
use crate::text::text_width;
use crate::widget::table::{Cell, Column, Lead, Table};
use crate::widget::theme::Part;
use crate::widget::{Piece, labels, piece, row, sparkline};

/// Width of the bar in a [`Value::Bar`].
const BAR_WIDTH: usize = 12;
/// A column grows in such steps, so that it keeps its width while rows scroll by.
const GROWTH_STEP: u16 = 16;
/// The most lines that one wrapped row can take.
const WRAPPED_MAX: usize = 12;
/// How many of a list's first rows each frame searches, besides the visible ones, before it hides a column as empty.
const SEARCHED_ROWS_MAX: usize = 500;

/// Draws the visible rows. Lists on the Overview have no header.
pub(crate) fn draw(scene: Scene<'_>, kind: &'static ObjectKind, area: Rect, buf: &mut Buffer) {
    let Some(list) = kind.list else { return };
    let model = scene.model;
    if let Some(shown) = groups::shown(model, kind) {
        return super::groups::draw(scene, kind, shown, area, buf);
    }
    let theme = scene.theme;
    let has_header = kind.pane.has_header;
    let (top, selected) = list.position(model);
    let rows = usize::from(area.height.saturating_sub(u16::from(has_header)));
    let visible = top..list.len(model).min(top + rows);
    if visible.is_empty() && list.total(model) > 0 {
        return placeholder::draw(scene, area, t!("no row matches the filter"), buf);
    }
    let marked = list.marked_positions(model);
    let is_marked = |at: usize| marked.binary_search(&at).is_ok();
    let has_lead = visible.clone().any(|at| list.row_mark(model, at).is_some() || is_marked(at));
    let mut columns = columns(scene, kind, &visible, true);
    let table = |columns: &[Shown<'_>]| -> Vec<Column> { columns.iter().map(|it| it.column.clone()).collect() };
    let fits = |columns: &[Column]| Table { theme, columns, marked: has_lead, focused: false }.fits(area.width);
    // In narrow terminals the ports are dropped before whole columns.
    if !fits(&table(&columns)) {
        columns = self::columns(scene, kind, &visible, false);
    }
    let widths = table(&columns);
    let focused = scene.focused(kind);
    let table = Table { theme, columns: &widths, marked: has_lead, focused };
    let fit = table.fit(area.width);
    if has_header {
        table.header(&fit, row(area, 0), buf);
    }
    let selected = if focused || kind.pane.keeps_selection { selected } else { None };
    let growing =
        if list.settings(model).wraps { fit.columns.iter().find(|(column, _)| widths[*column].grows) } else { None };
    let body = Rect { y: area.y + u16::from(has_header), height: u16::try_from(rows).unwrap_or(0), ..area };
    let mut line = 0;
    let lines = |at: usize| growing.map(|(column, width)| columns[*column].wrapped(at - visible.start, *width));
    let select = |at: usize| Action::SelectRow { kind: kind.id, at };
    let start = if growing.is_some() {
        first_row(&visible, selected, rows, |at| lines(at).map_or(1, |it| it.len()))
    } else {
        top
    };
    for at in start..visible.end {
        let mut lead = Lead { mark: known(model, kind, list.row_mark(model, at)), selected: selected == Some(at) };
        let cell = |column: usize| columns[column].cell(scene, kind, list, at, at - visible.start, fit.width(column));
        let start = line;
        if is_marked(at) {
            table.star(row(body, line), buf);
        }
        let Some(lines) = lines(at) else {
            scene.on_click(row(body, line), select(at));
            table.row(&fit, row(body, line), buf, lead, cell);
            line += 1;
            continue;
        };
        for (index, text) in lines.into_iter().enumerate() {
            table.row(&fit, row(body, line), buf, lead, |column| {
                let cell = cell(column);
                if growing.is_some_and(|(growing, _)| *growing == column) {
                    let parts = columns[column].highlights(scene, list, &text);
                    Cell { text: text.clone().into(), parts, ..cell }
                } else if index > 0 {
                    Cell::new("", cell.style)
                } else {
                    cell
                }
            });
            lead.mark = None;
            line += 1;
        }
        (start..line).for_each(|line| scene.on_click(row(body, line), select(at)));
    }
}

/// The mark to show for one that the data give. Without a leader no failure reaches the catalog, so it is unknown
/// whether a check still passes.
pub(super) fn known(model: &Model, kind: &ObjectKind, mark: Option<Mark>) -> Option<Mark> {
    let is_outdated = mark == Some(Mark::Good) && kind.screen == Screen::Services && model.cluster.is_catalog_frozen();
    if is_outdated { Some(Mark::Unknown) } else { mark }
}

/// The first row to draw if rows take several lines, so that the selected row is visible, or else the last one.
fn first_row(visible: &Range<usize>, selected: Option<usize>, lines: usize, height: impl Fn(usize) -> usize) -> usize {
    let last = selected.filter(|at| visible.contains(at)).unwrap_or(visible.end.saturating_sub(1));
    let mut used = 0;
    let above = (visible.start..=last).rev().take_while(|at| {
        used += height(*at);
        used <= lines
    });
    above.last().unwrap_or(last)
}

/// A text, and its parts that have a style of their own.
type Styled<'a> = (Cow<'a, str>, Vec<(Range<usize>, Style)>);

/// A displayed column with the texts of the visible rows.
struct Shown<'a> {
    index: usize,
    heading: &'static Heading,
    column: Column,
    texts: Vec<Styled<'a>>,
}

fn columns<'a>(
    scene: Scene<'a>,
    kind: &'static ObjectKind,
    visible: &Range<usize>,
    with_ports: bool,
) -> Vec<Shown<'a>> {
    let Some(list) = kind.list else { return Vec::new() };
    let model = scene.model;
    let has_header = kind.pane.has_header;
    let shown = |(index, heading): (usize, &'static Heading)| {
        if !list.is_visible(model, index) || is_vacant(model, list, index, visible) {
            return None;
        }
        let (least, most) = heading.width;
        let shorten = |text: Cow<'a, str>| short_names::without_domain(model, text, scene.ellipsis());
        let texts: Vec<_> = visible
            .clone()
            .map(|at| match list.value(model, at, index) {
                Value::Address(host, _) if !with_ports && heading.sheds_ports => (host.into(), Vec::new()),
                value if heading.cut => {
                    let text = cell_text(model, &value);
                    (text_width::head(&text, usize::from(most)).0.to_owned().into(), Vec::new())
                }
                value @ (Value::Name(_) | Value::Text(_)) => (shorten(cell_text(model, &value)), Vec::new()),
                value => text(scene, value),
            })
            .collect();
        let title = match heading.glyph {
            Some(mark) => scene.theme.glyph(mark).into(),
            None => shorten(list.title(model, index)?).into_owned(),
        };
        let title = if has_header { title } else { String::new() };
        let longest = texts.iter().map(|(text, _)| text.as_ref()).chain([title.as_str()]);
        let width = labels::column_width(longest.clone(), if heading.shrinks { 1 } else { least }, most);
        let needed = labels::column_width(longest, least, u16::MAX - GROWTH_STEP);
        let column = Column {
            header: title.into(),
            width,
            least: if heading.shrinks { least.min(width) } else { width },
            grows: heading.grows,
            most: (needed / GROWTH_STEP + 1) * GROWTH_STEP,
            right: heading.right,
            rank: list.rank(model, index),
        };
        Some(Shown { index, heading, column, texts })
    };
    list.headings().into_iter().enumerate().filter_map(shown).collect()
}

/// Whether a column gives up its room, since no row has a value in it. A column that is never dropped in narrow
/// terminals stays, and so does one that the user has chosen or sorts by.
fn is_vacant(model: &Model, list: &dyn List, column: usize, visible: &Range<usize>) -> bool {
    let settings = list.settings(model);
    let is_wanted = settings.toggled.contains(&column) || settings.sort == Some(column);
    if is_wanted || list.rank(model, column) == 0 {
        return false;
    }
    let mut rows = visible.clone().chain(0..list.len(model).min(SEARCHED_ROWS_MAX));
    !visible.is_empty()
        && rows.all(|at| match list.value(model, at, column) {
            Value::Name(text) | Value::Text(text) => text == "?",
            Value::Names(names) => names.is_empty(),
            Value::Pairs(map) => map.values().all(String::is_empty),
            value => matches!(value, Value::Unknown | Value::Empty),
        })
}

fn text<'a>(scene: Scene<'a>, value: Value<'a>) -> Styled<'a> {
    let theme = scene.theme;
    match value {
        Value::Bar(value, max) => (sparkline::bar(value, max, BAR_WIDTH, theme.lines()).into(), Vec::new()),
        Value::History(cells) => {
            let mut text = String::new();
            let mut parts = Vec::new();
            for cell in cells {
                let (glyph, style) = match cell.map(wording::health_mark) {
                    Some(mark) => (theme.glyph(mark), theme.mark(mark)),
                    // A dot stands for a period that this console has not observed.
                    None => (theme.lines().middle_dot, theme.part(Part::Faint)),
                };
                parts.push((text.len()..text.len() + glyph.len(), style));
                text.push_str(glyph);
            }
            (text.into(), parts)
        }
        value => (cell_text(scene.model, &value), Vec::new()),
    }
}

impl<'a> Shown<'a> {
    fn cell(
        &self,
        scene: Scene<'a>,
        kind: &ObjectKind,
        list: &dyn List,
        at: usize,
        line: usize,
        width: u16,
    ) -> Cell<'_> {
        let theme = scene.theme;
        let last_mark = list.cell_mark(scene.model, at, self.index);
        if known(scene.model, kind, last_mark) != last_mark {
            return Cell::new("?", theme.mark(Mark::Unknown));
        }
        let style = match last_mark {
            Some(mark) => theme.mark(mark),
            None => theme.part(match self.heading.emphasis {
                Emphasis::Strong => Part::Strong,
                Emphasis::Normal => Part::Text,
                Emphasis::Faint => Part::Faint,
            }),
        };
        let (text, parts) = &self.texts[line];
        let others = self.texts.iter().map(|(other, _)| other.as_ref());
        let text = if parts.is_empty() {
            text_width::fit_among(format::clean(text), others, usize::from(width), scene.ellipsis())
        } else {
            Cow::Borrowed(text.as_ref())
        };
        let parts = parts.iter().cloned().chain(self.highlights(scene, list, &text)).collect();
        Cell { text, style, parts }
    }

    /// The parts of a text that match the filter.
    fn highlights(&self, scene: Scene<'_>, list: &dyn List, text: &str) -> Vec<(Range<usize>, Style)> {
        let style = scene.theme.part(Part::Key).add_modifier(Modifier::UNDERLINED);
        list.highlights(scene.model, self.index, text).into_iter().map(|part| (part, style)).collect()
    }

    /// The text of a row in lines of this width.
    fn wrapped(&self, line: usize, width: u16) -> Vec<String> {
        let mut lines = text_width::wrap(&format::clean(&self.texts[line].0), usize::from(width));
        lines.truncate(WRAPPED_MAX);
        lines
    }
}

/// The hint in the border of a pane. `own` is about its rows, so it does not hold for groups.
pub(crate) fn hint<'a>(scene: Scene<'_>, kind: &'static ObjectKind, own: &'a str) -> &'a str {
    let has_groups = scene.focused(kind) && groups::shown(scene.model, kind).is_some();
    if has_groups { t!("enter opens the group  esc ungroups") } else { own }
}

/// `   by status ▲`, if the rows are sorted by a column, or their grouping. A remark on rows that ACLs hide comes first, and the filter
/// follows in panes without a line for it.
pub(crate) fn order(scene: Scene<'_>, kind: &'static ObjectKind) -> Vec<Piece<'static>> {
    let model = scene.model;
    let theme = scene.theme;
    let Some(list) = kind.list else { return Vec::new() };
    let settings = list.settings(model);
    let arrow = if settings.reversed { theme.lines().down } else { theme.lines().up };
    let mut pieces = Vec::new();
    let count = list.marked_ids(model).len();
    if count > 0 {
        pieces.push(piece(format!("   {}", t!("{count} marked", count)), theme.part(Part::Key)));
    }
    if model.is_filtered_by_acls(kind) {
        let text = format!("   {} {}", theme.glyph(Mark::Warning), t!("ACLs hide rows"));
        pieces.push(piece(text, theme.mark(Mark::Warning)));
    }
    match list.sort(model) {
        _ if let Some(field) = settings.grouped_by() => {
            pieces.push(piece(format!("   {}", t!("grouped by {field}", field)), theme.part(Part::Text)));
        }
        Some(column) => {
            let order = t!("by {column} {arrow}", column = list.name(model, column), arrow);
            pieces.push(piece(format!("   {order}"), theme.part(Part::Text)));
        }
        None if settings.reversed => {
            pieces.push(piece(format!("   {}", t!("reversed {arrow}", arrow)), theme.part(Part::Text)));
        }
        None => {}
    }
    if !kind.pane.has_filter_line && !settings.filter.text.is_empty() {
        let counts = t!("{shown} of {count}", shown = list.len(model), count = list.total(model));
        pieces.push(piece(format!("   {counts}  "), theme.part(Part::Text)));
        pieces.push(piece(format!("/{}", settings.filter.text), theme.part(Part::Key)));
        if let Some(problem) = filter_line::problem(model, list) {
            pieces.push(piece(format!("  {problem}"), theme.mark(Mark::Warning)));
        }
    }
    pieces
}

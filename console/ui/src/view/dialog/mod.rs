//! The dialogs that ask for confirmation before a change to the cluster, and then show its progress.
//!
//! The body scrolls. The confirmation is below it, where it stays visible in small terminals.

mod body;
mod progress;

use std::cell::RefCell;

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use shared_cluster::operation::{LOSE_QUORUM, OperationKind};
use shared_i18n::t;
use shared_lists::shown;

use super::offer;
use crate::model::actions::dialog_view::{DialogView, Line};
use crate::model::actions::{Confirmation, Title};
use crate::model::dialog::{Dialog, Field, Form};
use crate::model::operation::Operation;
use crate::model::scene::Scene;
use crate::panes::popup::{self, Popup, WIDTH_MAX};
use crate::subjects::actions;
use crate::text::text_width;
use crate::widget::piece;
use crate::widget::theme::Part;

/// The node's name gets at least this width in the title.
const NAME_WIDTH_MIN: usize = 16;
/// The typed confirmation gets at least this width, or else a line of its own.
const TYPED_WIDTH_MIN: usize = 8;

pub(super) fn draw(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let model = scene.model;
    let view = DialogView::new(scene, area);
    let mut has_details = false;
    let (title, lines, footer, hint) = match &model.activity.dialog {
        None => return,
        Some(Dialog::Asking(form)) => {
            let action = form.action.get();
            let (mut lines, details) = view.lines(form);
            has_details = !details.is_empty();
            if has_details && model.place.overlay_top > 0 {
                lines.push(Line::new());
                lines.extend(details);
            }
            let field = view.focused_field.take();
            let mut footer = view.footer(form);
            if let Some(field) = field.filter(|field| !view.is_in_sight(field, &lines, footer.len())) {
                footer.insert(0, field);
            }
            (view.title(action.kind(), action.title(model)), lines, footer, hint(form))
        }
        Some(Dialog::Sent(ids)) => {
            let operations: Vec<&Operation> = ids.clone().filter_map(|id| model.operations.find(id)).collect();
            let Some(first) = operations.first() else { return };
            let is_batch = operations.iter().any(|it| it.action != first.action);
            let title = if is_batch { Title::default() } else { first.action.get().title(model) };
            let has_queue = operations.iter().any(|it| it.queued.is_some());
            let hint = if has_queue { t!("s stops   esc hides this") } else { t!("continues when closed") };
            (view.title(first.kind(), title), view.progress_of_all(&operations), vec![view.close()], hint)
        }
        Some(Dialog::Running(dialog)) => {
            let Some(run) = &model.activity.task else { return };
            let title = dialog.action.as_ref().map(|action| action.get().title(model)).unwrap_or_default();
            let (lines, footer) = view.task_progress(run, dialog);
            (view.title(OperationKind::Task(run.task), title), lines, footer, "")
        }
    };
    // Show the status message in the dialog's border, because in small terminals the dialog covers the status line. A
    // form does not need this, since it has a line of its own for the message.
    let remark = if model.form().is_some() { None } else { model.place.status_message.as_ref() };
    let remark = remark.map(|remark| text_width::fit(&remark.text, view.columns.saturating_sub(2), scene.ellipsis()));
    let hint = remark.as_deref().unwrap_or(hint);
    let is_folded = has_details && model.place.overlay_top == 0;
    let hint = if is_folded { &format!("{}   {hint}", t!("PgDn details")) } else { hint };
    Popup { title, lines: &lines, footer: &footer, hint }.draw(scene, area, buf);
    // Scrolling down unfolds the details, so it must be possible even if all lines fit.
    scene.hidden_lines.set(scene.hidden_lines.get().max(usize::from(has_details)));
}

impl<'a> DialogView<'a> {
    pub(crate) fn new(scene: Scene<'a>, area: Rect) -> Self {
        let columns = usize::from(area.width.min(WIDTH_MAX)).saturating_sub(4);
        Self { scene, columns, focused_field: RefCell::default() }
    }

    fn is_in_sight(&self, field: &Line, lines: &[Line], footer_height: usize) -> bool {
        let page = popup::lines_max(self.model().height).saturating_sub(footer_height);
        let top = self.model().place.overlay_top.min(lines.len().saturating_sub(page));
        lines.iter().skip(top).take(page).any(|line| line.windows(field.len()).any(|part| part == field))
    }

    /// `ams1 ▸ Leave   srv-2: it leaves`. The datacenter comes first, where no narrow terminal cuts it.
    fn title(&self, kind: OperationKind, Title { target, rest }: Title) -> Line {
        let model = self.model();
        let opened_in = model.form().and_then(|form| form.datacenter.as_deref());
        let datacenter = opened_in.or(model.cluster.datacenter.as_deref()).unwrap_or(t!("unknown datacenter"));
        let strong = self.theme().part(Part::Strong);
        let mut line = vec![
            piece(datacenter.to_owned(), strong),
            self.faint(format!(" {} ", self.theme().lines().arrow)),
            piece((actions::definition(kind).name)(), strong),
        ];
        let used: usize = line.iter().map(|(text, _)| text_width::of(text)).sum();
        let room = self.columns.saturating_sub(used + text_width::of(&rest) + 5);
        let target = shown::name(&target);
        let target = text_width::fit(&target, room.max(NAME_WIDTH_MIN), self.scene.ellipsis());
        line.push(self.text(format!("   {target}{rest}")));
        line
    }

    /// The lines that ask for the confirmation words, such as `type  srv-3  to confirm:  sr▏`.
    fn typed_words(&self, form: &Form, words: &str) -> Vec<Line> {
        let theme = self.theme();
        let style = theme.part(if words == LOSE_QUORUM { Part::Alarm } else { Part::Strong });
        let label = vec![self.faint(t!("type  ")), piece(words.to_owned(), style), self.faint(t!("  to confirm:  "))];
        let room = self.columns.saturating_sub(label.iter().map(|(text, _)| text_width::of(text)).sum());
        let field = |columns| self.input(&form.typed_confirmation, !form.focus.is_text(), columns);
        if room < TYPED_WIDTH_MIN { vec![label, field(self.columns)] } else { vec![[label, field(room)].concat()] }
    }

    /// Why the last key was refused, or else a blank line.
    fn remark(&self) -> Line {
        let Some(remark) = &self.model().place.status_message else { return Line::new() };
        let theme = self.theme();
        vec![piece(theme.glyph(remark.mark), theme.mark(remark.mark)), self.text(format!(" {}", remark.text))]
    }

    /// The text to type for confirmation, and the buttons.
    fn footer(&self, form: &Form) -> Vec<Line> {
        let theme = self.scene.theme;
        let mut footer = vec![self.remark()];
        footer.extend(offer::lines(self));
        if let Confirmation::Words(words) = &form.confirmation {
            footer.extend(self.typed_words(form, words));
        }
        let button = |text: &str, field: Field| {
            let part = if form.focus == field { Part::Selected } else { Part::Text };
            piece(format!("[ {text} ]"), theme.part(part))
        };
        let mut buttons = Vec::new();
        if form.has_field(Field::Edit) {
            buttons.extend([button(&edit_label(form), Field::Edit), self.text("    ")]);
        }
        buttons.extend([
            button(if form.was_warned { t!("Discard  esc") } else { t!("Cancel  esc") }, Field::Cancel),
            self.text("    "),
            button(&send_label(form), Field::Do),
        ]);
        let used: usize = buttons.iter().map(|(text, _)| text_width::of(text)).sum();
        let mut line = vec![self.text(" ".repeat(self.columns.saturating_sub(used)))];
        line.extend(buttons);
        footer.push(line);
        footer
    }
}

/// The hint that tells how to get from a text field to the confirmation.
pub(crate) fn hint(form: &Form) -> &'static str {
    match form.field_with_cursor() {
        Some(_) if form.is_sent_by_enter() => t!("tab next field"),
        Some(field) if field == form.focus => t!("enter or tab leaves the field"),
        Some(_) => t!("type into the field, or tab skips it"),
        None if form.needs_words() && form.has_field(Field::Remark) => t!("tab goes to the reason field"),
        None => t!("tab next field"),
    }
}

/// The label of the button that sends the request. A button names a key only while that key presses it, so no two
/// buttons name the same.
fn send_label(form: &Form) -> String {
    let word = form.action.get().button();
    if !form.is_unlocked() {
        t!("{word} (locked)", word)
    } else if form.is_sent_by_key() {
        format!("{word}  y")
    } else if form.is_sent_by_enter() {
        format!("{word}  enter")
    } else {
        word.to_owned()
    }
}

fn edit_label(form: &Form) -> String {
    let word = t!("Edit again");
    if form.focus == Field::Edit && !form.is_mistyped() {
        format!("{word}  enter")
    } else if form.is_edited_by_letter() {
        format!("{word}  e")
    } else {
        word.to_owned()
    }
}

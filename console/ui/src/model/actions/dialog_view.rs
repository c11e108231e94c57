//! The body of a dialog, and the parts from which actions build it.

use std::cell::RefCell;

use shared_cluster::mark::Mark;
use shared_cluster::wording::consequences::{Lead, Sentence, marked};
use shared_i18n::t;
use shared_text::format;

use crate::model::Model;
use crate::model::dialog::{Field, Form};
use crate::model::scene::Scene;
use crate::text::text_field::TextField;
use crate::text::text_width;
use crate::widget::theme::{Part, Theme};
use crate::widget::{Piece, piece, text_field};

/// The minimum width of a text field's underline. After a longer text, the underline continues for [`FIELD_TAIL`]
/// columns.
const FIELD_WIDTH: usize = 24;
const FIELD_TAIL: usize = 3;

/// The contents of a dialog, as its action supplies them.
#[derive(Default)]
pub(crate) struct Body {
    /// The effects on this target. The gravest of these and of the forecast is the verdict.
    pub(crate) effects: Vec<Sentence>,
    pub(crate) fields: Vec<Line>,
    /// The lines that the operator checks before confirming: a diff, a table, a caution.
    pub(crate) evidence: Vec<Line>,
    /// The lines that appear only when the operator scrolls down.
    pub(crate) details: Vec<Line>,
}

impl Body {
    pub(crate) fn and(mut self, other: Self) -> Self {
        self.effects.extend(other.effects);
        self.fields.extend(other.fields);
        self.evidence.extend(other.evidence);
        self.details.extend(other.details);
        self
    }
}

pub(crate) type Line = Vec<Piece<'static>>;

/// The parts from which actions build their lines.
pub(crate) struct DialogView<'a> {
    pub(crate) scene: Scene<'a>,
    pub(crate) columns: usize,
    /// The drawn line of the text field with the cursor, or else of the remark field. The footer repeats that line
    /// while the field is scrolled out of view.
    pub(crate) focused_field: RefCell<Option<Line>>,
}

impl<'a> DialogView<'a> {
    pub(crate) fn model(&self) -> &Model {
        self.scene.model
    }

    pub(crate) fn theme(&self) -> &Theme {
        self.scene.theme
    }

    pub(crate) fn has_focus(&self, field: Field) -> bool {
        self.model().form().is_some_and(|form| form.focus == field)
    }

    pub(crate) fn blocked_reason(&self) -> Option<&str> {
        self.model().form()?.blocked_reason.as_deref()
    }

    pub(crate) fn text(&self, text: impl Into<String>) -> Piece<'static> {
        piece(text.into(), self.scene.theme.part(Part::Text))
    }

    pub(crate) fn faint(&self, text: impl Into<String>) -> Piece<'static> {
        piece(text.into(), self.scene.theme.part(Part::Faint))
    }

    /// `● text`, wrapped with a hanging indent.
    pub(crate) fn marked(&self, mark: Mark, text: &str) -> Vec<Line> {
        self.marked_after("", mark, text)
    }

    /// Like [`Self::marked`], indented below the row that it concerns.
    pub(crate) fn marked_below(&self, mark: Mark, text: &str) -> Vec<Line> {
        self.marked_after("  ", mark, text)
    }

    fn marked_after(&self, indent: &str, mark: Mark, text: &str) -> Vec<Line> {
        let theme = self.scene.theme;
        let parts = text_width::wrap(text, self.columns.saturating_sub(indent.len() + 2));
        let line = |(at, part): (usize, String)| {
            let lead = format!("{indent}{} ", if at == 0 { theme.glyph(mark) } else { " " });
            vec![piece(lead, theme.mark(mark)), self.text(part)]
        };
        parts.into_iter().enumerate().map(line).collect()
    }

    /// `label text`, wrapped with a hanging indent.
    pub(crate) fn labelled(&self, label: &str, text: &str) -> Vec<Line> {
        self.hanging(label, text_width::wrap(text, self.columns.saturating_sub(9)))
    }

    /// Wraps a shell command so that no line of it runs if it is copied alone: `kv delete -recurse` without its prefix
    /// would delete all keys.
    pub(crate) fn command(&self, text: &str) -> Vec<Line> {
        self.hanging(t!("command"), text_width::wrap_command(text, self.columns.saturating_sub(9)))
    }

    fn hanging(&self, label: &str, parts: Vec<String>) -> Vec<Line> {
        let line = |(at, part): (usize, String)| {
            vec![self.faint(padded(if at == 0 { label } else { "" }, 9)), self.text(part)]
        };
        parts.into_iter().enumerate().map(line).collect()
    }

    pub(crate) fn sentences(&self, sentences: &[Sentence]) -> Vec<Line> {
        let lines = |sentence: &Sentence| match sentence.lead {
            Lead::Mark(mark) => self.marked(mark, &sentence.text),
            Lead::Label(label) => self.labelled(label, &sentence.text),
        };
        sentences.iter().flat_map(lines).collect()
    }

    /// Radio buttons, wrapped: `to  (•) newest log   ( ) srv-2`. Each option is its text, and whether it is chosen.
    pub(crate) fn choice<'t>(&self, label: &str, options: impl IntoIterator<Item = (&'t str, bool)>) -> Vec<Line> {
        let indent = text_width::of(label) + 2;
        let dot = if self.theme().is_ascii() { "x" } else { "•" };
        let mut lines = Vec::new();
        let mut line = vec![self.faint(padded(label, indent))];
        let mut used = indent;
        for (name, is_chosen) in options {
            let text = format!("({}) {}", if is_chosen { dot } else { " " }, format::clean(name));
            let width = text_width::of(&text) + 3;
            if used + width > self.columns && used > indent {
                lines.push(std::mem::replace(&mut line, vec![self.faint(padded("", indent))]));
                used = indent;
            }
            let part = if is_chosen && self.has_focus(Field::Choice) { Part::Selected } else { Part::Text };
            line.extend([piece(text, self.theme().part(part)), self.text("   ")]);
            used += width;
        }
        lines.push(line);
        lines
    }

    pub(crate) fn checkbox(&self, is_set: bool, text: &str) -> Vec<Line> {
        let part = if self.has_focus(Field::Checkbox) { Part::Selected } else { Part::Text };
        let square = piece(if is_set { "[x]" } else { "[ ]" }, self.theme().part(part));
        let line =
            |(at, words)| vec![if at == 0 { square.clone() } else { self.text("   ") }, self.text(format!(" {words}"))];
        text_width::wrap(text, self.columns.saturating_sub(4)).into_iter().enumerate().map(line).collect()
    }

    /// The effects, or in their place the reason why the action cannot be carried out.
    pub(crate) fn unless_blocked(&self, effects: Vec<Sentence>) -> Vec<Sentence> {
        self.blocked_reason().map_or(effects, |why| vec![marked(Mark::Failed, why)])
    }

    pub(crate) fn field(&self, label: &str, input: &TextField, field: Field) -> Line {
        let has_cursor = self.model().form().and_then(Form::field_with_cursor) == Some(field);
        let room = self.columns.saturating_sub(text_width::of(label) + 2);
        let mut line = vec![self.faint(format!("{label}  "))];
        line.extend(self.input(input, has_cursor, room));
        if has_cursor || field == Field::Remark && self.focused_field.borrow().is_none() {
            self.focused_field.replace(Some(line.clone()));
        }
        line
    }

    /// Draws a text field like `text▏____`, in at most `room` columns.
    pub(crate) fn input(&self, input: &TextField, has_cursor: bool, room: usize) -> Line {
        let part = if has_cursor { Part::Strong } else { Part::Text };
        let mut line = text_field::pieces(self.theme(), part, input.text(), has_cursor.then_some(input.cursor()), room);
        let used: usize = line.iter().map(|(text, _)| text_width::of(text)).sum();
        let width = FIELD_WIDTH.max(used + FIELD_TAIL).min(room);
        line.push(self.faint("_".repeat(width.saturating_sub(used))));
        line
    }

    /// A dialog with one text field and a harmless effect. If the input is invalid, the reason replaces the effect;
    /// until the operator has typed a name, the effect stays and the reason is a hint.
    pub(crate) fn prompt(&self, label: &str, input: &TextField, field: Field, effect: &str) -> Body {
        let is_untouched = self.model().form().is_some_and(|form| ["", form.subject()].contains(&input.text()));
        let is_folder = input.text().ends_with('/');
        let effects = match self.blocked_reason() {
            Some(hint) if is_untouched || is_folder => vec![marked(Mark::Quiet, effect), marked(Mark::Quiet, hint)],
            _ => self.unless_blocked(vec![marked(Mark::Good, effect)]),
        };
        Body { effects, fields: vec![self.field(label, input, field)], ..Body::default() }
    }
}

/// The text with blanks up to this width. Format strings count characters, not columns.
pub(crate) fn padded(text: &str, columns: usize) -> String {
    format!("{text}{}", " ".repeat(columns.saturating_sub(text_width::of(text))))
}

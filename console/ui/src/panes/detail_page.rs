//! Lays out the open details as lines of the popup, with the positions of their links, for key handling and drawing.

use std::ops::Range;

use shared_cluster::mark::Mark;
use shared_cluster::wording;
use shared_i18n::t;
use shared_lists::health::Health;
use shared_text::format;

use super::popup;
use crate::messages::KindId;
use crate::messages::field::Field;
use crate::messages::instance::InstanceKey;
use crate::messages::object::ObjectRef;
use crate::model::Model;
use crate::model::kind::detail::Detail;
use crate::text::text_width;

pub(crate) const LABEL_WIDTH: usize = 14;
/// The columns of the popup that hold no text: borders, margins, the glyph of a status and the arrow of a link.
const FRAME_WIDTH: usize = 8;

#[derive(Default)]
pub(crate) struct DetailPage {
    pub(crate) title: String,
    pub(crate) lines: Vec<DetailLine>,
    /// The links from top to bottom, with each target only once.
    pub(crate) links: Vec<LinkAt>,
    /// The selected link, as an index into `links`.
    pub(crate) selected: Option<usize>,
}

#[derive(Default)]
pub(crate) struct DetailLine {
    pub(crate) label: String,
    pub(crate) mark: Option<Mark>,
    pub(crate) text: String,
    pub(crate) history: Vec<Option<Health>>,
}

pub(crate) struct LinkAt {
    pub(crate) line: usize,
    pub(crate) target: ObjectRef,
}

impl DetailPage {
    pub(crate) fn of(model: &Model) -> Self {
        let no_row = || Detail::new(t!("Detail"), vec![Field::new("", t!("this row no longer exists"))]);
        let Detail { title, mut sections, lookup_at } = (model.focused().detail)(model).unwrap_or_else(no_row);
        sections.insert(lookup_at.unwrap_or(sections.len()), looked_up(model));
        sections.retain(|fields| !fields.is_empty());
        let columns = usize::from(model.width.min(popup::WIDTH_MAX)).saturating_sub(LABEL_WIDTH + FRAME_WIDTH);
        let mut page = Self { title, ..Self::default() };
        for field in sections.join(&Field::default()) {
            page.push(field, columns);
        }
        let chosen = page.links.iter().position(|link| Some(&link.target) == model.place.link.as_ref());
        page.selected = chosen.or((!page.links.is_empty()).then_some(0));
        page
    }

    fn push(&mut self, Field { label, mark, value, history, link }: Field, columns: usize) {
        if let Some(target) = link.filter(|target| self.links.iter().all(|link| link.target != **target)) {
            self.links.push(LinkAt { line: self.lines.len(), target: *target });
        }
        let mut parts = text_width::wrap(&format::clean(&value), columns).into_iter();
        self.lines.push(DetailLine { label, mark, text: parts.next().unwrap_or_default(), history });
        self.lines.extend(parts.map(|text| DetailLine { text, ..DetailLine::default() }));
    }

    pub(crate) fn visible(&self, model: &Model) -> Range<usize> {
        let count = popup::lines_max(model.height);
        let top = model.place.overlay_top.min(self.lines.len().saturating_sub(count));
        top..top + count
    }
}

/// The fields that the lookup for the open details has returned. A link to an instance is marked with the instance's
/// present health, and links to failing instances come first.
fn looked_up(model: &Model) -> Vec<Field> {
    let wanted = (model.focused().lookup)(model);
    let mut fields = match model.cluster.private.lookup.as_ref().filter(|(lookup, _)| Some(lookup) == wanted.as_ref()) {
        None => return Vec::new(),
        Some((_, None)) => return vec![Field::new("", t!("reading more ..."))],
        Some((_, Some(fields))) => fields.clone(),
    };
    for field in &mut fields {
        field.mark = field.mark.or_else(|| health(model, field.link.as_deref()?));
    }
    fields.sort_by_key(|field| field.link.is_none() || field.mark.is_none_or(|mark| mark == Mark::Good));
    fields
}

/// The health of the instance that a link leads to; `None` for an object of another kind.
pub(crate) fn health(model: &Model, object: &ObjectRef) -> Option<Mark> {
    if object.kind != KindId::Instances || !model.cluster.checks.known {
        return None;
    }
    let (node, id): InstanceKey = object.id.as_ref()?.key()?;
    Some(wording::health_mark(model.cluster.checks.of_instance(&node, &id)))
}

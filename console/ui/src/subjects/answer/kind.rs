//! The definition of the list that shows the answer to an operator's question. The question is the list's scope.

use std::borrow::Cow;

use console_plan::document::{ObjectType, node_and_id};
use shared_cluster::inquiry::Question;
use shared_cluster::mark::Mark;
use shared_i18n::t;
use shared_lists::value::Value;

use super::view;
use crate::cluster::inquiry::{Inquiry, RowKey};
use crate::messages::answer::{AnswerRow, Found, Subject};
use crate::messages::field::Field;
use crate::messages::object::ObjectRef;
use crate::messages::{KindId, Screen};
use crate::model::Model;
use crate::model::kind::ObjectKind;
use crate::model::kind::column::Column;
use crate::model::kind::detail::Detail;
use crate::model::kind::key_set::KeySet;
use crate::model::kind::lists::{self, Rows};
use crate::model::kind::object::Scope;
use crate::model::kind::pane::PaneSpec;
use crate::subjects::access::tokens::TOKENS;
use crate::subjects::instances::kind::instance_ref;
use crate::subjects::keys::kind::key_ref;
use crate::subjects::members::kind::node_ref;
use crate::table::table_state::TableState;

pub static ANSWER: ObjectKind = ObjectKind {
    is_confidential: true,
    list: Some(&AnswerRows),
    actions: &[KeySet::Found, KeySet::Undo],
    scope: Scope {
        // An answer never counts as current, so following a link to a question asks it again. Only `esc` returns to an
        // earlier answer as it was.
        is_watched: |_| false,
        ..Scope::new(
            |model| &model.cluster.private.inquiry.text,
            |model, text| model.cluster.private.inquiry = Inquiry { text: text.to_owned(), ..Inquiry::default() },
        )
    },
    detail,
    row: |model| Some(lists::selected::<AnswerRows>(model)?.cells.to_vec()),
    pane: PaneSpec {
        draw: view::draw,
        // The lines that hold no rows: two borders, the header and the summary.
        overhead: |model, _| 3 + view::summary(model).len() as u16,
        ..PaneSpec::DEFAULT
    },
    ..ObjectKind::new(KindId::Answer, Screen::List(KindId::Answer), || t!("answer"))
};

pub(crate) fn question_ref(question: Question, argument: &str) -> ObjectRef {
    ObjectRef { scope: format!("{} {argument}", question.name()), ..ANSWER.whole_list() }
}

/// A field for the details of an object that links to a question: following the link asks it.
pub(crate) fn question_field(question: Question, argument: &str) -> Field {
    let target = question_ref(question, argument);
    Field::new(t!("ask"), target.scope.clone()).linked(target)
}

pub(super) struct AnswerRows;

impl Rows for AnswerRows {
    type Row = AnswerRow;
    type Key = RowKey;

    // All columns have the filter name `text`, so their titles, which depend on the question, tell them apart.
    const COLUMNS: &'static [Column<AnswerRow>] = &[
        Column::<AnswerRow>::new("", &["text"], (16, 56), |_, row| Value::prose(&row.cells[0]))
            .title(|model| title(model, 0))
            .strong()
            .shrinks(),
        Column::<AnswerRow>::new("", &["text"], (16, 36), |_, row| Value::prose(&row.cells[1]))
            .title(|model| title(model, 1))
            .shrinks(),
        Column::<AnswerRow>::new("", &["text"], (28, 28), |_, row| Value::prose(&row.cells[2]))
            .title(|model| title(model, 2))
            .grows(),
    ];
    const SORT: Option<usize> = None;

    fn table(model: &Model) -> &TableState<Self::Key> {
        &model.cluster.private.inquiry.table
    }

    fn table_mut(model: &mut Model) -> &mut TableState<Self::Key> {
        &mut model.cluster.private.inquiry.table
    }

    fn count(model: &Model) -> usize {
        model.cluster.private.inquiry.rows().len()
    }

    fn row(model: &Model, at: usize) -> Option<&AnswerRow> {
        model.cluster.private.inquiry.rows().get(at)
    }

    fn key(row: &AnswerRow) -> Self::Key {
        (row.cells.clone(), row.subject.clone())
    }

    fn is(row: &AnswerRow, (cells, subject): &Self::Key) -> bool {
        row.cells == *cells && row.subject == *subject
    }

    fn mark(_: &Model, row: &AnswerRow) -> Option<Mark> {
        Some(row.mark)
    }
}

fn title(model: &Model, column: usize) -> Option<Cow<'_, str>> {
    let (_, answer) = model.cluster.private.inquiry.answer.as_ref()?;
    Some(answer.titles[column].as_str().into())
}

fn detail(model: &Model) -> Option<Detail> {
    let row = lists::selected::<AnswerRows>(model)?;
    let target = match &row.subject {
        Subject::None => None,
        Subject::Token(accessor) => Some(TOKENS.object(accessor)),
        Subject::Key(key) => Some(key_ref(key)),
        Subject::Node(node) => Some(node_ref(model, node)),
        Subject::Instance { service, node, id } => Some(instance_ref(service, node, id)),
        Subject::Found(found) => found_ref(found),
    };
    let cell = |at: usize| Field::new(&title(model, at).unwrap_or_default().to_lowercase(), &row.cells[at]);
    let mut detail = Detail::new(
        &model.cluster.private.inquiry.text,
        vec![cell(0).marked(row.mark).linked(target), cell(1), cell(2)],
    );
    detail.begin_section();
    detail.extend(row.details.iter().map(|(label, text)| Field::new(label, text)));
    Some(detail)
}

fn found_ref(found: &Found) -> Option<ObjectRef> {
    let id = &found.name.text;
    match found.name.kind.object_type() {
        None => Some(key_ref(id)),
        Some(ObjectType::Instance) => {
            let (node, id) = node_and_id(id);
            Some(instance_ref(&found.service, &node, id))
        }
        Some(object) => {
            let lists_it =
                |kind: &&ObjectKind| kind.request.is_some() && kind.writable.is_some_and(|it| it.object == object);
            ObjectKind::all().find(lists_it).map(|kind| kind.object(id))
        }
    }
}

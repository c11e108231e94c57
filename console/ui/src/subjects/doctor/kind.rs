//! The definition of the doctor's findings.

use shared_cluster::mark::Mark;
use shared_diagnosis::{Finding, Rule};
use shared_events::Pool;
use shared_i18n::t;
use shared_lists::value::Value;

use super::{update, view};
use crate::messages::field::Field;
use crate::messages::object::ObjectRef;
use crate::messages::{KindId, Screen};
use crate::model::Model;
use crate::model::kind::column::Column;
use crate::model::kind::detail::Detail;
use crate::model::kind::lists::Rows;
use crate::model::kind::pane::PaneSpec;
use crate::model::kind::{ObjectKind, Open};
use crate::panes::navigation;
use crate::subjects::keys::kind::key_ref;
use crate::subjects::members::kind::MEMBERS;
use crate::subjects::services::kind::SERVICES;
use crate::table::table_state::TableState;

pub static FINDINGS: ObjectKind = ObjectKind {
    list: Some(&FindingRows),
    detail,
    open: Open::With(|model| match detail(model).and_then(|detail| detail.links().next().cloned()) {
        Some(subject) => navigation::follow(model, &subject),
        None => navigation::open_detail(model),
    }),
    row: |model| {
        let row = model.cluster.doctor.selected()?;
        Some(vec![row.id.to_string(), row.subject.clone(), row.evidence.clone(), row.fix.clone()])
    },
    pane: PaneSpec {
        draw: view::findings,
        height: |model| model.cluster.doctor.list_height(model.body_height()),
        // The lines that hold no rows: two borders and the header.
        overhead: |_, _| 3,
        opened: update::opened,
        ..PaneSpec::DEFAULT
    },
    ..ObjectKind::new(KindId::Findings, Screen::Doctor, || t!("findings"))
};

struct FindingRows;

impl Rows for FindingRows {
    type Row = Finding;
    type Key = (String, String);

    const COLUMNS: &'static [Column<Finding>] = &[
        Column::<Finding>::new("SEVERITY", &["severity"], (8, 8), |_, row| row.severity.word().into())
            .mark(|_, row| Some(row.severity.into())),
        Column::<Finding>::new("RULE", &["id", "rule"], (12, 28), |_, row| row.id.id().into()).rank(1),
        Column::<Finding>::new("SUBJECT", &["subject"], (14, 32), |_, row| row.subject.as_str().into())
            .shrinks()
            .strong(),
        Column::<Finding>::new("EVIDENCE", &["evidence"], (44, 44), |_, row| Value::prose(row.row_text())).grows(),
        Column::<Finding>::new("FIX", &["fix"], (10, 60), |_, row| Value::prose(&row.fix)).optional(),
    ];
    const SORT: Option<usize> = None;

    fn table(model: &Model) -> &TableState<Self::Key> {
        &model.cluster.doctor.table
    }

    fn table_mut(model: &mut Model) -> &mut TableState<Self::Key> {
        &mut model.cluster.doctor.table
    }

    fn count(model: &Model) -> usize {
        model.cluster.doctor.findings().len()
    }

    fn row(model: &Model, at: usize) -> Option<&Finding> {
        model.cluster.doctor.findings().get(at)
    }

    fn key(row: &Finding) -> Self::Key {
        // The evidence is part of the key, because one rule can have several findings about the same subject.
        (row.id.to_string(), format!("{} {}", row.subject, row.evidence))
    }

    fn mark(_: &Model, row: &Finding) -> Option<Mark> {
        Some(row.severity.into())
    }
}

fn detail(model: &Model) -> Option<Detail> {
    let finding = model.cluster.doctor.selected()?;
    let evidence = Field::new(t!("evidence"), &finding.evidence).linked(subject(model, finding));
    let fix = Field::new(t!("fix"), &finding.fix);
    Some(Detail::new(format!("{}: {}", finding.id, finding.subject), vec![evidence, fix]))
}

/// The node, service or key that a finding is about.
fn subject(model: &Model, finding: &Finding) -> Option<ObjectRef> {
    let subject = &finding.subject;
    let is_member = |name: &&str| model.cluster.members.find(Pool::Lan, name).is_some();
    let node = finding.member.as_deref().into_iter().chain(subject.split([',', '/', ' '])).find(is_member);
    match node {
        _ if finding.id == Rule::LargeValue => Some(key_ref(subject)),
        _ if node != Some(subject) && model.cluster.services.find(subject).is_some() => Some(SERVICES.object(subject)),
        node => node.map(|node| MEMBERS.object(node)),
    }
}

//! Replaces the whole state of the datacenter by that of a snapshot.

use shared_cluster::change_request::quoted;
use shared_cluster::mark::Mark;
use shared_cluster::operation::{OperationKind, Task};
use shared_cluster::wording::consequences::marked;
use shared_i18n::t;
use shared_text::format;

use crate::messages::forecast::{Change, Count, Forecast, SnapshotPreview};
use crate::messages::job::Job;
use crate::model::Model;
use crate::model::actions::dialog_view::{Body, DialogView, Line};
use crate::model::actions::{Definition, DialogAction, Marks, Opening, Plan, Refusal, Stakes};
use crate::model::dialog::Field;
use crate::text::text_field::TextField;
use crate::text::text_width;

const FILE: Field = Field::Text("file");

pub(crate) const DEFINITION: Definition = Definition {
    usage: |program, file| Some(format!("{program} snapshot restore {}", quoted(file.unwrap_or("FILE")))),
    logs_steps: true,
    marks: Marks::Ignored,
    ..Definition::new(|| t!("Restore a snapshot"), open)
};

#[derive(Clone, Debug, PartialEq)]
pub struct RestoreSnapshot {
    file: TextField,
}

fn open(model: &Model) -> Result<Opening, Refusal> {
    let backup = model.cluster.private.keys.browser.backup.as_ref();
    Ok(RestoreSnapshot::of(backup.map_or("", |backup| &backup.path)).into())
}

impl RestoreSnapshot {
    pub(crate) fn of(file: &str) -> Self {
        Self { file: TextField::long(file) }
    }

    fn preview<'m>(&self, model: &'m Model) -> Option<&'m SnapshotPreview> {
        match model.forecast_of(&self.change(model)?)? {
            Forecast::Snapshot(preview) => Some(preview),
            _ => None,
        }
    }
}

impl DialogAction for RestoreSnapshot {
    fn kind(&self) -> OperationKind {
        OperationKind::Task(Task::RestoreSnapshot)
    }

    fn button(&self) -> &'static str {
        t!("Restore")
    }

    fn fields(&self) -> Vec<Field> {
        vec![FILE]
    }

    fn first_focus(&self) -> Field {
        if self.file.value().is_empty() { FILE } else { Field::Cancel }
    }

    fn text_field(&mut self, _field: Field) -> Option<&mut TextField> {
        Some(&mut self.file)
    }

    fn blocked_reason(&self, model: &Model) -> Option<String> {
        if model.cluster.datacenter.is_none() {
            return Some(t!("the datacenter is unknown: wait for the agent").to_owned());
        }
        self.preview(model).is_none().then(|| t!("give the file of a snapshot; it is verified first").to_owned())
    }

    fn change(&self, _model: &Model) -> Option<Change> {
        let file = self.file.value();
        (!file.is_empty()).then(|| Change::RestoreSnapshot(file.to_owned()))
    }

    fn stakes(&self, model: &Model) -> Stakes {
        Stakes::named(model.cluster.datacenter.clone().unwrap_or_default()).grave_if(true)
    }

    fn body(&self, view: &DialogView<'_>) -> Body {
        let mut body = Body { fields: vec![view.field(t!("File"), &self.file, FILE)], ..Body::default() };
        match self.preview(view.model()) {
            Some(preview) => body.evidence = table(view, &preview.counts),
            None => body.effects.extend(view.blocked_reason().map(|hint| marked(Mark::Quiet, hint))),
        }
        body
    }

    fn command(&self, model: &Model) -> Option<String> {
        self.preview(model)?;
        let file = self.file.value();
        let file = if file.starts_with('-') { format!("./{file}") } else { file.to_owned() };
        model.cluster.shell().command("snapshot restore", &quoted(&file))
    }

    fn plan(&self, model: &Model) -> Option<Plan> {
        let SnapshotPreview { index, id, .. } = self.preview(model)?;
        Some(Plan::Run(Job::RestoreSnapshot { file: self.file.value().to_owned(), id: id.clone(), index: *index }))
    }
}

/// The counts before and after the restore, such as `keys  1,204 → 980`, in as many columns as fit.
fn table(view: &DialogView<'_>, counts: &[Count]) -> Vec<Line> {
    let change = |count: &Count| {
        let present = count.present.map_or("?".to_owned(), format::count);
        format!("{present} -> {}", format::count(count.saved))
    };
    let label_width = counts.iter().map(|count| text_width::of(count.objects)).max().unwrap_or(0) + 2;
    let change_width = counts.iter().map(|count| change(count).len()).max().unwrap_or(0) + 4;
    let cell = |count: &Count| {
        let padding = " ".repeat(label_width - text_width::of(count.objects));
        [view.faint(format!("{}{padding}", count.objects)), view.text(format!("{:change_width$}", change(count)))]
    };
    let cells_per_line = (view.columns / (label_width + change_width)).max(1);
    let rows = counts.chunks(cells_per_line).map(|row| row.iter().flat_map(cell).collect());
    view.marked(Mark::Good, t!("verified; visible to your token now -> in the snapshot:"))
        .into_iter()
        .chain(rows)
        .collect()
}

//! Asks each datacenter for its state, and optionally for a service.

use shared_cluster::change_request::quoted;
use shared_cluster::operation::{OperationKind, Task};
use shared_i18n::t;

use crate::messages::job::Job;
use crate::model::Model;
use crate::model::actions::dialog_view::{Body, DialogView};
use crate::model::actions::{Definition, DialogAction, Marks, Plan};
use crate::model::dialog::Field;
use crate::text::text_field::TextField;

const SERVICE: Field = Field::Text("service");

pub(crate) const DEFINITION: Definition = Definition {
    usage: |_, _| Some("console datacenters SERVICE".to_owned()),
    marks: Marks::Ignored,
    ..Definition::new(|| t!("Datacenters"), |_| Ok(Datacenters { service: TextField::long("") }.into()))
};

#[derive(Clone, Debug, PartialEq)]
pub struct Datacenters {
    service: TextField,
}

impl DialogAction for Datacenters {
    fn kind(&self) -> OperationKind {
        OperationKind::Task(Task::Datacenters)
    }

    fn button(&self) -> &'static str {
        t!("Ask")
    }

    fn fields(&self) -> Vec<Field> {
        vec![SERVICE]
    }

    fn text_field(&mut self, _field: Field) -> Option<&mut TextField> {
        Some(&mut self.service)
    }

    fn body(&self, view: &DialogView<'_>) -> Body {
        let effect = t!("Asks each datacenter, and changes nothing. The service is optional.");
        view.prompt(t!("Service"), &self.service, SERVICE, effect)
    }

    fn command(&self, model: &Model) -> Option<String> {
        let service = self.service.value();
        let argument = if service.is_empty() { String::new() } else { quoted(service) };
        Some(model.cluster.shell().verb("datacenters", &argument))
    }

    fn plan(&self, _model: &Model) -> Option<Plan> {
        Some(Plan::Run(Job::Datacenters { service: self.service.value().to_owned() }))
    }
}

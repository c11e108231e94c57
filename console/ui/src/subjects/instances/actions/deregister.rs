//! Deregisters service instances, each at its agent or else in the catalog.

use shared_cluster::mark::Mark;
use shared_cluster::member::is_up;
use shared_cluster::operation::{Confirmation, OperationKind, Task};
use shared_events::Pool;
use shared_text::t;

use crate::actions::own_agent::node_agent_address;
use crate::actions::{Definition, DialogAction, Opening, Plan};
use crate::job::{InstanceAt, Job};
use crate::kind::lists;
use crate::model::Model;
use crate::subjects::instances::kind::{INSTANCES, InstanceRows};
use crate::subjects::instances::state::Instance;
use crate::view::dialog::{DialogView, Line};

pub(crate) const DEFINITION: Definition = Definition {
    needs_local_agent: true,
    usage: |program, _| Some(format!("{program} services deregister -id=ID")),
    logs_steps: true,
    ..Definition::new(|| t!("Deregister"), open)
};

#[derive(Clone, Debug, PartialEq)]
pub struct Deregister {
    service: String,
    /// The instances as they were chosen when the dialog opened.
    instances: Vec<InstanceAt>,
}

fn open(model: &Model) -> Result<Opening, String> {
    let instances = instances(model);
    if instances.is_empty() {
        return Err(t!("no instance is selected: press tab for the instances").to_owned());
    }
    if model.cluster.instances.service == "consul" {
        return Err(t!("the leader registers this service for each server: make the server leave instead").to_owned());
    }
    Ok(Deregister { service: model.cluster.instances.service.clone(), instances }.into())
}

/// The marked instances, or else the selected one.
fn instances(model: &Model) -> Vec<InstanceAt> {
    let instances = &model.cluster.instances;
    let marked = instances.rows().iter().filter(|row| lists::is_marked::<InstanceRows>(model, row));
    let selected = instances.selected().filter(|_| instances.table.marked.is_empty() && model.focused() == &INSTANCES);
    let at = |row: &Instance| {
        let lives = model.cluster.members.find(Pool::Lan, &row.node).is_some_and(|member| is_up(member.state.status));
        InstanceAt {
            node: row.node.clone(),
            id: row.id.clone(),
            agent: lives.then(|| node_agent_address(model, &row.node).0),
        }
    };
    marked.chain(selected).map(at).collect()
}

impl DialogAction for Deregister {
    fn kind(&self) -> OperationKind {
        OperationKind::Task(Task::Deregister)
    }

    fn subject(&self) -> &str {
        &self.service
    }

    fn confirmation(&self, _model: &Model) -> Confirmation {
        let count = self.instances.len();
        if count > 1 { Confirmation::Words(count.to_string()) } else { Confirmation::Yes }
    }

    fn lines(&self, view: &DialogView<'_>) -> Vec<Line> {
        self.instances.iter().map(place).flat_map(|(mark, text)| view.marked(mark, &text)).collect()
    }

    fn command(&self, model: &Model) -> Option<String> {
        (DEFINITION.usage)(model.cluster.program(), None)
    }

    fn plan(&self, _model: &Model) -> Option<Plan> {
        Some(Plan::Run(Job::Deregister(self.instances.clone())))
    }

    fn begin(&mut self, model: &mut Model) {
        model.cluster.instances.table.marked.clear();
    }
}

fn place(InstanceAt { node, id, agent }: &InstanceAt) -> (Mark, String) {
    match agent {
        Some(address) => {
            (Mark::Warning, t!("{id} on {node}: at its agent, {address}, which gets the token", id, node, address))
        }
        None => (Mark::Warning, t!("{id} on {node}: in the catalog, since no agent lives there", id, node)),
    }
}

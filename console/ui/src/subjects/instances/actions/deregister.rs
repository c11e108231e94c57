//! Deregisters service instances, each at its agent or else in the catalog.

use std::collections::BTreeSet;

use shared_cluster::change_request::quoted;
use shared_cluster::mark::Mark;
use shared_cluster::member::is_up;
use shared_cluster::operation::{OperationKind, Task};
use shared_cluster::service_impact::Disruption;
use shared_cluster::wording::names;
use shared_events::Pool;
use shared_i18n::t;

use crate::messages::forecast::Change;
use crate::messages::job::{InstanceAt, Job};
use crate::model::Model;
use crate::model::actions::dialog_view::{Body, DialogView, Line};
use crate::model::actions::own_agent::OwnAgent;
use crate::model::actions::{Definition, DialogAction, Marks, Opening, Plan, Refusal, Stakes};
use crate::model::kind::object::ServiceInstance;
use crate::subjects::instances::kind::INSTANCES;
use crate::subjects::target;

pub(crate) const DEFINITION: Definition = Definition {
    needs_local_agent: true,
    usage: |program, _| Some(format!("{program} services deregister -id=ID")),
    logs_steps: true,
    marks: Marks::Of(target::lists_instances),
    ..Definition::new(|| t!("Deregister"), open)
};

#[derive(Clone, Debug, PartialEq)]
pub struct Deregister {
    services: String,
    /// The instances as they were chosen when the dialog opened.
    instances: Vec<Chosen>,
    /// The agents of their nodes, as far as those are alive.
    agents: Vec<OwnAgent>,
}

#[derive(Clone, Debug, PartialEq)]
struct Chosen {
    node: String,
    id: String,
    service: String,
}

fn open(model: &Model) -> Result<Opening, Refusal> {
    let kind = if model.place.screen == INSTANCES.screen { &INSTANCES } else { model.focused() };
    let chosen = target::instances(model, kind);
    let services: BTreeSet<&str> = chosen.iter().map(|(_, instance)| instance.name.as_str()).collect();
    if services.is_empty() {
        return Err(Refusal::NoInstance);
    }
    if services.contains("consul") {
        return Err(Refusal::ServiceOfServers);
    }
    let agents = running_agents(model, chosen.iter().map(|(node, _)| node.as_str()));
    let services = names(services);
    let instance = |(node, ServiceInstance { id, name, .. })| Chosen { node, id, service: name };
    Ok(Deregister { services, instances: chosen.into_iter().map(instance).collect(), agents }.into())
}

/// The agents of those nodes that are alive, each once.
pub(crate) fn running_agents<'a>(model: &Model, nodes: impl Iterator<Item = &'a str>) -> Vec<OwnAgent> {
    let lives = |node: &&str| model.cluster.members.find(Pool::Lan, node).is_some_and(|it| is_up(it.state.status));
    let nodes: BTreeSet<&str> = nodes.filter(lives).collect();
    nodes.into_iter().map(|node| OwnAgent::of(model, node)).collect()
}

impl DialogAction for Deregister {
    fn kind(&self) -> OperationKind {
        OperationKind::Task(Task::Deregister)
    }

    fn subject(&self) -> &str {
        &self.services
    }

    fn own_agents(&self) -> Vec<&OwnAgent> {
        self.agents.iter().collect()
    }

    fn own_agents_mut(&mut self) -> Vec<&mut OwnAgent> {
        self.agents.iter_mut().collect()
    }

    fn has_several_targets(&self) -> bool {
        self.instances.len() > 1
    }

    fn stakes(&self, _model: &Model) -> Stakes {
        match &self.instances[..] {
            [instance] => Stakes::of_service(&instance.service),
            several => Stakes::named(several.len().to_string()).grave_if(true),
        }
    }

    fn change(&self, _model: &Model) -> Option<Change> {
        let disruption = |it: &Chosen| Disruption::Deregistration { node: it.node.clone(), id: it.id.clone() };
        Some(Change::Disrupt(self.instances.iter().map(disruption).collect()))
    }

    fn body(&self, view: &DialogView<'_>) -> Body {
        let evidence = self.instances.iter().flat_map(|instance| self.lines(view, instance)).collect();
        Body { evidence, ..Body::default() }
    }

    /// The equivalent shell command. There is none if an instance has no agent, since Consul has no command for that.
    fn command(&self, model: &Model) -> Option<String> {
        let command = |Chosen { node, id, .. }: &Chosen| {
            let id = format!("-id={}", quoted(id));
            self.agent_of(node)?.command(model, |shell| shell.command("services deregister", &id))
        };
        Some(self.instances.iter().map(command).collect::<Option<Vec<_>>>()?.join(" && "))
    }

    fn plan(&self, _model: &Model) -> Option<Plan> {
        let at = |Chosen { node, id, .. }: &Chosen| {
            let agent = match self.agent_of(node) {
                Some(agent) => Some(agent.address()?.to_owned()),
                None => None,
            };
            Some(InstanceAt { node: node.clone(), id: id.clone(), agent })
        };
        Some(Plan::Run(Job::Deregister(self.instances.iter().map(at).collect::<Option<_>>()?)))
    }
}

impl Deregister {
    fn agent_of(&self, node: &str) -> Option<&OwnAgent> {
        self.agents.iter().find(|agent| agent.node() == node)
    }

    fn lines(&self, view: &DialogView<'_>, Chosen { node, id, .. }: &Chosen) -> Vec<Line> {
        match self.agent_of(node) {
            Some(agent) if self.agents.len() > 1 => {
                agent.labelled_lines(view, &t!("{service} on {node}", service = id, node))
            }
            Some(_) => view.marked(Mark::Warning, &t!("{id} on {node}: at its agent", id, node)),
            None => {
                view.marked(Mark::Warning, &t!("{id} on {node}: in the catalog, since no agent runs there", id, node))
            }
        }
    }
}

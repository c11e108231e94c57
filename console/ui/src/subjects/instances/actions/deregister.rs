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

use crate::actions::forecast::Change;
use crate::actions::own_agent::{command_at, node_agent_address};
use crate::actions::{Definition, DialogAction, Marks, Opening, Plan, Refusal, Stakes, target};
use crate::change_request::{AddressProbe, ProbeResult};
use crate::job::{InstanceAt, Job};
use crate::kind::object::ServiceInstance;
use crate::model::Model;
use crate::subjects::instances::kind::INSTANCES;
use crate::view::dialog::{Body, DialogView};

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
    instances: Vec<InstanceAt>,
    /// Whether the agents of these instances may get the token.
    is_trusted: bool,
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
    let at = |(node, instance): &(String, ServiceInstance)| {
        let lives = model.cluster.members.find(Pool::Lan, node).is_some_and(|member| is_up(member.state.status));
        InstanceAt {
            node: node.clone(),
            id: instance.id.clone(),
            agent: lives.then(|| node_agent_address(model, node).0),
        }
    };
    Ok(Deregister { services: names(services), instances: chosen.iter().map(at).collect(), is_trusted: false }.into())
}

impl DialogAction for Deregister {
    fn kind(&self) -> OperationKind {
        OperationKind::Task(Task::Deregister)
    }

    fn subject(&self) -> &str {
        &self.services
    }

    fn probe(&self) -> Option<AddressProbe> {
        let addresses: Vec<String> = self.instances.iter().filter_map(|instance| instance.agent.clone()).collect();
        (!addresses.is_empty()).then_some(AddressProbe::Trust { addresses })
    }

    fn set_probe_result(&mut self, result: Option<ProbeResult>) {
        self.is_trusted = result == Some(ProbeResult::Trusted);
    }

    fn has_target(&self) -> bool {
        self.is_trusted || self.instances.iter().all(|instance| instance.agent.is_none())
    }

    fn stakes(&self, _model: &Model) -> Stakes {
        match self.instances.len() {
            1 => Stakes::named(self.subject()),
            count => Stakes::named(count.to_string()).grave_if(true),
        }
    }

    fn change(&self, _model: &Model) -> Option<Change> {
        let disruption = |it: &InstanceAt| Disruption::Deregistration { node: it.node.clone(), id: it.id.clone() };
        Some(Change::Disrupt(self.instances.iter().map(disruption).collect()))
    }

    fn body(&self, view: &DialogView<'_>) -> Body {
        let evidence = self.instances.iter().map(place).flat_map(|(mark, text)| view.marked(mark, &text)).collect();
        Body { evidence, ..Body::default() }
    }

    /// The equivalent shell command. There is none if an instance has no agent, since Consul has no command for that.
    fn command(&self, model: &Model) -> Option<String> {
        let command = |InstanceAt { node, id, agent }: &InstanceAt| {
            let id = format!("-id={}", quoted(id));
            command_at(model, node, agent.as_ref()?, false, |shell| shell.command("services deregister", &id))
        };
        Some(self.instances.iter().map(command).collect::<Option<Vec<_>>>()?.join(" && "))
    }

    fn plan(&self, _model: &Model) -> Option<Plan> {
        Some(Plan::Run(Job::Deregister(self.instances.clone())))
    }
}

fn place(InstanceAt { node, id, agent }: &InstanceAt) -> (Mark, String) {
    match agent {
        Some(address) => {
            (Mark::Warning, t!("{id} on {node}: at its agent, {address}, which gets the token", id, node, address))
        }
        None => (Mark::Warning, t!("{id} on {node}: in the catalog, since no agent runs there", id, node)),
    }
}

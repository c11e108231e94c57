//! Turns maintenance mode of a node or of a service instance on or off.

use shared_cluster::change_request::ChangeRequest;
use shared_cluster::mark::Mark;
use shared_cluster::node_change::{Instance, Maintenance, NodeChange};
use shared_cluster::operation::OperationKind;
use shared_cluster::wording::consequences::marked;
use shared_i18n::t;
use shared_text::format;

use crate::messages::forecast::Change;
use crate::model::Model;
use crate::model::actions::dialog_view::{Body, DialogView, Line};
use crate::model::actions::own_agent::OwnAgent;
use crate::model::actions::progress::{FOLLOW_US, asked};
use crate::model::actions::{Definition, DialogAction, Marks, Opening, Plan, Refusal, Stakes, Title};
use crate::model::dialog::Field;
use crate::model::kind::object::ServiceInstance;
use crate::model::operation::Operation;
use crate::subjects::batch::{self, BatchPart};
use crate::subjects::services::kind::SERVICES;
use crate::subjects::target::{self, facts};
use crate::text::text_field::TextField;

pub(crate) const DEFINITION: Definition = Definition {
    offered_if: Some(|model| targets(model).is_ok()),
    needs_local_agent: true,
    usage: |program, _| Some(format!("{program} maint -enable")),
    marks: Marks::Of(|kind| kind.lists_nodes || target::lists_instances(kind)),
    ..Definition::new(|| t!("Maintenance"), open)
};

#[derive(Clone, Debug, PartialEq)]
pub struct Maintain {
    agent: OwnAgent,
    /// The instance on the selected row. It is the target unless `is_whole_node` is set.
    service: Option<ServiceInstance>,
    is_whole_node: bool,
    /// Whether maintenance mode is turned on, instead of off.
    enables: bool,
    reason: TextField,
}

fn open(model: &Model) -> Result<Opening, Refusal> {
    let part = |(node, service): (String, _)| {
        let agent = OwnAgent::of(model, &node);
        let mut action = Maintain { agent, service, is_whole_node: false, enables: true, reason: TextField::short("") };
        action.enables = !action.is_on(model);
        action
    };
    let mut parts: Vec<Maintain> = targets(model)?.into_iter().map(part).collect();
    // Maintenance is turned off only if all targets are in it. Otherwise it is turned on for the others, and those that
    // are in it stay so.
    let enables = parts.iter().any(|part| part.enables);
    parts.retain(|part| part.enables == enables);
    batch::open(model, parts)
}

/// The node of each chosen row, and the service instance if the row shows one.
fn targets(model: &Model) -> Result<Vec<(String, Option<ServiceInstance>)>, Refusal> {
    let kind = model.focused();
    let instances = target::instances(model, kind);
    let targets: Vec<_> = if instances.is_empty() {
        target::nodes(model).into_iter().map(|node| (node, None)).collect()
    } else {
        instances.into_iter().map(|(node, instance)| (node, Some(instance))).collect()
    };
    if targets.is_empty() {
        return Err(if kind == &SERVICES { Refusal::WholeService } else { Refusal::NoNode });
    }
    targets.iter().try_for_each(|(node, _)| target::check_member(model, OperationKind::Maintain, node))?;
    Ok(targets)
}

impl DialogAction for Maintain {
    fn kind(&self) -> OperationKind {
        OperationKind::Maintain
    }

    fn subject(&self) -> &str {
        self.agent.node()
    }

    fn title(&self, _model: &Model) -> Title {
        let way = if self.enables { t!(": into maintenance") } else { t!(": out of maintenance") };
        Title { target: self.describe(|service| &service.name), rest: way.to_owned() }
    }

    fn button(&self) -> &'static str {
        if self.enables { t!("Enable") } else { t!("Disable") }
    }

    fn fields(&self) -> Vec<Field> {
        let scope = self.service.as_ref().map(|_| Field::Choice);
        scope.into_iter().chain(self.enables.then_some(Field::Remark)).collect()
    }

    /// The field that has the focus at first: the action's button for a service instance, and Cancel for a whole node,
    /// so that the larger change takes one more key press.
    fn first_focus(&self) -> Field {
        if self.service.is_some() { Field::Do } else { Field::Cancel }
    }

    fn text_field(&mut self, _field: Field) -> Option<&mut TextField> {
        Some(&mut self.reason)
    }

    fn next_choice(&mut self, model: &Model) {
        self.is_whole_node = !self.is_whole_node;
        self.enables = !self.is_on(model);
    }

    fn own_agents(&self) -> Vec<&OwnAgent> {
        vec![&self.agent]
    }

    fn own_agents_mut(&mut self) -> Vec<&mut OwnAgent> {
        vec![&mut self.agent]
    }

    fn blocked_reason(&self, model: &Model) -> Option<String> {
        self.node_change(model).obstacle(&facts(model, self.subject())).map(|obstacle| obstacle.to_string())
    }

    fn change(&self, model: &Model) -> Option<Change> {
        Change::of_node(&self.node_change(model), self.subject())
    }

    fn stakes(&self, model: &Model) -> Stakes {
        Stakes::of_change(&self.node_change(model), &facts(model, self.subject()))
    }

    fn body(&self, view: &DialogView<'_>) -> Body {
        let model = view.model();
        let mut body = Body { fields: self.scope_choice(view), ..Body::default() };
        let notes = self.node_change(model).sentences(&facts(model, self.subject()));
        if self.enables {
            body.fields.push(view.field(t!("reason"), &self.reason, Field::Remark));
            body.details = view.sentences(&notes);
        } else {
            body.effects = notes;
        }
        Body { effects: view.unless_blocked(body.effects), ..body }
    }

    fn command(&self, model: &Model) -> Option<String> {
        self.agent.command(model, |shell| self.request(model).shell(shell))
    }

    fn plan(&self, model: &Model) -> Option<Plan> {
        self.agent.plan(model, vec![self.request(model)])
    }

    /// Ends when the maintenance check appears in the catalog or disappears from it.
    fn follow(&mut self, model: &mut Model, operation: &mut Operation) {
        let now = model.cluster.now;
        let what = self.describe(|service| &service.id);
        let waited = now.micros_since(operation.started);
        if self.is_on(model) == self.enables {
            let after = format::millis(waited / 1_000);
            let text = if self.enables {
                t!("{what} is in maintenance: DNS no longer returns it, after {after}", what, after)
            } else {
                t!("{what} is out of maintenance, after {after}", what, after)
            };
            return operation.end(now, Mark::Good, text);
        }
        if waited > FOLLOW_US {
            let asked = asked(operation);
            let text = if self.enables {
                t!("no effect within a minute: {asked}, but {what} is not in maintenance", asked, what)
            } else {
                t!("no effect within a minute: {asked}, but {what} is still in maintenance", asked, what)
            };
            operation.end(now, Mark::Warning, text);
        }
    }
}

impl BatchPart for Maintain {
    fn label(&self) -> String {
        self.describe(|service| &service.id)
    }

    fn common_body(&self, view: &DialogView<'_>) -> Body {
        if !self.enables {
            let text = t!("Maintenance ends: queries return them again if their other checks pass.");
            return Body { effects: vec![marked(Mark::Good, text)], ..Body::default() };
        }
        Body {
            fields: vec![view.field(t!("reason"), &self.reason, Field::Remark)],
            details: view.marked(Mark::Warning, t!("They keep running, but DNS and health queries exclude them.")),
            ..Body::default()
        }
    }

    fn adopt(&mut self, first: &Self) {
        self.reason.clone_from(&first.reason);
    }
}

impl Maintain {
    /// The choice between the instance and its node. The title has their names.
    fn scope_choice(&self, view: &DialogView<'_>) -> Vec<Line> {
        let scopes = [(t!("this instance"), !self.is_whole_node), (t!("the whole node"), self.is_whole_node)];
        if self.service.is_some() { view.choice(t!("scope"), scopes) } else { Vec::new() }
    }

    /// The service instance that the request names; `None` for the whole node.
    fn scope(&self) -> Option<&ServiceInstance> {
        if self.is_whole_node { None } else { self.service.as_ref() }
    }

    fn is_on(&self, model: &Model) -> bool {
        model.cluster.checks.is_in_maintenance(self.agent.node(), self.scope().map(|service| service.id.as_str()))
    }

    /// The target in words: `web on web-1`, or only the node.
    fn describe(&self, label: fn(&ServiceInstance) -> &str) -> String {
        let node = self.agent.node();
        self.scope().map(label).map_or(node.to_owned(), |service| t!("{service} on {node}", service, node))
    }

    fn node_change(&self, model: &Model) -> NodeChange {
        NodeChange::Maintain(Maintenance {
            instance: self.scope().map(|it| Instance { id: it.id.clone(), service: it.name.clone() }),
            is_on: self.is_on(model),
            enables: self.enables,
            reason: self.reason.value().to_owned(),
        })
    }

    fn request(&self, model: &Model) -> ChangeRequest {
        self.node_change(model).request(&facts(model, self.subject()))
    }
}

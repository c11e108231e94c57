//! Joins the agent in use to other agents.

use shared_cluster::change_request::{ChangeRequest, join_addresses, quoted};
use shared_cluster::mark::Mark;
use shared_cluster::operation::OperationKind;
use shared_cluster::shell::Shell;
use shared_cluster::wording::consequences::{Sentence, marked};
use shared_events::{MemberStatus, Pool};
use shared_go::addr::host_port;
use shared_i18n::t;
use shared_lists::rows::node::status_word;
use shared_text::format;

use crate::messages::change_request::{OpenPort, ProbedPort};
use crate::model::Model;
use crate::model::actions::dialog_view::{Body, DialogView};
use crate::model::actions::own_agent::{OwnAgent, agent_address};
use crate::model::actions::progress::expire;
use crate::model::actions::{Definition, DialogAction, Marks, Opening, Plan, Refusal, Title};
use crate::model::dialog::Field;
use crate::model::operation::Operation;
use crate::text::text_field::TextField;

/// Time after which a join without a new member is given up. The address may belong to an existing member.
const JOIN_US: u64 = 10_000_000;
const ADDRESSES: Field = Field::Text("addresses");

pub(crate) const DEFINITION: Definition = Definition {
    offered_if: Some(|_| true),
    needs_local_agent: true,
    usage: |program, address| Some(format!("{program} join {}", address.unwrap_or("ADDRESS"))),
    marks: Marks::Ignored,
    ..Definition::new(|| t!("Join"), open)
};

#[derive(Clone, Debug, PartialEq)]
pub struct Join {
    pub addresses: TextField,
    pool: Pool,
    /// The agent in use, which joins.
    agent: OwnAgent,
    ports: Vec<ProbedPort>,
    members_before: usize,
}

fn open(model: &Model) -> Result<Opening, Refusal> {
    let agent = OwnAgent::of(model, model.cluster.agent_node());
    let pool = model.cluster.members.pool;
    Ok(Join { addresses: TextField::long(""), pool, agent, ports: Vec::new(), members_before: 0 }.into())
}

impl DialogAction for Join {
    fn kind(&self) -> OperationKind {
        OperationKind::Join
    }

    fn title(&self, model: &Model) -> Title {
        let address = self.agent.address().unwrap_or_else(|| agent_address(model));
        let rest = t!("through {node}, {address}", node = self.agent.node(), address);
        Title { rest, ..Title::default() }
    }

    fn fields(&self) -> Vec<Field> {
        vec![ADDRESSES, Field::Choice]
    }

    fn text_field(&mut self, _field: Field) -> Option<&mut TextField> {
        Some(&mut self.addresses)
    }

    fn next_choice(&mut self, _model: &Model) {
        self.pool = if self.pool == Pool::Lan { Pool::Wan } else { Pool::Lan };
    }

    fn own_agents(&self) -> Vec<&OwnAgent> {
        vec![&self.agent]
    }

    fn own_agents_mut(&mut self) -> Vec<&mut OwnAgent> {
        vec![&mut self.agent]
    }

    fn probe(&self) -> Vec<String> {
        self.valid_addresses().into_iter().map(|address| gossip_address(address, self.pool)).collect()
    }

    fn set_probed_ports(&mut self, ports: Vec<ProbedPort>) {
        self.ports = ports;
    }

    fn has_target(&self) -> bool {
        !self.valid_addresses().is_empty()
    }

    fn body(&self, view: &DialogView<'_>) -> Body {
        let mut fields = vec![view.field(t!("Address"), &self.addresses, ADDRESSES)];
        fields.extend(view.choice(t!("pool"), [("LAN", self.pool == Pool::Lan), ("WAN", self.pool == Pool::Wan)]));
        let effects = match join_addresses(self.addresses.value()) {
            Err(error) => vec![marked(Mark::Failed, error.text())],
            Ok(addresses) if addresses.is_empty() => {
                vec![
                    marked(Mark::Quiet, t!("Joins the pool of the agents at these addresses.")),
                    marked(Mark::Quiet, t!("addresses separated by spaces, each host or host:port")),
                ]
            }
            Ok(addresses) => {
                addresses.into_iter().enumerate().flat_map(|(at, it)| self.prospect(view.model(), at, it)).collect()
            }
        };
        Body { effects, fields, ..Body::default() }
    }

    fn command(&self, model: &Model) -> Option<String> {
        let mut addresses = self.valid_addresses().into_iter();
        let first = self.request(addresses.next().unwrap_or_default());
        let others: Vec<String> = addresses.map(quoted).collect();
        let command = |shell: Shell<'_>| Some([vec![first.shell(shell)?], others.clone()].concat().join(" "));
        self.agent.command(model, command)
    }

    fn plan(&self, model: &Model) -> Option<Plan> {
        self.agent.plan(model, self.valid_addresses().into_iter().map(|address| self.request(address)).collect())
    }

    fn begin(&mut self, model: &mut Model) {
        self.members_before = model.cluster.members.count(self.pool);
    }

    fn follow(&mut self, model: &mut Model, operation: &mut Operation) {
        let now = model.cluster.now;
        let Some(accepted) = operation.accepted else { return expire(model, operation, false) };
        let address = &operation.subject;
        let host = match address.split_once(':') {
            Some((host, port)) if !port.contains(':') => host,
            _ => &**address,
        };
        let count = model.cluster.members.count(self.pool);
        let joined = model.cluster.members.of(self.pool).find(|member| {
            member.state.status == MemberStatus::Alive && (member.state.address == host || member.state.name == host)
        });
        let came = count.saturating_sub(self.members_before);
        let more = match came {
            0 => t!("{count} members, none of them new", count),
            _ => t!("{count} members, {came} of them new", count, came),
        };
        match joined {
            Some(member) => {
                let text = t!("{name} is alive: {more}", name = member.state.name, more);
                operation.end(now, Mark::Good, text);
            }
            // Join addresses may be DNS names, so any new member counts.
            None if came > 0 => operation.end(now, Mark::Good, more),
            None if now.micros_since(accepted) > JOIN_US => {
                let text = t!("the request succeeded, but {host} is not a member: {more}", host, more);
                operation.end(now, Mark::Warning, text);
            }
            None => {}
        }
    }
}

impl Join {
    /// The addresses to join; none if one of them is invalid.
    fn valid_addresses(&self) -> Vec<&str> {
        join_addresses(self.addresses.value()).unwrap_or_default()
    }

    fn request(&self, address: &str) -> ChangeRequest {
        ChangeRequest::Join { address: address.to_owned(), wan: self.pool == Pool::Wan }
    }

    /// Whether the address at this position can be reached, and whether a member has it.
    fn prospect(&self, model: &Model, at: usize, address: &str) -> [Sentence; 2] {
        let full = gossip_address(address, self.pool);
        let default_port_note = if full == address {
            String::new()
        } else {
            let port = full.rsplit(':').next().unwrap_or_default();
            t!(" (port {port} is the default; 8500 is for HTTP)", port)
        };
        let reach = match self.ports.get(at) {
            None => marked(Mark::Unknown, t!("checking {full} ...", full)),
            Some(Ok(OpenPort { address, took_us })) => {
                let took = format::rtt(*took_us);
                let note = default_port_note;
                let text = t!("{address} accepts connections, in {took}{note}", address, took, note);
                marked(Mark::Good, text)
            }
            Some(Err(error)) => {
                let note = default_port_note;
                let text = t!("{full} {error}, as seen from this console{note}", full, error = error.text(), note);
                marked(Mark::Warning, text)
            }
        };
        let host = full.rsplit_once(':').map_or("", |(host, _)| host.trim_matches(['[', ']']));
        let known = model.cluster.members.of(self.pool).filter(|m| m.state.address == host || m.node() == host);
        // Several members can have had this address. Prefers one that is alive.
        let known = known.min_by_key(|m| m.state.status);
        let (mark, text) = match known {
            Some(member) => {
                let name = &member.state.name;
                let status = member.state.status;
                let is_here = matches!(status, MemberStatus::Alive | MemberStatus::Suspect);
                let mark = if is_here { Mark::Warning } else { Mark::Quiet };
                let status = status_word(status);
                (mark, t!("a member with this address already exists: {name}, {status}", name, status))
            }
            None => (Mark::Good, t!("no member has the address {host}", host)),
        };
        [reach, marked(mark, text)]
    }
}

/// Adds the default gossip port if the address has none.
fn gossip_address(address: &str, pool: Pool) -> String {
    let port = if pool == Pool::Wan { 8302 } else { 8301 };
    let is_bare_v6 = address.matches(':').count() > 1 && !address.starts_with('[');
    let is_portless = if address.starts_with('[') { address.ends_with(']') } else { !address.contains(':') };
    if is_bare_v6 || is_portless { host_port(address, port) } else { address.to_owned() }
}

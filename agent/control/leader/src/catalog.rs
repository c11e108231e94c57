//! PURE: compares the members of the pool with the catalog, and lists the commands that make the catalog match.
//!
//! `reconcile` carries them out.

use std::collections::{BTreeMap, BTreeSet};

use agent_store::command::{
    CheckFields, CheckStatus, Command, Deregistration, NodeFields, Registration, ServiceFields,
};
use agent_store::query::NodeHealth;
use agent_store::{SERF_HEALTH, SERVER_SERVICE, fold_name, is_same_name};
use shared_events::consul_server::{ConsulServer, is_client};
use shared_events::{MemberState, MemberStatus};

/// Inputs of [`plan`] other than members and catalog.
#[derive(Clone, Debug)]
pub struct PlanContext {
    pub datacenter: String,
    /// The leader's own node, which it never deregisters.
    pub node_name: String,
    /// The lower-case names of the members that this leader has seen. Such a member counts as gone once gossip no
    /// longer lists it.
    pub seen_members: BTreeSet<String>,
    /// Whether all agents have had time to join, so that a node of the catalog that is not a member counts as gone.
    pub knows_all_members: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The member is alive, and its node is missing from the catalog or differs there.
    Joined,
    Failed,
    Left,
    /// The node is no longer a member. Gossip forgets members some time after they failed or left.
    Reaped,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    pub member: String,
    pub reason: Reason,
    pub command: Command,
}

/// Returns the steps that make the catalog match the members. A member whose node is already correct needs none.
pub fn plan(context: &PlanContext, members: &[MemberState], catalog: &[NodeHealth]) -> Vec<Step> {
    let nodes: BTreeMap<String, &NodeHealth> =
        catalog.iter().map(|health| (fold_name(&health.node.fields.name), health)).collect();
    let mut present: BTreeMap<String, Vec<&MemberState>> = BTreeMap::new();
    for member in members.iter().filter(|member| is_node(context, member)) {
        present.entry(fold_name(&member.name)).or_default().push(member);
    }
    let is_gone = |name: &String| {
        !present.contains_key(name) && (context.knows_all_members || context.seen_members.contains(name))
    };
    // The ID of a node whose agent may run is not given to another name, which would remove that node.
    let may_run = |name: &String, node: &NodeHealth| match present.get(name) {
        Some(members) => members.iter().any(|it| is_running(it) && node_id(it) == node.node.fields.id),
        None => !is_gone(name) && serf_health(node).is_some_and(|check| check.status == CheckStatus::Passing),
    };
    let holders: BTreeMap<&str, &String> = nodes
        .iter()
        .filter(|(name, node)| may_run(name, node))
        .map(|(name, node)| (&*node.node.fields.id, name))
        .collect();
    let mut steps = Vec::new();
    for (name, namesakes) in &present {
        let node = nodes.get(name).copied();
        let is_clone = |member: &&MemberState| {
            let id = node_id(member);
            is_running(member) && !id.is_empty() && holders.get(id).is_some_and(|holder| *holder != name)
        };
        // The end of another agent with this name says nothing about the node, whose own agent may still join.
        let is_stopped_namesake = |member: &&MemberState| {
            !context.knows_all_members && !is_running(member) && node.is_some_and(|node| has_other_id(node, member))
        };
        let members = representatives(namesakes, node).filter(|it| !is_clone(it) && !is_stopped_namesake(it));
        for member in members {
            // A member that has returned with a new ID gets its name only once the former node is critical.
            let is_replaced = |node: &&NodeHealth| {
                namesakes.len() == 1 && is_running(member) && has_other_id(node, member) && serf_health(node).is_some()
            };
            let end = node.filter(is_replaced).and_then(mark_failed);
            steps.extend(end.map(|command| Step { member: member.name.clone(), reason: Reason::Failed, command }));
            steps.extend(step(context, member, node));
        }
    }
    // Only nodes with a `serfHealth` check are reaped. Nodes that were registered through the catalog API have none,
    // and stay.
    let reaped = nodes.iter().filter(|(name, node)| is_gone(name) && serf_health(node).is_some());
    steps.extend(reaped.filter_map(|(_, node)| {
        let member = node.node.fields.name.clone();
        deregister(context, node).map(|command| Step { member, reason: Reason::Reaped, command })
    }));
    steps
}

/// Chooses, among members whose names differ only in case, those that determine the catalog's node. Gossip
/// distinguishes `HOST` from `host`, and the catalog does not.
///
/// The first is the member that the node belongs to. If that member has stopped, a running namesake follows, which the
/// store lets take the name once the node is critical or gone.
fn representatives<'a>(
    namesakes: &[&'a MemberState],
    node: Option<&NodeHealth>,
) -> impl Iterator<Item = &'a MemberState> + use<'a> {
    let fields = node.map(|node| &node.node.fields);
    let claim = |member: &&MemberState| {
        let has_id = fields.is_some_and(|fields| fields.id.eq_ignore_ascii_case(node_id(member)));
        let has_spelling = fields.is_some_and(|fields| fields.name == member.name);
        (has_id, is_running(member), has_spelling)
    };
    let owner = namesakes.iter().copied().max_by_key(claim);
    let has_stopped = owner.is_some_and(|owner| !is_running(owner));
    let successor = namesakes.iter().copied().find(|member| has_stopped && is_running(member));
    owner.into_iter().chain(successor)
}

fn is_running(member: &MemberState) -> bool {
    matches!(member.status, MemberStatus::Alive | MemberStatus::Suspect)
}

fn node_id(member: &MemberState) -> &str {
    member.tags.get("id").map_or("", String::as_str)
}

fn has_other_id(node: &NodeHealth, member: &MemberState) -> bool {
    let ids = [&*node.node.fields.id, node_id(member)];
    !ids.contains(&"") && !ids[0].eq_ignore_ascii_case(ids[1])
}

fn step(context: &PlanContext, member: &MemberState, node: Option<&NodeHealth>) -> Option<Step> {
    let (reason, command) = match member.status {
        MemberStatus::Alive | MemberStatus::Suspect => (Reason::Joined, register_alive(context, member, node)?),
        MemberStatus::Failed => (Reason::Failed, mark_failed(node?)?),
        MemberStatus::Left => (Reason::Left, deregister(context, node?)?),
        MemberStatus::Leaving => return None,
    };
    Some(Step { member: member.name.clone(), reason, command })
}

/// Whether the member is an agent of this datacenter. Other members, such as a bare `serf`, are not in the catalog.
fn is_node(context: &PlanContext, member: &MemberState) -> bool {
    let is_agent = is_client(&member.tags) || ConsulServer::from_member(member).is_some();
    is_agent && member.tags.get("dc").is_some_and(|datacenter| *datacenter == context.datacenter)
}

fn register_alive(context: &PlanContext, member: &MemberState, node: Option<&NodeHealth>) -> Option<Command> {
    let service = server_service(member);
    let check = check(CheckStatus::Passing);
    let id = node_id(member);
    let is_same_node = node.is_some_and(|node| {
        let fields = &node.node.fields;
        fields.name == member.name && fields.address == member.address && (id.is_empty() || fields.id == id)
    });
    let has_service = service
        .as_ref()
        .is_none_or(|service| node.is_some_and(|node| node.services.iter().any(|there| there.fields == *service)));
    let is_passing = node.and_then(serf_health).is_some_and(|there| *there == check);
    if is_same_node && has_service && is_passing {
        return None;
    }
    // Start from the stored fields, because the node's tagged addresses and metadata are registered by its own agent
    // and must be kept.
    let mut fields = node
        .map(|node| node.node.fields.clone())
        .unwrap_or_else(|| NodeFields { datacenter: context.datacenter.clone(), ..NodeFields::default() });
    fields.name = member.name.clone();
    fields.address = member.address.clone();
    if !id.is_empty() {
        fields.id = id.to_owned();
    }
    // A node that is not in the catalog yet is created but never overwritten: its agent may register it before this
    // command is applied, and its metadata must then be kept.
    let skip_node_update = is_same_node || node.is_none();
    Some(Registration { node: fields, skip_node_update, service, checks: vec![check] }.into())
}

fn mark_failed(node: &NodeHealth) -> Option<Command> {
    let check = check(CheckStatus::Critical);
    if serf_health(node).is_some_and(|there| *there == check) {
        return None;
    }
    Some(Command::from(Registration {
        node: node.node.fields.clone(),
        skip_node_update: true,
        service: None,
        checks: vec![check],
    }))
}

fn deregister(context: &PlanContext, node: &NodeHealth) -> Option<Command> {
    let name = &node.node.fields.name;
    let is_self = is_same_name(name, &context.node_name);
    (!is_self).then(|| Command::Deregister(Deregistration::Node { node: name.clone() }))
}

fn check(status: CheckStatus) -> CheckFields {
    let output = match status {
        CheckStatus::Passing => "Agent alive and reachable",
        CheckStatus::Warning | CheckStatus::Critical => "Agent not live or unreachable",
    };
    CheckFields {
        id: SERF_HEALTH.to_owned(),
        name: "Serf Health Status".to_owned(),
        status,
        output: output.to_owned(),
        ..CheckFields::default()
    }
}

fn serf_health(node: &NodeHealth) -> Option<&CheckFields> {
    node.checks.iter().map(|check| &check.fields).find(|check| check.id == SERF_HEALTH)
}

/// Returns the service `consul` that Consul registers for each server. `None` for a client agent.
fn server_service(member: &MemberState) -> Option<ServiceFields> {
    let ConsulServer { tags, .. } = ConsulServer::from_member(member)?;
    let [min, max, current] = [0, 1, 2].map(|at: usize| member.versions[at].to_string());
    let meta = [
        ("non_voter", if tags.is_nonvoter { "true" } else { "false" }),
        ("raft_version", tags.raft_version),
        ("read_replica", "false"),
        ("serf_protocol_current", &current),
        ("serf_protocol_max", &max),
        ("serf_protocol_min", &min),
        ("version", tags.version),
    ];
    Some(ServiceFields {
        id: SERVER_SERVICE.to_owned(),
        name: SERVER_SERVICE.to_owned(),
        port: tags.port,
        meta: meta.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect(),
        weights: (1, 1),
        ..ServiceFields::default()
    })
}

#[cfg(test)]
mod tests {
    use agent_store::Store;
    use shared_events::Pool;
    use shared_time::WallTime;

    use super::*;

    const ID: &str = "40e4a748-2192-161a-0510-9bf59fe950b5";

    fn member(name: &str, role: &str, status: MemberStatus) -> MemberState {
        let protocols = [("vsn", "2"), ("raft_vsn", "3"), ("build", "1.8.7:quorate-0.1")];
        let tags = [("role", role), ("dc", "dc1"), ("port", "8300")].into_iter().chain(protocols);
        MemberState {
            pool: Pool::Lan,
            name: name.to_owned(),
            address: "10.0.0.1".to_owned(),
            port: 8301,
            status,
            incarnation: 1,
            protocol: 2,
            versions: [1, 5, 2, 2, 5, 4],
            tags: tags.map(|(k, v)| (k.to_owned(), v.to_owned())).collect(),
        }
    }

    fn context(knows_all_members: bool) -> PlanContext {
        PlanContext {
            datacenter: "dc1".to_owned(),
            node_name: "self".to_owned(),
            seen_members: BTreeSet::new(),
            knows_all_members,
        }
    }

    /// A catalog to which the commands are written.
    #[derive(Default)]
    struct World {
        store: Store,
        index: u64,
    }

    impl World {
        fn catalog(&self) -> Vec<NodeHealth> {
            self.store.node_dump()
        }

        /// Carries out the plan, asserts that the next one is empty, and returns the members and reasons.
        #[track_caller]
        fn settle(&mut self, members: &[MemberState]) -> Vec<(String, Reason)> {
            let context = context(true);
            let steps = plan(&context, members, &self.catalog());
            let planned = steps.iter().map(|step| (step.member.clone(), step.reason)).collect();
            for step in steps {
                self.index += 1;
                let (outcome, changes) = self.store.apply(self.index, WallTime::default(), step.command);
                assert_eq!(outcome, agent_store::command::Outcome::Done);
                assert!(!changes.is_empty(), "a step that changes nothing");
            }
            assert_eq!(plan(&context, members, &self.catalog()), [], "planned again");
            planned
        }
    }

    #[track_caller]
    fn check_story(story: &[(MemberState, Option<Reason>)]) -> World {
        let mut world = World::default();
        for (member, expected) in story {
            let expected: Vec<_> = expected.map(|reason| (member.name.clone(), reason)).into_iter().collect();
            assert_eq!(world.settle(std::slice::from_ref(member)), expected, "{member:?}");
        }
        world
    }

    #[test]
    fn the_catalog_follows_the_status_of_a_member() {
        use MemberStatus::{Alive, Failed, Leaving, Left, Suspect};
        let at = |status| member("other", "node", status);
        check_story(&[
            (at(Failed), None),
            (at(Left), None),
            (at(Alive), Some(Reason::Joined)),
            (at(Suspect), None),
            (at(Failed), Some(Reason::Failed)),
            (at(Alive), Some(Reason::Joined)),
            (at(Leaving), None),
            (at(Left), Some(Reason::Left)),
        ]);
    }

    fn client(name: &str, id: &str, status: MemberStatus) -> MemberState {
        let mut client = member(name, "node", status);
        client.tags.insert("id".to_owned(), id.to_owned());
        client
    }

    #[test]
    fn a_node_follows_the_member_that_has_returned_with_its_name_in_another_case() {
        use MemberStatus::{Alive, Failed, Left};
        const NEW_ID: &str = "50e4a748-2192-161a-0510-9bf59fe950b5";
        for (old, new) in [("HOST", "host"), ("host", "HOST"), ("É", "é")] {
            for (end, id) in [(Failed, ID), (Left, ID), (Failed, NEW_ID), (Left, NEW_ID)] {
                let mut world = check_story(&[(client(old, ID, Alive), Some(Reason::Joined))]);
                let with = |status| [client(old, ID, end), client(new, id, status)];
                world.settle(&with(Alive));
                let node = world.catalog().remove(0);
                assert_eq!((&*node.node.fields.name, &*node.node.fields.id), (new, id));
                assert_eq!(serf_health(&node).unwrap().status, CheckStatus::Passing);
                for (status, reason) in [(Failed, Reason::Failed), (Alive, Reason::Joined), (Left, Reason::Left)] {
                    assert_eq!(world.settle(&with(status)), [(new.to_owned(), reason)], "{old} {end:?} {id}");
                }
            }
        }
    }

    #[test]
    fn a_member_with_the_id_of_another_gets_its_node_only_when_that_has_stopped() {
        let original = |status| client("original", ID, status);
        let mut world = check_story(&[(original(MemberStatus::Alive), Some(Reason::Joined))]);
        let clone = client("renamed", ID, MemberStatus::Alive);
        assert_eq!(world.settle(&[original(MemberStatus::Alive), clone.clone()]), []);
        assert_eq!(plan(&context(false), std::slice::from_ref(&clone), &world.catalog()), [], "not met yet");
        assert!(
            world.settle(&[original(MemberStatus::Failed), clone]).contains(&("renamed".to_owned(), Reason::Joined))
        );
    }

    #[test]
    fn the_end_of_a_namesake_counts_only_when_all_agents_have_had_time_to_join() {
        const OTHER_ID: &str = "50e4a748-2192-161a-0510-9bf59fe950b5";
        for (status, reason) in [(MemberStatus::Left, Reason::Left), (MemberStatus::Failed, Reason::Failed)] {
            let mut world = check_story(&[(client("web", ID, MemberStatus::Alive), Some(Reason::Joined))]);
            let namesake = [client("web", OTHER_ID, status)];
            assert_eq!(plan(&context(false), &namesake, &world.catalog()), []);
            assert_eq!(world.settle(&namesake), [("web".to_owned(), reason)]);
        }
    }

    #[test]
    fn a_member_that_has_returned_unnoticed_with_a_new_id_gets_its_name() {
        const NEW_ID: &str = "50e4a748-2192-161a-0510-9bf59fe950b5";
        let mut world = check_story(&[(client("host", ID, MemberStatus::Alive), Some(Reason::Joined))]);
        world.settle(&[client("host", NEW_ID, MemberStatus::Alive)]);
        assert_eq!(world.catalog()[0].node.fields.id, NEW_ID);
    }

    #[test]
    fn a_running_namesake_does_not_take_the_node_of_a_running_member() {
        let owner = client("HOST", ID, MemberStatus::Alive);
        let mut world = check_story(&[(owner.clone(), Some(Reason::Joined))]);
        assert_eq!(world.settle(&[owner, member("host", "node", MemberStatus::Alive)]), []);
    }

    #[test]
    fn members_that_are_no_agents_of_this_datacenter_are_not_registered() {
        check_story(&[(member("other", "", MemberStatus::Alive), None)]);
        let mut far = member("other", "node", MemberStatus::Alive);
        far.tags.insert("dc".to_owned(), "dc2".to_owned());
        check_story(&[(far, None)]);
    }

    #[test]
    fn a_plan_from_before_the_agent_registered_keeps_its_metadata() {
        let mut world = World::default();
        let step = plan(&context(true), &[member("web-2", "node", MemberStatus::Alive)], &[]).remove(0);
        let meta = [("rack".to_owned(), "2".to_owned())].into();
        let node = NodeFields { name: "web-2".to_owned(), address: "10.0.0.1".to_owned(), meta, ..Default::default() };
        world.store.apply(1, WallTime::default(), Registration { node: node.clone(), ..Default::default() }.into());
        world.store.apply(2, WallTime::default(), step.command);
        assert_eq!(world.catalog()[0].node.fields, node);
        assert!(serf_health(&world.catalog()[0]).is_some());
    }

    #[test]
    fn the_leader_never_deregisters_itself() {
        let at = |status| member("Self", "consul", status);
        let mut world = check_story(&[(at(MemberStatus::Alive), Some(Reason::Joined)), (at(MemberStatus::Left), None)]);
        assert_eq!(world.settle(&[]), []);
    }

    #[test]
    fn a_node_that_is_no_longer_a_member_is_removed_and_an_external_one_is_not() {
        let mut world = check_story(&[(member("other", "node", MemberStatus::Alive), Some(Reason::Joined))]);
        let external = NodeFields { name: "external".to_owned(), address: "1.2.3.4".to_owned(), ..Default::default() };
        let external = Registration { node: external, ..Registration::default() };
        world.store.apply(9, WallTime::default(), external.into());
        assert_eq!(world.settle(&[]), [("other".to_owned(), Reason::Reaped)]);
        assert_eq!(world.catalog().len(), 1);
    }

    #[test]
    fn a_new_leader_removes_only_nodes_that_it_has_seen_as_members() {
        let world = check_story(&[(member("Other", "node", MemberStatus::Alive), Some(Reason::Joined))]);
        let mut context = context(false);
        assert_eq!(plan(&context, &[], &world.catalog()), []);
        context.seen_members.insert("other".to_owned());
        assert_eq!(plan(&context, &[], &world.catalog())[0].reason, Reason::Reaped);
    }

    #[test]
    fn a_server_is_registered_with_the_service_of_consul_1_8_7() {
        let mut world = check_story(&[(member("s", "consul", MemberStatus::Alive), Some(Reason::Joined))]);
        let catalog = world.catalog();
        let service = &catalog[0].services[0].fields;
        let meta: Vec<_> = service.meta.iter().map(|(k, v)| format!("{k}={v}")).collect();
        assert_eq!(
            meta,
            [
                "non_voter=false",
                "raft_version=3",
                "read_replica=false",
                "serf_protocol_current=2",
                "serf_protocol_max=5",
                "serf_protocol_min=1",
                "version=1.8.7"
            ]
        );
        assert_eq!((service.port, service.weights), (8300, (1, 1)));
        let mut moved = member("s", "consul", MemberStatus::Alive);
        moved.tags.insert("port".to_owned(), "8400".to_owned());
        assert_eq!(world.settle(&[moved]), [("s".to_owned(), Reason::Joined)]);
    }

    #[test]
    fn a_member_with_a_new_address_keeps_its_metadata() {
        let mut world = check_story(&[(member("m", "node", MemberStatus::Alive), Some(Reason::Joined))]);
        let mut own = world.catalog()[0].node.fields.clone();
        own.meta.insert("rack".to_owned(), "7".to_owned());
        let own = Registration { node: own, ..Registration::default() };
        world.store.apply(9, WallTime::default(), own.into());
        let mut moved = member("m", "node", MemberStatus::Alive);
        moved.address = "10.0.0.9".to_owned();
        moved.tags.insert("id".to_owned(), ID.to_owned());
        assert_eq!(world.settle(&[moved]), [("m".to_owned(), Reason::Joined)]);
        let node = world.catalog()[0].node.fields.clone();
        assert_eq!((&*node.address, &*node.id, &*node.meta["rack"]), ("10.0.0.9", ID, "7"));
    }
}

//! The reasons why an action cannot begin.

use console_plan::document::ObjectType;
use shared_cluster::node_change::Obstacle;
use shared_i18n::t;

use crate::model::operation::PARTS_MAX;

/// Why an action cannot begin. The `Display` text is shown to the operator.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("{}", t!("no cluster: --addr compares with one, and restores into it"))]
    NoCluster,
    #[error("{}", t!("this needs an agent of that datacenter: give its address with --addr"))]
    OtherDatacenter,
    #[error("{}", t!("this action takes a single row: unmark the rows with m"))]
    Marked,
    #[error("{}", t!("this needs a single row: enter opens the group"))]
    Grouped,
    #[error("{}", t!("at most {count} rows can be changed at once", count = PARTS_MAX))]
    TooManyMarks,
    #[error("{}", t!("no member is selected"))]
    NoMember,
    #[error("{}", t!("this works in the LAN pool only: press tab"))]
    WanPool,
    #[error("{0}")]
    Node(Obstacle),
    #[error("{}", t!("no node or service instance is selected"))]
    NoNode,
    #[error("{}", t!("no node or service instance is selected: press tab for the instances"))]
    WholeService,
    #[error("{}", t!("the members are unknown, so an agent may be running on this node"))]
    MembersUnknown,
    #[error("{}", t!("{name} has a running agent, which would register it again: L makes it leave", name = .0))]
    AgentLives(String),
    #[error("{}", t!("{name} is a failed member, which the leader would register again: prune it first", name = .0))]
    FailedMember(String),
    #[error("{}", t!("no instance is selected: press tab for the instances"))]
    NoInstance,
    #[error("{}", t!("the leader registers this service for each server: make the server leave instead"))]
    ServiceOfServers,
    #[error("{}", t!("no server is selected"))]
    NoServer,
    #[error("{}", t!("there is no leader: nothing to transfer"))]
    NoLeader,
    #[error("{}", t!("there is no other voter to transfer to"))]
    NoOtherVoter,
    #[error("{}", t!("no key or folder is selected"))]
    NoKey,
    #[error("{}", t!("no key is selected, or its value has not arrived"))]
    NoValue,
    #[error("{}", t!("the value of {key} is not text: use `kv put {key} @FILE`", key = .0))]
    BinaryValue(String),
    #[error("{}", t!("only keys can be restored"))]
    NotKeys,
    #[error("{}", t!("only the rows of :search can be deleted here"))]
    NothingFound,
    #[error("{}", t!("the history is not known to be off here: H shows that of a folder"))]
    HistoryNotOff,
    #[error("{}", t!("no key was changed here"))]
    NothingToUndo,
    #[error("{}", t!("no {object} is selected", object = .0.word()))]
    NoObject(ObjectType),
    #[error("{}", t!("this list is read-only: open another one"))]
    NotWritable,
    #[error("{}", t!("a session cannot be changed: E creates another one"))]
    SessionIsFixed,
    #[error("{}", t!("a Quorate agent has no service mesh: this needs a Consul agent"))]
    NoMesh,
    #[error("{}", t!("{name} has an agent, which would undo this: change its configuration", name = .0))]
    NodeOfAgent(String),
    #[error("{}", t!("{name} has failed: only its running agent can register an instance", name = .0))]
    OwnerFailed(String),
    #[error("{}", t!("no token is selected"))]
    NoToken,
    #[error("{}", t!("the servers do not delete the token in use: p changes to another one"))]
    OwnToken,
    #[error("{}", t!("the list is unknown: this needs ACLs, and a token with acl:write"))]
    AclsUnknown,
    #[error("{}", t!("{name} is built in: the servers refuse this", name = .0))]
    BuiltIn(String),
    #[error("{}", t!("an auth method created this token: log in again for a new one"))]
    LoginToken,
    #[error("{}", t!("this is a legacy token, from before Consul 1.4: create a new one"))]
    LegacyToken,
}

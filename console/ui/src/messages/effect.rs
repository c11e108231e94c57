//! The effects: all input and output that `update` can ask the main loop to perform.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use shared_cluster::change_request::ChangeRequest;
use shared_events::Level;
use shared_time::WallTime;

use super::connection::{AgentId, Destination};
use super::consent::{Answer, Store};
use super::forecast::Change;
use super::job::Job;
use super::key_plan::Proposal;
use super::key_query::Query;
use super::lookup::Lookup;
use super::node_agent::NodeAgent;
use super::user_command::Invocation;
use super::{CatalogWatch, DemoAction, Screen};

#[cfg(doc)]
use super::Msg;

/// Side effects that `update` asks the runtime to perform. Results arrive as a later [`Msg`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Effect {
    /// Restore the terminal, print which agent keeps running, exit.
    Quit,
    /// Close this screen and open the cluster with this name.
    OpenContext(String),
    /// Close this screen and connect to the servers of this datacenter.
    OpenDatacenter(String),
    /// Restore the terminal and stop the process (Ctrl-Z). Repaint everything when it resumes.
    Suspend,
    /// Clear the terminal, so that the next frame repaints all of it.
    Redraw,
    /// Poll every endpoint of this agent now. Reconnect first if the connection is lost.
    PollNow(AgentId),
    /// Disconnect from the active agent and connect to this one.
    Attach(AgentId),
    /// Poll each of these agents for its own view of the cluster, and stop polling those that were compared before.
    Compare(Vec<AgentId>),
    /// Find the HTTP addresses of these servers. Each is tried at the HTTP port of `agent`, and else through `agent` as
    /// a relay.
    Discover { agent: AgentId, servers: Vec<ListedServer>, with_token: bool },
    /// Find out whether these ports accept connections. The result is a [`Msg::RaftPorts`].
    ProbeRaftPorts(Vec<RaftPort>),
    /// Connect to another agent, with the settings of the agent `like`. `agent` is either the next unused ID, or that
    /// of a disconnected agent.
    Connect { agent: AgentId, like: AgentId, address: String, with_token: bool, proven_name: Option<String> },
    /// Stop trying to reach this agent, and close its connections.
    Disconnect(AgentId),
    /// Find the own agents of these nodes. The results are [`Msg::Reached`]. A newer search cancels the previous one.
    Reach(Vec<NodeAgent>),
    /// Give the terminal to `ssh` until it has opened the tunnel of this trusted address, or has failed.
    LogIn { like: AgentId, address: String },
    /// Remember the operator's answer for later runs.
    SaveConsent { store: Store, datacenter: String, answer: Answer },
    /// Ask the servers with these Raft addresses for their leader and peers, which needs no token. The HTTP port of the
    /// agent `like` is used.
    AskPublicStatus { like: AgentId, servers: Vec<String> },
    /// Give the terminal to a user's command. The result goes to `update::user_command::ended`.
    #[serde(skip)]
    RunCommand(Invocation),
    /// Prompt for another token for the trusted agents. The token goes straight to the client, so no message or
    /// recording contains it.
    AskToken,
    /// Set the minimum level of log events in the stream. Only Quorate agents support it; the monitor stream of
    /// HashiCorp's agents always runs at debug.
    LogLevel(Level),
    /// Send a change request. The response is a [`Msg::Answered`] with the same `id`. With `node`, it is sent only if
    /// it is certain to arrive at the agent of that node.
    Send { id: u64, to: Destination, node: Option<String>, request: ChangeRequest },
    /// Ask whether the token has any write permission. `node` is the name of the agent's node.
    Authorize { agent: AgentId, node: String },
    /// Watch the processes of exactly these agents for a restart, and stop watching any other.
    WatchProcesses(Vec<AgentId>),
    /// Run the doctor on this agent and those given at the start.
    Examine { agent: AgentId, discover: Discover },
    /// Plan a migration through the agents given at the start. Nothing is changed before [`Effect::ConfirmMigration`].
    PlanMigration { discover: Discover },
    /// Carry out the migration that was planned.
    ConfirmMigration,
    /// Discard the planned migration, or undo the steps that it has taken so far.
    InterruptMigration,
    /// Run a job through this agent. The result is a [`Msg::JobDone`].
    Run { agent: AgentId, job: Job },
    /// Read the data of an overlay or an answer. The result is a [`Msg::LookedUp`]. A newer lookup cancels the previous
    /// one.
    Lookup { agent: AgentId, lookup: Lookup },
    /// Read earlier states of keys. The result is a [`Msg::Replied`]. A newer query cancels the previous one.
    #[serde(skip)]
    Query { agent: AgentId, query: Query },
    /// Apply a plan of keys. The results are [`Msg::Plan`].
    #[serde(skip)]
    Apply { agent: AgentId, proposal: Arc<Proposal> },
    /// Stop the running plan of key changes after its current transaction.
    StopPlan,
    /// Read what a change would affect. A newer forecast cancels the previous one.
    #[serde(skip)]
    Forecast { agent: AgentId, change: Change },
    /// Inject or remove a fault in a demo node. The result is a [`Msg::DemoDone`].
    Demo { node: String, action: DemoAction },
    /// Find out whether these addresses accept TCP connections. A newer probe cancels the previous one.
    Probe(Vec<String>),
    /// Replace the set of catalog data to request.
    Watch(CatalogWatch),
    /// Let the operator edit a text in `$VISUAL` or `$EDITOR`. The result is a [`Msg::Edited`]. `name` is the name of
    /// the temporary file, by which editors recognise the syntax.
    Edit { name: String, text: String },
    /// Copy this text to the terminal's clipboard.
    Copy(String),
    /// Write a new file in the working directory. The result is a [`Msg::Saved`].
    Save {
        name: String,
        text: String,
        /// Whether other users may read the file.
        is_public: bool,
    },
    /// Read a part of the recording on disk. The result goes to `update::sought`.
    Seek(Seek),
}

/// A request for a moment in the recording on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seek {
    pub to: SeekTo,
    /// The seek considers only the steps of the history that this screen shows.
    pub screen: Screen,
    /// The seek considers only changes of the leader.
    pub leaders: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SeekTo {
    /// The last step before this time.
    Before(WallTime),
    /// The first step after this time.
    After(WallTime),
    At(WallTime),
    End,
}

/// A server of the member list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedServer {
    pub node: String,
    /// Address without a port.
    pub host: String,
}

/// The Raft address of a server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RaftPort {
    pub id: String,
    pub address: String,
}

/// Whether the console connects to the other servers by itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Discover {
    #[default]
    Off,
    /// The console connects to the other servers, and only a server that TLS proves gets the token.
    WithoutToken,
    /// The operator agreed to send the token to addresses that the member list names.
    WithToken,
}

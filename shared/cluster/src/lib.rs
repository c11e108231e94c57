//! The rules about a cluster, and their words. The console and the agent's web UI share them, so that both reach the
//! same verdict and say it alike.
//!
//! Reading order: [`raft`] has what the agents in reach observe, [`leadership`] decides from it who leads, and
//! [`server`] has the row of each server. From the rows follow [`quorum`] (the verdict) and [`impact`] (the effect of
//! losing or removing servers). [`election`] is the log of elections, [`operation`] has the confirmation that a change
//! needs, [`node_change`] and [`deletion`] what the dialogs decide. [`locks`] tells who holds a lock or lost it,
//! [`registration`] which agents have not registered with the servers. [`service_impact`] and [`dependents`] have what
//! an action breaks, [`inquiry`] the form of an operator's questions. [`wording`] has the words, [`markup`] the HTML
//! and SVG. All of them are pure: time and data are arguments.

pub mod change_request;
pub mod datacenter;
pub mod debug_config;
pub mod deletion;
pub mod dependents;
pub mod election;
pub mod flapping;
pub mod handovers;
pub mod impact;
pub mod inquiry;
pub mod leadership;
pub mod locks;
pub mod mark;
pub mod markup;
pub mod member;
pub mod node_change;
pub mod operation;
pub mod quorum;
pub mod raft;
pub mod registration;
pub mod server;
pub mod service_impact;
pub mod shell;
pub mod timeline;
pub mod timeline_inference;
pub mod wording;

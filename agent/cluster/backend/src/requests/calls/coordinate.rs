//! The reads of the network coordinates that the servers store.

use agent_rpc::msgpack::StructWriter;
use agent_store::{Store, Topic};
use serde::{Deserialize, Serialize};
use shared_acl::{ReadFilter, Resource};
use shared_api::coordinate::CoordinateEntry;

use super::{ConsulMethod, Read, retained};
use crate::requests::consul::{ReplyError, reply};
use crate::requests::permission::{Permission, reads_node};
use crate::requests::{Error, Reply};

/// The coordinates of external nodes. HashiCorp's servers, and those of another datacenter, add those of members.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ListCoordinates;

impl Read for ListCoordinates {
    type Reply = Vec<CoordinateEntry>;
    const METHOD: &'static str = "Coordinate.ListNodes";
    const IS_SCAN: bool = true;

    fn permission(&self) -> Permission<'_> {
        Permission::Rows(&[Resource::Node])
    }

    fn topic(&self) -> Topic {
        Topic::Coordinates
    }

    fn run(&self, store: &Store) -> Self::Reply {
        store.coordinates()
    }

    fn filter(&self, store: &Store, token: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        Ok(retained(self.run(store), |entry| reads_node(token, &entry.node)))
    }
}

impl ConsulMethod for ListCoordinates {
    fn arguments(&self, out: StructWriter) -> StructWriter {
        out
    }

    fn decode(&self, body: &[u8], _: &str) -> Result<Reply<Self::Reply>, ReplyError> {
        reply::field(body, "Coordinates")
    }
}

/// The entry of [`ListCoordinates`] for one node, if there is one.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct NodeCoordinate {
    pub node: String,
}

impl Read for NodeCoordinate {
    type Reply = Vec<CoordinateEntry>;
    const METHOD: &'static str = "Coordinate.Node";

    fn permission(&self) -> Permission<'_> {
        ListCoordinates.permission()
    }

    fn topic(&self) -> Topic {
        Topic::Coordinates
    }

    fn run(&self, store: &Store) -> Self::Reply {
        Vec::from_iter(store.coordinate(&self.node).cloned())
    }

    fn filter(&self, store: &Store, token: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        Ok(retained(self.run(store), |entry| reads_node(token, &entry.node)))
    }
}

impl ConsulMethod for NodeCoordinate {
    fn arguments(&self, out: StructWriter) -> StructWriter {
        out.field("Node", &self.node)
    }

    fn decode(&self, body: &[u8], datacenter: &str) -> Result<Reply<Self::Reply>, ReplyError> {
        ListCoordinates.decode(body, datacenter)
    }
}

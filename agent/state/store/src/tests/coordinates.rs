//! The coordinates of external nodes.

use shared_api::coordinate::{Coordinate, CoordinateEntry};

use super::{Replica, node};
use crate::command::{Command, Deregistration};
use crate::{Store, Topic};

fn entry(node: &str) -> CoordinateEntry {
    let coord = Coordinate { vec: [0.1; 8], error: 1.5, adjustment: 0.0, height: 0.001 };
    CoordinateEntry { node: node.to_owned(), segment: String::new(), coord }
}

#[test]
fn a_coordinate_lasts_as_long_as_its_node() {
    let mut replica = Replica::at(2);
    assert!(replica.apply(entry("ext").into()).1.is_empty(), "the node is unknown");
    replica.register(node("Ext", "10.0.0.1"));
    assert_eq!(Vec::from_iter(replica.apply(entry("ext").into()).1.topics), [Topic::Coordinates]);
    assert!(replica.apply(entry("ext").into()).1.is_empty(), "nothing changes");
    replica.register(node("Ext", "10.0.0.2"));
    assert_eq!(replica.store.coordinates(), [entry("ext")]);

    let mut snapshot = Vec::new();
    replica.store.dump(&mut snapshot).expect("written");
    assert_eq!(Store::load(&*snapshot).expect("loaded"), replica.store);

    let (_, changes) = replica.apply(Command::Deregister(Deregistration::Node { node: "EXT".to_owned() }));
    assert!(changes.topics.contains(&Topic::Coordinates));
    assert_eq!(replica.store.index_of(&Topic::Coordinates), replica.index);
    replica.register(node("Ext", "10.0.0.1"));
    assert_eq!(replica.store.coordinates(), []);
}

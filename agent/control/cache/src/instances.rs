//! The instances of a service as DNS reads them: decoded, so that the cost of a query depends on the size of its
//! response, not on that of the service.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_backend::ETag;
use agent_store::query::{Check, InstanceHealth, Node, Service};

use crate::Query;

#[derive(Debug, Default)]
pub struct Instances {
    pub instances: Vec<InstanceHealth>,
    /// The instances' addresses that are host names, which have to be resolved for an answer.
    pub aliases: BTreeSet<String>,
}

impl Query {
    /// The last instances of this query. The caller revalidates them by their tag before each use.
    pub fn instances(&self) -> Option<(ETag, Arc<Instances>)> {
        self.inspect(|entry| entry.instances.clone())?
    }

    /// Replaces the instances. A service without any gets no entry, since clients can ask for any name.
    pub fn keep_instances(&self, etag: ETag, found: &Arc<Instances>) {
        if !found.instances.is_empty() || self.entry.is_some() {
            let bytes = weight(&found.instances);
            self.change(|entry| (entry.instances, entry.instances_bytes) = (Some((etag, Arc::clone(found))), bytes));
        }
    }
}

/// The approximate memory of decoded instances.
pub(crate) fn weight(instances: &[InstanceHealth]) -> usize {
    let of_instance = |InstanceHealth { node, service, checks }: &InstanceHealth| {
        size_of::<InstanceHealth>() + of_node(node) + of_service(service) + checks.iter().map(of_check).sum::<usize>()
    };
    instances.iter().map(of_instance).sum()
}

fn of_node(Node { fields: node, .. }: &Node) -> usize {
    let maps = of_map(&node.meta, String::len) + of_map(&node.tagged_addresses, String::len);
    size_of::<Node>() + of_texts(&[&node.name, &node.id, &node.address, &node.datacenter]) + maps
}

fn of_service(Service { node, fields: service, .. }: &Service) -> usize {
    let maps = of_map(&service.meta, String::len) + of_map(&service.tagged_addresses, |(address, _)| address.len());
    let texts = of_texts(&[node, &service.id, &service.name, &service.address, &service.proxy, &service.connect]);
    size_of::<Service>() + texts + of_tags(&service.tags) + maps
}

fn of_check(check: &Arc<Check>) -> usize {
    let Check { node, fields, service_name, service_tags, .. } = &**check;
    let names = of_texts(&[node, service_name, &fields.id, &fields.name, &fields.service_id]);
    size_of::<Check>() + names + of_texts(&[&fields.notes, &fields.output, &fields.definition]) + of_tags(service_tags)
}

fn of_texts(texts: &[&String]) -> usize {
    texts.iter().map(|text| text.len()).sum()
}

fn of_tags(tags: &[String]) -> usize {
    size_of_val(tags) + tags.iter().map(String::len).sum::<usize>()
}

/// The nodes of a map have room for eleven entries, and are half full after a split.
fn of_map<V>(map: &BTreeMap<String, V>, of_value: fn(&V) -> usize) -> usize {
    let nodes = if map.len() > 11 { map.len() / 6 + 1 } else { map.len().min(1) };
    nodes * size_of::<[(String, V); 11]>() + map.iter().map(|(key, value)| key.len() + of_value(value)).sum::<usize>()
}

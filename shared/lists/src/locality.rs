//! The zone and the region of a node or an instance.
//!
//! Consul has had `Locality` only since 1.17, so most clusters name both in the metadata of their nodes.

use shared_api::service_options::Locality;

use crate::rows::Meta;

/// The keys of a node's metadata that name its zone. The first one with a value counts.
const ZONE_KEYS: &[&str] = &["zone", "availability-zone", "availability_zone", "az", "topology.kubernetes.io/zone"];
const REGION_KEYS: &[&str] = &["region", "topology.kubernetes.io/region"];

/// Returns the zone, which is empty if nothing names one. An instance without a locality has that of its node.
pub fn zone<'a>(locality: Option<&'a Locality>, node_meta: Meta<'a>) -> &'a str {
    first_named(locality.map(|it| &it.zone), node_meta, ZONE_KEYS)
}

/// Like [`zone`], for the region.
pub fn region<'a>(locality: Option<&'a Locality>, node_meta: Meta<'a>) -> &'a str {
    first_named(locality.map(|it| &it.region), node_meta, REGION_KEYS)
}

fn first_named<'a>(own: Option<&'a String>, meta: Meta<'a>, keys: &[&str]) -> &'a str {
    let of_meta = keys.iter().filter_map(|key| meta?.get(*key));
    own.into_iter().chain(of_meta).find(|name| !name.is_empty()).map_or("", String::as_str)
}

//! The nodes whose loss `console impact` reports: the named ones, or rows of the catalog's list of nodes.

use std::collections::BTreeSet;

use color_eyre::eyre::{Result, WrapErr, bail};
use console_client::session::headless::{Observer, Target};
use console_config::options::Options;
use console_ui::model::Model;
use console_ui::model::kind::groups;
use console_ui::subjects::catalog::nodes::CATALOG_NODES;
use console_ui::table::filter::Filter;
use console_ui::update::headless;
use serde_json::Value;
use shared_api::catalog::NodeServices;
use shared_cluster::wording::names;
use shared_events::Pool;

use crate::output::remark;
use crate::tables;

pub(super) struct Selection {
    /// One set, or one for each group.
    pub(super) sets: Vec<NodeSet>,
    /// Whether it is known of each server to which set it belongs.
    pub(super) is_whole: bool,
}

/// Nodes that fail together.
pub(super) struct NodeSet {
    /// The value that the nodes of a group share.
    pub(super) group: Option<String>,
    pub(super) nodes: Vec<String>,
}

impl Selection {
    /// Also returns an observer that knows the quorum.
    pub(super) fn of(target: &Target, options: &Options) -> Result<(Observer, Self)> {
        let nodes = &options.arguments;
        let is_listed = options.filter.is_some() || options.group.is_some();
        if nodes.is_empty() && !is_listed {
            bail!("impact needs the name of a node, --filter or --group; see console impact --help");
        }
        if !nodes.is_empty() && is_listed {
            bail!("impact takes either names of nodes, or --filter and --group");
        }
        let filter = options.filter.as_deref().map(|text| tables::parse_filter("--filter", text)).transpose()?;
        let observer = Observer::quorum(target)?;
        let selection = if is_listed {
            Self::from_list(target, filter.unwrap_or_default(), options.group.as_deref(), &observer.model)?
        } else {
            nodes.iter().try_for_each(|node| require_node(&observer, node))?;
            Self { sets: vec![NodeSet { group: None, nodes: nodes.clone() }], is_whole: true }
        };
        Ok((observer, selection))
    }

    fn from_list(target: &Target, filter: Filter, field: Option<&str>, quorum: &Model) -> Result<Self> {
        let kind = &CATALOG_NODES;
        let mut model = Observer::grouped_list(target, kind, &Filter::default(), field)?.model;
        let listed: BTreeSet<String> = node_names(&mut model).into_iter().collect();
        if listed.is_empty() {
            bail!("the nodes are unknown: the token needs node:read");
        }
        let servers = quorum.cluster.servers.iter().filter(|row| row.in_raft);
        let unlisted = names(servers.filter(|row| !listed.contains(&row.node)).map(|row| row.name()));
        if !unlisted.is_empty() {
            remark(&format!("the quorum may fare worse: the catalog lacks {unlisted}, or ACLs hide that"));
        }
        if model.is_filtered_by_acls(kind) {
            remark("more nodes may be lost: ACLs hide those that the token may not read");
        }
        tables::set_filter(&mut model, kind, "--filter", filter)?;
        tables::check_fields(&model, kind)?;
        tables::check_grouping(&model, kind)?;
        let nodes = node_names(&mut model);
        if nodes.is_empty() {
            bail!("--filter matches no node; see console get catalog-nodes");
        }
        let sets = match field {
            Some(field) => sets_of_groups(&model, field, &nodes)?,
            None => vec![NodeSet::sorted(None, nodes)],
        };
        Ok(Self { sets, is_whole: unlisted.is_empty() })
    }
}

impl NodeSet {
    fn sorted(group: Option<String>, mut nodes: Vec<String>) -> Self {
        nodes.sort();
        Self { group, nodes }
    }
}

/// The names of the nodes that the filter admits, by their positions.
fn node_names(model: &mut Model) -> Vec<String> {
    headless::row_ids(model, &CATALOG_NODES).iter().filter_map(|id| id.key()).collect()
}

/// One set for each value of the field. The nodes without a value have nothing in common, so they form none.
fn sets_of_groups(model: &Model, field: &str, nodes: &[String]) -> Result<Vec<NodeSet>> {
    let mut sets = Vec::new();
    for group in groups::of(model, &CATALOG_NODES).unwrap_or_default() {
        let members = group.rows.iter().map(|at| &nodes[*at]);
        if group.value.is_empty() {
            remark(&format!("left out, since they have no {field}: {}", names(members.map(String::as_str))));
        } else {
            sets.push(NodeSet::sorted(Some(group.value), members.cloned().collect()));
        }
    }
    if sets.is_empty() {
        bail!("no node has the field {field}; see console get catalog-nodes");
    }
    sets.sort_by(|one, other| one.group.cmp(&other.group));
    Ok(sets)
}

/// Fails unless this is a server, a member, or a node of the catalog, which needs no agent.
fn require_node(observer: &Observer, node: &str) -> Result<()> {
    let cluster = &observer.model.cluster;
    let is_server = cluster.servers.iter().any(|row| row.node == node || row.id == node);
    if is_server || cluster.members.find(Pool::Lan, node).is_some() {
        return Ok(());
    }
    if cluster.sees_no_members() {
        bail!("the nodes are unknown: the token needs node:read");
    }
    let client = observer.http()?;
    let request = client.get(&format!("/v1/catalog/node/{node}")).query("stale", "");
    let found = observer.block_on(request.json::<Option<NodeServices<Value>>>());
    let found = found.wrap_err_with(|| format!("{node:?} is no member, and the catalog cannot be read"))?;
    // The catalog also finds a node by its ID, which the forecast would not recognise.
    match found.and_then(|found| found.node) {
        Some(found) if found.node == node => Ok(()),
        Some(found) => bail!("{node:?} is not the name of a node; did you mean {:?}?", found.node),
        None if cluster.may_hide_catalog() => bail!("{node:?} is not a node of this cluster, or ACLs hide it"),
        None => bail!("{node:?} is not a node of this cluster"),
    }
}

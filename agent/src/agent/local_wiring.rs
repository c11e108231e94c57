//! Connects local registrations (`local`) with the check runner (`checks`), which do not know each other, and creates
//! the catalog entry of this node.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_backend::Backend;
use agent_checks::{Checks, LocalChecks, NodeChecks};
use agent_config::check_definition::Check;
use agent_local::state::LocalState;
use agent_local::{CheckRunner, DefinitionError, Local};
use agent_runtime::tasks::Tasks;
use agent_store::command::{CheckStatus, NodeFields};
use shared_api::registration::VERSION_METADATA;
use shared_events::Body;
use tokio::sync::mpsc;

use super::start_context::StartContext;

/// Loads the services and checks of files and of earlier requests, and starts their checks.
pub(super) fn open(
    start: &StartContext,
    notices: mpsc::Sender<Body>,
    backend: &Backend,
    workers: &Tasks,
) -> Result<(Local, Checks), DefinitionError> {
    let local = local(start, notices);
    let checks = connect_checks(start, &local, backend, workers);
    local.open(&start.config.services, &start.config.node_checks)?;
    Ok((local, checks))
}

fn local(start: &StartContext, notices: mpsc::Sender<Body>) -> Local {
    let config = &start.config;
    Local::new(agent_local::Settings {
        node: node(start, &config.node_meta),
        update_interval: config.checks.update_interval,
        discard_output: config.checks.discard_output,
        enable_script_checks: config.checks.enable_script,
        data_dir: config.data_dir.clone(),
        keeps_consul_files: start.snapshot.is_some(),
        events: Some(notices),
    })
}

/// Creates the check runner. It reports results to `local`, which starts and stops the checks.
fn connect_checks(start: &StartContext, local: &Local, backend: &Backend, workers: &Tasks) -> Checks {
    let report = local.clone();
    let reader = local.clone();
    let settings = agent_checks::Settings {
        output_max: start.config.checks.output_max_size,
        script_descriptors: start.descriptors,
        docker_host: std::env::var("DOCKER_HOST").ok().filter(|host| !host.is_empty()),
        certificates: start.certificates.clone(),
        backend: backend.clone(),
        local: LocalChecks { changes: local.changes(), read: Arc::new(move || reader.with_state(node_checks)) },
        report: Box::new(move |id, status, output| report.update_check(id, status, output)),
    };
    let checks = Checks::new(settings, workers);
    local.set_check_runner(Box::new(Runner(checks.clone())));
    checks
}

fn node_checks(state: &LocalState) -> Option<NodeChecks> {
    Some(NodeChecks {
        unprobed: state.unprobed_services()?,
        services: state.services().keys().cloned().collect(),
        checks: state.checks().values().cloned().collect(),
    })
}

/// Lets `local` control the check runner.
struct Runner(Checks);

impl CheckRunner for Runner {
    fn start(&self, check: &Check, is_urgent: bool) {
        self.0.start(check, is_urgent);
    }

    fn stop(&self, id: &str) {
        self.0.stop(id);
    }

    fn renew(&self, id: &str, status: CheckStatus, output: String) -> Option<String> {
        self.0.renew(id, status, output)
    }
}

/// The catalog entry of this node, with the metadata of the latest configuration.
pub(super) fn node(start: &StartContext, meta: &BTreeMap<String, String>) -> NodeFields {
    let config = &start.config;
    let lan = config.advertise_addr;
    let wan = config.advertise_addr_wan;
    let id = start.node_id.to_string();
    let mut node = agent_local::node_fields(&config.node_name, &id, &config.datacenter, lan, wan);
    node.tagged_addresses.extend(config.tagged_addresses.clone());
    node.meta.extend(meta.clone());
    node.meta.insert(VERSION_METADATA.to_owned(), agent_config::API_VERSION.to_owned());
    node.locality = config.locality.clone().map(Box::new);
    node
}

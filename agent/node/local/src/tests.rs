//! Local registrations on a server that is a cluster of its own.

use agent_backend::ReadOptions;
use agent_backend::calls::catalog::CatalogNode;
use agent_backend::testing::{PATIENCE, Server, soon};
use agent_store::command::{Command, Deregistration};
use shared_events::ServiceEvent;

use agent_store::command::CheckFields;

use super::*;

impl Local {
    pub(super) fn register_service(
        &self,
        service: ServiceDefinition,
        replace_existing_checks: bool,
    ) -> Result<(), RegistrationError> {
        self.change_now(Change::RegisterService { service: Box::new(service), replace_existing_checks }).map(drop)
    }

    pub(super) fn register_check(&self, check: Check) -> Result<(), RegistrationError> {
        self.change_now(Change::RegisterCheck(Box::new(check))).map(drop)
    }

    pub(super) fn deregister_service(&self, id: &str) -> bool {
        self.change_now(Change::DeregisterService { id: id.to_owned(), token: "".into() }).expect("never refused")
    }

    pub(super) fn deregister_check(&self, id: &str) -> bool {
        self.change_now(Change::DeregisterCheck { id: id.to_owned(), token: "".into() }).expect("never refused")
    }
}

fn node() -> NodeFields {
    let lan = [127, 0, 0, 1].into();
    node_fields("one", "40e4a748-2192-161a-0510-9bf59fe950b5", "dc1", lan, std::net::Ipv6Addr::LOCALHOST.into())
}

/// Returns once the catalog holds this node's entry.
async fn wait_for_sync(backend: &Backend) {
    let mut options = ReadOptions::default();
    loop {
        let query = CatalogNode { node: "one".to_owned() };
        let reply = soon(backend.call(query, options)).await.expect("read");
        match reply.answer {
            Some(there) if there.node.fields == node() => return,
            _ => options.min_index = reply.index,
        }
    }
}

#[tokio::test]
async fn the_node_is_written_to_the_catalog_at_the_start_and_on_request() {
    let server = Server::alone().await;
    let (_gossip, members) = watch::channel(Arc::default());
    let local = Local::new(Settings { node: node(), ..Settings::default() });
    local.start(server.backend.clone(), members, Box::new(|| false), &server.tasks);
    wait_for_sync(&server.backend).await;
    let gone = Command::Deregister(Deregistration::Node { node: "one".to_owned() });
    server.backend.write(gone).await.expect("written");
    local.request_sync();
    wait_for_sync(&server.backend).await;
    server.end().await;
}

#[tokio::test]
async fn nothing_is_written_after_the_sync_has_stopped() {
    let server = Server::alone().await;
    let (_gossip, members) = watch::channel(Arc::default());
    let local = Local::new(Settings { node: node(), ..Settings::default() });
    local.start(server.backend.clone(), members, Box::new(|| false), &server.tasks);
    wait_for_sync(&server.backend).await;
    soon(local.stop_sync()).await;
    assert!(local.0.sync_stop.done.is_cancelled(), "the sync has ended");
    let gone = Command::Deregister(Deregistration::Node { node: "one".to_owned() });
    server.backend.write(gone).await.expect("written");
    let fields = ServiceFields { id: "w".to_owned(), name: "w".to_owned(), ..ServiceFields::default() };
    local.register_service(ServiceDefinition { fields, ..Default::default() }, false).expect("registered");
    local.request_sync();
    let query = CatalogNode { node: "one".to_owned() };
    let reply = soon(server.backend.call(query, ReadOptions::default())).await.expect("read");
    assert!(reply.answer.is_none(), "{:?}", reply.answer);
    server.end().await;
}

#[test]
fn a_node_has_its_addresses_tagged_by_family() {
    let tagged: Vec<_> = node().tagged_addresses.into_iter().map(|(k, v)| format!("{k}={v}")).collect();
    assert_eq!(tagged, ["lan=127.0.0.1", "lan_ipv4=127.0.0.1", "wan=::1", "wan_ipv6=::1"]);
}

#[test]
fn a_service_with_a_check_that_is_critical_for_too_long_is_removed() {
    let local = Local::new(Settings::default());
    let check = |id: &str, after: u64| Check {
        id: id.to_owned(),
        service_id: id.to_owned(),
        ttl: Duration::from_secs(600),
        deregister_critical_service_after: Duration::from_secs(after),
        ..Check::default()
    };
    for (id, after) in [("never", 0), ("soon", 1), ("late", 90), ("well", 60)] {
        let fields = ServiceFields { id: id.to_owned(), name: id.to_owned(), ..ServiceFields::default() };
        local
            .register_service(ServiceDefinition { fields, checks: vec![check(id, after)], ..Default::default() }, false)
            .expect("registered");
    }
    local.update_check("well", CheckStatus::Warning, String::new());
    let start = clock::now();
    let left = |seconds: u64| {
        local.reap(start + Duration::from_secs(seconds));
        local.services().into_iter().map(|service| service.id).collect::<Vec<_>>()
    };
    assert_eq!(left(59).len(), 4);
    // Consul: the time until a critical service is deregistered is at least one minute.
    assert_eq!(left(61), ["late", "never", "well"]);
    assert_eq!(left(91), ["never", "well"]);
    local.update_check("well", CheckStatus::Critical, String::new());
    assert_eq!(left(92), ["never"]);
}

#[tokio::test]
async fn events_beyond_a_full_channel_follow_later_the_latest_of_each() {
    let (events, mut received) = mpsc::channel(1);
    let local = Local::new(Settings { events: Some(events), ..Settings::default() });
    let register = |id: &str, port: u16| {
        let fields = ServiceFields { id: id.to_owned(), name: id.to_owned(), port, ..ServiceFields::default() };
        local.register_service(ServiceDefinition { fields, ..Default::default() }, false).expect("registered");
    };
    ["a", "b", "c", "d"].into_iter().zip(1..).for_each(|(id, port)| register(id, port));
    register("b", 5);
    assert!(local.deregister_service("c"));
    let tasks = Tasks::new();
    let shared = Arc::clone(&local.0.shared);
    let token = tasks.token();
    tasks.spawn("backlog", async move {
        token.run_until_cancelled(shared.events.send_backlog()).await;
    });
    let mut seen = Vec::new();
    while seen.len() < 4 {
        let body = soon(received.recv()).await.expect("an event");
        let Body::Service(event) = body else { panic!("{body:?}") };
        let sign = if matches!(event, ServiceEvent::Deregistered(_)) { '-' } else { '+' };
        seen.push(format!("{sign}{} {}", event.state().service_id, event.state().port));
    }
    assert_eq!(seen, ["+a 1", "+b 5", "-c 3", "+d 4"]);
    register("a", 6);
    assert!(matches!(soon(received.recv()).await, Some(Body::Service(_))), "sent at once");
    assert!(tasks.end(PATIENCE).await);
}

#[test]
fn a_check_keeps_its_status_when_a_reload_replaces_its_service() {
    let local = Local::new(Settings::default());
    let reload = |id: &str| {
        let fields = ServiceFields { id: id.to_owned(), name: id.to_owned(), ..ServiceFields::default() };
        let ttl = Duration::from_secs(600);
        let check = Check { id: "c".to_owned(), service_id: id.to_owned(), ttl, ..Check::default() };
        local.reload(&[ServiceDefinition { fields, ..Default::default() }], &[check]).expect("reloaded");
    };
    reload("old");
    local.update_check("c", CheckStatus::Passing, String::new());
    reload("new");
    let (check, _) = local.checks().pop().expect("registered");
    assert_eq!((check.service_id.as_str(), check.status), ("new", CheckStatus::Passing));
}

impl Local {
    /// Returns the registered checks in the order of their IDs, each with its service.
    pub(crate) fn checks(&self) -> Vec<(CheckFields, Option<ServiceFields>)> {
        self.with_state(|state| {
            let with_service = |check: &CheckFields| (check.clone(), state.services().get(&check.service_id).cloned());
            state.checks().values().map(with_service).collect()
        })
    }
}

//! Servers that find each other by the API of a cloud, with the configuration that `cloud.md` recommends. All
//! requests go to a server of the test.

use std::process::Command;

use crate::support::cloud::{CLOUDS, Cloud, Mock};
use crate::support::namespaces::Namespaces;
use crate::support::{Agent, eventually, own_address, scratch};

const PAGE: &str = include_str!("../../../assets/docs/cloud.md");

#[track_caller]
fn elects(cloud: &Cloud<'_>) {
    elects_at([own_address(), own_address(), own_address()], cloud);
}

#[track_caller]
fn elects_at(addresses: [String; 3], cloud: &Cloud<'_>) {
    let mock = Mock::start(cloud, &addresses, &[]);
    let dir = scratch();
    let environment = mock.environment(cloud);
    let launch = |address: &String| {
        let folder = dir.path().join(address);
        std::fs::create_dir(&folder).expect("a directory");
        let more = [
            format!("-node={address}"),
            format!("-data-dir={}/data", folder.display()),
            format!("-hcl=retry_join = [{:?}]", cloud.entry),
        ];
        let more: Vec<_> =
            ["-server", "-bootstrap-expect=3"].into_iter().chain(more.iter().map(String::as_str)).collect();
        Agent::launch_in(environment.clone(), address.clone(), None, &folder, &more)
    };
    let servers = addresses.each_ref().map(launch);
    let leader = |server: &Agent| server.try_get("/v1/status/leader").map(|answer| answer.body).unwrap_or_default();
    let leaders = || servers.each_ref().map(|server| (leader(server), server.log()));
    let is_elected =
        |leaders: &[(String, String); 3]| leaders.iter().all(|(one, _)| one.contains(":8300") && *one == leaders[0].0);
    eventually("one leader for all", leaders, is_elected);
    assert_eq!(mock.requests().is_empty(), cloud.exchanges.is_empty());
    for server in &servers {
        // Wait for each server's own lookup: the API may have told it to wait, while the others found it.
        let log = eventually("the addresses", || server.log(), |log| log.contains("found=3 servers="));
        let secrets = environment.iter().filter(|(name, value)| {
            !value.is_empty() && ["SECRET", "TOKEN", "PASSWORD", "API_KEY"].iter().any(|word| name.contains(word))
        });
        secrets.for_each(|(name, value)| assert!(!log.contains(value.as_str()), "{name}: {log}"));
    }
}

fn of(provider: &str) -> &'static Cloud<'static> {
    let start = format!("provider={provider} ");
    CLOUDS.iter().find(|cloud| cloud.entry.starts_with(&start)).expect("each provider has a mock")
}

/// Runs a test in a network namespace with three addresses on a link that carries multicast. This is for the discovery
/// providers that ignore loopback addresses.
fn on_own_link(test: fn([String; 3])) {
    let lan = Namespaces::new(1);
    lan.hosts[0].within(|| {
        let ip =
            |line: &str| assert!(Command::new("ip").args(line.split(' ')).status().expect("ip").success(), "{line}");
        ["link add near type veth peer name far", "link set near up", "link set far up"].into_iter().for_each(ip);
        let addresses = [1, 2, 3].map(|host| format!("10.0.0.{host}"));
        addresses.iter().for_each(|address| ip(&format!("address add {address}/24 dev near")));
        test(addresses);
    });
}

#[test]
#[ignore = "needs root"]
fn servers_find_each_other_in_vsphere() {
    on_own_link(|addresses| elects_at(addresses, of("vsphere")));
}

#[test]
#[ignore = "needs root"]
fn servers_find_each_other_by_multicast_dns() {
    on_own_link(|addresses| {
        let responder = mdns_sd::ServiceDaemon::new().expect("a responder");
        for (name, address) in ["a", "b", "c"].into_iter().zip(&addresses) {
            let service =
                mdns_sd::ServiceInfo::new("_consul._tcp.local.", name, &format!("{name}.local."), address, 8301, None);
            responder.register(service.expect("a service")).expect("announced");
        }
        let entry = "provider=mdns service=_consul._tcp";
        elects_at(addresses, &Cloud { entry, environment: &[], file: "", exchanges: &[] });
        responder.shutdown().expect("stopped");
    });
}

#[test]
fn servers_find_each_other_in_every_other_mocked_cloud() {
    CLOUDS.iter().filter(|cloud| cloud.entry != of("vsphere").entry).for_each(elects);
}

#[test]
fn recommended_configurations_are_those_that_are_tested() {
    let missing: Vec<_> =
        CLOUDS.iter().map(|cloud| format!("`{}`", cloud.entry)).filter(|entry| !PAGE.contains(entry)).collect();
    assert!(missing.is_empty(), "assets/docs/cloud.md lacks these entries:\n{}", missing.join("\n"));
}

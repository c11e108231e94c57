//! The requests to one agent.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use console_client::agent_self::parse_identity;
use console_client::request_error::{classify, summary};
use console_client::{catalog_members, json, metrics, past_events};
use console_platform::clock;
use console_ui::connection::ConnectionError;
use console_ui::subjects::members::member::serf_status;
use serde::de::IgnoredAny;
use serde_json::Value;
use shared_api::address;
use shared_api::agent::AgentMember;
use shared_client::{Answer, Error, Failure};
use shared_cluster::diagnosis::{AgentFacts, Audit, Backups, Disk, Registrations, Symptoms};
use shared_events::{CertificateExpiry, Event, Protection};
use shared_time::WallTime;

use super::{ALIVE, AgentApi, Depth, REQUEST_LIMIT, Run, connection_limit, dns, logs};

/// A response that took longer dates the agent's clock too vaguely.
const CLOCK_ROUND_TRIP_US: u64 = 1_000_000;
/// A smaller offset of a clock may be the error of its measurement.
const CLOCK_ERROR_MS: i64 = 1_500;
/// The interval of the metrics.
const INTERVAL_US: i64 = 10_000_000;
/// A local answer within this time shows that the agent itself is not slow.
const PROMPT: Duration = Duration::from_millis(400);

/// An agent that has answered.
pub(super) struct Contact<'a> {
    pub(super) api: AgentApi<'a>,
    facts: AgentFacts,
    /// `/v1/agent/self`; null if it was refused.
    pub(super) agent_self: Value,
    pub(super) members: Option<Vec<AgentMember>>,
    is_prompt: bool,
}

/// Reads `/v1/agent/self`, and the members. Fails if nothing answers.
pub(super) async fn contact(api: AgentApi<'_>) -> Result<Contact<'_>, Error> {
    let mut contact = first_contact(api).await?;
    contact.members = json::members(contact.api.get("/v1/agent/members")).await.ok();
    // The token may read members, and not the agent.
    let host = contact.api.client.host();
    if let Some(member) =
        contact.members.iter().flatten().find(|member| contact.agent_self.is_null() && member.addr == host)
    {
        describe(&mut contact.facts, member);
        contact.api.node.clone_from(&member.name);
    }
    Ok(contact)
}

/// The same for an address behind which no single agent answers. Its facts get this name, and not that of a node.
pub(super) async fn contact_intermediary<'a>(api: AgentApi<'a>, name: &str) -> Result<Contact<'a>, Error> {
    let mut contact = if address::datacenter(api.client.address()).is_some() {
        let members = catalog_members::read(&api.client, REQUEST_LIMIT).await.ok();
        Contact { api, facts: AgentFacts::default(), agent_self: Value::Null, members, is_prompt: false }
    } else {
        contact(api).await?
    };
    let AgentFacts { protection, has_acls, certificates, .. } = contact.facts;
    contact.facts = AgentFacts { node: name.to_owned(), protection, has_acls, certificates, ..AgentFacts::default() };
    name.clone_into(&mut contact.api.node);
    Ok(contact)
}

/// The same for a member of the list, if there is a way to it. Only servers are asked for their members.
pub(super) async fn contact_member<'a>(
    run: &Run,
    api: Option<AgentApi<'a>>,
    member: &AgentMember,
) -> Option<Contact<'a>> {
    let reached = match api {
        Some(api) => first_contact(api).await.map_err(|error| classify(&error)),
        None => Err(ConnectionError::Refused),
    };
    let error = match reached {
        Ok(mut contact) if contact.api.node == member.name => {
            describe(&mut contact.facts, member);
            if contact.facts.is_server == Some(true) && !contact.agent_self.is_null() {
                contact.members = json::members(contact.api.get("/v1/agent/members")).await.ok();
            }
            return Some(contact);
        }
        Ok(_) => ConnectionError::Other("belongs to another agent".to_owned()),
        Err(error) => error,
    };
    match error {
        _ if member.status != ALIVE => {}
        ConnectionError::Refused => run.gaps.borrow_mut().add_closed(&member.name),
        error => run.gaps.borrow_mut().add_unreachable(&member.name, &error),
    }
    None
}

fn describe(facts: &mut AgentFacts, member: &AgentMember) {
    facts.node = member.name.clone();
    facts.address = member.addr.clone();
    facts.is_server = member.tags.get("role").map(|role| role == "consul");
}

async fn first_contact(mut api: AgentApi<'_>) -> Result<Contact<'_>, Error> {
    let sent = clock::now();
    let answer = match api.get("/v1/agent/self").send_any().await {
        // An agent that is cut off may wait for the servers to resolve the token. This path needs none.
        Err(error) if error.failure() == Some(&Failure::TimedOut) && !api.is_anonymous => {
            api.get("/v1/status/peers").send_any().await?;
            Err(error)
        }
        answer => Ok(answer?),
    };
    let took_us = clock::now().micros_since(sent);
    let mut facts = AgentFacts { node: api.node.clone(), ..AgentFacts::default() };
    let response = async {
        let answer = answer?;
        facts.clock_offset_ms = clock_offset_ms(&answer, sent).filter(|_| took_us < CLOCK_ROUND_TRIP_US);
        let until = answer.peer_certificate().and_then(shared_x509::valid_until);
        let file = format!("HTTPS certificate of {}", api.node);
        facts.certificates.extend(until.map(|until| CertificateExpiry { file, until }));
        if answer.status() == 200 { answer.json::<Value>().await } else { Err(answer.into_error().await) }
    };
    let response = match response.await {
        Err(error) if connection_limit::is_refusal(&error) => return Err(error),
        response => response,
    };
    facts.has_acls = response.as_ref().is_err_and(|error| error.status() == Some(403));
    let agent_self =
        api.or_gap("settings, services and resources of agents", "agent:read", response).unwrap_or_default();
    read_self(&agent_self, &mut facts);
    api.node.clone_from(&facts.node);
    Ok(Contact { api, facts, agent_self, members: None, is_prompt: Duration::from_micros(took_us) < PROMPT })
}

fn clock_offset_ms(answer: &Answer, sent: WallTime) -> Option<i64> {
    let date = jiff::fmt::rfc2822::DateTimeParser::new().parse_timestamp(answer.header("date")?).ok()?;
    // The header drops the fraction of its second.
    Some(date.as_millisecond() + 500 - sent.micros().midpoint(clock::now().micros()) / 1_000)
}

/// Reads identity and settings. Consul 1.12 has moved the TLS settings, 1.11 the default policy.
fn read_self(agent_self: &Value, facts: &mut AgentFacts) {
    let Some(identity) = parse_identity(agent_self) else { return };
    let config = &agent_self["DebugConfig"];
    let serf = &agent_self["Stats"]["serf_lan"];
    facts.node = identity.node;
    facts.id = identity.node_id;
    facts.address = identity.address;
    facts.is_server = Some(identity.server);
    facts.health_score = serf["health_score"].as_str().and_then(|score| score.parse().ok());
    if !config.is_object() {
        return;
    }
    facts.bootstrap_expect = config["BootstrapExpect"].as_u64().and_then(|count| count.try_into().ok());
    facts.leaves_on_terminate = config["LeaveOnTerm"].as_bool();
    facts.has_acls = config["ACLsEnabled"] == true;
    let denies = [config, &config["ACLResolverSettings"]].iter().any(|it| it["ACLDefaultPolicy"] == "deny");
    let tls = [config, &config["TLS"]["InternalRPC"]].iter().any(|it| it["VerifyOutgoing"] == true);
    let access_control = facts.has_acls && denies;
    let tls = tls || config["AutoEncryptTLS"] == true;
    facts.protection = Some(Protection { access_control, gossip_key: serf["encrypted"] == "true", tls });
    let is_remote = |address: &Value| {
        let socket = address.as_str().and_then(|it| it.strip_prefix("tcp://")?.parse::<SocketAddr>().ok());
        socket.is_some_and(|socket| !socket.ip().is_loopback())
    };
    let is_exposed = config["HTTPAddrs"].as_array().is_some_and(|addresses| addresses.iter().any(is_remote));
    let is_restricted = config["AllowWriteHTTPFrom"].as_array().is_some_and(|networks| !networks.is_empty());
    let is_writable_by_anyone = is_exposed && !is_restricted && !access_control;
    facts.has_open_script_checks = config["EnableRemoteScriptChecks"] == true && is_writable_by_anyone;
}

/// The facts about an agent, and its buffered events. The catalog is read through `here`.
pub(super) async fn examine(contact: &Contact<'_>, here: &Contact<'_>) -> (AgentFacts, Option<Vec<Event>>) {
    let Contact { api, agent_self, members, .. } = contact;
    let mut facts = contact.facts.clone();
    let mut resources = contact.facts.clone();
    let status = |member: &AgentMember| Some((member.name.clone(), serf_status(member.status)?));
    facts.members = members.as_ref().map(|members| members.iter().filter_map(status).collect());
    let is_whole = api.run.depth == Depth::Whole && !agent_self.is_null();
    let events = async {
        if !is_whole {
            // The counters may explain a transient finding.
            if !agent_self.is_null() {
                read_counters(&api.get("/v1/agent/metrics").json().await.unwrap_or_default(), &mut resources.symptoms);
            }
            return None;
        }
        let is_here = std::ptr::eq(contact, here);
        let kinds = if is_here { "check,member" } else { "check" };
        let (metrics, symptoms, events) = tokio::join!(
            read_resources(contact, is_here, &mut resources),
            read_log(contact),
            past_events::read(api.get(past_events::PATH), kinds)
        );
        resources.is_log_read = symptoms.is_some();
        resources.symptoms = symptoms.unwrap_or_default();
        read_counters(&metrics, &mut resources.symptoms);
        events
    };
    let ((), registrations, events) =
        tokio::join!(read_leader(contact, &mut facts), registrations(contact, here), events);
    facts.backups = resources.backups;
    facts.has_mesh_settings = resources.has_mesh_settings;
    facts.audit = resources.audit;
    let AgentFacts { sync_ms, descriptors, disk, certificates, dns, is_log_read, symptoms, .. } = resources;
    (
        AgentFacts { registrations, sync_ms, descriptors, disk, certificates, dns, is_log_read, symptoms, ..facts },
        events,
    )
}

async fn read_log(contact: &Contact<'_>) -> Option<Symptoms> {
    let offset_ms = contact.facts.clock_offset_ms.filter(|ms| ms.abs() > CLOCK_ERROR_MS).unwrap_or(0);
    logs::read(&contact.api, offset_ms.saturating_mul(1_000)).await
}

fn read_counters(metrics: &Value, symptoms: &mut Symptoms) {
    let began = WallTime::from_micros(clock::now().micros() - INTERVAL_US);
    for counter in metrics["Counters"].as_array().into_iter().flatten() {
        if let Some((name, increase)) = counter["Name"].as_str().zip(counter["Sum"].as_f64()) {
            symptoms.read_counter(began, name, increase);
        }
    }
}

/// `/v1/status` needs no token.
async fn read_leader(Contact { api, is_prompt, .. }: &Contact<'_>, facts: &mut AgentFacts) {
    let began = tokio::time::Instant::now();
    let has_time = || api.run.deadline.saturating_duration_since(began) >= REQUEST_LIMIT;
    let is_late = |error: &Error| error.failure() == Some(&Failure::TimedOut) && *is_prompt && has_time();
    // These reads must not wait for a leader.
    let leader = api.get("/v1/status/leader").query("stale", "").json::<String>();
    let peers = api.get("/v1/status/peers").query("stale", "").json::<Vec<IgnoredAny>>();
    let (leader, peers) = tokio::join!(leader, peers);
    facts.peers = peers.ok().map(|peers| peers.len());
    facts.leader = match leader {
        Ok(address) => Some(Ok(address)),
        Err(error) if error.status() == Some(500) => Some(Err(summary(&error))),
        Err(error) if is_late(&error) => Some(Err(classify(&error).to_string())),
        Err(error) => api.or_gap("contact with the leader", "", Err(error)),
    };
    if facts.named_leader().is_some() && facts.is_server == Some(true) {
        let forwarded = api.get(&format!("/v1/catalog/node/{}", facts.node)).send().await;
        facts.is_forwarding_stuck = forwarded.is_err_and(|error| is_late(&error) || error.status() == Some(500));
    }
}

/// Reads the agent first: what it had by then has had the time to reach the catalog.
async fn registrations(contact: &Contact<'_>, here: &Contact<'_>) -> Option<Registrations> {
    let Contact { api, agent_self, .. } = contact;
    let is_readable = here.members.iter().flatten().any(|member| member.name == api.node);
    // ACLs filter both lists, which compare only if one token reads them.
    let may_have_acls = agent_self.is_null() || contact.facts.has_acls;
    let lacks_token = api.is_anonymous && may_have_acls;
    if !is_readable || lacks_token {
        if !agent_self.is_null() && is_readable {
            api.run.gaps.borrow_mut().add("registrations", "no token was sent to", &api.node, "add `--send-token`");
        }
        return None;
    }
    let services = api.get("/v1/agent/services").json::<BTreeMap<String, IgnoredAny>>().await;
    let at_agent = api.or_gap("registrations", "service:read", services)?.into_keys().collect();
    let node = here.api.get(&format!("/v1/catalog/node/{}", api.node)).query("stale", "").json::<Value>().await;
    let node = here.api.or_gap("registrations", "node:read", node)?;
    let in_catalog: BTreeSet<String> =
        node["Services"].as_object().into_iter().flatten().map(|(id, _)| id.clone()).collect();
    Some(Registrations { at_agent, in_catalog })
}

/// Reads the gauges, syncs, the certificate's lifetime, the disk, and DNS at the agent in use. Returns the metrics.
async fn read_resources(contact: &Contact<'_>, is_here: bool, facts: &mut AgentFacts) -> Value {
    let Contact { api, agent_self, .. } = contact;
    let is_server = facts.is_server == Some(true);
    let prometheus = async { api.get("/v1/agent/metrics").query("format", "prometheus").send().await?.text().await };
    let (prometheus, metrics) = tokio::join!(prometheus, api.get("/v1/agent/metrics").json::<Value>());
    let metrics = api.or_gap("counters and syncs of the Raft log", "agent:read", metrics).unwrap_or_default();
    let prometheus = match prometheus {
        Err(error) if error.status() == Some(415) => {
            let why = "Prometheus metrics are off at";
            let fix = "set `telemetry.prometheus_retention_time`";
            api.run.gaps.borrow_mut().add("file descriptors", why, &api.node, fix);
            None
        }
        text => api.or_gap("file descriptors, backups and the audit log", "agent:read", text),
    };
    let gauge = |name| gauge(prometheus.as_deref()?, name);
    facts.descriptors =
        gauge("process_open_fds").zip(gauge("process_max_fds")).map(|(open, limit)| (open as u64, limit as u64));
    let is_set = |name| gauge(name).is_some_and(|value| value > 0.0);
    let micros = |name| gauge(name).map(|seconds| (seconds * 1e6) as u64);
    facts.has_mesh_settings = is_set("_mesh_ignored_settings");
    facts.audit =
        Audit { dropped: gauge("_audit_dropped").unwrap_or(0.0) as u64, is_failing: is_set("_audit_failing") };
    facts.backups = (is_server && prometheus.is_some()).then(|| Backups {
        interval_us: micros("_backup_interval"),
        age_us: micros("_backup_age"),
        is_failing: is_set("_backup_failing"),
    });
    let config = &agent_self["DebugConfig"];
    let is_automatic = config["AutoEncryptTLS"] == true;
    let measured = expiries(prometheus.as_deref().unwrap_or_default(), &api.node, is_automatic);
    // HTTPS may show the automatic certificate, which always expires soon.
    let has_https_file = [config, &config["TLS"]["HTTPS"]].iter().any(|it| names_certificate(it));
    let serves_automatic = is_automatic && !has_https_file;
    let is_leaf_measured = measured.iter().any(|it| it.file != CertificateExpiry::CA_ROOT);
    if is_leaf_measured || serves_automatic {
        facts.certificates.clear();
    }
    facts.certificates.extend(measured);
    let has_certificate = [config, &config["TLS"]["InternalRPC"]].iter().any(|it| names_certificate(it));
    if has_certificate && facts.certificates.is_empty() {
        let fix = "give the address of the HTTPS API, with `https://`";
        api.run.gaps.borrow_mut().add("certificates", "no expiry is reported by", &api.node, fix);
    }
    if is_here {
        facts.dns = dns::examine(contact, &metrics, prometheus.as_deref().unwrap_or_default()).await;
    }
    if is_server {
        facts.sync_ms = metrics::sample(&metrics).sync_ms;
        let host = api.get("/v1/agent/host").json::<Value>().await;
        facts.disk = api.or_gap("disks", "operator:read", host).and_then(|host| {
            let disk = &host["Disk"];
            let path = disk["path"].as_str()?.to_owned();
            Some(Disk { path, used_percent: disk["usedPercent"].as_f64()?, free_bytes: disk["free"].as_u64()? })
        });
    }
    metrics
}

fn names_certificate(settings: &Value) -> bool {
    settings["CertFile"].as_str().is_some_and(|file| !file.is_empty())
}

/// The certificates in an agent's metrics. That of `auto_encrypt` counts once it is overdue or has expired.
fn expiries(prometheus: &str, node: &str, is_automatic: bool) -> Vec<CertificateExpiry> {
    // Consul: a gauge that was never set is 0.
    let seconds = |name| gauge(prometheus, name).filter(|seconds| *seconds != 0.0);
    let first = seconds("_agent_tls_cert_expiry");
    let is_overdue = is_automatic && seconds("_tls_auto_encrypt_renewal").or(first).is_some_and(|left| left < 0.0);
    let all = [
        (format!("certificate of {node}"), if is_automatic { seconds("_tls_files_expiry") } else { first }),
        (CertificateExpiry::AUTOMATIC.to_owned(), first.filter(|_| is_overdue)),
        (CertificateExpiry::CA_ROOT.to_owned(), seconds("_mesh_active_root_ca_expiry")),
    ];
    let after = |seconds: f64| WallTime::from_micros(clock::now().micros().saturating_add((seconds * 1e6) as i64));
    all.into_iter().filter_map(|(file, left)| Some(CertificateExpiry { file, until: after(left?) })).collect()
}

/// The value of the first series of Prometheus' text format whose name ends so.
pub(super) fn gauge(text: &str, name: &str) -> Option<f64> {
    let mut lines = text.lines().filter(|line| !line.starts_with('#'));
    let line = lines.find(|line| line.split(['{', ' ']).next().is_some_and(|series| series.ends_with(name)))?;
    line.rsplit(' ').next()?.parse().ok().filter(|value: &f64| value.is_finite())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[track_caller]
    fn check(config: Value, expected: (bool, bool, bool)) {
        let mut facts = AgentFacts::default();
        read_self(&json!({"Config": {"Datacenter": "dc1"}, "DebugConfig": config}), &mut facts);
        let protection = facts.protection.expect("the settings are known");
        assert_eq!((protection.access_control, protection.tls, facts.has_open_script_checks), expected);
    }

    #[test]
    fn an_automatic_certificate_counts_only_when_it_is_overdue() {
        let names = |renewal: i32| {
            let text = format!("consul_agent_tls_cert_expiry 900\nquorate_tls_auto_encrypt_renewal {renewal}\n");
            expiries(&text, "a", true).into_iter().map(|it| it.file).collect::<String>()
        };
        assert_eq!([names(5), names(-5)], ["", CertificateExpiry::AUTOMATIC]);
    }

    #[test]
    fn settings_are_read_where_old_and_new_versions_have_them() {
        check(json!({"ACLsEnabled": true, "ACLDefaultPolicy": "deny", "VerifyOutgoing": true}), (true, true, false));
        let acls = json!({"ACLDefaultPolicy": "deny"});
        let tls = json!({"InternalRPC": {"VerifyOutgoing": true}});
        check(json!({"ACLsEnabled": true, "ACLResolverSettings": acls, "TLS": tls}), (true, true, false));
        check(json!({"ACLsEnabled": true, "ACLDefaultPolicy": "allow"}), (false, false, false));
    }

    #[test]
    fn script_checks_are_open_only_to_the_network() {
        let config = |address, from| json!({"EnableRemoteScriptChecks": true, "HTTPAddrs": [address], "AllowWriteHTTPFrom": from});
        check(config("tcp://0.0.0.0:8500", json!([])), (false, false, true));
        check(config("tcp://127.0.0.1:8500", json!([])), (false, false, false));
        check(config("tcp://0.0.0.0:8500", json!(["127.0.0.0/8"])), (false, false, false));
    }

    #[test]
    fn gauges_are_found_with_and_without_labels() {
        let text = "# TYPE process_open_fds gauge\nprocess_open_fds 26\nconsul_agent_tls_cert_expiry{node=\"a b\"} 1.5e+06\nx NaN\n";
        assert_eq!(
            [gauge(text, "process_open_fds"), gauge(text, "_cert_expiry"), gauge(text, "x")],
            [Some(26.0), Some(1.5e6), None]
        );
    }
}

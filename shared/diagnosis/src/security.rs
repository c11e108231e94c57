//! Rules about keys, certificates, tokens and what is open to the network.

use std::collections::BTreeSet;
use std::net::IpAddr;

use shared_api::conditions::Kind;
use shared_api::login::BindingRule;
use shared_cluster::change_request::quoted;
use shared_cluster::dependents::can_bind;
use shared_events::{CertificateExpiry, Protection};
use shared_i18n::t;
use shared_text::format;

use super::Severity::{Advice, Critical, Warning};
use super::losses::Loss;
use super::{AgentFacts, ExpiringToken, Facts, Finding, joined, names};

pub(super) const DAY_US: u64 = 24 * 3_600 * 1_000_000;
pub(super) const CERTIFICATE_NOTICE_US: u64 = 30 * DAY_US;
pub(super) const TOKEN_NOTICE_US: u64 = 7 * DAY_US;

pub(super) fn keyring(facts: &Facts<'_>) -> Vec<Finding> {
    let Some(keyring) = facts.survey.keyring.as_ref().filter(|keyring| keyring.installed.len() > 1) else {
        return Vec::new();
    };
    let program = facts.program();
    let keys = keyring.installed.len();
    let members = keyring.members;
    let (state, step) = match keyring.installed.iter().min().filter(|count| **count < members) {
        Some(count) => (t!("one of them on only {count} of {members} members", count, members), "-install NEW"),
        None if keyring.primary.len() > 1 => (t!("the members encrypt with different ones").to_owned(), "-use NEW"),
        None => (t!("each of them still lets an agent in").to_owned(), "-use NEW"),
    };
    let evidence = t!("{keys} gossip keys are installed, {state}", keys, state);
    let fix = Loss::GossipKey.after(t!(
        "`{program} keyring -list` shows them; go on with `{program} keyring {step}`, and end with `{program} keyring -remove OLD`",
        program,
        step
    ));
    vec![Finding::new(Warning, "gossip", evidence, fix)]
}

pub(super) fn certificates(facts: &Facts<'_>) -> Vec<Finding> {
    let all = facts.survey.agents.iter().flat_map(|agent| agent.certificates.iter().map(move |it| (agent, it)));
    // The CA root is handled apart from the agents' own certificates, since every server reports the same root.
    let (roots, own): (Vec<_>, Vec<_>) = all.partition(|(_, it)| it.file == CertificateExpiry::CA_ROOT);
    let kinds = [Kind::CertificateInvalid, Kind::CertificateExpiring];
    let own = own.iter().filter(|(agent, _)| !facts.reports(&agent.node, &kinds));
    own.chain(roots.first()).filter_map(|(agent, expiry)| certificate(facts, agent, expiry)).collect()
}

fn certificate(
    facts: &Facts<'_>,
    AgentFacts { node, config, .. }: &AgentFacts,
    CertificateExpiry { file, until }: &CertificateExpiry,
) -> Option<Finding> {
    let program = facts.program();
    let refused = t!("it has expired: others refuse this agent");
    let (subject, expired, fix) = match file.as_str() {
        CertificateExpiry::AUTOMATIC => {
            let fix = t!(
                "its renewal fails: check the servers, and set `acl.tokens.agent` of {node} to a token with node:write, then `{program} reload`",
                node,
                program
            );
            (format!("{file} of {node}"), refused, fix)
        }
        CertificateExpiry::CA_ROOT => (
            file.clone(),
            t!("it has expired: no certificate is signed or renewed"),
            t!("rotate it with `{program} connect ca set-config`", program),
        ),
        _ => {
            // Metrics and handshakes name no file.
            let path = config.tls.certificate_file.as_ref().filter(|_| !file.contains('/')).unwrap_or(file);
            (file.clone(), refused, t!("replace {path} on {node}, then `{program} reload`", path, node, program))
        }
    };
    let finding = match until.micros_since(facts.now) {
        0 => Finding::new(Critical, &subject, format!("{expired} ({until})"), fix).since(Some(*until)),
        left if left < CERTIFICATE_NOTICE_US => {
            Finding::new(Warning, &subject, t!("it expires in {left}", left = format::age_whole(left)), fix)
        }
        _ => return None,
    };
    Some(finding.listed("TLS"))
}

/// Finds tokens that expire soon. This is only advice, since a token with a time limit is often meant to expire.
pub(super) fn tokens(facts: &Facts<'_>) -> Vec<Finding> {
    let program = facts.program();
    let finding = |token: &ExpiringToken| {
        let left = Some(token.until.micros_since(facts.now)).filter(|left| *left < TOKEN_NOTICE_US)?;
        let subject = if token.description.is_empty() { &token.accessor } else { &token.description };
        let evidence =
            t!("the token {accessor} expires in {left}", accessor = token.accessor, left = format::age_whole(left));
        let fix = t!(
            "if it is still needed, hand out a new one with the policies of `{program} acl token read -id {accessor}`",
            program,
            accessor = quoted(&token.accessor)
        );
        Some(Finding::new(Advice, subject, evidence, fix))
    };
    facts.survey.tokens.iter().filter_map(finding).collect()
}

/// Finds binding rules whose role or policy does not exist: a login is then refused, or gets too few permissions.
/// Identities need not exist.
pub(super) fn binding_rules(facts: &Facts<'_>) -> Vec<Finding> {
    let logins = &facts.survey.logins;
    let program = facts.program();
    let finding = |rule: &BindingRule| {
        let existing = match &*rule.bind_type {
            "role" => &logins.roles,
            "policy" => &logins.policies,
            _ => return None,
        };
        if existing.iter().any(|name| can_bind(&rule.bind_name, name)) {
            return None;
        }
        let evidence = t!("a binding rule grants {target}, which does not exist", target = rule.target());
        let fix = Loss::BindingRule.after(t!(
            "create it with `{program} acl {kind} create`, or `{program} acl binding-rule delete -id {id}`",
            program,
            kind = rule.bind_type,
            id = quoted(&rule.id)
        ));
        Some(Finding::new(Warning, &rule.auth_method, evidence, fix))
    };
    logins.rules.iter().filter_map(finding).collect()
}

fn address(agent: &AgentFacts) -> Option<IpAddr> {
    agent.address.parse().ok()
}

/// Whether the agent has an address that is routed on the internet.
fn is_public(agent: &AgentFacts) -> bool {
    match address(agent) {
        // 100.64.0.0/10 is for carriers and VPNs.
        Some(IpAddr::V4(ip)) => {
            !(ip.is_private() || ip.is_loopback() || ip.is_link_local() || ip.to_bits() >> 22 == 0x6440_0000 >> 22)
        }
        Some(IpAddr::V6(ip)) => !(ip.is_unique_local() || ip.is_loopback() || ip.is_unicast_link_local()),
        None => false,
    }
}

pub(super) fn script_checks(facts: &Facts<'_>) -> Vec<Finding> {
    let agents = || facts.survey.agents.iter();
    let registers = |granted: &BTreeSet<String>| granted.contains("service:write") || granted.contains("node:write");
    let may_anybody_register = agents().flat_map(|agent| &agent.tokenless).any(|it| registers(&it.of_anonymous));
    let severity = |agent: &AgentFacts| {
        let has_hole = may_anybody_register || agent.tokenless.as_ref().is_some_and(|it| registers(&it.of_default));
        let is_unguarded = agent.config.http.is_exposed && agent.protection.is_some_and(|it| !it.access_control);
        let in_private_network = if has_hole { Warning } else { Advice };
        let severity = if agent.config.http.is_exposed && is_public(agent) { Critical } else { in_private_network };
        (agent.config.has_remote_script_checks && (has_hole || is_unguarded)).then_some(severity)
    };
    let nodes = names(agents().filter(|agent| severity(agent).is_some()).map(|agent| agent.node.as_str()));
    let evidence = t!("whoever reaches the HTTP API can register a script check, and so run any command there");
    let fix = Loss::ScriptChecks.after(t!("replace `enable_script_checks` by `enable_local_script_checks`"));
    agents().filter_map(severity).min().map(|worst| Finding::new(worst, &nodes, evidence, fix)).into_iter().collect()
}

pub(super) fn tokenless_access(facts: &Facts<'_>) -> Vec<Finding> {
    let known = || facts.survey.agents.iter().filter_map(|agent| Some((agent, agent.tokenless.as_ref()?)));
    let fix = t!("give those applications tokens of their own, and leave this one only node:read and service:read");
    let mut found = Vec::new();
    if let Some((_, tokenless)) = known().find(|(_, it)| !it.of_anonymous.is_empty()) {
        let granted = names(tokenless.of_anonymous.iter().map(String::as_str));
        let evidence = t!("the anonymous token gives every caller {granted}", granted);
        let only_reads_keys = tokenless.of_anonymous.iter().all(|it| it == "key:read");
        found.push(Finding::new(if only_reads_keys { Advice } else { Warning }, "anonymous", evidence, fix));
    }
    for (agent, tokenless) in known() {
        let granted = names(tokenless.of_default.difference(&tokenless.of_anonymous).map(String::as_str));
        if tokenless.is_default_unknown {
            let evidence = t!("its default token does not exist: requests without a token fail with `ACL not found`");
            let fix = t!(
                "correct `acl.tokens.default` in its configuration, then `{program} reload`",
                program = facts.program()
            );
            found.push(Finding::new(Warning, &agent.node, evidence, fix).about(&agent.node));
        } else if !granted.is_empty() {
            // A default token for the programs of one host is a common set-up.
            let is_serious = agent.config.http.is_exposed || tokenless.of_default.contains("acl:write");
            let evidence = t!("its default token gives every caller {granted}", granted);
            let severity = if is_serious { Warning } else { Advice };
            found.push(Finding::new(severity, &agent.node, evidence, fix).about(&agent.node));
        }
    }
    found
}

pub(super) fn allows_plain_gossip(agent: &AgentFacts) -> bool {
    agent.protection.is_some_and(|it| it.gossip_key) && agent.config.allows_plain_gossip
}

pub(super) fn allows_unverified_rpc(agent: &AgentFacts) -> bool {
    let tls = &agent.config.tls;
    agent.is_server == Some(true) && (tls.verifies_outgoing || tls.is_automatic) && !tls.verifies_incoming_rpc
}

pub(super) fn unprotected(facts: &Facts<'_>) -> Vec<Finding> {
    // Nobody else reaches an agent on a loopback address.
    let exposed = || facts.survey.agents.iter().filter(|agent| !address(agent).is_some_and(|ip| ip.is_loopback()));
    let lacks = |has: fn(Protection) -> bool| exposed().any(|agent| agent.protection.is_some_and(|it| !has(it)));
    let parts = [
        (lacks(|it| it.access_control), t!("no ACLs"), "`acl { enabled = true, default_policy = \"deny\" }`"),
        (lacks(|it| it.gossip_key), t!("no gossip key"), "`encrypt`"),
        (lacks(|it| it.tls), t!("no TLS between agents"), "`verify_outgoing`, `verify_incoming`"),
        (
            exposed().any(allows_plain_gossip),
            t!("gossip also works without the key"),
            "`encrypt_verify_incoming`, `encrypt_verify_outgoing`",
        ),
        (exposed().any(allows_unverified_rpc), t!("servers take RPC without a certificate"), "`verify_incoming`"),
    ];
    let (open, settings): (Vec<&str>, Vec<&str>) = parts.iter().filter(|it| it.0).map(|it| (it.1, it.2)).unzip();
    if open.is_empty() {
        return Vec::new();
    }
    let public = exposed().find(|agent| is_public(agent) && agent.protection.is_some());
    let at = public.map(|agent| t!("{address} is a public address", address = agent.address));
    let fix = t!("set {settings} on all agents", settings = settings.join(", "));
    let severity = if public.is_some() { Warning } else { Advice };
    vec![Finding::new(severity, "network", joined([Some(open.join(", ")), at]), fix).listed("open")]
}

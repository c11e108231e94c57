//! Configurations that users have published, reduced to their keys. Each must load, with a warning for each setting
//! that is not supported.

use super::*;

fn host() -> Host {
    let mut interfaces = vec![
        Interface::for_tests("lo", "127.0.0.1/8"),
        Interface::for_tests("eth0", "10.1.1.5/24"),
        Interface::for_tests("eth1", "10.2.0.9/16"),
        Interface::for_tests("eth1", "fd00:1::5/64"),
    ];
    interfaces[1].default_route = Some(crate::DefaultRoute::Plain);
    Host { hostname: "box".to_owned(), interfaces }
}

fn read(text: &str) -> Result<Loaded, Errors> {
    load(&["-data-dir".to_owned(), "d".to_owned(), "-hcl".to_owned(), text.to_owned()], &host())
}

/// Loads a configuration text and asserts that it has one warning for each item of `expected`, in order, which contains
/// that item.
#[track_caller]
fn loads(text: &str, expected: &[&str]) -> Config {
    let loaded = read(text).unwrap_or_else(|errors| panic!("{text}\n{errors}"));
    let found: Vec<_> = loaded.notices.iter().filter(|notice| notice.is_warning).map(ToString::to_string).collect();
    let is_expected =
        found.len() == expected.len() && found.iter().zip(expected).all(|(found, part)| found.contains(part));
    assert!(is_expected, "{text}\n{found:#?}");
    loaded.config
}

#[track_caller]
fn refused(text: &str, expected: &str) {
    let errors = read(text).expect_err(text).to_string();
    assert!(errors.contains(expected), "{text}\n{errors}");
}

const BIND: &str = "bind_addr = \"10.2.0.9\"";

#[test]
fn dev_opens_the_grpc_port_or_leaves_it_closed_without_a_warning() {
    let check = |text: &str, expected: Option<u16>| {
        let loaded =
            crate::load(&["-dev", "-node=one", "-hcl", text].map(str::to_owned), &Host::default()).expect(text);
        assert_eq!(loaded.config.ports.grpc, expected, "{text}");
        assert!(loaded.notices.iter().all(|notice| !notice.is_warning), "{text}: {:?}", loaded.notices);
    };
    check("", Some(8502));
    check("ports { http = 8501 }", None);
    check("ports { http = 8501 grpc = 9 }", Some(9));
    check("ports { grpc = -1 }", None);
    check("server = false", None);
    check(r#"cert_file = "c" key_file = "k""#, None);
}

#[test]
fn a_grpc_port_is_served_or_closed_with_a_warning() {
    let check = |text: &str, warnings: &[&str], expected: &str| {
        let listen = loads(&format!("{BIND} server = true {text}"), warnings).listen;
        assert_eq!(format!("{:?} {:?}", listen.grpc, listen.grpc_tls), expected, "{text}");
    };
    let with_pair = |text: &str| format!("cert_file = \"c\" key_file = \"k\" {text}");
    check(&with_pair(""), &[], "[] []");
    check("ports { grpc = 0 }", &[], "[] []");
    check("ports { grpc = 8502 } addresses { grpc = \"10.1.1.5\" }", &[], "[10.1.1.5:8502] []");
    check("ports { grpc = 8502 } addresses { grpc = \"unix:///g\" }", &["Unix sockets"], "[] []");
    check("ports { grpc = 8502 grpc_tls = 8503 }", &["set cert_file"], "[127.0.0.1:8502] []");
    check(&with_pair("ports { grpc = 8502 }"), &["it has no TLS"], "[] []");
    check(&with_pair("ports { grpc = 8502 grpc_tls = -1 }"), &[], "[127.0.0.1:8502] []");
    check(&with_pair("ports { grpc_tls = 8502 }"), &[], "[] [127.0.0.1:8502]");
    let invalid = "ports { grpc_tls = 8502 } tls { grpc { tls_min_version = \"9\" } }";
    check(&with_pair(invalid), &["stays closed: TLSMinVersion"], "[] []");
    check("performance { grpc_keepalive_timeout = \"1ms\" }", &["minimum of 1s"], "[] []");
}

#[test]
fn service_mesh_settings_are_ignored_with_a_warning() {
    let config = loads(
        &format!("{BIND} connect {{ enabled = true }} ports {{ grpc = 8502 grpc_tls = 8503 }}"),
        &["has no effect on a client"; 2],
    );
    assert_eq!((config.ports.grpc, config.listen.grpc), (None, Vec::new()));
    loads(&format!("{BIND} connect {{ enabled = false }} ports {{ grpc = -1 }}"), &[]);
    loads(
        &format!(
            "{BIND} server = true config_entries {{ bootstrap {{ kind = \"proxy-defaults\" name = \"global\" }} }}"
        ),
        &["config_entries has no effect"],
    );
    loads(&format!("{BIND} addresses {{ https = \"0.0.0.0\" grpc = \"127.0.0.1\" grpc_tls = \"127.0.0.1\" }}"), &[]);
    let sidecar = "services { name = \"web\" port = 80 connect { sidecar_service {} } }";
    let config = loads(&format!("{BIND} {sidecar}"), &["service web: connect has no effect"]);
    assert_eq!(config.services[0].fields.port, 80);
}

#[test]
fn an_empty_provider_is_the_built_in_ca() {
    let config = loads(&format!("{BIND} server = true connect {{ enabled = true ca_provider = \"\" }}"), &[]);
    assert_eq!(config.authority.expect("a CA").provider, "consul");
}

#[test]
fn keys_of_consul_2_without_effect_are_accepted() {
    loads(&format!("{BIND} federation_state_anti_entropy_sync_interval = \"5s\" token_dirs = \"/run/secrets\""), &[]);
}

#[test]
fn newer_keys_have_the_effect_of_the_old_ones() {
    let ui = loads(&format!("{BIND} ui_config {{ enabled = true content_path = \"c\" }}"), &[]).ui;
    assert_eq!((ui.enabled, &*ui.content_path), (true, "/c/"));
    assert!(loads(&format!("{BIND} auto_reload_config = true"), &[]).auto_reload);
    loads(
        &format!(
            "{BIND} use_streaming_backend = true rpc {{ enable_streaming = true }} license_path = \"l\" \
             telemetry {{ disable_compat_1.9 = true }} raft_logstore {{ backend = \"wal\" }} \
             raft_prevote_disabled = true performance {{ enable_xds_load_balancing = false }}"
        ),
        &[],
    );
    loads(&format!("{BIND} tls {{ defaults {{ verify_incoming = false tls_min_version = \"TLSv1_2\" }} }}"), &[]);
    let tls = loads(&format!("{BIND} tls {{ defaults {{ verify_incoming = true }} }}"), &[]).tls;
    assert!(tls.rpc.verify_incoming && tls.https.verify_incoming);
    refused(&format!("{BIND} ui_config {{ enabled = true dir = \"/ui\" }}"), "Both the ui and ui-dir flags");
}

#[test]
fn missing_features_are_warned_of() {
    loads(&format!("{BIND} telemetry {{ circonus_api_token = \"t\" }}"), &["circonus_api_token has no effect"]);
}

#[test]
fn templates_are_expanded_in_every_address_key() {
    let ten = r#"{{ GetPrivateInterfaces | include \"network\" \"10.0.0.0/8\" | sort \"size\" | limit 1 | attr \"address\" }}"#;
    let config = loads(
        &format!(
            r#"bind_addr = "{ten}" client_addr = "127.0.0.1 {{{{ GetInterfaceIP `eth0` }}}}" serf_lan = "{ten}"
               addresses {{ dns = "{ten}" }} retry_join = ["{ten}:8301", "a b"] recursors = ["{ten}"]
               start_join = ["{{{{ GetInterfaceIPs `eth1` }}}}"] advertise_addr_wan = "{{{{ GetPrivateIP }}}}""#
        ),
        &[],
    );
    assert_eq!((config.bind_addr, config.advertise_addr_wan), ([10, 2, 0, 9].into(), [10, 1, 1, 5].into()));
    assert_eq!(config.listen.http[1].to_string(), "10.1.1.5:8500");
    assert_eq!(config.listen.dns[0].to_string(), "10.2.0.9:8600");
    assert_eq!(config.listen.serf_lan_bind.address.to_string(), "10.2.0.9:8301");
    assert_eq!(
        config.join_lan.retry.iter().map(ToString::to_string).collect::<Vec<_>>(),
        ["10.2.0.9:8301", "a b", "10.2.0.9", "fd00:1::5"]
    );
    assert_eq!(config.dns.recursors, ["10.2.0.9"]);
}

#[test]
fn a_template_without_a_single_result_is_reported() {
    let none = "{{ GetInterfaceIP `docker0` }}";
    loads(&format!("{BIND} client_addr = \"127.0.0.1 {none}\""), &[]);
    let config = loads(&format!("{BIND} advertise_addr = \"{none}\""), &["finds no address on this host"]);
    assert_eq!(config.advertise_addr, config.bind_addr);
    let config = loads(&format!("{BIND} retry_join = [\"{none}\"]"), &["GetInterfaceIP `docker0`"]);
    assert!(config.join_lan.retry.is_empty());
    refused(&format!("bind_addr = \"{none}\""), "(flags-0.hcl:1): the template finds no address on this host");
    refused("bind_addr = \"{{ GetPrivateIPs }}\"", "found 10.2.0.9, 10.1.1.5, fd00:1::5");
    refused("bind_addr = \"{{ nope }}\"", "error parsing \"{{ nope }}\": function \"nope\" not defined");
    refused(&format!("{BIND} serf_lan = \"{{{{ GetPrivateIPs }}}}\""), "multiple addresses found: 10.2.0.9 10.1.1.5");
    refused("server = true", "found 10.1.1.5 (eth0), 10.2.0.9 (eth1)");
}

#[test]
fn a_block_counts_as_a_list_with_one_entry() {
    let checks = loads(&format!("{BIND} checks {{ name = \"a\" ttl = \"10s\" }}"), &[]).node_checks;
    assert_eq!(checks.len(), 1);
    let services =
        loads(&format!("{BIND} services {{ name = \"a\" checks {{ ttl = \"9s\" }} checks {{ ttl = \"8s\" }} }}"), &[])
            .services;
    assert_eq!((services.len(), services[0].checks.len()), (1, 2));
    let one = loads(&format!("{BIND} services {{ name = \"a\" checks {{ ttl = \"9s\" }} }}"), &[]).services;
    assert_eq!(one[0].checks.len(), 1);
}

#[test]
fn http_is_served_on_unix_sockets_and_addresses() {
    let check = |http: &str, addresses: usize, sockets: &[&str]| {
        let listen = loads(&format!("{BIND} addresses {{ http = {http:?} }}"), &[]).listen;
        assert_eq!(listen.http.len(), addresses, "{http}");
        assert_eq!(listen.http_sockets, sockets.iter().map(std::path::PathBuf::from).collect::<Vec<_>>());
    };
    check("127.0.0.1 unix:///run/c.sock", 1, &["/run/c.sock"]);
    check("unix:///run/a.sock unix:///run/b.sock", 0, &["/run/a.sock", "/run/b.sock"]);
    check("", 1, &[]);
    let off = format!("{BIND} ports {{ http = -1 }} addresses {{ http = \"unix:///run/c.sock\" }}");
    assert!(loads(&off, &[]).listen.http_sockets.is_empty());
    refused(&format!("{BIND} addresses {{ http = \"/run/c.sock\" }}"), "invalid ip address: /run/c.sock");
    refused(&format!("{BIND} addresses {{ dns = \"unix:///run/c\" }}"), "DNS address cannot be a unix socket");
}

#[test]
fn networks_of_members_are_checked() {
    let config = loads(&format!("{BIND} serf_lan_allowed_cidrs = [\"10.0.0.0/8\", \"fd00::/8\"]"), &[]);
    assert_eq!((config.join_lan.allowed.len(), config.join_wan.allowed.len()), (2, 0));
    let expected = "serf_wan_allowed_cidrs: 2 errors occurred:\n\t* invalid cidr: x\n\t* invalid cidr: 10.1.0.1";
    refused(&format!("{BIND} serf_wan_allowed_cidrs = [\"x\", \"10.0.0.0/8\", \"10.1.0.1\"]"), expected);
}

#[test]
fn negative_durations_and_limits_count_as_zero() {
    let config = loads(
        &format!(
            "{BIND} protocol = -1 ae_interval = \"-1s\" retry_interval = \"-1s\" performance {{ leave_drain_time = \"-1s\" }} \
             limits {{ http_max_conns_per_client = -1 rpc_max_conns_per_client = -1 rpc_handshake_timeout = \"-1s\" }} \
             dns_config {{ node_ttl = \"-1s\" service_ttl {{ web = \"-1s\" }} }}"
        ),
        &[],
    );
    assert_eq!((config.join_lan.retry_interval, config.dns.node_ttl), (Duration::ZERO, Duration::ZERO));
    assert_eq!(config.dns.service_ttl["web"], Duration::ZERO);
    assert_eq!(config.limits.rpc_handshake_timeout, Duration::from_secs(5));
    assert_eq!((config.limits.http_max_conns_per_client, config.limits.rpc_max_conns_per_client), (0, 0));
    refused(&format!("{BIND} check {{ name = \"a\" tcp = \"b:1\" interval = \"-1s\" }}"), "Interval must be > 0");
}

#[test]
fn checks_of_a_service_have_its_token_unless_they_have_their_own() {
    let checks = "checks { ttl = \"9s\" } checks { ttl = \"9s\" token = \"own\" }";
    let config = loads(&format!("{BIND} service {{ name = \"web\" token = \"t\" {checks} }}"), &[]);
    let service = &config.services[0];
    let tokens: Vec<_> = service.checks.iter().map(|check| check.token.as_str()).collect();
    assert_eq!((service.token.as_str(), &tokens[..]), ("t", &["t", "own"][..]));
    let config = loads(&format!("{BIND} check {{ name = \"a\" ttl = \"9s\" token = \"t\" }}"), &[]);
    assert_eq!(config.node_checks[0].token.as_str(), "t");
}

#[test]
fn tokens_have_the_names_of_later_releases_too() {
    let tokens = "master = \"old\" initial_management = \"m\" agent_recovery = \"r\"";
    let acl = loads(&format!("{BIND} acl {{ enabled = true tokens {{ {tokens} }} }}"), &[]).acl;
    assert_eq!((&*acl.tokens.master, &*acl.tokens.agent_master), ("m", "r"));
}

#[test]
fn access_control_has_old_names_and_the_new_ones_count_before_them() {
    let old = "acl_master_token = \"m\" acl_token = \"d\" acl_ttl = \"15s\" acl_default_policy = \"deny\"";
    let acl = loads(&format!("{BIND} acl_datacenter = \"dc1\" {old}"), &[]).acl;
    assert_eq!((acl.enabled, &*acl.default_policy, acl.token_ttl.as_secs()), (true, "deny", 15));
    assert_eq!((&*acl.tokens.master, acl.tokens.for_agent()), ("m", "d"));
    let new = "acl { enabled = false token_ttl = \"5s\" down_policy = \"maybe\" tokens { default = \"n\" } }";
    let acl = loads(&format!("{BIND} {old} {new}"), &[]).acl;
    assert_eq!((acl.enabled, acl.token_ttl.as_secs(), &*acl.tokens.default), (false, 5, "n"));
    assert_eq!(acl.policies().expect_err("no such policy").to_string(), "Unsupported down ACL policy: maybe");
    assert!(!format!("{acl:?}").contains("\"n\""), "{acl:?}");
}

#[test]
fn invalid_metric_filter_rules_are_warned_of() {
    loads(
        &format!("{BIND} telemetry {{ prefix_filter = [\"+a\", \"-b\", \"c\", \"\"] }}"),
        &["Filter rule must begin with either '+' or '-': \"c\"", "Cannot have empty filter rule in prefix_filter"],
    );
}

#[test]
fn blocks_of_internal_keys_refuse_unknown_keys() {
    loads(
        &format!("{BIND} consul {{ server {{ health_interval = \"2s\" }} }} cache {{ entry_fetch_rate = 0.5 }}"),
        &[],
    );
    refused(&format!("{BIND} consul {{ server = true }}"), "'consul.server' expected a map, got 'bool'");
    refused(&format!("{BIND} consul {{ datacenter = \"a\" }}"), "invalid config key consul.datacenter");
    refused(&format!("{BIND} cache {{ size = 1 }}"), "invalid config key cache.size");
}

#[test]
fn values_have_the_meaning_of_todays_consul() {
    let config = |text: &str| loads(&format!("{BIND} {text}"), &[]);
    let names = loads(&format!(r#"{BIND} auto_encrypt {{ ip_san = ["", "::2"] dns_san = [""] }}"#), &["is left out"])
        .tls
        .auto_encrypt;
    assert_eq!((names.ip_san.len(), names.dns_san.len()), (1, 0));
    assert!(!config(r#"advertise_addr_ipv6 = "fd00::1""#).tagged_addresses.contains_key("wan_ipv6"));
    assert_eq!(config(r#"ui_content_path = "/dev1/v2""#).ui.content_path, "/dev1/v2/");
    refused(&format!(r#"{BIND} ui_content_path = "/v1/ui""#), "cannot have 'v[0-9]'");
    for (text, expected) in [("verify_incoming = true", false), ("tls { defaults { verify_incoming = true } }", true)] {
        let tls =
            config(&format!(r#"server = true cert_file = "c" key_file = "k" ports {{ grpc_tls = 1 }} {text}"#)).tls;
        assert_eq!(tls.grpc.expect("served").verify_incoming, expected, "{text}");
    }
    for (text, warning) in [(r#"client_addr = """#, "client_addr is empty"), (r#"datacenter = "a_b""#, "no DNS label")]
    {
        assert!(messages(&read(&format!("{BIND} {text}")).expect(text)).concat().contains(warning), "{text}");
    }
}

#[test]
fn values_that_consul_starts_with_are_warned_of() {
    let warned = |text: &str, expected: &[&str]| loads(&format!("{BIND} {text}"), expected);
    let dns = warned("dns_config { udp_answer_limit = 2.5 }", &["udp_answer_limit (flags-0.hcl:1): the fraction"]).dns;
    assert_eq!(dns.udp_answer_limit, 2);
    assert_eq!(warned("dns_config { soa { expire = 8589934592 } }", &["too large"]).dns.soa.expire, u32::MAX);
    assert_eq!(warned("log_rotate_bytes = -1", &["it is negative"]).log.rotate_bytes, 0);
    warned("limits { kv_max_value_size = 1e30 }", &["the limit is"]);
    warned(r#"ae_interval = "x""#, &[]);
    warned(r#"auto_config { enabled = false intro_token = "x" }"#, &["auto_config (flags-0.hcl:1): has no effect"]);
    let entries = r#"retry_join = ["provider=moon", "provider=file path=a mode=b", "10.0.0.1"]"#;
    assert_eq!(warned(entries, &["is left out: unknown provider", "is ignored"]).join_lan.retry.len(), 2);
    refused(&format!("{BIND} server = true bootstrap_expect = 1 {entries}"), "retry_join cannot be");
    warned(r#"watches = [{ type = "nodes" args = [] }]"#, &["watches (flags-0.hcl:1): the watch does not run"]);
}

#[test]
fn a_service_is_registered_without_its_unusable_values() {
    let service = |keys: &str, expected: &[&str]| {
        loads(&format!(r#"{BIND} service {{ name = "a" {keys} }}"#), expected).services.remove(0)
    };
    let wide = service(r#"port = -1 tagged_addresses { wan { address = "b" port = 70000 } }"#, &[]).fields;
    let ports = [wide.port, wide.tagged_addresses["wan"].1];
    assert_eq!(ports.map(|port| wide.wide_ports.widen(port)), [-1, 70_000]);
    service(r#"ports = [{ name = "b" port = 70000 default = true }]"#, &["without ports"]);
    let other = service(r#"check { ttl = "5s" status = "ok" }"#, &[r#"status "ok" is not passing"#]);
    assert_eq!(other.checks[0].fields().status_text(), "ok");
    service(r#"kind = "mesh-gateway" meta { consul-wan-federation = "1" }"#, &["kind has no effect"]);
}

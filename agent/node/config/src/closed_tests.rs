//! Checks that a slip in the configuration opens nothing: ACLs that are not enabled, port 0, and public addresses.

use super::table::KEYS;
use super::*;

const PUBLIC: [&str; 2] = ["203.0.113.5/24", "2001:db8::5/64"];
const KEY: &str = r#"encrypt = "AAAAAAAAAAAAAAAAAAAAAA==""#;

fn read(text: &str, more_addresses: &[&str]) -> Result<Config, String> {
    let own = [("lo", "127.0.0.1/8"), ("lo", "::1/128"), ("eth0", "10.1.1.5/24"), ("eth0", "fe80::5/64")];
    let all = own.into_iter().chain(more_addresses.iter().map(|addr| ("eth1", *addr)));
    let interfaces = all.map(|(name, addr)| Interface::for_tests(name, addr)).collect();
    let arguments = ["-server", "-data-dir=d", "-hcl", text].map(str::to_owned);
    let loaded = load(&arguments, &Host { hostname: "box".to_owned(), interfaces });
    loaded.map(|loaded| loaded.config).map_err(|errors| errors.to_string())
}

/// Returns the JSON document that sets one key.
fn document(path: &str, value: &str) -> String {
    path.rsplit('.').fold(value.to_owned(), |inner, name| format!("{{{name:?}: {inner}}}"))
}

fn with_file(path: &str, value: &str, hcl: &str) -> Result<Config, String> {
    let arguments = ["-dev", "-node=one", "-hcl", &document(path, value), "-hcl", hcl].map(str::to_owned);
    load(&arguments, &Host::default()).map(|loaded| loaded.config).map_err(|errors| errors.to_string())
}

#[test]
fn a_setting_that_relies_on_acls_needs_a_word_on_whether_they_are_enabled() {
    let cases: [(&str, &str, &str); 4] = [
        (r#""deny""#, r#""allow""#, "acl.default_policy acl_default_policy acl.down_policy acl_down_policy"),
        (r#""Deny""#, r#""""#, "acl.default_policy acl_default_policy"),
        (
            "true",
            "false",
            "acl.enable_key_list_policy acl_enable_key_list_policy acl.enable_token_replication enable_acl_replication",
        ),
        (
            r#""s3cret""#,
            r#""""#,
            "acl.tokens.initial_management acl.tokens.master acl_master_token acl.tokens.agent_recovery \
             acl.tokens.agent_master acl_agent_master_token acl_replication_token",
        ),
    ];
    for (value, harmless, keys) in cases {
        for key in keys.split_whitespace() {
            let error = with_file(key, value, "").expect_err(key);
            let review = review_settings(&serde_json::from_str(&document(key, value)).expect("JSON"));
            for text in [error, review.refused.concat()] {
                assert!(text.contains(&format!("{key} is set")), "{text}");
                assert!(text.contains("add acl { enabled = true }") && !text.contains("s3cret"), "{text}");
            }
            let state = |value, hcl| with_file(key, value, hcl).map(|it| (it.acl.enabled, it.acl.is_declined));
            assert_eq!(state(value, "acl { enabled = true }"), Ok((true, false)), "{key}");
            assert_eq!(state(value, r#"acl_datacenter = "dc1""#), Ok((true, false)), "{key}");
            assert_eq!(state(value, "acl { enabled = false }"), Ok((false, true)), "{key}");
            assert_eq!(state(harmless, ""), Ok((false, false)), "{key}");
        }
    }
}

#[test]
fn an_agent_without_acls_may_have_tokens_for_its_requests() {
    let text = r#"acl_token = "a" acl_agent_token = "b" acl_down_policy = "extend-cache" acl_default_policy = "deny"
        acl { default_policy = "allow" token_ttl = "1s" enable_token_persistence = true
              tokens { agent = "c" default = "d" dns = "e" config_file_service_registration = "f" } }"#;
    assert_eq!(read(text, &[]).map(|config| config.acl.enabled), Ok(false));
}

#[test]
fn port_0_means_the_same_as_minus_1() {
    let certificate = r#"cert_file = "c" key_file = "k""#;
    let mut refused = Vec::new();
    for key in KEYS.iter().filter(|key| key.path.starts_with("ports.")) {
        let [zero, negative] = ["0", "-1"].map(|port| with_file(key.path, port, certificate));
        match zero {
            Ok(config) => assert_eq!(Ok(config), negative, "{}", key.path),
            Err(error) => {
                assert!(error.contains("cannot be disabled: give a port above 0") && negative.is_err(), "{error}");
                refused.push(key.path);
            }
        }
    }
    assert_eq!(refused, ["ports.serf_lan", "ports.server"]);
    let flags = "-dev -node=one -http-port=0 -https-port=0 -dns-port=0 -grpc-port=0 -serf-wan-port=0";
    let flags: Vec<_> = flags.split(' ').map(str::to_owned).collect();
    let listen = load(&flags, &Host::default()).expect("valid").config.listen;
    assert_eq!([listen.http, listen.https, listen.dns, listen.grpc].concat(), []);
    assert_eq!(listen.serf_wan_bind, None);
}

#[test]
fn the_ports_between_agents_avoid_public_addresses_unless_the_operator_names_one() {
    const PRIVATE: &str = "10.1.1.5 127.0.0.1 ::1";
    const ANY: &str = "0.0.0.0";
    let shown = |bind: &Bind| {
        let all = std::iter::once(bind.address.ip()).chain(bind.others.iter().copied());
        all.map(|addr| addr.to_string()).collect::<Vec<_>>().join(" ")
    };
    let check = |text: &str, server_lan_wan: [&str; 3]| {
        for public in [&PUBLIC[..], &PUBLIC[..1], &PUBLIC[1..], &[]] {
            let listen = read(text, public).expect(text).listen;
            let wan = listen.serf_wan_bind.as_ref().map(shown).unwrap_or_default();
            assert_eq!([shown(&listen.rpc_bind), shown(&listen.serf_lan_bind), wan], server_lan_wan, "{text}");
        }
    };
    check("", [PRIVATE; 3]);
    check(r#"advertise_addr = "{{ GetInterfaceIP `gone` }}""#, [PRIVATE; 3]);
    check(r#"advertise_addr_wan = "10.1.1.5""#, [PRIVATE; 3]);
    check(&format!("{KEY} encrypt_verify_incoming = false"), [PRIVATE; 3]);
    check(KEY, [PRIVATE, ANY, ANY]);
    check(r#"advertise_addr_wan = "203.0.113.5""#, [ANY, PRIVATE, ANY]);
    check(r#"advertise_addr_wan = "203.0.113.5" ports { serf_wan = -1 }"#, [PRIVATE, PRIVATE, ""]);
    check(r#"serf_lan = "0.0.0.0""#, [PRIVATE, ANY, PRIVATE]);
    check(r#"bind_addr = "0.0.0.0""#, [ANY; 3]);
    check(r#"advertise_addr = "10.1.1.5""#, [ANY; 3]);
    check(r#"bind_addr = "10.1.1.5""#, ["10.1.1.5"; 3]);
    let dual_stack = read("", &["fd00::5/64", PUBLIC[1]]).expect("valid").listen;
    assert_eq!(shown(&dual_stack.serf_lan_bind), format!("{PRIVATE} fd00::5"));
}

#[test]
fn allowed_hosts_are_plain_host_names() {
    let hosts = |name: &str| read(&format!("http_config {{ allowed_hosts = [{name:?}] }}"), &[]);
    assert_eq!(hosts("Consul.Example.").expect("a name").http.allowed_hosts, ["consul.example"]);
    for name in ["", "*", "*.example", "a..b", "a:8500", "http://a", "a b"] {
        assert!(hosts(name).expect_err(name).contains("Give a host name"), "{name}");
    }
}

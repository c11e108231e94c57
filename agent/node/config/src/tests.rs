//! Loads whole configurations from flags and files and checks the result or the error text.
//! Consul's texts and defaults are those of 1.8.7.

use super::*;

fn host() -> Host {
    let interfaces = vec![Interface::for_tests("lo", "127.0.0.1/8"), Interface::for_tests("eth0", "10.9.9.9/24")];
    Host { hostname: "box".to_owned(), interfaces }
}

/// Loads arguments separated by spaces. `~` stands for a space inside an argument.
fn loaded(line: &str) -> Result<Loaded, Errors> {
    let words: Vec<String> = line.split_whitespace().map(|word| word.replace('~', " ")).collect();
    load(&words, &host())
}

#[track_caller]
fn good(line: &str) -> Loaded {
    loaded(line).unwrap_or_else(|errors| panic!("{line}: {errors}"))
}

/// Checks the error text without the lines below Consul's part.
#[track_caller]
fn refused(line: &str, expected: &str) {
    let text = loaded(line).expect_err(line).to_string();
    let (first, _) = text.split_once("\n    ").unwrap_or((&text, ""));
    assert_eq!(first.trim_end(), expected, "{line}");
}

#[track_caller]
fn value<T: PartialEq + std::fmt::Debug>(line: &str, of: fn(&Config) -> T, expected: T) {
    assert_eq!(of(&good(line).config), expected, "{line}");
}

#[test]
fn a_backup_block_that_would_keep_nothing_is_refused() {
    refused("-dev -hcl backup{retain=3}", "==> 'backup' requires 'backup.directory'");
    refused(r#"-dev -hcl backup{directory="b",retain=0}"#, "==> backup.retain must be at least 1");
    refused(r#"-dev -hcl backup{directory="b",interval="-1h"}"#, "==> backup.interval must be at least 1s");
    refused(r#"-dev -hcl backup{directory="b",command_timeout="0s"}"#, "==> backup.command_timeout must be positive");
    refused(
        r#"-data-dir d -hcl backup{directory="b"}"#,
        "==> 'backup' requires 'server = true'; elsewhere, run console backup",
    );
}

#[test]
fn invalid_values_are_refused_with_the_text_of_consul() {
    refused("-server", "==> data_dir cannot be empty");
    refused("-data-dir d -bootstrap", "==> 'bootstrap = true' requires 'server = true'");
    refused(
        "-data-dir d -server -bootstrap -bootstrap-expect 3",
        "==> 'bootstrap_expect > 0' and 'bootstrap = true' are mutually exclusive",
    );
    refused(
        "-data-dir d -server -bootstrap-expect -1",
        "==> bootstrap_expect cannot be -1. Must be greater than or equal to zero",
    );
    refused("-data-dir d -bootstrap-expect 3", "==> 'bootstrap_expect > 0' requires 'server = true'");
    refused("-data-dir d -bootstrap-snapshot f", "==> 'bootstrap_snapshot' requires 'server = true'");
    refused("-dev -bootstrap-snapshot f", "==> 'bootstrap_snapshot' not allowed in dev mode");
    refused("-dev -bootstrap-expect 3", "==> 'bootstrap_expect > 0' not allowed in dev mode");
    refused(
        "-dev -log-level foo",
        "==> Invalid log level: foo. Valid log levels are: [TRACE DEBUG INFO WARN ERR ERROR]",
    );
    refused(
        "-dev -node-id xx",
        "==> failed to setup node ID: specified NodeID is invalid: uuid string is wrong length",
    );
    refused(
        "-dev -retry-interval 5",
        "==> 1 error occurred:\n\t* retry_interval: invalid duration: \"5\": time: missing unit in duration \"5\"",
    );
    refused("-dev -datacenter A~B", "==> datacenter cannot be \"a b\". Please use only [a-z0-9-_]");
    refused(
        "-dev -hcl performance{raft_multiplier=11}",
        "==> performance.raft_multiplier cannot be 11. Must be between 1 and 10",
    );
    refused(
        "-dev -hcl dns_config{a_record_limit=-1}",
        "==> dns_config.a_record_limit cannot be -1. Must be greater than or equal to zero",
    );
    refused(
        "-dev -check_output_max_size 0",
        "==> check_output_max_size must be positive, to discard check output use the discard_check_output flag",
    );
    refused(
        "-dev -node-meta consul-x:y",
        "==> node_meta invalid: Couldn't load metadata pair ('consul-x', 'y'): Key prefix 'consul-' is reserved for internal use",
    );
    refused(
        "-dev -node-meta a~b:y",
        "==> node_meta invalid: Couldn't load metadata pair ('a b', 'y'): Key contains invalid characters",
    );
    refused("-dev -config-format xml", "==> config: -config-format must be either 'hcl' or 'json'");
    refused("-dev -segment x", "==> Network segments are not supported in this version of Consul");
}

#[test]
fn invalid_addresses_are_refused_with_the_text_of_consul() {
    refused("-dev -bind x", "==> bind_addr cannot be empty");
    refused("-dev -client 1.2.3.4~x", "==> 1 error occurred:\n\t* client_addr: invalid ip address: x");
    refused("-dev -client unix:///x", "==> 1 error occurred:\n\t* client_addr cannot be a unix socket");
    refused(
        "-dev -bind 10.1.1.1~10.1.1.2",
        "==> bind_addr cannot contain multiple addresses. Use 'addresses.{dns,http,https}' instead.",
    );
    refused("-dev -http-port 99999", "==> 1 error occurred:\n\t* ports.http: invalid port: 99999");
    refused("-dev -http-port 8600", "==> HTTP address 127.0.0.1:8600 already configured for DNS");
    refused(
        "-data-dir d -serf-wan-port 8301",
        "==> Serf Advertise WAN address 10.9.9.9:8301 already configured for Serf Advertise LAN",
    );
    refused("-dev -advertise 0.0.0.0", "==> Advertise address cannot be 0.0.0.0, :: or [::]");
    refused("-dev -advertise-wan 0.0.0.0", "==> Advertise WAN address cannot be 0.0.0.0, :: or [::]");
    refused("-data-dir d -bind ::", "==> No public IPv6 address found");
    refused("-dev -recursor [::]", "==> DNS recursor address cannot be 0.0.0.0, :: or [::]");
    refused("-dev -recursor unix:///tmp/x", "==> DNS Recursors cannot be unix sockets: unix:///tmp/x");
}

#[test]
fn invalid_flags_and_keys_are_refused() {
    let usage = |line: &str| loaded(line).expect_err(line).to_string();
    assert!(usage("-foo").starts_with("flag provided but not defined: -foo\nUsage:\n  -advertise value\n"));
    assert!(usage("-server=maybe").starts_with("invalid boolean value \"maybe\" for -server: strconv.ParseBool"));
    assert_eq!(usage("-server foo -dev"), "==> Unexpected extra arguments: [foo -dev]\n");
    assert!(usage("-h").starts_with("Usage: "));
    assert_eq!(
        usage("-dev -hcl foo=1~data_dri=2"),
        "==> failed to parse flags-0.hcl: 2 errors occurred:\n\t* invalid config key foo\n\t* invalid config key data_dri\n\n    \
         foo (flags-0.hcl:1)\n    data_dri (flags-0.hcl:1): did you mean data_dir?\n"
    );
    refused(
        "-dev -hcl server=\"x\"",
        "==> failed to parse flags-0.hcl: 1 error(s) decoding:\n\n* 'server' expected type 'bool', got unconvertible type 'string'",
    );
}

#[test]
fn all_problems_are_reported_at_once_with_their_source() {
    let text = loaded("-server -bootstrap-expect -1 -hcl retry_interval=\"x\"").expect_err("three errors").to_string();
    assert_eq!(
        text,
        "==> 3 errors occurred:\n\t* retry_interval: invalid duration: \"x\": time: invalid duration \"x\"\n\t\
         * bootstrap_expect cannot be -1. Must be greater than or equal to zero\n\t* data_dir cannot be empty\n\n    \
         retry_interval = \"x\" (flags-0.hcl:1)\n    bootstrap_expect = -1 (flag -bootstrap-expect)\n    \
         give -data-dir=DIR, or -dev to try an agent that keeps nothing on disk; -help explains more\n"
    );
}

#[test]
fn a_start_without_arguments_names_the_next_step() {
    let text = loaded("").expect_err("no data directory").to_string();
    assert!(text.starts_with("==> data_dir cannot be empty\n    give -data-dir=DIR, or -dev "), "{text}");
}

#[test]
fn validate_names_the_file_and_line_of_each_error() {
    #[track_caller]
    fn check(files: &[(&str, &str)], expected: &[&str]) {
        let dir = tempfile::tempdir().expect("a directory");
        for (name, text) in files.iter().chain(&[("z.hcl", "data_dir = \"d\"")]) {
            std::fs::write(dir.path().join(name), text).expect("written");
        }
        let root = dir.path().to_string_lossy().into_owned();
        let text = validate(std::slice::from_ref(&root), None, &host()).expect_err("an error").to_string();
        let text = text.replace(&format!("{root}/"), "");
        assert_eq!(text.lines().filter_map(|line| line.strip_prefix("    ")).collect::<Vec<_>>(), expected, "{text}");
    }
    check(
        &[("a.hcl", "\nServer = 1\nports {\n  htp = 1\n}\nzzz = 1")],
        &["Server (a.hcl:2)", "ports.htp (a.hcl:4): did you mean ports.http?", "zzz (a.hcl:6)"],
    );
    check(
        &[("a.json", "{\"services\": [\n{\"port\": 1},\n{\"check\": {\n\"ttl\": 1}}]}")],
        &["services[1].check.ttl (a.json:4)"],
    );
    check(
        &[("a.hcl", "log_level = \"x\""), ("b.json", "{\n\"log_level\": \"y\",\n\"encrypt\": \"secret\"}")],
        &["log_level = \"y\" (b.json:2)", "encrypt (b.json:3)"],
    );
    check(
        &[("a.hcl", "\nrecursors = [\"::\"]"), ("b.hcl", "recursors = [\"10.0.0.1\"]")],
        &["recursors = [\"::\",\"10.0.0.1\"] (a.hcl:2, b.hcl:1)"],
    );
    check(
        &[
            ("a.hcl", "services { name = \"a\" }\nservices { token = \"secret\" }"),
            ("b.hcl", "service { name = \"b\" }\n\ncheck { name = \"c\" }"),
        ],
        &["services (a.hcl:2)", "checks (b.hcl:3)"],
    );
    check(
        &[("a.hcl", "watches = [\n{ type = \"nodes\", args = [\"x\"] },\n{ type = \"nodes\" },\n{ type = \"x\" }]")],
        &["watches (a.hcl:3)", "watches (a.hcl:4)"],
    );
}

#[test]
fn the_only_private_address_is_advertised_unless_one_is_set() {
    value("-data-dir d", |c| c.advertise_addr.to_string(), "10.9.9.9".to_owned());
    value("-data-dir d -bind 10.1.1.1", |c| c.listen.rpc_advertise.to_string(), "10.1.1.1:8300".to_owned());
    value("-data-dir d -advertise 10.1.1.2", |c| c.listen.serf_lan_advertise.to_string(), "10.1.1.2:8301".to_owned());
    value("-data-dir d -advertise 10.1.1.2", |c| c.listen.serf_lan_bind.address.to_string(), "0.0.0.0:8301".to_owned());
    value("-data-dir d -advertise-wan 1.2.3.4", |c| c.tagged_addresses["wan_ipv4"].clone(), "1.2.3.4".to_owned());
    value("-dev", |c| c.bind_addr.to_string(), "127.0.0.1".to_owned());
    value("-dev -client 127.0.0.1~::1", |c| c.listen.http.len(), 2);
    value("-dev -http-port -1", |c| c.listen.http.len(), 0);
    value("-dev -serf-wan-port -1", |c| c.listen.serf_wan_bind.clone(), None);
}

#[test]
fn unset_keys_have_their_defaults() {
    value("-data-dir d", |c| (c.server, c.leave_on_terminate, c.skip_leave_on_interrupt), (false, true, None));
    value("-data-dir d -server", |c| (c.server, c.leave_on_terminate, c.bootstrap), (true, false, false));
    value("-data-dir d", |c| c.performance.raft_multiplier, 1);
    value("-data-dir d", |c| c.node_name.clone(), "box".to_owned());
    value("-data-dir d -node=", |c| c.node_name.clone(), "box".to_owned());
    value("-dev", |c| (c.server, c.elects_itself(), c.log.level.clone()), (true, true, "DEBUG".to_owned()));
    value("-data-dir d -server -bootstrap-expect 1", |c| (c.bootstrap, c.bootstrap_expect), (true, 0));
    value(
        "-dev -recursor 10.0.0.2:54 -recursor 10.0.0.1 -recursor 10.0.0.2:54",
        |c| c.dns.recursors.clone(),
        vec!["10.0.0.2:54".to_owned(), "10.0.0.1".to_owned()],
    );
    value("-data-dir d -domain Example.org", |c| c.dns.domain.clone(), "example.org.".to_owned());
    value("-data-dir d -datacenter DC9", |c| c.primary_datacenter.clone(), "dc9".to_owned());
    value("-dev -hcl skip_leave_on_interrupt=false", |c| c.skip_leave_on_interrupt, Some(false));
    value("-dev -log-level err", |c| c.log.level.clone(), "ERROR".to_owned());
}

#[test]
fn later_files_override_earlier_ones_and_flags_override_files() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = |name: &str| dir.path().join(name).to_string_lossy().into_owned();
    std::fs::create_dir(path("d")).expect("made");
    std::fs::write(path("a.json"), r#"{"node_name":"a","retry_join":["1.1.1.1"],"ports":{"http":1}}"#)
        .expect("written");
    std::fs::write(path("d/b.hcl"), "node_name = \"b\" retry_join = [\"2.2.2.2\"] ports { dns = 2 }").expect("written");
    let line =
        |first: &str, second: &str| format!("-dev {first} {second} -retry-join 3.3.3.3 -hcl retry_join=[\"4.4.4.4\"]");
    let file = format!("-config-file {}", path("a.json"));
    let folder = format!("-config-dir={}", path("d"));
    let config = good(&line(&file, &folder)).config;
    assert_eq!(config.node_name, "b");
    assert_eq!(config.join_lan.retry, ["3.3.3.3", "1.1.1.1", "2.2.2.2", "4.4.4.4"].map(address));
    assert_eq!((config.ports.http, config.ports.dns), (Some(1), Some(2)));
    assert_eq!(good(&line(&folder, &file)).config.node_name, "a");
    assert_eq!(good(&format!("-dev {file} -node c")).config.node_name, "c");
}

#[test]
fn the_banner_shows_whether_agents_need_a_certificate() {
    for (settings, expected) in [
        ("verify_incoming=true", "TLS-Incoming: true"),
        ("tls{defaults{verify_incoming=true}}", "TLS-Incoming: true"),
        ("tls{internal_rpc{verify_incoming=true}}", "TLS-Incoming: true"),
        ("verify_incoming=true~tls{internal_rpc{verify_incoming=false}}", "TLS-Incoming: false"),
    ] {
        let config = good(&format!(r#"-dev -hcl ca_file="a"~cert_file="c"~key_file="k"~{settings}"#)).config;
        assert!(banner(&config, "id", "0.1.0").contains(expected), "{settings}");
    }
}

#[test]
fn the_configuration_of_the_third_guide_loads() {
    let text = r#"{ "bootstrap_expect": 2, "datacenter": "dc1", "data_dir": "consul/data", "log_level": "INFO",
        "server": true, "node_name": "node2_201", "ui": true, "bind_addr": "51.6.196.201",
        "client_addr": "51.6.196.201", "advertise_addr": "51.6.196.201", "enable_script_checks": true,
        "retry_join": ["51.6.196.201","51.6.196.211"], "retry_interval": "5s",
        "ports":{ "http": 8500, "dns": 8600, "server": 8300, "serf_lan": 8301, "serf_wan": 8302 } }"#;
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("c.json").to_string_lossy().into_owned();
    std::fs::write(&path, text).expect("written");
    let loaded = good(&format!("-config-file {path}"));
    assert_eq!(
        banner(&loaded.config, "53c42a83-99bf-ebd4-708b-a26ba5eb6707", "0.1.0"),
        "==> Starting Quorate agent...
           Version: '0.1.0'
           Node ID: '53c42a83-99bf-ebd4-708b-a26ba5eb6707'
         Node name: 'node2_201'
        Datacenter: 'dc1' (Segment: '<all>')
            Server: true (Bootstrap: false)
       Client Addr: [51.6.196.201] (HTTP: 8500, HTTPS: -1, gRPC: -1, gRPC-TLS: -1, DNS: 8600)
      Cluster Addr: 51.6.196.201 (LAN: 8301, WAN: 8302)
           Encrypt: Gossip: false, TLS-Outgoing: false, TLS-Incoming: false, Auto-Encrypt-TLS: false
       ACL Enabled: false
ACL Default Policy: allow

==> Log data will now stream in as it occurs:

"
    );
    assert_eq!(
        messages(&loaded),
        [
            "Node name \"node2_201\" will not be discoverable via DNS due to invalid characters. Valid characters include \
             all alpha-numerics and dashes.",
            "bootstrap_expect = 2: A cluster with 2 servers will provide no failure tolerance. See \
             https://www.consul.io/docs/internals/consensus.html#deployment-table",
            "bootstrap_expect > 0: expecting 2 servers",
            "using enable-script-checks without ACLs and without allow_write_http_from is DANGEROUS, use \
             enable-local-script-checks instead, see \
             https://www.hashicorp.com/blog/protecting-consul-from-rce-risk-in-specific-configurations/",
        ]
    );
    assert_eq!(loaded.notices, []);
}

#[test]
fn a_network_may_have_white_space_around_it() {
    let config = good(r#"-dev -hcl http_config{allow_write_http_from=["~10.0.0.0/8~"]}"#).config;
    assert_eq!(config.http.allow_write_http_from[0].to_string(), "10.0.0.0/8");
    let config = good(r#"-dev -hcl serf_lan_allowed_cidrs=["~127.0.0.0/8~"]"#).config;
    assert_eq!(config.join_lan.allowed[0].to_string(), "127.0.0.0/8");
}

#[test]
fn unsupported_features_are_refused_unless_they_are_off() {
    refused(
        "-dev -hcl checks=[{name=\"web\"}]",
        "==> 1 error occurred:\n\t* Failed to register check 'web': Check is not valid: TTL must be > 0 for TTL checks",
    );
    refused(
        "-dev -hcl auto_config{enabled=true}",
        "==> auto_config is not supported: servers distribute no settings and keys; auto_encrypt distributes certificates",
    );
    let secret = format!("{:?}", loaded("-dev -encrypt pUqJrVyVRj5jsiYEkM/tFQ==").map(|loaded| loaded.config.encrypt));
    assert!(secret.contains("hidden") && !secret.contains("pUqJ"), "{secret}");
    good(
        "-dev -hcl acl{enabled=false}~services=[]~connect{enabled=false}~ports{https=-1~grpc=0}~verify_incoming=false",
    );
}

fn address(text: &str) -> JoinTarget {
    JoinTarget::Address(text.to_owned())
}

#[test]
fn secrets_of_providers_are_not_shown() {
    let entries = [
        "provider=aws tag_key=a tag_value=b access_key_id=c secret_access_key=hunter2",
        "provider=digitalocean tag_nme=a api_token=hunter2",
    ];
    let text = format!("retry_join = {entries:?}");
    let load = |text: &str| load(&["-dev".to_owned(), "-hcl".to_owned(), text.to_owned()], &host());
    let error = load(&text).expect("accepted").notices[0].to_string();
    assert!(error.contains("did you mean tag_name?") && error.contains("api_token=hidden"), "{error}");
    assert!(!error.contains("hunter2"), "{error}");
    let config = load(&format!("retry_join = {:?}", &entries[..1])).expect("a valid entry").config;
    let shown = format!("{config:?} {}", debug_config(&config, "", ""));
    assert!(shown.contains("secret_access_key=hidden") && !shown.contains("hunter2"), "{shown}");
}

#[test]
fn gossip_settings_override_their_defaults() {
    let config = good(
        "-data-dir d -rejoin -protocol 3 -hcl gossip_lan{gossip_interval=\"50ms\"~gossip_nodes=5~probe_timeout=\"1s\"} -hcl gossip_wan{suspicion_mult=7}~reconnect_timeout=\"9h\"",
    )
    .config;
    let defaults = good("-data-dir d").config;
    let lan = Gossip { gossip_interval: Duration::from_millis(50), gossip_nodes: 5, ..defaults.gossip_lan };
    assert_eq!(config.gossip_lan, Gossip { probe_timeout: Duration::from_secs(1), ..lan });
    assert_eq!(config.gossip_wan, Gossip { suspicion_mult: 7, ..defaults.gossip_wan });
    assert_eq!((config.rejoin_after_leave, config.protocol), (true, 3));
    assert_eq!(config.reconnect_timeout_lan, Duration::from_secs(9 * 3600));
    assert_eq!(good("-dev").config.gossip_wan.probe_interval, Duration::from_millis(100));
    refused("-dev -protocol 4", "==> Protocol version '4' too high. Must be in range: [2, 3]");
}

#[test]
fn values_that_consul_starts_with_and_that_cannot_be_obeyed_are_replaced_with_a_warning() {
    #[track_caller]
    fn check(setting: &str, of: fn(&Config) -> u128, expected: u128) {
        let loaded = good(&format!("-data-dir d -hcl {setting}"));
        assert_eq!(of(&loaded.config), expected, "{setting}");
        let key = setting.split('=').next().unwrap_or_default().replace('{', ".");
        assert!(loaded.notices.iter().any(|notice| notice.is_warning && notice.text.starts_with(&key)), "{setting}");
    }
    check("limits{kv_max_value_size=66060289}", |config| config.limits.kv_max_value_size as u128, 66_060_288);
    check("limits{txn_max_req_len=99999999}", |config| config.limits.txn_max_req_len as u128, 66_060_288);
    check("raft_trailing_logs=-1", |config| config.raft.trailing_logs.into(), 10_240);
    check("gossip_lan{probe_interval=\"0s\"}", |config| config.gossip_lan.probe_interval.as_millis(), 1_000);
    check("gossip_lan{probe_interval=\"-1s\"}", |config| config.gossip_lan.probe_interval.as_millis(), 1_000);
    check("gossip_lan{gossip_nodes=0}", |config| config.gossip_lan.gossip_nodes.into(), 3);
}

#[test]
fn atlas_flags_and_keys_are_accepted_with_a_warning() {
    let loaded = good("-data-dir d -atlas-join -atlas=ATLAS_USERNAME/infrastructure -atlas-token=\"YOUR_ATLAS_TOKEN\"");
    let text =
        "-atlas, -atlas-join, -atlas-token have no effect: Atlas has been shut down; list members with -retry-join";
    assert_eq!(loaded.notices, [Notice { is_warning: true, text: text.to_owned() }]);
    let loaded = good("-data-dir d -hcl atlas_infrastructure=\"U/infra\"~atlas_join=true");
    let text = "atlas_infrastructure, atlas_join have no effect: Atlas has been shut down; list members in retry_join: \
                source=\"flags-0.hcl:1\"";
    assert_eq!(loaded.notices, [Notice { is_warning: true, text: text.to_owned() }]);
}

#[test]
fn warnings_are_logged_by_both_loggers() {
    let found: Vec<_> = warnings(&good("-data-dir d -server -bootstrap-expect 1"))
        .into_iter()
        .map(|w| format!("{}: {}", w.logger, w.message))
        .collect();
    let expected = |logger: &str| {
        [
            format!("{logger}: BootstrapExpect is set to 1; this is the same as Bootstrap mode."),
            format!("{logger}: bootstrap = true: do not enable unless necessary"),
        ]
    };
    assert_eq!(found, [expected("agent"), expected("agent.auto_config")].concat());
}

#[test]
fn bootstrap_beside_other_hosts_gets_a_warning() {
    for (flags, expected) in [
        ("-bootstrap -retry-join 10.0.0.2", true),
        ("-bootstrap-expect 1 -retry-join 10.0.0.1 -retry-join other.example", true),
        ("-bootstrap -retry-join 10.0.0.1", false),
        ("-bootstrap-expect 3 -retry-join 10.0.0.2", false),
    ] {
        let found = messages(&good(&format!("-data-dir d -server -bind 10.0.0.1 {flags}")));
        assert_eq!(found.concat().contains("forms a second cluster"), expected, "{flags}");
    }
}

#[test]
fn the_sample_files_are_valid() {
    let root = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../assets/config");
    let files: Vec<_> = std::fs::read_dir(root).expect("samples").map(|file| file.expect("a file").path()).collect();
    assert!(files.len() >= 4, "{files:?}");
    for file in files {
        let path = file.display().to_string();
        let host = Host { hostname: "h".to_owned(), interfaces: Vec::new() };
        let loaded = validate(std::slice::from_ref(&path), None, &host).unwrap_or_else(|e| panic!("{path}: {e}"));
        assert_eq!(loaded.notices, [], "{path}");
    }
}

proptest::proptest! {
    #[test]
    fn no_text_makes_the_parsers_panic(text in "[a-z{}\\[\\]=\",:<\\-\\\\ $#/*0-9é\n]{0,60}", is_json: bool) {
        let format = if is_json { convert::Format::Json } else { convert::Format::Hcl };
        let document = document::Document { name: "f".to_owned(), format, text };
        if let Some(bad) = document::merge(&document, &mut Settings::default()) {
            proptest::prop_assert!(!bad.is_good());
        }
    }
}

#[test]
fn services_from_both_notations_are_collected() {
    let services = |line: &str| good(line).config.services;
    let one = services(r#"-dev -hcl {"service":{"Name":"web","tags":["a"],"port":80,"address":"1.2.3.4"}}"#);
    let one = &one[0].fields;
    assert_eq!((&*one.id, &*one.name, one.port, one.weights), ("web", "web", 80, (1, 1)));
    let tagged: Vec<_> = one.tagged_addresses.iter().map(|(tag, at)| format!("{tag}={}:{}", at.0, at.1)).collect();
    assert_eq!(tagged, ["lan_ipv4=1.2.3.4:80", "wan_ipv4=1.2.3.4:80"]);
    let block = "service{name=\"api\"~id=\"a1\"~meta{rack=\"7\"}~weights{passing=3}~enable_tag_override=true}";
    let both = services(&format!(r#"-dev -hcl {{"services":[{{"name":"x"}},{{"name":"y"}}]}} -hcl {block}"#));
    assert_eq!(both.iter().map(|s| &*s.fields.id).collect::<Vec<_>>(), ["x", "y", "a1"]);
    let last = &both[2].fields;
    assert_eq!((last.weights, last.options.enable_tag_override, &*last.meta["rack"]), ((3, 1), true, "7"));
    let checks = |of: &str| {
        services(&format!(r#"-dev -enable-script-checks -hcl {{"service":{{"name":"w",{of}}}}}"#))[0].checks.clone()
    };
    let lone = checks(r#""check":{"args":["true"],"interval":"1s","name":"up"}"#);
    assert_eq!((&*lone[0].id, &*lone[0].name, lone[0].timeout().as_secs()), ("service:w", "up", 30));
    let two = checks(r#""checks":[{"args":["a"],"interval":"1ms"}],"check":{"id":"c","args":["b"],"interval":"5s"}"#);
    assert_eq!(
        two.iter().map(|c| (&*c.id, c.interval().as_secs())).collect::<Vec<_>>(),
        [("service:w:1", 1), ("c", 5)]
    );
    assert_eq!(two[0].name, "Service 'w' check");
}

#[test]
fn invalid_services_are_refused_with_the_text_of_consul() {
    let service = |of: &str, expected: &str| refused(&format!(r#"-dev -hcl {{"service":{{{of}}}}}"#), expected);
    let listed = |of: &str, expected: &str| service(of, &format!("==> 1 error occurred:\n\t* {expected}"));
    let reason = |text: &str| {
        let shown = loaded(text).expect_err(text).to_string();
        shown.split_once("failed to parse ").and_then(|(_, rest)| rest.split_once(": ")).map(|(_, why)| why.to_owned())
    };
    let unknown = reason(r#"-dev -hcl {"service":{"name":"web","foo":1}}"#).expect("a reason");
    assert!(unknown.contains("* invalid config key service.foo"), "{unknown}");
    let unknown = reason(r#"-dev -hcl {"services":[{"name":"web","foo":1}]}"#).expect("a reason");
    assert!(unknown.contains("* invalid config key services[0].foo"), "{unknown}");
    let wrong = reason(r#"-dev -hcl {"service":{"name":"web","port":"80"}}"#).expect("a reason");
    assert!(wrong.contains("* 'service.port' expected type 'int', got unconvertible type 'string'"), "{wrong}");
    let wrong = reason("-dev -hcl service{name=\"a\"}~service{name=\"b\"}").expect("a reason");
    assert!(wrong.contains("* 'service' expected a map, got 'slice': name several 'services'"), "{wrong}");
    let wrong = reason(r#"-dev -hcl {"services":{"name":"web"}}"#).expect("a reason");
    assert!(wrong.contains("* 'services': source data must be an array or slice, got map"), "{wrong}");
    listed(
        r#""name":"web","weights":{"passing":-1,"warning":1}"#,
        "Invalid weight definition for service web: Passing must be greater than 0",
    );
    listed(
        r#""name":"web","meta":{"a.b":"x"}"#,
        "invalid meta for service web: Couldn't load metadata pair ('a.b', 'x'): Key contains invalid characters",
    );
    listed(
        r#""name":"web","check":{"args":["true"],"interval":"x"}"#,
        "check[].interval: invalid duration: \"x\": time: invalid duration \"x\"",
    );
    listed(r#""name":"""#, "Failed to register service \"\": Service name missing");
    listed(
        r#""name":"web","check":{"args":["true"]}"#,
        "Failed to validate checks for service \"web\": Interval must be > 0 for Script, HTTP, H2PING, TCP, UDP or OSService checks",
    );
    listed(
        r#""name":"web","check":{"args":["true"],"interval":"1s"}"#,
        "Failed to register service \"web\": Scripts are disabled on this agent; to enable, configure 'enable_script_checks' or 'enable_local_script_checks' to true",
    );
    listed(
        r#""name":"web","ports":[{"name":"http","port":80}]"#,
        "service web: One of the Ports must be marked as Default",
    );
}

#[test]
fn checks_parse_with_all_their_keys() {
    let checks = |text: &str| good(&format!("-dev -hcl {text}")).config.node_checks;
    let all = checks(
        r#"{"checks":[{"id":"h","name":"up","http":"http://a/","method":"PUT","header":{"X":["1","2"]},"body":"b","interval":"5s","timeout":"2s","tls_skip_verify":true,"service_id":"w","status":"passing","success_before_passing":3,"DeregisterCriticalServiceAfter":"90m","output_max_size":9}],"check":{"name":"ttl","ttl":"1m"}}"#,
    );
    let http = &all[0];
    assert_eq!((http.kind(), &*http.service_id, http.success_before_passing), ("http", "w", 3));
    assert_eq!((&http.header["X"], http.output_max_size), (&vec!["1".to_owned(), "2".to_owned()], 9));
    assert_eq!(http.deregister_critical_service_after.as_secs(), 5_400);
    assert_eq!((&*all[1].id, all[1].kind()), ("ttl", "ttl"));
    let listed = |of: &str, expected: &str| {
        refused(&format!(r#"-dev -hcl {{"check":{{{of}}}}}"#), &format!("==> 1 error occurred:\n\t* {expected}"));
    };
    listed(r#""ttl":"10s""#, "Failed to register check '': CheckID missing");
    listed(
        r#""name":"n","tcp":"x""#,
        "Failed to register check 'n': Check is not valid: Interval must be > 0 for Script, HTTP, H2PING, TCP, UDP or OSService checks",
    );
    listed(
        r#""name":"n","tcp":"x","interval":"bad""#,
        "check[].interval: invalid duration: \"bad\": time: invalid duration \"bad\"",
    );
    listed(
        r#""name":"n","args":["x"],"interval":"1s""#,
        "Failed to register check 'n': Scripts are disabled on this agent; to enable, configure 'enable_script_checks' or 'enable_local_script_checks' to true",
    );
    let bad = loaded(r#"-dev -hcl {"check":{"name":"n","http":"a","interval":"1s","header":{"a":"b"}}}"#);
    let shown = bad.expect_err("a bad header").to_string();
    assert!(shown.contains("* 'check.header[a]': source data must be an array or slice, got string"), "{shown}");
}

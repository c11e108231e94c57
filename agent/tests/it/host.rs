//! What the program takes from its host, as Consul does: its name, the time zone, the default route and the interfaces.

use std::path::Path;
use std::process::Command;

use crate::support::namespaces::Namespaces;
use crate::support::{Agent, eventually, own_address, real_consul, scratch};

const AGENT: &str = env!("CARGO_BIN_EXE_agent");

/// Runs a program to its end, and returns both its outputs.
fn output(program: impl AsRef<Path>, arguments: &[&str]) -> String {
    let ended = Command::new(program.as_ref()).args(arguments).output().expect("the program runs");
    String::from_utf8([ended.stdout, ended.stderr].concat()).expect("text")
}

#[test]
fn under_the_name_consul_the_first_line_of_version_is_consuls() {
    let dir = scratch();
    let link = dir.path().join("consul");
    std::os::unix::fs::symlink(AGENT, &link).unwrap();
    let expected = format!("Consul v{}\nQuorate v{}\n", agent_config::API_VERSION, agent_config::VERSION);
    for word in ["version", "--version", "-v"] {
        assert!(output(&link, &[word]).starts_with(&expected), "{word}");
        assert!(output(AGENT, &[word]).starts_with("Quorate v"), "{word}");
    }
}

#[test]
fn the_log_says_in_local_time_that_the_agent_runs() {
    let zones = scratch();
    // A zone file of version 1, without transitions: a header, six counts, one offset of 19,800 s and its name.
    let counts = [0_u32, 0, 0, 0, 1, 4].map(u32::to_be_bytes).concat();
    let zone = [&b"TZif"[..], &[0; 16], &counts, &19_800_u32.to_be_bytes(), b"\0\0IST\0"].concat();
    std::fs::create_dir(zones.path().join("Asia")).unwrap();
    std::fs::write(zones.path().join("Asia/Kolkata"), zone).unwrap();
    for (zone, flag, offset) in [
        ("Asia/Kolkata", "-log-json=false", "+0530 [INFO]  agent: "),
        ("Asia/Kolkata", "-log-json", r#"+05:30"}"#),
        ("UTC", "-log-json", r#"Z"}"#),
    ] {
        let dir = scratch();
        let environment = vec![("TZ", zone.to_owned()), ("TZDIR", zones.path().display().to_string())];
        let agent = Agent::launch_in(environment, own_address(), None, dir.path(), &["-dev", flag]);
        let is_wanted = |line: &str| line.contains("Consul agent running!") && line.contains(offset);
        eventually("the line", || agent.log(), |log| log.lines().any(is_wanted));
    }
}

const DEFAULT_INTERFACE: &str = "GetDefaultInterfaces | include `type` `IPv4` | join `name` `,`";

/// Each row has routes, and the output for `GetPrivateIP` and for [`DEFAULT_INTERFACE`]. `e0` has the
/// widest network, so its address comes first unless a route decides.
const ROUTES: &[(&[&str], &str, &str)] = &[
    (&["via 10.1.0.1"], "<10.1.0.5>", "<e1>"),
    (&["dev e1"], "<10.0.0.5>", "<e1>"),
    (&["nexthop via 10.1.0.1 nexthop via 10.2.0.1"], "<10.0.0.5>", "<e1>"),
    (&["tos 0x10 via 10.1.0.1"], "<10.0.0.5>", "<e1>"),
    (&["via 10.2.0.1 metric 9", "via 10.1.0.1 metric 10"], "<10.2.0.5>", "<e2>"),
    (&["dev e1 metric 1", "via 10.2.0.1 metric 2"], "<10.2.0.5>", "<e2>"),
    (&["metric 1 nexthop via 10.1.0.1 nexthop via 10.2.0.1", "via 10.2.0.1 metric 2"], "<10.2.0.5>", "<e2>"),
    (&["via 10.1.0.1 table 7"], "<10.0.0.5>", "No default interface found"),
];

/// Validates a configuration with the template in angle brackets. Both programs quote its first word when they refuse that
/// as an address.
fn validate(program: &Path, template: &str) -> String {
    let dir = scratch();
    let file = dir.path().join("agent.hcl");
    std::fs::write(&file, format!(r#"data_dir = "d" bind_addr = "127.0.0.1" client_addr = "<{template}>""#)).unwrap();
    output(program, &["validate", &file.to_string_lossy()])
}

fn ip(line: &str) {
    assert!(Command::new("ip").args(line.split(' ')).status().unwrap().success(), "{line}");
}

#[test]
#[ignore = "needs root and a real Consul"]
fn the_default_route_selects_the_address_that_consul_selects() {
    let expands_to = |program: &Path, template: &str, expected: &str| {
        validate(program, &format!("{{{{ {template} }}}}")).contains(expected)
    };
    Namespaces::new(1).hosts[0].within(|| {
        for (number, prefix) in [16, 24, 24].into_iter().enumerate() {
            ip(&format!("link add e{number} up type veth peer name p{number}"));
            ip(&format!("link set p{number} up"));
            ip(&format!("address add 10.{number}.0.5/{prefix} dev e{number}"));
        }
        for (routes, address, interface) in ROUTES {
            routes.iter().for_each(|route| ip(&format!("route add default {route}")));
            assert!(expands_to(&real_consul::program(), "GetPrivateIP", address), "Consul: {routes:?}");
            assert!(expands_to(AGENT.as_ref(), "GetPrivateIP", address), "{routes:?}");
            assert!(expands_to(AGENT.as_ref(), DEFAULT_INTERFACE, interface), "{routes:?}");
            routes.iter().for_each(|route| ip(&format!("route delete default {route}")));
        }
    });
}

/// Templates whose output has no white space.
const TEMPLATES: &[&str] = &[
    "{{range $i, $e := GetPrivateInterfaces}}{{if eq $e.MTU 2800}}{{if $i}},{{end}}{{attr `address` $e}}{{end}}{{end}}",
    "{{range . | include `type` `IPv4`}}{{.Name}},{{.Index}},{{.MTU}},{{.HardwareAddr}},{{.Flags}},{{.Type}};{{end}}",
    "{{range $e := $}}{{.SockAddr}},{{$e.SockAddr.NetIP}},{{.SockAddr.Maskbits}},{{len .SockAddr.String}};{{end}}",
    "{{range $}}{{attr `hex` .}},{{attr `binary` .}},{{attr `octets` . | len}};{{end}}{{attr `uint32` $}}",
    "{{with $all := GetPrivateInterfaces | include `name` `e1` -}} {{join `address` `,` $all}} {{- end}}",
    "{{with GetInterfaceIP `none`}}{{.}}{{else}}{{or GetPublicIP GetPrivateIP}}{{end}}",
    "{{range GetPublicInterfaces}}some{{else}}{{len .}}{{end}}",
    "{{$last := ``}}{{range $}}{{if and (ne .Name `lo`) (lt .MTU 2000)}}{{$last = .Name}}{{end}}{{end}}{{$last}}",
    "{{if GetPublicIP}}a{{else if not GetPrivateIP}}b{{else}}{{printf `%s:%d` GetPrivateIP 8301}}{{end}}",
    "{{(index GetPrivateInterfaces 1).Name}},{{slice `eth0` 1 3}},{{slice . 1 | len}},{{print `a` 1 `b`}}",
];

#[test]
#[ignore = "needs root and a real Consul"]
fn templates_with_blocks_and_fields_expand_as_in_consul() {
    let expansion = |program: &Path, template: &str| {
        let printed = validate(program, template);
        let word = printed.split_once("invalid ip address: <").and_then(|(_, rest)| rest.split_once('>'));
        word.unwrap_or_else(|| panic!("{template}: {printed}")).0.to_owned()
    };
    Namespaces::new(1).hosts[0].within(|| {
        for (number, mtu) in [1_500, 2_800, 2_800].into_iter().enumerate() {
            ip(&format!("link add e{number} up mtu {mtu} type veth peer name p{number}"));
            ip(&format!("address add 10.{number}.0.5/{} dev e{number}", 16 + number));
        }
        ip("address add fd00::5/64 dev e1 nodad");
        for template in TEMPLATES {
            assert_eq!(expansion(AGENT.as_ref(), template), expansion(&real_consul::program(), template), "{template}");
        }
    });
}

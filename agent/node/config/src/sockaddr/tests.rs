//! Tests of address templates. The expected results are those of Consul 1.8.7 on a host with the same interfaces.

use proptest::prelude::*;
use proptest::sample::select;

use super::expand;
use crate::{DefaultRoute, Host, Interface, Link};

fn host() -> Host {
    let of = Interface::for_tests;
    let mut interfaces = vec![
        of("lo", "127.0.0.1/8"),
        of("lo", "::1/128"),
        of("eth0", "10.1.1.5/24"),
        of("eth0", "10.1.1.6/24"),
        of("eth0", "fd00:1::5/64"),
        of("eth1", "10.2.0.9/16"),
        of("eth2", "192.168.7.3/28"),
        of("pub0", "9.9.9.9/24"),
        of("pub0", "2600::7/48"),
        of("ll0", "169.254.3.3/16"),
        of("docker0", "172.17.0.1/16"),
    ];
    interfaces[6].default_route = Some(DefaultRoute::Plain);
    interfaces[10].flags = 0x1002;
    for (index, one) in (1..).zip(&mut interfaces[..10]) {
        let mtu = if one.name == "eth0" { 2_800 } else { 1_500 };
        one.link = Some(Link { index, mtu, hardware_address: String::new() });
    }
    Host { hostname: "h".to_owned(), interfaces }
}

#[track_caller]
fn check(template: &str, expected: &str) {
    assert_eq!(expand(template, &host()).expect(template), expected, "{template}");
}

/// Checks which addresses a filter leaves of all interfaces.
#[track_caller]
fn check_filter(filter: &str, expected: &str) {
    check(&format!("{{{{ GetAllInterfaces | {filter} | join \"address\" \" \" }}}}"), expected);
}

#[track_caller]
fn refused(template: &str, expected: &str) {
    let error = expand(template, &host()).expect_err(template).to_string();
    assert!(error.contains(expected), "{template}: {error}");
}

#[test]
fn private_addresses_start_with_the_default_route_then_the_widest_network() {
    check("{{ GetPrivateIP }}", "192.168.7.3");
    check("{{ GetPrivateInterfaces | join \"address\" \" \" }}", "192.168.7.3 10.2.0.9 10.1.1.5 10.1.1.6 fd00:1::5");
    check("{{ GetPrivateIPs }}", "10.2.0.9 172.17.0.1 10.1.1.5 10.1.1.6 192.168.7.3 fd00:1::5");
    check("{{ GetPublicIP }}", "9.9.9.9");
    check("{{ GetPublicIPs }}", "9.9.9.9 2600::7");
    check("{{ GetDefaultInterfaces | attr \"name\" }}", "eth2");
}

#[test]
fn interfaces_are_selected_by_a_name_pattern() {
    check("{{ GetInterfaceIP \"eth0\" }}", "10.1.1.5");
    check("{{ GetInterfaceIPs `eth0` }}", "10.1.1.5 10.1.1.6 fd00:1::5");
    check("{{ GetInterfaceIP \"eth.*\" }}", "10.2.0.9");
    check("{{ GetInterfaceIP \"lo\" }}{{ GetInterfaceIP \"ll0\" }}{{ GetInterfaceIP \"none\" }}", "");
    check("{{ GetInterfaceIPs \"lo\" }}", "127.0.0.1 ::1");
    check("{{ GetInterfaceIP \"docker0\" }}", "172.17.0.1");
}

#[test]
fn pipelines_are_expanded_inside_text() {
    let ten = r#"GetPrivateInterfaces | include "network" "10.0.0.0/8""#;
    check(&format!("{{{{ {ten} | sort \"size\" | limit 1 | attr \"address\" }}}}"), "10.2.0.9");
    check(&format!("127.0.0.1 {{{{ {ten} | join \"address\" \" \" }}}}"), "127.0.0.1 10.2.0.9 10.1.1.5 10.1.1.6");
    check("{{GetInterfaceIP \"eth1\"}}:{{- \" 8301\" -}}  ", "10.2.0.9: 8301");
    check("{{ (GetPrivateInterfaces | include \"name\" \"eth1\") | attr \"address\" }}", "10.2.0.9");
    check("{{ attr \"address\" . }}{{/* a comment */}}", "127.0.0.1");
    check("10.0.0.1", "10.0.0.1");
}

#[test]
fn lists_are_filtered_by_every_selector() {
    check_filter("include \"name\" \"^eth[12]$\"", "10.2.0.9 192.168.7.3");
    check_filter("include \"address\" `^10\\.`", "10.1.1.5 10.1.1.6 10.2.0.9");
    check_filter("exclude \"flags\" \"up\"", "172.17.0.1");
    check_filter("include \"flags\" \"down\"", "172.17.0.1");
    check_filter("include \"flags\" \"loopback\"", "127.0.0.1 ::1");
    check_filter("exclude \"flag\" \"forwardable\"", "127.0.0.1 ::1 169.254.3.3");
    check_filter("include \"flags\" \"link-local unicast\"", "169.254.3.3");
    check_filter(
        "include \"name\" \"^l|^d\" | include \"flags\" \"forwardable|up\"",
        "127.0.0.1 ::1 169.254.3.3 172.17.0.1",
    );
    check_filter("include \"type\" \"IPv6\" | include \"flags\" \"up|broadcast\"", "fd00:1::5 2600::7");
    check_filter(
        "include \"network\" \"192.168.0.0/16|10.2.0.0/16|10.0.0.0/8\"",
        "192.168.7.3 10.2.0.9 10.1.1.5 10.1.1.6",
    );
    check_filter("include \"rfc\" \"1918\"", "10.1.1.5 10.1.1.6 10.2.0.9 192.168.7.3 172.17.0.1");
    check_filter("exclude \"rfc\" \"6890\"", "9.9.9.9 2600::7");
    check_filter("include \"size\" \"24\"", "10.1.1.5 10.1.1.6 9.9.9.9");
    check_filter("include \"type\" \"ipv6\"", "::1 fd00:1::5 2600::7");
    check_filter("include \"network\" \"fd00::/8|9.9.9.9\"", "fd00:1::5 9.9.9.9");
    check_filter("include \"type\" \"IPv4\" | offset -2", "169.254.3.3 172.17.0.1");
    check_filter("unique \"name\" | limit 3", "127.0.0.1 10.1.1.5 10.2.0.9");
}

#[test]
fn every_rfc_of_go_sockaddr_selects_its_networks() {
    let members = "919=255.255.255.255 1112=224.0.0.1 1122=127.0.0.1 1918=172.31.0.1 2544=198.19.0.1 \
        2765=::ffff:1.2.3.4 2928=2001:ffff::1 3056=2002::1 3068=192.88.99.1 3171=239.0.0.1 3330=169.254.0.1 \
        3849=2001:db8::1 3927=169.254.0.1 4038=::ffff:1.2.3.4 4193=fd00::1 4291=fe80::1 4291=::1 4380=2001::1 \
        4773=2001:1ff::1 4843=2001:1f::1 5180=2001:200::1 5735=198.18.0.1 5737=203.0.113.1 6052=64:ff9b::1 \
        6333=192.0.0.7 6598=100.127.0.1 6666=100::1 6890=10.0.0.1 7335=192.0.0.1 4294967295=127.0.0.1";
    for (rfc, member) in members.split(' ').filter_map(|pair| pair.split_once('=')) {
        let prefix = if member.contains(':') { 128 } else { 32 };
        let addresses = ["9.9.9.9/24", &format!("{member}/{prefix}"), "2600::7/48"];
        let interfaces = addresses.map(|address| Interface::for_tests("eth0", address)).into();
        let host = Host { hostname: "h".to_owned(), interfaces };
        let left = |verb: &str| expand(&format!(r#"{{{{ . | {verb} "rfc" "{rfc}" | join "address" " " }}}}"#), &host);
        assert_eq!(left("include").expect(rfc), member, "{rfc}");
        assert_eq!(left("exclude").expect(rfc), "9.9.9.9 2600::7", "{rfc}");
    }
    refused("{{ . | include \"rfc\" \"1\" | attr \"name\" }}", "unsupported RFC 1");
}

#[test]
fn lists_are_sorted_by_several_criteria() {
    let v4 = "include \"type\" \"IPv4\" | exclude \"name\" \"l\" |";
    check_filter(&format!("{v4} sort \"size\""), "10.2.0.9 172.17.0.1 10.1.1.5 10.1.1.6 9.9.9.9 192.168.7.3");
    check_filter(&format!("{v4} sort \"-size,-address\""), "192.168.7.3 10.1.1.6 10.1.1.5 9.9.9.9 172.17.0.1 10.2.0.9");
    check_filter(
        &format!("{v4} sort \"default,-private\""),
        "192.168.7.3 9.9.9.9 10.1.1.5 10.1.1.6 10.2.0.9 172.17.0.1",
    );
    check_filter("exclude \"name\" \"l|e\" | sort \"-type,-name\"", "2600::7 9.9.9.9");
}

#[test]
fn address_arithmetic_and_attributes() {
    let eth0 = "GetInterfaceIPs";
    check(&format!("{{{{ {eth0} \"eth1\" }}}}"), "10.2.0.9");
    let of = |rest: &str| format!("{{{{ GetAllInterfaces | include \"name\" \"eth[02]\" | {rest} }}}}");
    check(&of("math \"address\" \"+256\" | join \"address\" \" \""), "10.1.2.5 10.1.2.6 fd00:1::105 192.168.8.3");
    check(&of("math \"network\" \"+300\" | attr \"string\""), "10.1.1.44/24");
    check(
        &of("math \"network\" \"-2\" | join \"address\" \" \""),
        "10.1.1.254 10.1.1.254 fd00:1::ffff:ffff:ffff:fffe 192.168.7.14",
    );
    check(&of("join \"netmask\" \" \""), "255.255.255.0 255.255.255.0 ffff:ffff:ffff:ffff:: 255.255.255.240");
    check(&of("join \"last_usable\" \" \""), "10.1.1.254 10.1.1.254 fd00:1::ffff:ffff:ffff:ffff 192.168.7.14");
    check(&of("join \"first_usable\" \" \""), "10.1.1.1 10.1.1.1 fd00:1:: 192.168.7.1");
    check(&of("join \"size\" \" \""), "256 256 18446744073709551616 16");
    check("{{ attr \"flags\" . }}", "up|loopback");
}

#[test]
fn errors_have_the_function_and_the_value() {
    refused("{{ nope }}", "function \"nope\" not defined");
    refused("{{ GetInterfaceIP eth0 }}", "function \"eth0\" not defined");
    refused("{{ GetInterfaceIP }}", "wrong number of args for GetInterfaceIP: want 1 got 0");
    refused(
        "{{ GetPrivateInterfaces | sort \"foo\" | attr \"address\" }}",
        "error calling sort: unknown sort type: \"foo\"",
    );
    refused("{{ GetPrivateInterfaces }}", "add | attr \"address\"");
    refused("{{ GetPrivateIP", "}} is missing");
    refused("{{ GetInterfaceIP \"eth0 }}", "unterminated quoted string");
    refused("{{ }}", "missing value for command");
    refused("{{ \"a\" \"b\" }}", "can't give argument to non-function \"a\"");
    refused("{{ . | include \"name\" \"(\" | attr \"name\" }}", "bad name pattern \"(\"");
    refused("{{ . | limit \"1\" | attr \"name\" }}", "wrong kind of argument for limit");
    refused("{{ . | offset 99 | attr \"name\" }}", "offset (99) exceeds the number of interfaces (11)");
    refused("{{ . | math \"address\" \"5\" | attr \"name\" }}", "needs a signed number");
}

#[test]
fn a_range_selects_addresses_by_the_fields_of_their_interfaces() {
    let by_mtu = "{{range $i, $e := GetPrivateInterfaces }}{{if eq $e.MTU 2800 }}{{if $i}} {{end}}\
        {{attr `address` $e}}{{end}}{{end}}";
    check(by_mtu, " 10.1.1.5 10.1.1.6 fd00:1::5");
    check(
        "{{ range . | limit 2 }}{{ .Name }}={{ .SockAddr }}={{ .SockAddr.NetIP }} {{ end }}",
        "lo=127.0.0.1/8=127.0.0.1 lo=::1=::1 ",
    );
    check("{{ range . }}{{ if .Name | ne `eth0` }}{{ continue }}{{ end }}{{ .Index }}{{ break }}{{ end }}", "3");
    check("{{ range . | limit 0 }}some{{ else }}{{ len . }}{{ end }}", "11");
    refused("{{ range . }}{{ .MTU }}{{ end }}", "does not report the MTU of docker0");
}

#[test]
fn a_condition_takes_the_first_branch_whose_value_is_not_empty() {
    check("{{ with GetInterfaceIP `none` }}{{ . }}{{ else with GetInterfaceIP `eth1` }}{{ . }}{{ end }}", "10.2.0.9");
    check("{{ if 0 }}a{{ else if `` }}b{{ else if false }}c{{ else }}{{ attr `name` . }}{{ end }}", "lo");
    check("{{ or (GetInterfaceIP `none`) GetPublicIP (index . 99) }}", "9.9.9.9");
    check("{{ and 1 `a` }}{{ and 0 (index . 99) }}{{ not 0 }}", "a0true");
}

#[test]
fn a_variable_lives_until_the_end_of_its_block() {
    check("{{ $a := 1 }}{{ if true }}{{ $a := 2 }}{{ $a }}{{ end }}{{ $a }}", "21");
    check("{{ $a := 1 }}{{ range $e := . }}{{ $a = $e.Name }}{{ end }}{{ $a }}", "docker0");
    check("{{ with $all := GetPublicInterfaces -}}\n {{ len $all }} {{ len $ }}\n {{- end }}", "2 11");
    refused("{{ with $a := 1 }}{{ end }}{{ $a }}", "undefined variable \"$a\"");
    refused("{{ $a = 1 }}", "undefined variable \"$a\"");
}

#[test]
fn go_functions_compare_cut_and_format() {
    check("{{ eq 1 2 1 }} {{ lt `a` `b` }} {{ le 2 1 }} {{ gt 2 1 }} {{ ge 010 9 }}", "true true false true false");
    check("{{ slice (index . 5).Name 0 3 }} {{ slice . 9 | len }}", "eth 2");
    check("{{ printf `%s:%d %v%%` GetPublicIP 8301 true }} {{ print 1 2 `a` 3 }}", "9.9.9.9:8301 true% 1 2a3");
    check("{{ attr `hex` . }} {{ attr `octets` . }} {{ attr `uint32` . }}", "7f000001 127 0 0 1 2130706433");
}

#[test]
fn a_mistake_in_the_structure_is_named_even_in_a_branch_that_is_not_taken() {
    for (template, expected) in [
        ("{{ with GetPrivateIP }}{{ . }}", "{{ with }} is not closed: add {{ end }}"),
        ("{{ end }}", "unexpected {{ end }}"),
        ("{{ if 1 }}{{ else }}{{ else }}{{ end }}", "unexpected {{ else }}"),
        ("{{ range . }}{{ else }}{{ break }}{{ end }}", "unexpected {{ break }}"),
        ("{{ if 0 }}{{ GetPrivatIP }}{{ end }}", "function \"GetPrivatIP\" not defined"),
        ("{{ define `a` }}{{ end }}", "{{ define }} is not supported"),
        ("{{ range GetPrivateIPs }}{{ end }}", "range can't iterate over a string"),
        ("{{ range . }}{{ . }}{{ end }}", "ends in an interface: add | attr"),
        ("{{ range . }}{{ .Address }}{{ end }}", "can't evaluate field Address in an interface"),
        ("{{ eq 1 `1` }}", "eq does not take a number and a string"),
        ("{{ index . 11 }}", "index out of range, the length is 11"),
        ("{{ printf `%5d` 1 }}", "printf cannot format a number"),
    ] {
        refused(template, expected);
    }
}

#[test]
fn depth_time_and_memory_are_limited() {
    check(
        &format!("{}{{{{ 1{} }}}}{}", "{{ if 1 }}".repeat(64), " | not".repeat(127), "{{ end }}".repeat(64)),
        "false",
    );
    check(&format!("{{{{ {}1{} }}}}", "(".repeat(127), ")".repeat(127)), "1");
    refused(&format!("{{{{ {}1 }}}}", "(".repeat(999)), "more than 256 words");
    refused(&"{{ if 1 }}".repeat(999), "nests more than 64 blocks");
    refused(&("{{ range $ }}".repeat(20) + &"{{ end }}".repeat(20)), "produces more than");
    let doubling = "{{ $a := `a` }}{{ range $ }}{{ range $ }}{{ $a = print $a $a }}{{ end }}{{ end }}";
    refused(doubling, "produces more than");
}

/// Draws nested blocks, in which variables are set and read inside and outside of their scopes.
fn drawn_template() -> impl Strategy<Value = String> {
    let value = || select(vec!["$", ".", "$a", "$b", "$a.Name", "0", "(len $)", "(limit 0 $)", "(slice `é` 1)"]);
    let pipeline = move || {
        let target = select(vec!["", "", "$a :=", "$b :=", "$a =", "$a, $b :=", "$a, $a :=", "$a, $b ="]);
        (target, value()).prop_map(|(target, value)| format!("{target} {value}"))
    };
    let leaf = prop_oneof![8 => pipeline(), 1 => Just("break".to_owned()), 1 => Just("continue".to_owned())];
    let block = leaf.prop_map(|action| format!("{{{{ {action} }}}}")).prop_recursive(3, 8, 3, move |inner| {
        let parts = (select(vec!["if", "with", "range"]), pipeline(), inner.clone(), inner.clone(), inner);
        parts.prop_map(|(word, head, a, b, c)| format!("{{{{ {word} {head} }}}}{a}{b}{{{{ else }}}}{c}{{{{ end }}}}"))
    });
    block.prop_map(|block| format!("{{{{ $a := $ }}}}{block}"))
}

proptest! {
    #[test]
    fn a_block_around_a_template_changes_nothing(template in drawn_template()) {
        let result = |template: &str| expand(template, &host()).map_err(|error| error.to_string());
        prop_assert_eq!(result(&format!("{{{{ with $c := . }}}}{template}{{{{ end }}}}")), result(&template));
    }
}

//! Untrusted input: captures from the real serf, damaged at random, and random bytes.

mod fuzz_targets;

use proptest::prelude::*;

const CAPTURED: [&str; 3] = [
    include_str!("../../../cluster/swim/src/golden/serf-0.9.4.txt"),
    include_str!("../../../cluster/swim/src/golden/serf-0.9.4-user.txt"),
    include_str!("../../../cluster/gossip/src/golden/serf-0.9.4-sealed.txt"),
];

fn captured() -> Vec<Vec<u8>> {
    let lines = CAPTURED.iter().flat_map(|text| text.lines()).filter_map(|line| line.split_once(' '));
    lines.filter(|(on, _)| *on != "key").map(|(_, digits)| hex::decode(digits).expect("hexadecimal")).collect()
}

/// The valid inputs with which libFuzzer starts a target.
fn seeds(target: &str) -> Vec<Vec<u8>> {
    let folder = std::fs::read_dir(format!("{}/../.ci/fuzz/seeds/{target}", env!("CARGO_MANIFEST_DIR")));
    let files = folder.expect("the seeds").flatten();
    let mut seeds: Vec<_> = files.map(|file| std::fs::read(file.path()).expect("a seed")).collect();
    seeds.sort();
    seeds
}

fn queries() -> Vec<Vec<u8>> {
    let names = "web.service.consul A; _web._tcp.service.consul SRV 4096; 0a000001.addr.dc1.consul A noedns
1.0.0.10.in-addr.arpa PTR; consul SOA; foo.query.consul ANY; www.example.com A";
    crate::dns::questions(names).iter().map(crate::dns::Asked::bytes).collect()
}

/// One of the inputs with some bytes changed, removed or repeated.
fn damaged(all: Vec<Vec<u8>>) -> impl Strategy<Value = Vec<u8>> {
    let change = (any::<prop::sample::Index>(), any::<u8>());
    let changes = prop::collection::vec(change, 0..4);
    (prop::sample::select(all), changes, any::<prop::sample::Index>(), 0..4_u8).prop_map(
        |(mut bytes, changes, at, how)| {
            for (at, byte) in changes {
                let at = at.index(bytes.len());
                bytes[at] = byte;
            }
            let at = at.index(bytes.len());
            match how {
                0 => bytes.truncate(at),
                1 => bytes.extend_from_within(at..),
                _ => {}
            }
            bytes
        },
    )
}

fn hostile() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![3 => damaged(captured()), 1 => prop::collection::vec(any::<u8>(), 0..200)]
}

/// Input for [`fuzz_targets::member`] from captures, damaged or not.
fn acts() -> impl Strategy<Value = Vec<u8>> {
    let act = (any::<u8>(), hostile()).prop_map(|(what, bytes)| {
        let length = u16::try_from(bytes.len()).unwrap_or(u16::MAX).to_le_bytes();
        [&[what], &length[..], &bytes[..]].concat()
    });
    prop::collection::vec(act, 1..40).prop_map(|acts| acts.concat())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 1_000, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn untrusted_bytes_are_decoded_without_a_panic(bytes in hostile()) {
        fuzz_targets::packet(&bytes);
        fuzz_targets::stream(&bytes);
        fuzz_targets::call(&bytes);
        fuzz_targets::unknown_field(&bytes);
        fuzz_targets::tags(&bytes);
        fuzz_targets::sealed(&bytes);
    }

    #[test]
    fn damaged_archives_are_decoded_without_a_panic(bytes in damaged(seeds("archive"))) {
        fuzz_targets::archive(&bytes);
    }

    #[test]
    fn damaged_calls_are_answered_without_a_panic(bytes in damaged(seeds("call"))) {
        fuzz_targets::call(&bytes);
    }

    #[test]
    fn damaged_rules_are_parsed_without_a_panic(bytes in damaged(seeds("rules"))) {
        fuzz_targets::rules(&bytes);
    }

    #[test]
    fn damaged_filters_are_applied_without_a_panic(bytes in damaged(seeds("filter"))) {
        fuzz_targets::filter(&bytes);
    }

    #[test]
    fn damaged_certificates_are_read_without_a_panic(bytes in damaged(seeds("certificate"))) {
        fuzz_targets::certificate(&bytes);
    }

    #[test]
    fn damaged_bearer_tokens_are_refused(bytes in damaged(seeds("bearer"))) {
        fuzz_targets::bearer(&bytes);
    }

    #[test]
    fn damaged_signing_requests_are_read_without_a_panic(bytes in damaged(seeds("signing_request"))) {
        fuzz_targets::signing_request(&bytes);
    }

    #[test]
    fn damaged_dns_queries_are_answered_without_a_panic(bytes in damaged(queries())) {
        fuzz_targets::query(&bytes);
    }

    #[test]
    fn member_survives_untrusted_input(bytes in acts()) {
        fuzz_targets::member(&bytes);
    }
}

//! Parsing of queries: rejected packets, EDNS records and their options.

use proptest::prelude::*;

use super::request::{Rejection, Request};

#[track_caller]
fn check_rejection(packet: &[u8], expected: Rejection) {
    assert_eq!(Request::parse(packet).map(|request| request.name).unwrap_err(), expected);
}

#[test]
fn invalid_queries_are_rejected_or_ignored() {
    let mut packet = vec![7, 7, 1, 0x20, 0, 1, 0, 0, 0, 0, 0, 0, 1, b'x', 0, 0, 1, 0, 1];
    assert!(Request::parse(&packet).is_ok());
    check_rejection(&packet[..11], Rejection::Ignore);
    check_rejection(&packet[..16], Rejection::Respond([7, 7, 0x81, 0x21, 0, 0, 0, 0, 0, 0, 0, 0]));
    packet[2] = 0x11;
    check_rejection(&packet, Rejection::Respond([7, 7, 0x91, 0x24, 0, 0, 0, 0, 0, 0, 0, 0]));
    packet[2] = 0x81;
    check_rejection(&packet, Rejection::Ignore);
    packet[2] = 1;
    packet[5] = 2;
    check_rejection(&packet, Rejection::Respond([7, 7, 0x81, 0x21, 0, 0, 0, 0, 0, 0, 0, 0]));
}

/// Parses a query followed by `records`, whose header claims `counts` of them for the last three sections.
#[track_caller]
fn check_records(counts: [u8; 3], records: &[u8], expected: Option<&[u8]>) {
    let [answers, authorities, additionals] = counts;
    let head = [7, 7, 1, 0, 0, 1, 0, answers, 0, authorities, 0, additionals, 1, b'x', 0, 0, 1, 0, 1];
    let found = Request::parse(&[&head[..], records].concat());
    let found = found.as_ref().map(|request| request.edns.as_ref().and_then(|edns| edns.subnet.as_deref()));
    match expected {
        Some(subnet) => assert_eq!(found, Ok(Some(subnet).filter(|subnet| !subnet.is_empty())), "{records:?}"),
        None => assert_eq!(found, Err(&Rejection::Respond([7, 7, 0x81, 1, 0, 0, 0, 0, 0, 0, 0, 0])), "{records:?}"),
    }
}

#[test]
fn only_one_complete_edns_record_in_the_additional_section_is_accepted() {
    let edns = |options: &[u8]| {
        let length = u8::try_from(options.len()).unwrap();
        [&[0, 0, 41, 4, 208, 0, 0, 0, 0, 0, length][..], options].concat()
    };
    let address = [1, b'x', 0, 0, 1, 0, 1, 0, 0, 0, 1, 0, 4, 1, 2, 3, 4];
    check_records([0, 0, 1], &edns(&[]), Some(&[]));
    check_records([1, 1, 2], &[&address[..], &address, &address, &edns(&[])].concat(), Some(&[]));
    check_records([0, 0, 0], b"more than was said", Some(&[]));
    check_records([0, 0, 1], &[], None);
    check_records([0, 0, 1], &address[..16], None);
    check_records([0, 0, 2], &edns(&[]).repeat(2), None);
    check_records([1, 0, 0], &edns(&[]), None);
    check_records([0, 1, 0], &edns(&[]), None);
    check_records([0, 0, 1], &[&[1, b'x'][..], &edns(&[])].concat(), None);
    check_records([0, 0, 1], &edns(&[0, 10, 0, 2, 1, 2, 0xff, 0xff, 0, 0]), Some(&[]));
    check_records([0, 0, 1], &edns(&[0, 10, 0, 3, 1, 2]), None);
    check_records([0, 0, 1], &edns(&[0, 10, 0]), None);
    check_records([0, 0, 1], &edns(&[0, 1, 0, 4, 0, 0, 0, 1]), None);
    check_records([0, 0, 1], &edns(&[0, 8, 0, 7, 0, 1, 20, 9, 1, 2, 0xff]), Some(&[0, 1, 20, 0, 1, 2, 0xf0]));
    check_records([0, 0, 1], &edns(&[0, 8, 0, 8, 0, 1, 24, 0, 1, 2, 3, 4]), Some(&[0, 1, 24, 0, 1, 2, 3]));
    check_records([0, 0, 1], &edns(&[0, 8, 0, 4, 0, 1, 16, 0]), Some(&[0, 1, 16, 0, 0, 0]));
    check_records([0, 0, 1], &edns(&[0, 8, 0, 4, 0, 0, 0, 0]), Some(&[0, 0, 0, 0]));
    check_records(
        [0, 0, 1],
        &edns(&[0, 8, 0, 7, 0, 2, 128, 0, 1, 2, 3]),
        Some(&[&[0, 2, 128, 0, 1, 2, 3][..], &[0; 13]].concat()),
    );
    check_records([0, 0, 1], &edns(&[0, 8, 0, 3, 0, 1, 0]), None);
    check_records([0, 0, 1], &edns(&[0, 8, 0, 7, 0, 3, 24, 0, 1, 2, 3]), None);
    check_records([0, 0, 1], &edns(&[0, 8, 0, 4, 0, 1, 33, 0]), None);
}

proptest! {
    #[test]
    fn random_bytes_do_not_panic(packet in prop::collection::vec(any::<u8>(), 0..600)) {
        let _ = Request::parse(&packet);
    }
}

//! The filter language and the order of rows, by examples.

use std::collections::BTreeMap;

use shared_time::WallTime;

use crate::field::{Field, Kind, Row, usual_names};
use crate::filter::{Error, Filter, TEXT_MAX};
use crate::health::{Health, HealthCounts};
use crate::order::sort;
use crate::rows::node::NodeRow;
use crate::rows::service::{Placement, Selection, ServiceRow};
use crate::shown;
use crate::value::{Now, Value};

const FIELDS: &[Field] = &[
    Field::text(&["name"]),
    Field::text(&["status"]),
    Field::text(&["tags", "tag"]),
    Field::number(&["count"]),
    Field::new(Kind::Duration, &["since"]),
    Field::new(Kind::Time, &["time"]),
];
const ALL: &[&str] = &["srv-1", "srv-2", "Édge ", "or"];

/// A time of the first day, in a zone two hours east.
fn at(hours: i64, minutes: i64) -> WallTime {
    WallTime::from_micros(((hours - 2) * 60 + minutes) * 60_000_000)
}

#[track_caller]
fn check(text: &str, expected: &[&str]) {
    let rows = [
        ("srv-1", "alive", "traefik.enable=true", 1_200, Value::Age(at(16, 29)), at(16, 16)),
        ("srv-2", "failed", "status=alive", 12, Value::AgeOver(at(16, 20)), at(16, 17)),
        ("Édge ", "failed", "a=", 0, Value::Unknown, at(16, 18)),
        ("or", "suspect", "!x", 7, Value::Age(at(10, 0)), at(9, 5)),
    ];
    let filter = Filter::parse(text, FIELDS);
    let now = Now { at: at(16, 30), utc_offset_s: 7_200 };
    let found = rows.into_iter().filter(|(name, status, tag, count, since, time)| {
        let tags = Value::Names(vec![tag]);
        let values = [(*name).into(), (*status).into(), tags, Value::Count(*count), since.clone(), Value::Clock(*time)];
        filter.matches(now, &|at| values[at].clone())
    });
    assert_eq!(found.map(|row| row.0).collect::<Vec<_>>(), expected, "{text}");
}

#[test]
fn words_conditions_and_negations_are_combined() {
    check("", ALL);
    check("éDGE", &["Édge "]);
    check("!srv", &["Édge ", "or"]);
    check("Status=FAILED", &["srv-2", "Édge "]);
    check("status!=alive", &["srv-2", "Édge ", "or"]);
    check("!status=failed", &["srv-1", "or"]);
    check("srv failed", &["srv-2"]);
    check("name=srv-1 or status=suspect", &["srv-1", "or"]);
    check("name~^srv-[12]$", &["srv-1", "srv-2"]);
    check("name~^éD", &["Édge "]);
    check(r#"name~"e $" status!~^a"#, &["Édge "]);
}

#[test]
fn a_condition_on_an_unknown_field_is_text() {
    check("traefik.enable=true", &["srv-1"]);
    check("tag=traefik.enable=true", &["srv-1"]);
    check("a=", &["Édge "]);
    check("stauts!=alive", &[]);
    assert_eq!(Filter::parse("name=a Stauts=b", FIELDS).unknown_field.as_deref(), Some("Stauts"));
    assert_eq!(Filter::parse("http://10.0.0.1/?a=b", FIELDS).unknown_field, None);
}

#[test]
fn quotes_make_any_text_literal() {
    check(r#""status=alive""#, &["srv-2"]);
    check(r#""!x""#, &["or"]);
    check(r#"!"!x" "or""#, &[]);
    check("or", &["or"]);
    check(r#"name="édge ""#, &["Édge "]);
    check("name=édge", &[]);
}

#[test]
fn a_bare_word_is_the_whole_of_a_number_or_age() {
    check("12", &["srv-2"]);
    check("1,200 1200 60s 16:16:00", &["srv-1"]);
    check(">10m", &["srv-2"]);
    check("?", &["Édge "]);
}

#[test]
fn numbers_ages_and_times_are_compared() {
    check("time>16:17", &["Édge "]);
    check("time>=16:17", &["srv-2", "Édge "]);
    check("time>9:05:00.5 time<16:17", &["srv-1"]);
    check("time<1970-01-01T10:00:00+02:00", &["or"]);
    check("count>7 count<=1,200", &["srv-1", "srv-2"]);
    check("since>5m", &["srv-2", "or"]);
    // A lower bound may stand for any longer age.
    check("since<1d2h", &["srv-1", "or"]);
}

#[test]
fn a_faulty_term_is_reported_and_does_not_apply() {
    let long = "x".repeat(TEXT_MAX + 1);
    for (text, reason, is_unfinished) in [
        ("name>b", "name is text; < and > compare only numbers, ages and times", false),
        ("count>x", "count>x needs a whole number", false),
        ("since<5", "since<5 needs a duration", false),
        ("time>24:00", "time>24:00 needs a time", false),
        ("time>16:1", "time>16:1 needs a time", false),
        ("status= name~(", "invalid regular expression", false),
        ("name~((a{99}){99}){99}", "invalid regular expression", false),
        (&long, "the filter is longer", false),
        (&"x ".repeat(51), "the filter has more than 50 terms", false),
        ("!", "! needs a value", true),
        ("status=", "status= needs a value", true),
        ("time>", "time> needs a value", true),
    ] {
        let error = Filter::parse(text, FIELDS).error.expect(text);
        assert!(error.to_string().starts_with(reason), "{error}");
        assert_eq!(error.is_unfinished(), is_unfinished, "{text}");
        check(text, ALL);
    }
    check("édge or ", &["Édge "]);
    check(r#"name="édge "#, &["Édge "]);
    assert!(matches!(Filter::parse(r#""a b"#, FIELDS).error, Some(Error::OpenQuote { .. })));
}

#[test]
fn matching_parts_are_found_in_any_case() {
    let filter = Filter::parse("SRV !gone name~[0-9]+ status=x ſé", FIELDS);
    assert_eq!(filter.highlights(0, Kind::Text, "srv-12 ſÉ Srv-3"), [0..3, 12..15, 4..6, 16..17, 7..11]);
    assert_eq!(Filter::parse("1", FIELDS).highlights(3, Kind::Number, "12"), []);
}

#[test]
fn odd_names_are_shown_in_quotes() {
    let names = ["name", "two words", "name ", "two  words", "a\u{a0}b\t", "\"a\"", "a\\b"];
    let expected = ["name", "two words", r#""name ""#, r#""two \u{20}words""#, r#""a\u{a0}b\t""#, r#""\"a\"""#, r"a\b"];
    assert_eq!(names.map(shown::name), expected);
}

#[test]
fn addresses_are_sorted_numerically() {
    let addresses = vec!["db.example", "10.0.0.10", "fd00::10", "10.0.0.9", "fd00::a"];
    let sorted = sort(addresses, "address", |address| NodeRow { address, ..NodeRow::default() });
    assert_eq!(sorted, ["10.0.0.9", "10.0.0.10", "fd00::a", "fd00::10", "db.example"]);
}

#[test]
fn a_service_that_is_down_comes_before_the_degraded_ones() {
    let counts = |(passing, warning, critical)| Some(HealthCounts { passing, warning, critical, other: 0 });
    let services = vec![(1, 0, 0), (0, 1, 0), (1, 0, 9), (0, 0, 1)];
    let sorted = sort(services, "", |it| ServiceRow { counts: counts(*it), ..ServiceRow::default() });
    assert_eq!(sorted, [(0, 0, 1), (1, 0, 9), (0, 1, 0), (1, 0, 0)]);
}

#[test]
fn alternatives_select_the_union_of_their_instances() {
    let rack = BTreeMap::from([("Rack".to_owned(), "3".to_owned())]);
    let instances =
        [("n1", None, Health::Passing), ("n2", None, Health::Passing), ("n3", Some(&rack), Health::Critical)]
            .map(|(node, node_meta, health)| Placement { node, node_meta, meta: None, locality: None, health });
    let fields = Selection::fields(ServiceRow::fields());
    let counts = |text: &str| {
        let value = |counts, at| ServiceRow { name: "web", tags: &[], counts: Some(counts) }.value(at);
        let counts = Selection::new(&Filter::parse(text, &fields), &fields).counts(&instances, Now::default(), &value);
        counts.map(|counts| (counts.passing, counts.critical))
    };
    assert_eq!(counts(""), Some((2, 1)));
    assert_eq!(counts("node=n1 or node=n3"), Some((1, 1)));
    assert_eq!(counts("status=degraded status=critical"), Some((2, 1)));
    assert_eq!(counts("status=down meta.rack=3"), Some((0, 1)));
    assert_eq!(counts("status=down node=n1"), None);
    let names = "service status state instances passing warning critical tags node meta.KEY zone region";
    assert_eq!(usual_names(&fields).join(" "), names);
}

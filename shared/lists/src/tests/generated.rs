//! Properties that hold for every drawn row, name and filter.

use std::collections::BTreeMap;

use proptest::prelude::*;
use proptest::sample::select;
use shared_events::MemberStatus;
use shared_text::format;
use shared_time::WallTime;

use crate::field::{Field, Kind, Row};
use crate::filter::{Filter, Selector, group_label, group_term, quote, search_text, with_term};
use crate::health::HealthCounts;
use crate::rows::check::CheckRow;
use crate::rows::instance::{Checks, InstanceRow};
use crate::rows::key::{Entry, KeyRow};
use crate::rows::node::{NodeRow, Presence, Program, Registration};
use crate::rows::service::ServiceRow;
use crate::rows::session::{LockRow, SessionRow};
use crate::shown;
use crate::value::{Now, Value};

const PIECES: &[&str] = &[
    "a", "Web", "1", "12", " ", "  ", "!", "or", " or ", "=", "~", "<", ">", "\"", "\\", "\\n", "status=", "name", ".",
    "É", "ß", "Σ", "ς", "İ", "中", "\t", "\n", "\u{a0}", "\u{200b}", "\u{1b}", "\u{fe0f}", "fd00::A", "10.9.0.2", "?",
    "-",
];
const NOW: Now = Now { at: WallTime::from_micros(400_000_000_000), utc_offset_s: -3_600 };

fn text() -> impl Strategy<Value = String> {
    prop::collection::vec(select(PIECES), 0..5).prop_map(|pieces| pieces.concat())
}

impl Checks for Vec<CheckRow<'_>> {
    fn each<'a>(&'a self, see: &mut dyn FnMut(CheckRow<'a>)) {
        self.iter().copied().for_each(see);
    }
}

/// Each shown text finds its row, as `field=text` and as a word, and its negation does not.
#[track_caller]
fn check_values(fields: &[Field], values: &[Value<'_>]) {
    let value = |at: usize| values[at].clone();
    let mut cached = String::new();
    search_text(fields, &value, &mut cached);
    for (field, own) in fields.iter().zip(values) {
        assert!(own.kind().is_none_or(|kind| kind == field.kind), "{field:?} has {own:?}");
        let shown = format::clean(&own.text(NOW)).into_owned();
        let names = field.names.iter().filter(|name| !name.ends_with('.'));
        let mut texts: Vec<String> = names.map(|name| format!("{name}={}", quote(&shown))).collect();
        if field.is_searched && !shown.is_empty() {
            texts.push(quote(&shown).into_owned());
            // A name in quotes can be typed as it is shown.
            texts.extend((matches!(own, Value::Name(_)) && shown.starts_with('"')).then_some(shown));
        }
        for text in texts {
            let filter = Filter::parse(&text, fields);
            assert_eq!((&filter.error, &filter.unknown_field), (&None, &None), "{text}");
            assert!(filter.matches(NOW, &value), "{text} does not find {own:?}");
            assert!(filter.matches_cached(NOW, &value, Some(&cached)), "{text} does not find {cached:?}");
            assert!(!Filter::parse(&format!("!{text}"), fields).matches(NOW, &value), "!{text} finds {own:?}");
        }
    }
}

#[track_caller]
fn check_row<'a, R: Row<'a>>(row: &R) {
    check_values(&R::fields(), &R::FIELDS.iter().map(|field| field.of(row)).collect::<Vec<_>>());
}

proptest! {
    #[test]
    fn whatever_a_row_shows_a_filter_finds(
        texts in prop::array::uniform5(text()),
        tags in prop::collection::vec(text(), 0..3),
        meta in prop::collection::btree_map(text(), text(), 0..3),
        numbers in prop::array::uniform3(select(&[0_u16, 1, 12, 7_102][..])),
        status in select(&[MemberStatus::Alive, MemberStatus::Failed, MemberStatus::Left][..]),
        health in select(&["passing", "critical", "odd"][..]),
        is_known: bool,
    ) {
        let [name, id, address, node, output] = texts.each_ref().map(String::as_str);
        let [passing, warning, critical] = numbers.map(usize::from);
        let port = numbers[0];
        let counts = is_known.then_some(HealthCounts { passing, warning, critical, other: 0 });
        let meta: Option<&BTreeMap<String, String>> = Some(&meta);
        let words: Vec<&str> = tags.iter().map(String::as_str).collect();
        check_row(&ServiceRow { name, tags: &tags, counts });
        let check = CheckRow { node, id, name, service: address, status: health, output };
        check_row(&check);
        let mut checks = vec![check];
        checks.extend(is_known.then_some(CheckRow { id: "_node_maintenance", status: "critical", ..check }));
        let address = Some(address);
        let instance =
            InstanceRow { service: name, node, id, address, port: port.into(), tags: &tags, meta, node_meta: meta, locality: None, checks: &checks };
        check_row(&instance);
        let member = Presence::Member { status, kind: "server", program: Program::Named("Consul 1.8.7") };
        for presence in [member, Presence::NoAgent, Presence::Unknown] {
            let role = is_known.then_some("no quorum");
            let services = Some(&words[..]);
            let registration = Registration::Done;
            let maintenance = Some(output);
            check_row(&NodeRow { name, address: node, port, id: Some(id), presence, role, maintenance, registration, meta, locality: None, is_catalog_unknown: !is_known, services, checks: counts });
        }
        let entry = is_known.then_some(Entry { bytes: port.into(), flags: 3, modify_index: 12_345 });
        check_row(&KeyRow { folder: id, key: &format!("{id}{name}"), entry });
        let keys = is_known.then(|| words.clone());
        check_row(&SessionRow { id, name, node, ttl: "1m30s", behavior: "release", checks: words, keys, create_index: 1 });
        check_row(&LockRow { key: name, session_id: id, session_name: Some(output), node: address });
    }

    #[test]
    fn the_term_of_a_group_admits_exactly_its_rows(
        rows in prop::collection::vec((text(), prop::collection::vec(text(), 0..3), text(), text()), 1..6),
        field in select(&["service", "tags", "meta", "meta.v", "zone", "port"][..]),
    ) {
        let pair = |key: &str, value: &String| BTreeMap::from([(key.to_owned(), value.clone())]);
        let metas: Vec<_> = rows.iter().map(|(_, _, own, zone)| (pair("V", own), pair("zone", zone))).collect();
        let checks: Vec<CheckRow<'_>> = Vec::new();
        let rows: Vec<_> = rows.iter().zip(&metas).map(|((service, tags, ..), (meta, node_meta))| InstanceRow {
            service, node: "n", id: "i", address: None, port: 1_000 * tags.len() as u64, tags,
            meta: Some(meta), node_meta: Some(node_meta), locality: None, checks: &checks,
        }).collect();
        let by = Selector::parse(field, &InstanceRow::fields(), &|_, _| false).expect("a field");
        let labels = |row: &InstanceRow<'_>| -> Vec<String> {
            by.groups(&|at| row.value(at)).iter().map(|value| group_label(value, NOW).into_owned()).collect()
        };
        for label in rows.iter().flat_map(labels) {
            let filter = Filter::of::<InstanceRow<'_>>(&group_term(field, &label));
            prop_assert_eq!(&filter.error, &None);
            for row in &rows {
                prop_assert!(!labels(row).is_empty());
                prop_assert_eq!(filter.admits(row), labels(row).contains(&label));
            }
        }
    }

    #[test]
    fn one_more_term_narrows_every_alternative(filter in text(), name in text(), tag in select(&["a", "b"][..])) {
        let row = ServiceRow { name: &name, tags: &[tag.to_owned()], counts: None };
        let admits = |text: &str| Filter::of::<ServiceRow<'_>>(text).admits(&row);
        // An alternative whose only term is faulty is dropped, but stays beside another term.
        prop_assume!(Filter::of::<ServiceRow<'_>>(&filter).error.is_none());
        prop_assert_eq!(admits(&with_term(&filter, "tag==a")), admits(&filter) && tag == "a");
    }

    #[test]
    fn a_shown_age_or_time_finds_its_row(micros in prop_oneof![0..200_000_000_u64, 0..400_000_000_000_u64]) {
        let at = WallTime::from_micros(NOW.at.micros() - micros.cast_signed());
        let durations = [Value::Age(at), Value::AgeOver(at), Value::Millis(micros / 1_000), Value::Micros(micros)];
        for value in durations {
            check_values(&[Field::new(Kind::Duration, &["since"])], &[value]);
        }
        for value in [Value::Clock(at), Value::DateTime(at)] {
            check_values(&[Field::new(Kind::Time, &["time"])], &[value]);
        }
    }

    #[test]
    fn different_names_look_different(one in text(), other in text()) {
        // A page collapses blanks, and a table pads with them.
        let look = |name: &str| shown::prose(&shown::name(name));
        prop_assert_eq!(look(&one) == look(&other), one == other);
        prop_assert_eq!(look(&one), shown::name(&one));
        let quoted = shown::quoted(&one);
        prop_assert_eq!(shown::unquote(&quoted[1..]), (one, Some("")));
    }

    #[test]
    fn the_case_of_any_letter_is_ignored(name in "[a-zà-öα-ωа-я]{1,6}") {
        let upper = name.to_uppercase();
        for text in [upper.clone(), format!("name={upper}"), format!("name~^{upper}$")] {
            prop_assert!(Filter::of::<KeyRow<'_>>(&text).admits(&KeyRow { key: &name, ..KeyRow::default() }), "{}", text);
        }
    }

    #[test]
    fn shortcuts_change_no_answer(typed in text(), more in text(), name in text(), count in 0..13_u64) {
        let fields = [Field::text(&["name"]), Field::number(&["a"])];
        let name = format!("{name}{typed}{more}");
        let value = |at: usize| if at == 0 { Value::from(name.as_str()) } else { Value::Count(count) };
        let before = Filter::parse(&typed, &fields);
        let after = Filter::parse(&format!("{typed}{more}"), &fields);
        let passes = after.matches(NOW, &value);
        prop_assert!(!(after.narrows(&before) && passes) || before.matches(NOW, &value));
        let mut cached = String::new();
        search_text(&fields, &value, &mut cached);
        prop_assert_eq!(after.matches_cached(NOW, &value, Some(&cached)), passes);
        prop_assert!(after.highlights(0, Kind::Text, &name).into_iter().all(|range| name.get(range).is_some()));
    }
}

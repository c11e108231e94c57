//! Seeded floods through the sampler, the sketch and the grouping.

use agent_rpc::msgpack::StructWriter;
use rand::SeedableRng;
use shared_time::Moment;

use super::sketch::{ENTRIES_MAX, PERIODS};
use super::*;

struct Run {
    sampler: Sampler,
    sketch: Sketch,
    rng: SmallRng,
    now: Moment,
    samples: usize,
    evictions: usize,
}

fn label(host: u32, secret: &str, key: &str) -> Label {
    Label {
        source: Source::Program(Ipv4Addr::from(host).into()),
        operation: "PUT /v1/kv".into(),
        secret: Some(secret.into()),
        subject: Some(Subject::new(SubjectKind::Key, key)),
    }
}

/// Calls `step` 100,000 times in ten seconds, for each of several seeds.
fn floods(step: fn(&mut Run, u32)) -> impl Iterator<Item = Run> {
    (0..4).map(move |seed| {
        let mut run = Run {
            sampler: Sampler::default(),
            sketch: Sketch::default(),
            rng: SmallRng::seed_from_u64(seed),
            now: Moment::from_micros(0),
            samples: 0,
            evictions: 0,
        };
        for number in 0..100_000 {
            run.now = Moment::from_micros(u64::from(number) * 100);
            step(&mut run, number);
        }
        run
    })
}

impl Run {
    fn send(&mut self, bytes: usize, label: impl FnOnce() -> Label) {
        let Some(requests) = self.sampler.draw(bytes, self.now, &mut self.rng) else { return };
        let entry = Entry { label: label(), amount: Amount { requests, bytes: requests * bytes as f64 } };
        self.samples += 1;
        self.evictions += usize::from(self.sketch.add(entry, self.now, &mut self.rng));
    }

    fn rows(&self) -> Vec<Entry> {
        report::heaviest(grouping::rows(&self.sketch.entries(self.now)), ROWS_MAX)
    }
}

fn name(row: &Entry) -> String {
    row.label.subject.as_ref().unwrap().text()
}

#[track_caller]
fn check_row(row: &Entry, subject: &str, requests: f64, tolerance: f64) {
    assert_eq!(name(row), subject);
    assert!((row.amount.requests / requests - 1.0).abs() <= tolerance, "{:?}", row.amount);
}

#[test]
fn a_light_load_is_counted_exactly_and_then_forgotten() {
    for run in floods(|run, number| {
        if number.is_multiple_of(500) {
            run.send(10, || label(1, "", "a"));
        }
    }) {
        assert_eq!(run.rows()[0].amount, Amount { requests: 200.0, bytes: 2_000.0 });
        let left = |seconds: u64| Amount::of(&run.sketch.entries(Moment::from_micros(seconds * 1_000_000))).requests;
        assert_eq!([14, 15, 20].map(left), [200.0, 100.0, 0.0]);
    }
}

#[test]
fn a_flood_of_keys_and_tokens_is_one_row_from_few_samples() {
    for run in floods(|run, number| run.send(0, || label(1, &number.to_string(), &format!("jobs/{number}/state")))) {
        assert_eq!(run.rows().len(), 1);
        check_row(&run.rows()[0], "jobs/*", 100_000.0, 0.1);
        assert!(run.samples < 3_000, "{}", run.samples);
    }
}

#[test]
fn a_flood_of_addresses_neither_grows_the_sketch_nor_hides_heavy_callers() {
    for run in floods(|run, number| match number {
        _ if number % 5_000 == 4_999 => run.send(2 << 20, || label(1, "", "large")),
        _ if number.is_multiple_of(4) => run.send(0, || label(2, "", &format!("spread-{number}"))),
        _ => run.send(0, || label(10 + number, &number.to_string(), &number.to_string())),
    }) {
        check_row(&run.rows()[0], "spread-*", 25_000.0, 0.25);
        check_row(&run.rows()[1], "large", 20.0, 0.0);
        assert!(run.evictions > 0);
        assert!(run.sketch.entries(run.now).len() <= PERIODS * ENTRIES_MAX);
    }
}

#[test]
fn a_dominant_name_or_prefix_has_its_own_row() {
    let check = |keys: &str, expected: &[&str]| {
        let entry = |key| Entry { label: label(1, "", key), amount: Amount { requests: 1.0, bytes: 0.0 } };
        let entries: Vec<_> = keys.split(' ').map(entry).collect();
        let rows = report::heaviest(grouping::rows(&entries), ROWS_MAX);
        assert_eq!(rows.iter().map(name).collect::<Vec<_>>(), expected);
        assert_eq!(Amount::of(&rows), Amount::of(&entries));
    };
    check("a/hot a/hot a/hot a/hot a/x a/y", &["a/hot", "a/*"]);
    check("key1 key10 key11 key2 key3 web", &["key*", "web"]);
    check("a/1/x a/2/x a/3/x", &["a/*"]);
    check("xä xö xü", &["x*"]);
}

#[test]
fn subjects_have_no_ids_and_no_gossip_keys() {
    let subject = |method, key: &str| {
        let arguments = StructWriter::default().field("Key", key).finish();
        Subject::in_consul_call(method, &arguments).map(|subject| String::from(subject.name))
    };
    assert_eq!(subject("KVS.Get", "lock/5F0C11a2-0000-0000-0000-000000000001/x").as_deref(), Some("lock/"));
    assert_eq!(subject("KVS.Get", &"中".repeat(99)), Some("中".repeat(42)));
    assert_eq!(subject(crate::requests::operations::forwarded::KEYRING_OPERATION, "secret"), None);
}

#[test]
fn a_lacked_permission_has_its_name_only_for_those_who_may_read_it() {
    let rules = shared_acl::Rules::parse(r#"key_prefix "app/" { policy = "read" }"#).expect("rules");
    let reader = shared_acl::Authorizer::new([&rules], shared_acl::DefaultPolicy::Deny);
    let blocked = ["/v1/kv/app/blocked".to_owned()];
    for (lacked, expected) in [
        (r#"'key:write' on "app/db""#, r#"key:write "app/db""#),
        (r#"'key:write' on "app/0b5c1d2e-3f40-4a5b-8c6d-7e8f9a0b1c2d""#, r#"key:write "app/*""#),
        (r#"'key:write' on "app/blocked""#, r#"key:write "*""#),
        (r#"'key:read' on "vault/root""#, r#"key:read "*""#),
        (r#"'service:write' on "web""#, r#"service:write "*""#),
        ("'acl:write'", "acl:write"),
    ] {
        let cause = format!("token with AccessorID 'a1' lacks permission {lacked}");
        let permission = super::subject::lacked_permission(&cause).expect("a permission");
        assert_eq!(super::subject::permission_for(permission, &reader, &blocked), expected);
    }
}

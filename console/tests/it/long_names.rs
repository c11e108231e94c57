//! Servers whose names differ only at their end, and the keys that a narrow footer keeps.

use crate::fixture::{self, Scenario};
use crate::screens::check;

/// [`fixture::three`] with the names of a production cluster.
fn renamed() -> Scenario {
    let mut scenario = Scenario::new(&["172.20.20.10:8500"]);
    for msg in fixture::three().sent {
        let mut text = serde_json::to_string(&msg).expect("a message is JSON");
        for (number, zone) in (1..).zip(['a', 'b', 'c']) {
            text = text.replace(&format!("srv-{number}"), &format!("consul-prod-euw1-{zone}"));
        }
        scenario.send(serde_json::from_str(&text).expect("a message"));
    }
    scenario
}

#[test]
fn long_names_are_shortened_by_what_they_share() {
    for size in [(80, 24), (120, 35)] {
        check("long_names", renamed, &["1", "2", "3", "6"], size);
    }
}

#[test]
fn the_narrow_footer_keeps_the_key_to_leave() {
    for (keys, is_demo) in [("1", false), ("2 G", false), ("3", false), ("1", true)] {
        let mut scenario = fixture::healthy();
        scenario.model.setup.demo = is_demo;
        scenario.press(keys);
        let screen = scenario.screen(80, 24);
        assert!(screen.contains("L leave"), "{screen}");
    }
}

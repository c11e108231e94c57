//! Short runs. `.ci/run operations` has the named cases and the fixed seeds, on an optimised build.

use crate::trial::simulator;

#[test]
fn no_program_notices_a_crash_of_its_client_or_a_pause_of_the_leader() {
    let steps = "form s1 s2 s3 c1 strict; hiccup kill c1 3; hiccup freeze leader 3";
    let outcome = simulator().run(1, steps);
    assert!(outcome.result.as_ref().is_some_and(|result| result.starts_with("passed\n")), "{outcome:#?}");
}

#[test]
fn a_seed_repeats_exactly() {
    let simulator = simulator();
    let faults = "lose s1 10; slow-disk s2 50; wait 2; power-cut s1 s2; start s1 s2; interrupt s3; wait 3";
    let steps = format!("form s1 s2 s3 c1 secured; {faults}");
    let [once, again, other] = [1, 1, 2].map(|seed| simulator.run(seed, &steps));
    assert!(once.result.as_ref().is_some_and(|result| result.starts_with("passed\n")), "{once:#?}");
    assert_eq!(once, again);
    assert_ne!(once.trace, other.trace);
}

//! Fixed seeds, named cases, and the controls of the simulation and its judge.

use crate::trial::simulator;

#[test]
fn a_seed_repeats_exactly() {
    let simulator = simulator();
    let faults = "lose s1 10; slow-disk s2 50; wait 2; power-cut s1 s2; start s1 s2; interrupt s3; wait 3";
    let steps = format!("form s1 s2 s3 c1 t1 secured; {faults}");
    let [once, again, other] = [1, 1, 2].map(|seed| simulator.run(seed, &steps));
    assert!(once.result.is_some(), "{}", once.printed);
    assert_eq!(once, again);
    assert_ne!(once.trace, other.trace);
}

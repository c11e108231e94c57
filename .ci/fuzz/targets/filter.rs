//! `fuzz_targets::filter` on libFuzzer input.
#![no_main]

#[allow(dead_code)]
#[path = "../../../agent/tests/it/hostile/fuzz_targets.rs"]
mod fuzz_targets;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| fuzz_targets::filter(bytes));

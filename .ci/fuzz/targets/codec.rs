//! `agent_codec::testing::check_bytes` on libFuzzer input.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| agent_codec::testing::check_bytes(bytes));

# Checks the dependencies against RustSec's advisories, which also appear for a lock file that has not changed.
name: advisories
on:
  push:
  pull_request:
  schedule:
    - cron: "17 5 * * 1"
permissions:
  contents: read
jobs:
  advisories:
    runs-on: ubuntu-latest
    container: rust:1.100.1-bookworm
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
      - uses: actions/cache@v5
        with:
          path: target/tools/cargo-deny-*/bin
          key: cargo-deny-${{ hashFiles('.ci/run') }}
          restore-keys: cargo-deny-
      - run: .ci/run advisories

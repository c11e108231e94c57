# Runs the simulation with seeds that no earlier run had. The checks of a push use fixed ones.
name: simulation
on:
  schedule:
    - cron: "43 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  operations:
    runs-on: ubuntu-latest
    container: rust:1.100.1-bookworm
    timeout-minutes: 180
    env:
      # Asserts the invariants of store, gossip and cache.
      CARGO_PROFILE_RELEASE_DEBUG_ASSERTIONS: "true"
    strategy:
      fail-fast: false
      matrix:
        include:
          - { command: draw, seeds: 5000 }
          - { command: hiccups, seeds: 1000 }
          - { command: outages, seeds: 500 }
    steps:
      - uses: actions/checkout@v7
      - uses: Swatinem/rust-cache@v2
      - run: >-
          cargo run --locked --release -p agent-operations --
          ${{ matrix.command }} "${GITHUB_RUN_NUMBER}0000" ${{ matrix.seeds }}

  nemesis:
    runs-on: ubuntu-latest
    container: rust:1.100.1-bookworm
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v7
      - uses: Swatinem/rust-cache@v2
      - run: >-
          SIM_SEED="${GITHUB_RUN_NUMBER}00" SIM_RUNS=20
          cargo test --locked -p agent --test it nemesis:: -- --include-ignored --skip another_program

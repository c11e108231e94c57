name: checks
on:
  push:
  pull_request:
jobs:
  run:
    runs-on: ubuntu-latest
    # The comparison takes Consul from Debian, and network namespaces need a privileged root.
    container:
      image: rust:bookworm
      options: --privileged --init
    timeout-minutes: 40
    steps:
      - uses: actions/checkout@v4
      - run: git config --global --add safe.directory "$PWD"
      - run: .ci/run

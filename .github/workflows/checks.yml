name: checks
on:
  push:
  pull_request:
permissions:
  contents: read
jobs:
  run:
    runs-on: ubuntu-latest
    # The comparison takes Consul from Debian, and network namespaces need a privileged root.
    container:
      image: rust:bookworm
      options: --privileged --init
    timeout-minutes: 40
    steps:
      - uses: actions/checkout@v7
      - run: git config --global --add safe.directory "$PWD"
      - run: .ci/run

  # The integration tests need Linux: network namespaces and /proc.
  macos:
    runs-on: macos-latest
    timeout-minutes: 40
    steps:
      - uses: actions/checkout@v7
      - run: rustup toolchain install stable --profile minimal
      - run: cargo test --locked --workspace --lib --bins --no-fail-fast
      - run: cargo build --locked -p agent -p console
      - name: Use an agent through HTTP, DNS and the console
        run: |
          target/debug/agent -dev &
          trap 'kill $!' EXIT
          for _ in $(seq 60); do target/debug/agent kv put greeting hello && break; sleep 1; done
          test "$(target/debug/agent kv get greeting)" = hello
          target/debug/agent services register -name web -port 8080
          test "$(dig +short -p 8600 @127.0.0.1 web.service.consul)" = 127.0.0.1
          target/debug/console status

  windows:
    runs-on: windows-latest
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v7
      - run: rustup toolchain install stable --profile minimal
      - run: cargo run --locked -p console --no-default-features -- --version

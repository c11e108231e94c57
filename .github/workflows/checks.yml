name: checks
on:
  push:
  pull_request:
permissions:
  contents: read
# Each job on Linux runs steps of .ci/run, which takes Consul and its other tools from Debian.
# A job's limit exceeds the sum of the limits of its checks in .ci/run, so that a hang is reported with its step.
jobs:
  # These steps compile nothing but cargo-deny.
  sources:
    runs-on: ubuntu-latest
    container: rust:1.100.1-bookworm
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/python
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - run: git config --global --add safe.directory "$PWD"
      - uses: actions/cache@v5
        with:
          path: target/tools/cargo-deny-*/bin
          key: cargo-deny-${{ hashFiles('.ci/run') }}
          restore-keys: cargo-deny-
      - run: .ci/run format scripts web licences

  lints:
    runs-on: ubuntu-latest
    container: rust:1.100.1-bookworm
    timeout-minutes: 40
    steps:
      - uses: actions/checkout@v7
      - uses: Swatinem/rust-cache@v2
      - run: .ci/run lints docs demo-lints

  tests:
    runs-on: ubuntu-latest
    # Network namespaces need a privileged root.
    container: &privileged
      image: rust:1.100.1-bookworm
      options: --privileged --init
    timeout-minutes: 220
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/python
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - run: git config --global --add safe.directory "$PWD"
      - uses: Swatinem/rust-cache@v2
        with:
          cache-on-failure: true
      - run: .ci/run tests sweeps browser slow-tests

  planted:
    runs-on: ubuntu-latest
    container: rust:1.100.1-bookworm
    timeout-minutes: 100
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/python
      - run: git config --global --add safe.directory "$PWD"
      - uses: Swatinem/rust-cache@v2
      - run: .ci/run planted

  release:
    runs-on: ubuntu-latest
    container: *privileged
    timeout-minutes: 95
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/python
      - uses: Swatinem/rust-cache@v2
      - run: .ci/run release operations package
      - uses: actions/upload-artifact@v6
        with:
          name: programs
          path: |
            target/release/agent
            target/release/console
          if-no-files-found: error
          retention-days: 3

  docker:
    strategy:
      fail-fast: false
      matrix:
        base: ["alpine:3.23", "debian:13-slim"]
    runs-on: ubuntu-latest
    timeout-minutes: 75
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/python
      - run: docker build -t quorate -f assets/package/Containerfile --build-arg BASE=${{ matrix.base }} .
      - run: docker image ls quorate
      - run: docker pull consul:1.8
      - run: sudo env "PATH=$PATH" PYTHONPATH=assets QUORATE_CONSUL_IMAGE=consul:1.8 python3 -B -m package.image
      - name: Run compose.yaml, and replace its containers
        env:
          COMPOSE_FILE: assets/deploy/compose.yaml
        run: |
          docker compose up --wait --wait-timeout 120
          curl -fsS -X PUT -d hello http://127.0.0.1:8500/v1/kv/greeting
          dig +short -p 8600 @127.0.0.1 consul.service.consul | grep -Ex '[0-9.]+'
          docker compose down
          docker compose up --wait --wait-timeout 120
          test "$(curl -fsS 'http://127.0.0.1:8500/v1/kv/greeting?raw')" = hello
      - if: failure()
        run: docker compose -f assets/deploy/compose.yaml logs

  clusters:
    name: ${{ matrix.steps }}
    needs: release
    strategy:
      fail-fast: false
      matrix:
        steps: [conformance, transports, drills manual, hosts, cloud, clients, lookups, vagrant, alerts upgrade doctor pictures bench]
    runs-on: ubuntu-latest
    container: *privileged
    timeout-minutes: 75
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/python
      - if: matrix.steps == 'cloud'
        uses: mamba-org/setup-micromamba@v2
      - if: matrix.steps == 'clients'
        uses: actions/setup-go@v6
        with:
          go-version-file: assets/stack/examples/go/go.mod
          cache-dependency-path: assets/stack/examples/go/go.sum
      - if: matrix.steps == 'lookups'
        uses: actions/setup-go@v6
        with:
          go-version-file: assets/conformance/lookup/go/go.mod
          cache: false
      - if: matrix.steps == 'clients'
        uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 25
      - if: matrix.steps == 'clients'
        uses: stCarolas/setup-maven@v5
        with:
          maven-version: 3.10.3
      - uses: actions/download-artifact@v7
        with:
          name: programs
          path: target/release
      # An artifact keeps no permissions.
      - run: chmod 755 target/release/agent target/release/console
      - run: .ci/run ${{ matrix.steps }}

  # The integration tests need Linux: the simulator, network namespaces and /proc.
  macos:
    runs-on: macos-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - run: rustup toolchain install 1.100.1 --profile minimal && rustup default 1.100.1
      - uses: Swatinem/rust-cache@v2
      - run: >-
          cargo test --locked --workspace --lib --bins --no-fail-fast
          --exclude agent-simulator --exclude agent-launcher --exclude agent-operations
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
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
      - run: rustup toolchain install 1.100.1 --profile minimal && rustup default 1.100.1
      - uses: Swatinem/rust-cache@v2
      - run: cargo run --locked -p console --no-default-features -- --version

# Publishes the static Linux programs for a tag such as v0.1.0.
name: release
on:
  push:
    tags: ["v*"]
permissions:
  contents: write
jobs:
  static:
    runs-on: ubuntu-latest
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Compare the tag with the version
        run: grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - name: Install the tools
        run: |
          rustup toolchain install 1.100.1 --profile minimal --target x86_64-unknown-linux-musl,aarch64-unknown-linux-musl
          rustup default 1.100.1
          pip install -r assets/package/requirements.txt
          sudo apt-get update
          sudo apt-get install -y qemu-user
      - run: assets/package/build static-x86_64 static-aarch64 "$RUNNER_TEMP/release"
      - name: Write the notes, with the sizes of the programs
        shell: bash
        run: |
          mib() { stat -c %s "$1" | awk '{ printf "%.1f MiB", $1 / 1048576 }'; }
          {
            printf 'See assets/docs/CHANGELOG.md.\n\n| architecture | agent | console |\n|---|---|---|\n'
            for architecture in x86_64 aarch64; do
              built=target/$architecture-unknown-linux-musl/dist
              agent=$(mib "$built/agent")
              console=$(mib "$built/console")
              echo "| $architecture | $agent | $console |"
            done
          } | tee "$RUNNER_TEMP/notes.md"
      - name: Publish
        run: gh release create "$GITHUB_REF_NAME" --verify-tag --notes-file "$RUNNER_TEMP/notes.md" "$RUNNER_TEMP"/release/*
        env:
          GH_TOKEN: ${{ github.token }}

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
          python-version: "3.12"
      - name: Install the tools
        run: |
          rustup toolchain install stable --profile minimal --target x86_64-unknown-linux-musl,aarch64-unknown-linux-musl
          pip install -r assets/package/requirements.txt
          sudo apt-get update
          sudo apt-get install -y qemu-user
      - run: assets/package/build static-x86_64 static-aarch64 "$RUNNER_TEMP/release"
      - name: Publish
        run: gh release create "$GITHUB_REF_NAME" --verify-tag --notes 'See assets/docs/CHANGELOG.md.' "$RUNNER_TEMP"/release/*
        env:
          GH_TOKEN: ${{ github.token }}

name: CI

on:
  push:
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  # Runs the nightly checks at once.
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

defaults:
  run:
    shell: bash

jobs:
  # Each nightly part gets a machine, because a job ends after six hours.
  plan:
    runs-on: ubuntu-24.04
    outputs:
      commands: ${{ steps.nightly.outputs.commands || '[".ci/run"]' }}
    steps:
      - uses: actions/checkout@v5
      - id: nightly
        if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
        run: .ci/nightly --list | jq -Rrn '"commands=\([".ci/nightly " + inputs])"' >>"$GITHUB_OUTPUT"

  linux:
    name: ${{ matrix.command }}
    needs: plan
    strategy:
      fail-fast: false
      matrix:
        command: ${{ fromJSON(needs.plan.outputs.commands) }}
    runs-on: ubuntu-24.04
    # The tests need Debian's packages, and make namespaces and mounts as root.
    container:
      image: rust:1.95-bookworm
      options: --init --privileged
    steps:
      - uses: actions/checkout@v5
        with:
          # Nightly parts build the earlier releases.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 20
      - uses: actions/setup-go@v6
        with:
          go-version-file: tests/clients/go/go.mod
          cache-dependency-path: "**/go.sum"
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Install the other tools
        run: |
          git config --global --add safe.directory "$PWD"
          rustup component add clippy rustfmt
          .ci/tools
          apt-get install -qq --no-install-recommends default-jdk-headless jq libfaketime maven nftables strace valgrind
      - if: endsWith(matrix.command, 'sanitizer')
        run: rustup toolchain install nightly --profile minimal
      - run: ${{ matrix.command }}

  macos:
    name: The README's commands on macOS
    runs-on: macos-15
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: rustup toolchain install 1.95 --profile minimal && rustup default 1.95
      - name: cargo run -- demo --open
        run: |
          sed -n 's/^demo> //p' README.md | cargo run -- demo --open | tee "$RUNNER_TEMP/demo.txt"
          grep -x again "$RUNNER_TEMP/demo.txt"
      - run: cargo test

name: Weekly

on:
  schedule:
    - cron: "17 3 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  audit:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6
        with: { persist-credentials: false }
      - uses: ./.github/actions/setup
      - run: make audit

  newest-rust:
    runs-on: ubuntu-latest
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v6
        with: { persist-credentials: false }
      - uses: ./.github/actions/setup
      - run: make lint-toolchain LINT_RUST=stable

  simulate:
    strategy:
      fail-fast: false
      matrix:
        options:
          - --wire-version 1
          - --wire-version 2
          - --subscription
          - --cooperative
          - --multi-topic
          - --handlers
          - --incidents
          - --lost-tails --wire-version 2
          - --lost-tails --cooperative
          - --progress
    runs-on: ubuntu-latest
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v6
        with: { persist-credentials: false }
      # Each run has its own seeds.
      - run: make simulate SEEDS=10000 ARGS="--keep-going --from ${{ github.run_number }}0000 ${{ matrix.options }}"

  fuzz:
    runs-on: ubuntu-latest
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v6
        with: { persist-credentials: false }
      - run: make fuzz SECONDS=900
      - if: failure()
        uses: actions/upload-artifact@v6
        with: { name: failing-inputs, path: tests/fuzzing/found }

name: Weekly

on:
  schedule:
    - cron: "17 3 * * 1"
  workflow_dispatch:
    inputs:
      broker-tag:
        description: The tag of the Cursus image to test against
        type: string
        default: latest

permissions:
  contents: read

jobs:
  audit:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
        with: { persist-credentials: false }
      - uses: ./.github/actions/setup
      - run: make audit

  newest-rust:
    runs-on: ubuntu-latest
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v7
        with: { persist-credentials: false }
      - uses: ./.github/actions/setup
      - run: make lint-toolchain LINT_RUST=stable

  # A new user's commands install the newest tools and libraries, and not those that we pin.
  manual-commands:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
        with: { persist-credentials: false, fetch-depth: 0 }
      - uses: ./.github/actions/setup
        with: { python-version: 3.x, node-version: latest }
      - run: make dev .venv/.test
      # The sdist needs `make dist`.
      - run: >-
          .venv/bin/python -m pytest -v -p no:asyncio -k 'not sdist'
          tests/install/manual_commands.py tests/install/test_source.py

  real-broker:
    strategy:
      fail-fast: false
      matrix:
        mode: [polling, streaming]
    runs-on: ubuntu-latest
    timeout-minutes: 45
    services:
      cursus:
        # A scheduled run has no inputs.
        image: ghcr.io/cursus-io/cursus:${{ inputs.broker-tag || 'latest' }}
        ports: ["127.0.0.1:9000:9000", "127.0.0.1:9080:9080"]
        env:
          BROKER_BIND_ADDRESS: 0.0.0.0
          ALLOW_INSECURE_CLIENT_TRANSPORT: "true"
    steps:
      - uses: actions/checkout@v7
        with: { persist-credentials: false }
      - uses: ./.github/actions/setup
      - run: curl --fail --retry 30 --retry-delay 1 --retry-all-errors http://127.0.0.1:9080/ready
      - run: cargo test --workspace --locked --test real_broker
        env:
          CURSUS_BROKERS: 127.0.0.1:9000
          CURSUS_TEST_MODE: ${{ matrix.mode }}
          REQUIRE_BROKER: "1"

  list-simulations:
    runs-on: ubuntu-latest
    timeout-minutes: 5
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@v7
        with: { persist-credentials: false }
      - id: list
        run: echo "names=$(make list-simulations | jq --raw-input --compact-output 'split(" ")')" >>"$GITHUB_OUTPUT"

  # To fit the time limit, each simulation of `make deep` gets a job of its own and 10,000 seeds.
  simulate:
    needs: list-simulations
    strategy:
      fail-fast: false
      matrix:
        name: ${{ fromJSON(needs.list-simulations.outputs.names) }}
    runs-on: ubuntu-latest
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
        with: { persist-credentials: false }
      # Each run has its own seeds.
      - run: make simulations SIMULATIONS=${{ matrix.name }} SEEDS=10000 FROM=${{ github.run_number }}0000

  fuzz:
    runs-on: ubuntu-latest
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
        with: { persist-credentials: false }
      - run: make fuzz SECONDS=900
      - if: failure()
        uses: actions/upload-artifact@v7
        with: { name: failing-inputs, path: tests/fuzzing/found }

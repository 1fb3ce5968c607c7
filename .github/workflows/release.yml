name: Release

on:
  push:
    tags: ["v*"]
  # A manual run builds and tests everything, and publishes nothing, even on a tag.
  workflow_dispatch:

permissions:
  contents: read

jobs:
  ci:
    uses: ./.github/workflows/ci.yml

  build:
    runs-on: ubuntu-latest
    timeout-minutes: 240
    steps:
      # The tests of installs from git clone this checkout, so it must not be shallow.
      - uses: actions/checkout@v7
        with: { persist-credentials: false, fetch-depth: 0 }
      - uses: ./.github/actions/setup
      - run: make check-tag TAG="$GITHUB_REF_NAME"
        if: github.ref_type == 'tag'
      - run: make check-install
      - uses: actions/upload-artifact@v7
        with: { name: dist, path: target/dist, if-no-files-found: error }

  # One job for each destination, so that a failed one can be repeated alone.
  publish:
    needs: [ci, build]
    if: github.event_name == 'push'
    strategy:
      fail-fast: false
      matrix:
        destination: [pypi, npm]
    runs-on: ubuntu-latest
    environment: release
    permissions:
      contents: read
      id-token: write
    steps:
      - uses: actions/checkout@v7
        with: { persist-credentials: false }
      - uses: ./.github/actions/setup
      - uses: actions/download-artifact@v8
        with: { name: dist, path: target/dist }
      - run: make publish-${{ matrix.destination }}

  github-release:
    needs: publish
    if: github.event_name == 'push'
    runs-on: ubuntu-latest
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v7
        with: { persist-credentials: false }
      - uses: actions/download-artifact@v8
        with: { name: dist, path: target/dist }
      - run: make publish-github
        env:
          GH_TOKEN: ${{ github.token }}

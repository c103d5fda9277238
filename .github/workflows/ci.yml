# The checks are defined in ci/test, which installs what it needs. This file only chooses a tier.
name: CI

on:
  pull_request:
  push:
    branches: [main]
    tags: ["v*"]
  # Advisories appear without any change here, so they are also checked every day.
  schedule:
    - cron: "17 5 * * *"
  # A run by hand is the release tier.
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    if: github.event_name != 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v4
        with:
          # The script linter reads the history.
          fetch-depth: 0
          persist-credentials: false
      - if: github.event_name == 'pull_request'
        run: ci/test --quick
      - if: github.event_name == 'push' && github.ref_type == 'branch'
        run: ci/test
      - if: github.event_name == 'workflow_dispatch' || github.ref_type == 'tag'
        run: ci/test --release

  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: cargo install --locked cargo-deny --version 0.22.3
      # deny.toml also refuses yanked versions.
      - run: cargo deny --locked check advisories

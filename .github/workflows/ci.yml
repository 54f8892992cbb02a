# Calls .ci/run, which installs what it needs and holds every check.
# This workflow has never run: only actionlint has checked it.
name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  run:
    runs-on: ubuntu-24.04
    container:
      image: swift:6.3-bookworm
      # Reaps the processes that the tests leave without a parent.
      options: --init
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v4
      - run: .ci/run

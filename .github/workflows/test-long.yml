name: test-long

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  linux:
    strategy:
      fail-fast: false
      matrix:
        make: [test-long, race, chaos, "sim SIM='-time=60m -jobs=4'"]
    runs-on: ubuntu-latest
    timeout-minutes: 300
    container:
      image: golang:1.27
      options: --privileged --init --shm-size=4g
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # tests build earlier releases
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/setup-node@v7
        with:
          node-version: "26"
      - run: make ${{ matrix.make }}
      - uses: actions/upload-artifact@v6
        if: failure()
        with:
          name: histories-${{ strategy.job-index }}
          path: bin/sim
          if-no-files-found: ignore

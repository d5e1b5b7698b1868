name: test

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  # As a newcomer runs it: not root, in a shallow clone.
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        id: go
        with:
          go-version: "1.27"
          check-latest: true
          cache: false # it would share one cache with the other jobs
      - uses: actions/cache@v5
        with:
          path: |
            ~/.cache/go-build
            ~/go/pkg/mod
          key: go-test-${{ steps.go.outputs.go-version }}-${{ hashFiles('go.sum') }}
      - run: make test AGAIN=1
      - uses: actions/upload-artifact@v6
        if: failure()
        with:
          name: histories-test
          path: bin/sim
          if-no-files-found: ignore

  # Together these are make test-full.
  full:
    name: ${{ matrix.part }}
    strategy:
      fail-fast: false
      matrix:
        part: [sources, analyses, slow, race, processes, clients, databases, browser, upgrades]
    runs-on: ubuntu-latest
    timeout-minutes: 90
    # Root on Debian, where .ci/setup installs the tools. Tests mount disks and make networks.
    container:
      image: golang:1.27
      options: --privileged --init --shm-size=4g
    env:
      GOCACHE: /cache/go-build
      GOMODCACHE: /cache/modules
      STATICCHECK_CACHE: /cache/staticcheck
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # tests build earlier releases
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/setup-node@v7
        with:
          node-version: "26"
      - id: go
        run: echo "version=$(go env GOVERSION)" >>"$GITHUB_OUTPUT"
      - uses: actions/cache@v5
        with:
          path: /cache
          key: go-${{ matrix.part }}-${{ steps.go.outputs.version }}-${{ hashFiles('go.sum') }}
      - run: make setup test-${{ matrix.part }}
      - uses: actions/upload-artifact@v6
        if: failure()
        with:
          name: histories-${{ matrix.part }}
          path: bin/sim
          if-no-files-found: ignore

  install:
    runs-on: ubuntu-latest
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
      - run: make portable
      - run: sudo env "PATH=$PATH" make install-check

  macos:
    runs-on: macos-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
      - run: make portable

  windows:
    runs-on: windows-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
      - run: go build -o bin/shoal.exe ./cmd/shoal
      - run: go test -short ./broker/packet ./broker/topic ./cmd/shoal/internal/cli ./cmd/shoal/internal/mqttclient
      - name: Use the program
        run: |
          bin/shoal.exe version
          echo secret | bin/shoal.exe user -f passwords add ann --stdin
          echo secret | bin/shoal.exe user -f passwords check ann --stdin
          [[ $(bin/shoal.exe pub -t a -m b 2>&1) == *"no broker listens there"* ]]
          [[ $(bin/shoal.exe serve 2>&1) == *"needs Linux or macOS"* ]]

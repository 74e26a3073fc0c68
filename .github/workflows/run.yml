# Runs one command in a fresh Debian 12.
name: run
on:
  workflow_call:
    inputs:
      command: { type: string, required: true }
      minutes: { type: number, required: true }
permissions:
  contents: read
jobs:
  run:
    runs-on: ubuntu-latest
    timeout-minutes: ${{ inputs.minutes }}
    container:
      image: rust:1-bookworm
      # The tests make network namespaces and mount disks. The init process reaps the daemons that they have killed.
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
        with:
          # Tests of compatibility build earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - run: git config --global --add safe.directory "$PWD"
      # `./x` installs no toolchain, and would leave out the clients and peers that need one.
      - run: apt-get update && apt-get install -y --no-install-recommends default-jdk-headless maven iproute2
      - uses: actions/setup-go@v5
        with:
          go-version-file: clients/go/go.mod
          cache: false
      - run: go install github.com/rhysd/actionlint/cmd/actionlint@v1.7.7
      - uses: actions/setup-node@v4
        with:
          node-version: 20
      - run: sh -c "$COMMAND"
        env:
          COMMAND: ${{ inputs.command }}

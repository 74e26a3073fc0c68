# Runs one command in a fresh Debian 12.
name: run
on:
  workflow_call:
    inputs:
      command: { type: string, required: true }
      minutes: { type: number, required: true }
      # Only CI on main saves, so that all jobs share one cache. GitHub keeps 10 GB for a repository.
      save-cache: { type: boolean, default: false }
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
    env:
      CCACHE_MAXSIZE: 500M
      # The downloads and tools of `./x`, and the debug build of the dependencies. The image sets CARGO_HOME.
      CACHED_PATHS: |
        /usr/local/cargo/registry
        ~/.cache/bascule/rocksdb-*
        ~/.cache/bascule/ccache
        ~/.cache/bascule/python-*
        ~/.cache/bascule/clients-tools-*
        ~/.cache/bascule/schema-suite-*
        ~/.cache/bascule/build-*/debug/.fingerprint
        ~/.cache/bascule/build-*/debug/build
        ~/.cache/bascule/build-*/debug/deps
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
        with:
          # Tests of compatibility build earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - run: git config --global --add safe.directory "$PWD"
      # `./x` installs no toolchain, and would leave out the clients and peers that need one. The cache uses zstd.
      - run: apt-get update && apt-get install -y --no-install-recommends default-jdk-headless maven iproute2 zstd
      - uses: actions/setup-go@d35c59abb061a4a6fb18e82ac0862c26744d6ab5 # v5.5.0
        with:
          go-version-file: clients/go/go.mod
          cache: false
      - run: go install github.com/rhysd/actionlint/cmd/actionlint@v1.7.7
      - uses: actions/setup-node@49933ea5288caeca8642d1e84afbd3f7d6820020 # v4.4.0
        with:
          node-version: 20
      - id: cache
        uses: actions/cache/restore@0057852bfaa89a56745cba8c7296529d2fc39830 # v4.3.0
        with:
          path: ${{ env.CACHED_PATHS }}
          key: >-
            dependencies-${{ hashFiles('rust-toolchain.toml') }}-${{ hashFiles('Cargo.lock', 'Cargo.toml', '.cargo/config.toml',
            'scripts/build-rocksdb', 'scripts/fetch-schema-suite', 'tests/aws/requirements.txt', 'clients/requirements.txt') }}
          # A job that saves never starts from an older cache, or unused versions would pile up in it.
          restore-keys: ${{ !inputs.save-cache && format('dependencies-{0}-', hashFiles('rust-toolchain.toml')) || '' }}
      - run: sh -c "$COMMAND"
        env:
          COMMAND: ${{ inputs.command }}
      - name: Keep the project's own builds out of the cache
        id: prune
        if: inputs.save-cache && steps.cache.outputs.cache-hit != 'true'
        # Programs and tests are the files without an extension.
        run: |
          cd ~/.cache/bascule/build-*/debug
          find .fingerprint build deps -mindepth 1 -maxdepth 1 \
            \( -name '*bascule*' -o -name '*.o' -o -type f ! -name '*.*' \) -exec rm -rf {} +
          du -shc .fingerprint build deps
      - if: steps.prune.outcome == 'success'
        uses: actions/cache/save@0057852bfaa89a56745cba8c7296529d2fc39830 # v4.3.0
        with:
          path: ${{ env.CACHED_PATHS }}
          key: ${{ steps.cache.outputs.cache-primary-key }}

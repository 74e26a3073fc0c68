# Runs one command in a fresh Debian 12.
name: run
on:
  workflow_call:
    inputs:
      command: { type: string, required: true }
      minutes: { type: number, required: true }
      # Only CI on main saves, so that all jobs share one cache. GitHub keeps 10 GB for a repository.
      save-cache: { type: boolean, default: false }
      # A folder that the command leaves for a later job, which restores it from the cache with the key in `kept`.
      keep: { type: string, default: "" }
    outputs:
      kept:
        value: ${{ jobs.run.outputs.kept }}
permissions:
  contents: read
jobs:
  run:
    runs-on: ubuntu-latest
    timeout-minutes: ${{ inputs.minutes }}
    outputs:
      kept: ${{ steps.keep.outputs.key }}
    container:
      image: rust:1-bookworm
      # The tests make network namespaces and mount disks. The init process reaps the daemons that they have killed.
      # The benchmarks that train a release's daemon keep their data in /dev/shm.
      options: --privileged --init --shm-size 8g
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
        ~/.cache/bascule/build-*/debug/build
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          # Tests of compatibility build earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - run: git config --global --add safe.directory "$PWD"
      # `./x` installs the Rust of rust-toolchain.toml and the Python of .python-version. It installs no other toolchain,
      # and would leave out the clients and peers that need one. The cache uses zstd.
      - run: apt-get update && apt-get install -y --no-install-recommends maven iproute2 zstd
      - name: Fetch Maven 3.10 with Debian's older one
        working-directory: /tmp
        run: |
          mvn --batch-mode --quiet org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy \
            "-Dartifact=org.apache.maven:apache-maven:$VERSION:tar.gz:bin" -DoutputDirectory=.
          tar -xzf "apache-maven-$VERSION-bin.tar.gz" -C /opt
          echo "/opt/apache-maven-$VERSION/bin" >>"$GITHUB_PATH"
        env:
          VERSION: 3.10.3
      - uses: actions/setup-java@de7274f081f381c8f8158605e0321c36c376e2e6 # v6.0.1
        with:
          distribution: temurin
          java-version: 25
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with:
          go-version-file: clients/go/go.mod
          cache: false
      - run: go install github.com/rhysd/actionlint/cmd/actionlint@v1.7.12
      - uses: actions/setup-node@820762786026740c76f36085b0efc47a31fe5020 # v7.0.0
        with:
          node-version: 26
          package-manager-cache: false
      - id: cache
        # What is published is not built from the files of other runs.
        if: ${{ !inputs.keep }}
        uses: actions/cache/restore@55cc8345863c7cc4c66a329aec7e433d2d1c52a9 # v6.1.0
        with:
          path: ${{ env.CACHED_PATHS }}
          key: >-
            dependencies-${{ hashFiles('rust-toolchain.toml') }}-${{ hashFiles('Cargo.lock', 'Cargo.toml', '.cargo/config.toml',
            'scripts/build-rocksdb', 'scripts/fetch-schema-suite', 'scripts/install-python', '.python-version',
            'tests/aws/requirements.txt', 'clients/requirements.txt') }}
          # A job that saves never starts from an older cache, or unused versions would pile up in it.
          restore-keys: ${{ !inputs.save-cache && format('dependencies-{0}-', hashFiles('rust-toolchain.toml')) || '' }}
      - run: sh -c "$COMMAND"
        env:
          COMMAND: ${{ inputs.command }}
      - id: keep
        if: inputs.keep
        # The key is a checksum of the files, so the later job can check them.
        run: echo "key=kept-$(cd "$FOLDER" && LC_ALL=C sh -c 'sha256sum -- *' | sha256sum | cut -c 1-64)" >>"$GITHUB_OUTPUT"
        env:
          FOLDER: ${{ inputs.keep }}
      - if: inputs.keep
        uses: actions/cache/save@55cc8345863c7cc4c66a329aec7e433d2d1c52a9 # v6.1.0
        with:
          path: ${{ inputs.keep }}
          key: ${{ steps.keep.outputs.key }}
      - name: Keep the project's own builds out of the cache
        id: prune
        if: inputs.save-cache && steps.cache.outputs.cache-hit != 'true'
        run: |
          cd ~/.cache/bascule/build-*/debug
          rm -rf build/*bascule*
          du -sh build
      - if: steps.prune.outcome == 'success'
        uses: actions/cache/save@55cc8345863c7cc4c66a329aec7e433d2d1c52a9 # v6.1.0
        with:
          path: ${{ env.CACHED_PATHS }}
          key: ${{ steps.cache.outputs.cache-primary-key }}

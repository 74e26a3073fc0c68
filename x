#!/bin/sh
# The project's one script. `./x help` lists its commands.
# shellcheck disable=SC2086 # lists of packages and flags are split into words on purpose
set -eu
caller_folder=$PWD caller_path=$PATH
cd "$(dirname "$0")"

# Debian 12 packages that builds and tests need.
PACKAGES="build-essential pkg-config git ca-certificates libclang1-14 libclang-common-14-dev clang-14 ccache xz-utils openssl python3-venv softhsm2"
cache="${XDG_CACHE_HOME:-$HOME/.cache}/bascule"
ADVISORY_DB="${BASCULE_ADVISORY_DB:-$cache/advisory-db}"
# Cargo chooses the features of dependencies by the packages in a command. With the same packages, builds share them.
PROGRAM_PACKAGES="-p bascule-daemon -p bascule-cli -p bascule-tests"
# The commits of 0.1.0 to 0.4.0.
RELEASES="0de5cab 29cd0f7 680f79c 32a2ac2"

say() { printf 'x: %s\n' "$*" >&2; }

help() {
    cat <<'TEXT'
./x install [--debug] [DIR]
                     build basculed and bascule and copy them to DIR (default: cargo's bin folder); --debug builds faster, runs slower
./x setup            install what a build needs (without root: print the command), and set up plain cargo and editors
./x check            check formatting, lints, types, lock files, licenses and, if their database is downloaded, advisories; changes no file
./x advisories       download or update the RustSec advisory database, and check the dependencies against it
./x sbom             print the programs' bill of materials as CycloneDX JSON
./x dist [arm64]     build basculed and bascule for a release, and print their folder; see scripts/build-dist
./x release [--sign KEY] [--native | --programs DIR [--programs DIR]] [--no-clients] [--out DIR]
                     build a release for x86-64 and arm64: Debian packages, tar archives, wheels, the container image, Helm chart,
                     clients, manual, bill of materials and checksums; --sign signs those with a GPG key; --native builds only for
                     this machine; --programs packages finished programs, from one folder for each architecture
./x browser          check every screen of the console in Chromium; needs Node.js for axe
./x deployment [--programs DIR | --release DIR] [ARGS]
                     test a release, its chart and its Compose file; most tests need root; ARGS go to pytest
./x fix              fix formatting and lints where a tool can
./x test [WORD...]   set up, build and run all tests, or those with WORD in their name; last line: N passed, N failed, N skipped
./x test -p CRATE    only the tests of that crate
./x test --changed[=COMMIT]
                     only the tests that the changes since COMMIT (default: HEAD) can affect
./x test --long      on optimized programs, with full loads, more power cuts (as root), real brokers, Chromium, all clients and a release
./x aws [ARGS]       run only the boto3 and AWS CLI tests; ARGS go to pytest; --update-docs writes the page on compatibility
./x aws-sdk [go] [java] [js] [rust]
                     check these AWS SDKs against a dev node; they need Go 1.27, JDK 25 with Maven 3.10, and Node.js 26
./x clients [LANG...]
                     build the client packages and run their conformance suite; LANG: python, go, java, typescript or rust
./x released-client  run the Rust client examples of all releases against the current daemon
./x demo             put 1,000 events, kill the daemon in the middle, and account for every delivery
./x demo --zones 3   the same with three nodes under load; one is killed, one zone is cut off
./x demo --regions 2 the same with two linked clusters; the link is cut and revoked, and leaders are killed on both sides
./x example [COMMAND...]
                     run the example shop until Ctrl-C, or until COMMAND ends, and print a link to its console
./x docs [DIR]       build the manual as a site in DIR (default: site/ in the build folder), and check its links
./x docs --generate  write the manual's reference pages again from the code
./x campaign NAME [--seed N] [--minutes M] [--rounds N] [--messages N] [--life SECONDS] [--planted | --forgetful]
                     crash, power-cut, queue or rotation: inject faults into one node under load
./x campaign failover [--kills N] [--cuts N] [--power N] [--seed N] [--minutes M] [--planted]
                     the same for three nodes; power cuts need root
./x campaign order [--minutes M | --rounds N]
                     a million puts through 100 leader kills: each event is stored once, and each key arrives in order
./x campaign production [--part NAME] [--turns LIST] [--minutes M | --rounds N] [--seed N] [--short] [--daemon PATH] [--planted]
                     many workloads on three nodes, under partial faults and beside a greedy account; the parts are faults,
                     storage, targets, calls and background; --minutes and --rounds repeat the faults; --daemon runs another basculed
./x campaign simulation [--seed N] [--minutes M | --seeds N] [--jobs N]
                     run simulated clusters for M minutes; with --seeds, run that many and write no report
./x campaign releases
                     build the earlier releases from the git history; test their data, their CLIs and rolling upgrades
./x campaign arm64 [DIR]
                     run the arm64 programs of `./x dist arm64`, or those in DIR, under qemu: the demo, old data, and a mixed cluster
./x campaign fuzz [--minutes M]
                     fuzz the matcher under AddressSanitizer; failing inputs are kept
./x bench [NAME]     measure a release build against a peer or the machine's limit
./x bench limits     run the tests that bound a duration, one at a time, and enforce those bounds; needs an idle machine
./x bench cluster [--rounds N] [--only throughput,latency,overload] [--kills N] [--pauses N] [--help]
                     compare three nodes, built as for the package, with three NATS JetStream nodes
./x bench delivery [--rounds N] [--only webhook,backlog,queue,fan-out,broker,dead-target] [--backlog N] [--nodes 6] [--help]
                     compare deliveries, live and from a backlog, with a NATS consumer that feeds the same receiver
./x bench aws [--events N] [--processes N] [--timeout SECONDS]
                     put 100,000 events from 16 processes with boto3, then with gRPC
./x bench backups [MB]
                     back up an archive of 5,000 MB to SeaweedFS twice: the bytes sent, and the nodes' memory
./x bench pipes [RECORDS]
                     a pipe beside Bento, from NATS to a webhook; the rate and delay of an outbox; the cost of idle pipes
./x bench regions [--events N] [--groups N]
                     the rate of a link between two regions, with delay and, as root, with packet loss
./x bench schedules [--count N] [--rate R] [--seconds S] [--kills K]
                     a million one-time schedules on three nodes: memory, delay, and one run each through leader kills
./x sizes            print the sizes of the crates, the longest files and the manual
./x sample SEED      print 100 random comments, errors and help texts for a readability check
./x arm64 ARGS       on x86-64, run cargo for arm64 Linux, with tests and programs under qemu; the output is in arm64/ of the build folder
./x macos [ARGS]     run cargo check on the CLI for macOS, with Zig as the C compiler; ARGS go to cargo
./x cargo ARGS       run cargo with the compilers, RocksDB and build folder of the commands above

Campaigns, `bench cluster` and `bench delivery` write their reports to reports/ in the build folder, below ~/.cache/bascule.
TEXT
}

# Sets the environment of every build, and compiles RocksDB if this machine has not done so yet.
build_env() {
    export CC="${BASCULE_CC:-clang-14}" CXX="${BASCULE_CXX:-clang++-14}"
    if [ -z "${ROCKSDB_LIB_DIR:-}" ] && [ "$(uname -s)" = Linux ]; then
        rocksdb_env
    fi
    # The other C libraries have the same flags in every profile, so ccache compiles each of their files once.
    if command -v ccache >/dev/null 2>&1; then
        export CC="ccache $CC" CCACHE_DIR="$cache/ccache" CCACHE_NOHASHDIR=1
    fi
    # Each clone needs its own folder: in a shared one, cargo would mistake one clone's builds for the other's.
    export CARGO_TARGET_DIR="${BASCULE_TARGET_DIR:-$cache/build-$(pwd -P | checksum 8)}"
    [ -d "$CARGO_TARGET_DIR" ] || [ -n "${BASCULE_TARGET_DIR:-}" ] || locked copy copy_build
    mkdir -p "$CARGO_TARGET_DIR/reports"
    [ -n "${BASCULE_TARGET_DIR:-}" ] || pwd -P >"$CARGO_TARGET_DIR/clone"
}

# Selects the RocksDB that the compiler in CXX has built.
rocksdb_env() {
    key=$( { echo "$CXX"; grep -A1 '^name = "librocksdb-sys"' Cargo.lock; cat scripts/build-rocksdb; } | checksum 16)
    export ROCKSDB_LIB_DIR="$cache/rocksdb-$key" ROCKSDB_STATIC=1
    [ -d "$ROCKSDB_LIB_DIR" ] || locked rocksdb build_rocksdb
}

# Changes the environment of `build_env` so that cargo builds for arm64, and runs what it has built under qemu.
arm64_env() {
    target=aarch64-unknown-linux-gnu host_path=$PATH host_cxx=$CXX
    (PACKAGES="g++-aarch64-linux-gnu qemu-user" && packages)
    rustup target list --installed | grep -qx "$target" || rustup target add "$target"
    # That folder has the linker and the archiver for arm64 under their usual names.
    CXX="$CXX --target=$target" PATH="/usr/aarch64-linux-gnu/bin:$PATH"
    rocksdb_env
    CXX=$host_cxx PATH=$host_path
    export CARGO_BUILD_TARGET=$target CARGO_TARGET_DIR="$CARGO_TARGET_DIR/arm64" QEMU_LD_PREFIX=/usr/aarch64-linux-gnu
    export CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER=aarch64-linux-gnu-gcc
    export CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_RUNNER=qemu-aarch64
    export BINDGEN_EXTRA_CLANG_ARGS_aarch64_unknown_linux_gnu=-I/usr/aarch64-linux-gnu/include
    # jemalloc links test programs, and clang would take the linker for x86-64.
    export AARCH64_UNKNOWN_LINUX_GNU_LDFLAGS=--ld-path=/usr/bin/aarch64-linux-gnu-ld
}

# Runs cargo with huge pages for the allocator of rustc, which makes it about a tenth faster. The daemon reads the same
# variable, so this is not for commands that run it. Then notes the sources, so that other clones can use the build.
compile() {
    (
        # Where CI is set, cargo turns incremental builds off, and then cannot use what a developer has compiled.
        [ ! -e "$CARGO_TARGET_DIR/copied" ] || unset CI
        MALLOC_CONF=thp:always,metadata_thp:always cargo "$@"
    ) || return
    [ ! -e .git ] || python3 -B scripts/builds/reuse.py record "$CARGO_TARGET_DIR" || true
}

# Writes the settings of `build_env` to the file that .cargo/config.toml includes.
write_cargo_config() {
    python3 -B - >.cargo/local.toml.new <<'PYTHON'
import json, os

names = "CC CXX CCACHE_DIR CCACHE_NOHASHDIR ROCKSDB_LIB_DIR ROCKSDB_STATIC"
print("# Written by `./x setup`. Run it again after Cargo.lock has changed.")
print("build.target-dir =", json.dumps(os.environ["CARGO_TARGET_DIR"], ensure_ascii=False))
for name in filter(os.environ.get, names.split()):
    print(f"env.{name} =", json.dumps(os.environ[name], ensure_ascii=False))
print('env.PROPTEST_RNG_SEED = "1"')
PYTHON
    mv .cargo/local.toml.new .cargo/local.toml
}

checksum() { sha256sum | cut -c "1-$1"; }

build_rocksdb() {
    [ ! -d "$ROCKSDB_LIB_DIR" ] || return 0
    say "compiling RocksDB, once for this machine (3 to 5 processor minutes)"
    scripts/build-rocksdb "$ROCKSDB_LIB_DIR"
}

# Starts a new clone's build folder with what the clone that was used last has compiled, and deletes the folders of
# clones that no longer exist. If the copy fails, the first build only takes longer.
copy_build() {
    [ ! -d "$CARGO_TARGET_DIR" ] || return 0
    # shellcheck disable=SC2012 # this script chose these names
    newest=$(ls -t "$cache"/build-*/clone 2>/dev/null | head -n 1)
    [ -n "$newest" ] && command -v flock >/dev/null 2>&1 || return 0
    say "copying what another clone has compiled"
    new="$CARGO_TARGET_DIR.new"
    rm -rf "$new"
    python3 -B scripts/builds/reuse.py copy "${newest%/clone}" "$new" || rm -rf "$new"
    [ ! -d "$new" ] || { : >"$new/copied" && mv "$new" "$CARGO_TARGET_DIR"; }
    for owner in "$cache"/build-*/clone; do
        # The file is empty while another run writes it.
        path=$(cat "$owner")
        [ -z "$path" ] || [ -d "$path" ] || rm -rf "${owner%/clone}"
    done
}

# `locked NAME COMMAND...` runs a command or function that must not run twice at the same time on this machine.
locked() {
    lock="$cache/$1.lock"
    shift
    mkdir -p "$cache"
    if command -v flock >/dev/null 2>&1; then
        { flock 9 && "$@"; } 9>"$lock"
    else
        "$@"
    fi
}

setup() {
    build_tools
    python_on_path
}

# All that the programs need to be built.
build_tools() {
    say "checking build requirements"
    # A shell that was open when rustup was installed does not have its folder on the PATH.
    command -v cargo >/dev/null 2>&1 || PATH="$PATH:${CARGO_HOME:-$HOME/.cargo}/bin"
    command -v cargo >/dev/null 2>&1 || {
        say "cargo is not on the PATH: install rustup, then run this again"
        exit 1
    }
    packages
    # The first call lets rustup fetch the toolchain that rust-toolchain.toml names.
    locked setup rustc -V >/dev/null
}

# Makes python3 the version in .python-version. Debian 12 has an older one.
python_on_path() {
    python=$(cat .python-version)
    case "$(python3 -V 2>/dev/null)" in "Python $python".*) return 0 ;; esac
    locked python scripts/install-python "$python" "$cache/python-$python" || {
        say "cannot download Python $python. Install it as python3 on the PATH, or allow access to PyPI and conda-forge"
        exit 1
    }
    export PATH="$cache/python-$python/path:$PATH"
}

packages() {
    command -v dpkg-query >/dev/null 2>&1 || {
        say "this is not Debian; install the equivalents of: $PACKAGES"
        return 0
    }
    missing=""
    for package in $PACKAGES; do
        dpkg-query -W -f='${Status}' "$package" 2>/dev/null | grep -q 'install ok installed' || missing="$missing $package"
    done
    [ -n "$missing" ] || return 0
    if [ "$(id -u)" = 0 ]; then
        say "installing$missing"
        export DEBIAN_FRONTEND=noninteractive
        locked setup apt-get update -qq
        locked setup apt-get install -y -qq --no-install-recommends $missing >/dev/null
    else
        say "these packages are missing; run this as root, then try again:"
        say "  apt-get update && apt-get install -y --no-install-recommends$missing"
        exit 1
    fi
}

node_js() {
    command -v node >/dev/null 2>&1 || (PACKAGES=nodejs && packages)
}

install_programs() {
    profile=release flags=--release
    if [ "${1:-}" = --debug ]; then
        profile=debug flags=""
        shift
    fi
    folder="${1:-${CARGO_HOME:-$HOME/.cargo}/bin}"
    if [ $# -gt 1 ] || [ "${folder#-}" != "$folder" ]; then
        say "usage: ./x install [--debug] [DIR]"
        exit 2
    fi
    [ "${folder#/}" != "$folder" ] || folder="$caller_folder/$folder"
    mkdir -p "$folder" && [ -w "$folder" ] || {
        say "cannot write to $folder: name another folder, or run this as root"
        exit 1
    }
    say "building the programs"
    compile build $flags --locked --bin basculed --bin bascule $PROGRAM_PACKAGES
    # Without their symbols the programs are a fifth smaller. Panics still name their file and line.
    install -s -m 755 "$CARGO_TARGET_DIR/$profile/basculed" "$CARGO_TARGET_DIR/$profile/bascule" "$folder"
    say "installed basculed and bascule in $folder"
    case ":$caller_path:" in
    *":$folder:"*) ;;
    *) say "that folder is not on your PATH; run: export PATH=\"$folder:\$PATH\"" ;;
    esac
}

# Sets BASCULE_AWS_PYTHON to a Python that has tests/aws/requirements.txt, and BASCULE_MOTO. Needs build_env.
python_env() {
    [ -z "${BASCULE_AWS_PYTHON:-}" ] || return 0
    venv="$cache/python-$( { python3 -V; cat tests/aws/requirements.txt; } | checksum 16)"
    locked python create_venv
    export BASCULE_AWS_PYTHON="$venv/bin/python" BASCULE_MOTO="${BASCULE_MOTO:-$venv/bin/moto_server}"
}

create_venv() {
    [ ! -e "$venv/complete" ] || [ ! -x "$venv/bin/python" ] || return 0
    say "installing boto3, the AWS CLI, moto, ruff and mypy into $venv"
    python3 -m venv --clear "$venv" &&
        "$venv/bin/python" -m pip install --quiet --disable-pip-version-check --only-binary :all: -r tests/aws/requirements.txt || {
        say "cannot install tests/aws/requirements.txt. It needs access to PyPI"
        exit 1
    }
    : >"$venv/complete"
}

# Sets BASCULE_SCHEMA_SUITE to the folder of the official JSON Schema test suite.
schema_suite() {
    [ -z "${BASCULE_SCHEMA_SUITE:-}" ] || return 0
    BASCULE_SCHEMA_SUITE="$cache/schema-suite-$(checksum 16 <scripts/fetch-schema-suite)"
    export BASCULE_SCHEMA_SUITE
    python_env
    locked schema-suite scripts/fetch-schema-suite "$BASCULE_AWS_PYTHON" "$BASCULE_SCHEMA_SUITE"
}

ruff() {
    python_env
    "$BASCULE_AWS_PYTHON" -m ruff "$@" --no-cache benches/packet_relay.py clients/conformance clients/guides clients/python clients/rust \
        deploy/release examples/python examples/shop scripts/builds scripts/site \
        tests/aws tests/audit tests/browser tests/deployment tests/runner tests/sequences tests/supply_chain
}

check() {
    python_env
    make_run_folder
    # Most of the other checks use one core, so they run beside those of the Rust code. Unlike a background job, a
    # pipeline stops at Ctrl-C.
    { check_other_languages; : >"$run/passed"; } >"$run/other-languages.log" 2>&1 | check_rust
    cat "$run/other-languages.log" >&2
    [ -e "$run/passed" ] || exit 1
    say "licenses and advisories"
    status=0
    check_dependencies || status=$?
    case "$status" in
    0) say "check passed" ;;
    3) say "check passed, but advisories were NOT checked: run ./x advisories" ;;
    *) exit "$status" ;;
    esac
}

check_other_languages() {
    say "scripts"
    sh -n x
    sh -n .ci/run
    sh -n scripts/build-rocksdb
    sh -n scripts/fetch-schema-suite
    sh -n tests/aws/sdk/run
    for script in clients/run clients/tools.sh clients/*/run examples/go/build tests/aws/sdk/*/build tests/peers/install-*; do
        sh -n "$script"
    done
    say "Python"
    ruff format --check
    ruff check
    "$BASCULE_AWS_PYTHON" -m mypy --strict --cache-dir "$CARGO_TARGET_DIR/mypy" --exclude /test_ tests/runner benches/packet_relay.py
    "$BASCULE_AWS_PYTHON" -m mypy --strict --ignore-missing-imports --cache-dir "$CARGO_TARGET_DIR/mypy" --exclude /test_ tests/sequences examples/shop
    say "client packages"
    clients/run check
    # The first command fails if Go is missing, or older than the example needs.
    if (cd examples/go && GOTOOLCHAIN=local go list -m) >/dev/null 2>&1; then
        say "Go"
        locked peers tests/peers/install-grpc "$CARGO_TARGET_DIR/go-example"
    else
        say "the Go example is NOT checked: it needs the Go version in examples/go/go.mod"
    fi
    if command -v actionlint >/dev/null 2>&1; then
        say "workflows"
        actionlint
    else
        say "the workflows are NOT checked: they need actionlint"
    fi
    say "release and deployment files"
    shellcheck --external-sources scripts/build-dist scripts/check-macos scripts/install-python scripts/sizes \
        deploy/deb/* deploy/release/build deploy/release/checksums deploy/release/download-packages deploy/release/version \
        deploy/helm/bascule/scripts/* tests/deployment/run tests/deployment/install-* \
        tests/browser/install scripts/site/build examples/shop/run examples/shop/database
    "$BASCULE_AWS_PYTHON" -m mypy --strict --cache-dir "$CARGO_TARGET_DIR/mypy" clients/rust deploy/release tests/deployment
    "$BASCULE_AWS_PYTHON" -m mypy --strict --cache-dir "$CARGO_TARGET_DIR/mypy" --exclude /test_ scripts/builds scripts/site
    deploy/release/version >/dev/null
    say "tests of the test runner, the license check and the scripts"
    "$BASCULE_AWS_PYTHON" -B -m pytest -q -p no:cacheprovider tests/runner tests/supply_chain scripts/builds scripts/site
}

check_rust() {
    say "formatting"
    cargo fmt --all --check
    say "lock files of the separate workspaces"
    # They use our crates, so a changed dependency outdates them. Nothing else here builds them.
    for workspace in benches/cluster benches/pattern benches/policy tests/fuzz; do
        cargo update --quiet --workspace --locked --manifest-path "$workspace/Cargo.toml" || {
            say "if $workspace/Cargo.lock is outdated, run: ./x cargo update --workspace --manifest-path $workspace/Cargo.toml"
            exit 1
        }
    done
    say "lints"
    compile clippy --workspace --all-targets --locked -- -D warnings
    say "one crypto library"
    one_crypto_library
}

# Returns 3 if it found no problem but the advisory database is missing or old.
check_dependencies() {
    python3 -B tests/supply_chain/check.py "$ADVISORY_DB"
}

download_advisories() {
    url="${BASCULE_ADVISORY_URL:-https://github.com/RustSec/advisory-db}"
    if [ -d "$ADVISORY_DB/.git" ]; then
        git -C "$ADVISORY_DB" pull --quiet --ff-only "$url"
    else
        git clone --quiet --depth 1 "$url" "$ADVISORY_DB"
    fi || {
        say "advisories were NOT checked: cannot download $url. Set BASCULE_ADVISORY_URL to a mirror"
        exit 1
    }
}

one_crypto_library() {
    errors=$(mktemp)
    status=0
    rings=$(cargo tree --workspace -e normal,build -i ring --locked 2>"$errors") || status=$?
    # cargo also fails if the crate is not in the lock file at all, which is fine.
    if [ "$status" != 0 ] && ! grep -q 'did not match any packages' "$errors"; then
        cat "$errors" >&2
        rm -f "$errors"
        exit 1
    fi
    rm -f "$errors"
    [ -z "$rings" ] || {
        say "ring is in the build next to aws-lc-rs; turn off the feature that adds it:"
        printf '%s\n' "$rings" >&2
        exit 1
    }
}

# Creates a temporary folder that is removed when this run ends.
make_run_folder() {
    # Remove the folders of killed runs; their hard links keep old programs on disk.
    find "$CARGO_TARGET_DIR" -maxdepth 1 -name 'run.*' -mtime +0 -exec rm -rf {} +
    run=$(mktemp -d "$CARGO_TARGET_DIR/run.XXXXXX")
    uncounted=""
    trap clean_up EXIT
    trap 'exit 129' HUP
    trap 'exit 130' INT
    trap 'exit 143' TERM
}

clean_up() {
    rm -rf "$run"
    [ -z "$uncounted" ] || echo "0 passed, 1 failed, 0 skipped"
}

# Keeps another run in this clone from building between this run's build and its `link_programs`.
exclusive() {
    if command -v flock >/dev/null 2>&1; then
        exec 8>"$CARGO_TARGET_DIR/programs.lock"
        flock 8
    fi
    "$@"
    exec 8>&-
}

# Builds the programs that campaigns and tests start. `programs release` builds them as users run them, and
# `programs planted` also builds a daemon with planted faults.
programs() {
    say "building the programs"
    [ "${1:-}" != planted ] || planted_daemon
    if [ "${1:-}" = release ]; then
        compile build --release --locked --bins $PROGRAM_PACKAGES
        link_programs release
    else
        compile build --locked --bins $PROGRAM_PACKAGES
        link_programs debug
    fi
}

planted_daemon() {
    compile build --locked --bin basculed $PROGRAM_PACKAGES --features bascule-daemon/planted
    mkdir "$run/planted"
    ln "$CARGO_TARGET_DIR/debug/basculed" "$run/planted/basculed"
    export BASCULED_PLANTED="$run/planted/basculed"
}

# `link_programs PROFILE` links the programs into the folder of this run, so that a later build does not replace
# them while they are in use.
link_programs() {
    for program in basculed bascule receiver demo campaign; do
        ln "$CARGO_TARGET_DIR/$1/$program" "$run/$program"
    done
    export BASCULED="$run/basculed" BASCULE="$run/bascule" BASCULE_RECEIVER="$run/receiver" BASCULE_CAMPAIGN="$run/campaign"
}

# Runs a program in the foreground and exits with its code. Unlike `exec`, this still cleans up.
run_and_exit() {
    code=0
    "$@" || code=$?
    exit "$code"
}

campaign() {
    if [ "${1:-}" = releases ]; then
        shift
        releases_campaign "$@"
    fi
    if [ "${1:-}" = arm64 ]; then
        arm64_campaign "${2:-}"
        return
    fi
    say "reports are written to $CARGO_TARGET_DIR/reports"
    if [ "${1:-}" = simulation ]; then
        shift
        simulation "$@"
        return
    fi
    if [ "${1:-}" = fuzz ]; then
        shift
        fuzz "$@"
        return
    fi
    build=""
    # Failover times and latencies are only meaningful in a release build.
    case "$* " in *" --short "*) ;; "failover "* | "order "* | "production "*) build=release ;; esac
    for word in "$@"; do
        [ "$word" != --planted ] || build=planted
    done
    make_run_folder
    exclusive programs $build
    case "$* " in
    *" --short "* | *" --planted "*) ;;
    "production "*) production_peers ;;
    "order "*) drivers python ;;
    esac
    run_and_exit "$run/campaign" "$@"
}

# Installs NATS, and the driver of each client package whose toolchain is there.
production_peers() {
    export BASCULE_PEERS="$cache/peers"
    locked peers tests/peers/install-nats "$BASCULE_PEERS/nats"
    drivers python go java typescript
}

drivers() {
    [ -z "${BASCULE_DRIVERS:-}" ] || return 0
    export BASCULE_DRIVERS="$run/drivers"
    for language in "$@"; do
        say "building the $language client"
        mkdir -p "$BASCULE_DRIVERS/$language"
        # 77 means that the toolchain is missing.
        "clients/$language/run" driver "$BASCULE_DRIVERS/$language" || [ $? = 77 ]
    done
}

# Runs libFuzzer without cargo-fuzz or a nightly compiler. The corpus is kept between runs.
fuzz() {
    minutes=10
    if [ "${1:-}" = --minutes ] && [ $# = 2 ]; then
        minutes=$2
    elif [ $# -gt 0 ]; then
        say "\`campaign fuzz\` takes \`--minutes M\`, not \`$1\`"
        exit 2
    fi
    host=$(rustc -vV | sed -n 's/^host: //p')
    coverage="-Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=4 -Cllvm-args=-sanitizer-coverage-trace-compares"
    coverage="$coverage -Cllvm-args=-sanitizer-coverage-inline-8bit-counters -Cllvm-args=-sanitizer-coverage-pc-table"
    say "building for release, with AddressSanitizer"
    RUSTC_BOOTSTRAP=1 RUSTFLAGS="--cfg fuzzing -Zsanitizer=address $coverage" \
        cargo build --manifest-path tests/fuzz/Cargo.toml --release --locked --target "$host"
    inputs="$cache/fuzz/matcher"
    mkdir -p "$inputs"
    # Seed the corpus: each file has a pattern on one line and an event on the next.
    awk -F'\t' -v to="$inputs/probe" 'NR > 1 { printf "%s\n%s", $2, $3 >(to NR); close(to NR) }' crates/pattern/src/tests/probes.tsv
    : >"$cache/fuzz.began"
    "$CARGO_TARGET_DIR/$host/release/matcher" -fork=2 -max_total_time="$((minutes * 60))" -max_len=4096 -timeout=20 -print_funcs=0 \
        -artifact_prefix="$cache/fuzz/" "$inputs"
    # With -fork, libFuzzer exits with 0 even if a seed input crashed, so look for new artifacts.
    broken=$(find "$cache/fuzz" -maxdepth 1 -type f -newer "$cache/fuzz.began")
    [ -z "$broken" ] || {
        say "the matcher failed on these inputs:"
        printf '%s\n' "$broken" >&2
        exit 1
    }
}

# Runs the simulation in a release build. It is a test target because it needs dev-dependencies.
simulation() {
    seed="" minutes="" seeds=""
    while [ $# -gt 1 ]; do
        case "$1" in
        --seed) seed=$2 ;;
        --minutes) minutes=$2 ;;
        --seeds) seeds=$2 ;;
        --jobs) export BASCULE_SIMULATION_JOBS="$2" ;;
        *) break ;;
        esac
        shift 2
    done
    if [ $# -gt 0 ] || [ -n "$minutes" ] && [ -n "$seeds" ]; then
        say "\`campaign simulation\` takes \`--seed N\`, \`--jobs N\` and either \`--minutes M\` or \`--seeds N\`, not \`${1:-both}\`"
        exit 2
    fi
    export BASCULE_SIMULATION_SEED="${seed:-1000}"
    if [ -n "$seeds" ]; then
        export BASCULE_SIMULATION_SEEDS="$seeds"
    else
        export BASCULE_SIMULATION_MINUTES="${minutes:-10}"
    fi
    say "building for release (the first build takes minutes)"
    cargo test --release --locked $PROGRAM_PACKAGES --test simulation -- --exact simulation::seeds::seeds_hold --nocapture
}

bench() {
    if [ "${1:-}" = limits ]; then
        time_limits
        return
    fi
    if [ "${1:-}" = aws ]; then
        shift
        python_env
        make_run_folder
        exclusive programs release
        run_and_exit "$BASCULE_AWS_PYTHON" -B tests/aws/load.py "$@"
    fi
    if [ "${1:-}" = cluster ] || [ "${1:-}" = delivery ]; then
        bench_cluster "$@"
        return
    fi
    # These have their own workspaces, so that normal builds do not compile the peers.
    if [ "${1:-}" = policy ] || [ "${1:-}" = pattern ]; then
        say "building for release (the first build takes minutes)"
        # One peer uses SIMD only when built for this CPU; our matcher detects it at run time.
        [ "$1" = policy ] || set -- "$1" env RUSTFLAGS="-C target-cpu=native"
        name=$1
        shift
        "$@" cargo bench --manifest-path "benches/$name/Cargo.toml" --locked
        return
    fi
    say "building for release (the first build takes minutes)"
    compile build --release --locked --bins $PROGRAM_PACKAGES
    if [ "${1:-}" = batches ]; then
        python_env
        real_peers
    elif [ "${1:-}" = pipes ]; then
        export BASCULE_PEERS="$cache/peers"
        for peer in bento nats postgres; do
            locked peers "tests/peers/install-$peer" "$BASCULE_PEERS/$peer"
        done
    elif [ "${1:-}" = backups ]; then
        export BASCULE_PEERS="$cache/peers"
        locked peers tests/peers/install-seaweedfs "$BASCULE_PEERS/seaweedfs"
    fi
    if [ $# -gt 0 ]; then
        name=$1
        shift
        cargo bench --locked $PROGRAM_PACKAGES -p bascule-benches --bench "$name" -- "$@"
    else
        cargo bench --locked -p bascule-benches --benches
        bench pattern
        bench policy
    fi
}

# `bench_cluster NAME ARGS...` compares a cluster with NATS. That takes long, so `./x bench` without a name leaves it out.
bench_cluster() {
    name=$1
    shift
    if tests/peers/install-nats "$cache/peers/nats"; then
        export BASCULE_BENCH_NATS="$cache/peers/nats/nats-server"
    else
        unset BASCULE_BENCH_NATS
        say "WARNING: cannot download NATS; the results will have no ratios"
    fi
    if [ -z "${BASCULED:-}" ]; then
        scripts/build-dist
        export BASCULED="$CARGO_TARGET_DIR/dist/basculed"
    fi
    cargo bench --manifest-path benches/cluster/Cargo.toml --locked --bench "$name" -- --evidence "$CARGO_TARGET_DIR/reports" "$@"
}

# Prints the Rust modules whose files have this text. The fuzz tests share one file.
modules_with() {
    grep -rl --include='*.rs' "$1" crates tests/tests | sed 's,^tests/tests/,,; s,^.*/src/,,; s,^fuzz/.*,fuzz,; s,\.rs$,,; s,/,::,g; s,$,::,'
}

time_limits() {
    export BASCULE_TIME_LIMITS=1
    # shellcheck disable=SC2046 # one word for each module
    tests --jobs 1 $(modules_with 'bascule_skip::.*time_limit') test_sqs_messages
}

# Installs the real peers of the tests, and sets BASCULE_PEERS.
real_peers() {
    export BASCULE_PEERS="$cache/peers"
    for script in tests/peers/install-*; do
        locked peers "$script" "$BASCULE_PEERS/${script##*/install-}" || say "$script FAILED: the tests of that peer will be skipped"
    done
    [ ! -x "$BASCULE_PEERS/vault/bin/vault" ] || export BASCULE_VAULT="${BASCULE_VAULT:-$BASCULE_PEERS/vault/bin/vault}"
}

# Installs the tools of tests/deployment, and sets BASCULE_DEPLOYMENT_TOOLS and BASCULE_SYSTEMD to their folders.
deployment_tools() {
    # Only root can run the tests that need these packages.
    [ "$(id -u)" != 0 ] || (PACKAGES="curl iproute2" && packages)
    tools="$cache/deployment-tools-$(checksum 16 <tests/deployment/install-tools)"
    locked deployment-tools tests/deployment/install-tools "$tools"
    export BASCULE_DEPLOYMENT_TOOLS="$tools/bin"
    BASCULE_SYSTEMD="$cache/systemd-$(checksum 16 <tests/deployment/install-systemd)"
    export BASCULE_SYSTEMD
    locked systemd tests/deployment/install-systemd "$BASCULE_SYSTEMD"
}

# Installs Chromium, Playwright and axe, and sets BASCULE_BROWSER_PYTHON.
browser_tools() {
    (PACKAGES=chromium && packages) || return
    tools="$cache/browser-$( { python3 -V; cat tests/browser/install tests/browser/requirements.txt; } | checksum 16)"
    locked browser "$PWD/tests/browser/install" "$tools" || return
    export BASCULE_BROWSER_PYTHON="$tools/bin/python"
}

# Builds the tests, then lets tests/runner run and count them.
tests() {
    case " $* " in *" -h "* | *" --help "*) python_on_path && exec python3 -B tests/runner --help ;; esac
    # The runner checks the arguments before anything is built, and prints the packages that they select.
    setup
    crates=$(python3 -B tests/runner --packages "$@")
    build_env
    make_run_folder
    # From here on, an early exit is reported as a failure.
    uncounted=1
    case " $* " in
    *" --long "*)
        export BASCULE_LONG=1
        node_js
        real_peers
        deployment_tools
        browser_tools || say "cannot install Chromium, Playwright or axe: the tests of the console in a browser will be skipped"
        [ "$(id -u)" = 0 ] || say "POWER CUTS WILL BE SKIPPED: mounting a disk needs root"
        ;;
    esac
    # Only the long run tries new random cases, so that the same commit always gets the same result.
    [ -n "${BASCULE_LONG:-}" ] || export PROPTEST_RNG_SEED="${PROPTEST_RNG_SEED:-1}"
    case "$crates" in --workspace | *bascule-tests* | *bascule-schema*) schema_suite ;; esac
    case "$crates" in
    --workspace | *bascule-tests*)
        python_env
        crates=--workspace
        ;;
    esac
    set_up=$(date +%s)
    exclusive build_tests
    uncounted=""
    run_and_exit python3 -B tests/runner --build-log "$run/build.json" --folder "$run" --times "$cache/test-times.json" \
        --step "set-up=$((set_up - started))" --step "build=$(($(date +%s) - set_up))" "$@"
}

build_tests() {
    say "building the programs and tests"
    if [ -n "${BASCULE_LONG:-}" ] && [ "$crates" = --workspace ]; then
        planted_daemon
        rust_driver
        shop_programs
    fi
    targets=--tests
    [ "$crates" != --workspace ] || targets="--tests --bins"
    compile build --locked $crates $targets --message-format json-render-diagnostics >"$run/build.json"
    [ "$crates" = --workspace ] || return 0
    if [ -n "${BASCULE_LONG:-}" ]; then
        # Full loads would take hours on unoptimized programs, and no other test runs what users run.
        programs release
    else
        link_programs debug
    fi
}

# `build_release COMMIT ARGS...` runs `cargo build ARGS` on a release's sources, which it takes from the git history.
# The programs are then in the folder `built`.
build_release() {
    sources="$CARGO_TARGET_DIR/sources-$1"
    if [ ! -d "$sources" ]; then
        git archive --prefix=sources/ -o "$run/sources.tar" "$1" || {
            say "cannot read commit $1. In a shallow clone, run: git fetch --unshallow"
            exit 1
        }
        tar -xf "$run/sources.tar" -C "$run"
        mv "$run/sources" "$sources"
    fi
    say "building commit $1"
    shift
    # A separate folder, because cargo could mistake the release's crates for this tree's.
    built="$CARGO_TARGET_DIR/releases/debug"
    CARGO_INCREMENTAL=0 cargo build --manifest-path "$sources/Cargo.toml" --target-dir "${built%/debug}" --locked "$@"
}

# Builds the examples of each release with its own client, .proto files and lock file.
released_client() {
    make_run_folder
    exclusive programs
    for commit in $RELEASES; do
        build_release "$commit" -p bascule-api --features client --examples
        mkdir "$run/$commit"
        ln "$built/examples/put_events" "$built/examples/follow_queue" "$run/$commit/"
        BASCULE_RELEASED_CLIENT="$run/$commit" cargo test --locked --workspace --test daemons releases::rust_client
    done
}

# Builds the programs of each release, once for this machine, and runs the tests that need them.
releases_campaign() {
    make_run_folder
    export BASCULE_RELEASED="$cache/released"
    for commit in $RELEASES; do
        [ ! -d "$BASCULE_RELEASED/$commit" ] || continue
        build_release "$commit" --bin basculed --bin bascule $PROGRAM_PACKAGES
        mkdir -p "$run/$commit" "$BASCULE_RELEASED"
        install -s "$built/basculed" "$built/bascule" "$run/$commit"
        (cd "$run/$commit" && sha256sum basculed bascule >SHA256SUMS && xz -0 basculed bascule)
        mv "$run/$commit" "$BASCULE_RELEASED"
    done
    rm -rf "$run"
    # shellcheck disable=SC2046 # one word for each module
    tests $(modules_with ReleasedBinaries) test_kms_event_text "$@"
}

# `arm64_campaign [DIR]` runs the daemon with pages of 64 KiB, the largest that arm64 has, and the CLI with 16 KiB.
arm64_campaign() {
    (PACKAGES="libstdc++6-arm64-cross qemu-user" && packages)
    arm64=${1:-$(./x dist arm64)}
    arm64=$(env -C "$caller_folder" realpath -e "$arm64")
    python_env
    make_run_folder
    exclusive programs
    mkdir "$run/arm64"
    for program in basculed:65536 bascule:16384; do
        ln -s "$arm64/${program%:*}" "$run/arm64/${program%:*}.elf"
        # shellcheck disable=SC2016 # the new script expands them
        printf '#!/bin/sh\nexec qemu-aarch64 -L /usr/aarch64-linux-gnu -p %s "$0.elf" "$@"\n' "${program#*:}" >"$run/arm64/${program%:*}"
        chmod +x "$run/arm64/${program%:*}"
    done
    BASCULED_ARM64="$run/arm64/basculed" cargo test --locked --workspace --test daemons releases::architectures
    export BASCULED="$run/arm64/basculed" BASCULE="$run/arm64/bascule"
    cargo test --locked --workspace --test daemons -- --test-threads 1 --nocapture releases::format_1 releases::recorded_folders
    "$run/demo"
}

# Builds the programs and the Rust client's driver for the conformance suite.
client_programs() {
    programs
    rust_driver
}

rust_driver() {
    # The programs in the guides are compiled with the libraries that this file lists.
    export BASCULE_RUST_BUILD="$run/rust-driver.json"
    compile build --locked $PROGRAM_PACKAGES -p bascule-api --features bascule-api/client --example conformance_driver \
        --message-format json-render-diagnostics >"$BASCULE_RUST_BUILD"
    ln "$CARGO_TARGET_DIR/debug/examples/conformance_driver" "$run/conformance_driver"
    export BASCULE_RUST_DRIVER="$run/conformance_driver"
}

# Builds the programs of the example shop.
shop_programs() {
    compile build --locked $PROGRAM_PACKAGES -p bascule-api --features bascule-api/client --example shop_packer
    ln "$CARGO_TARGET_DIR/debug/examples/shop_packer" "$run/shop_packer"
    say "installing PostgreSQL and a Python driver for it"
    locked peers tests/peers/install-postgres "$cache/peers/postgres"
    python3 -m venv "$run/python"
    "$run/python/bin/python" -m pip install --quiet --disable-pip-version-check --only-binary :all: -r examples/shop/requirements.txt
    export SHOP_PACKER="$run/shop_packer" SHOP_PYTHON="$run/python/bin/python" SHOP_POSTGRES="$cache/peers/postgres"
}

generate_references() {
    make_run_folder
    exclusive programs
    "$BASCULED" config docs >docs/reference/configuration.md
    "$BASCULED" config schema >config/basculed.schema.json
    clients/go/run generate || [ $? = 77 ]
    BASCULE_BLESS=1 ./x test the_references_are_current the_manual_lists_every_reason
}

started=$(date +%s)
verb="${1:-help}"
[ $# -gt 0 ] && shift
case "$verb" in
help | -h | --help)
    help
    ;;
setup)
    setup
    build_env
    write_cargo_config
    say "all build requirements are installed; plain cargo and editors now use $CARGO_TARGET_DIR"
    ;;
install)
    build_tools
    build_env
    install_programs "$@"
    ;;
sizes)
    exec scripts/sizes
    ;;
sample)
    python_on_path
    exec python3 tests/sample_texts.py "$@"
    ;;
cargo)
    build_env
    exec cargo "$@"
    ;;
arm64)
    build_tools
    build_env
    arm64_env
    exec cargo "$@"
    ;;
macos)
    setup
    # The CLI does not use RocksDB, and this keeps `build_env` from compiling it.
    ROCKSDB_LIB_DIR=unused
    build_env
    exec scripts/check-macos "$@"
    ;;
check)
    PACKAGES="$PACKAGES shellcheck"
    setup
    build_env
    check
    ;;
advisories)
    setup
    download_advisories
    check_dependencies
    ;;
sbom)
    [ $# = 0 ] || {
        say "usage: ./x sbom >FILE"
        exit 2
    }
    setup >&2
    python3 -B tests/supply_chain/sbom.py
    ;;
release)
    setup >&2
    exec env -C "$caller_folder" "$PWD/deploy/release/build" "$@"
    ;;
browser)
    setup
    browser_tools
    exec ./x test console::chromium
    ;;
deployment)
    setup
    python_env
    deployment_tools
    exec env -C "$caller_folder" "$PWD/tests/deployment/run" "$@"
    ;;
fix)
    setup
    build_env
    compile clippy --workspace --all-targets --locked --fix --allow-dirty --allow-staged
    cargo fmt --all
    ruff format
    ruff check --fix
    ;;
demo)
    build_tools
    build_env
    make_run_folder
    exclusive programs
    run_and_exit "$run/demo" "$@"
    ;;
example)
    setup
    node_js
    build_env
    make_run_folder
    exclusive programs
    exclusive shop_programs
    run_and_exit env -C "$caller_folder" "$PWD/examples/shop/run" "$@"
    ;;
docs)
    setup >&2
    build_env
    if [ "${1:-}" = --generate ]; then
        generate_references
    else
        exec env -C "$caller_folder" "$PWD/scripts/site/build" "${1:-$CARGO_TARGET_DIR/site}"
    fi
    ;;
test)
    tests "$@"
    ;;
aws)
    setup
    build_env
    python_env
    make_run_folder
    exclusive programs
    run_and_exit env -C tests/aws "$BASCULE_AWS_PYTHON" -B -m pytest "$@"
    ;;
aws-sdk)
    setup
    build_env
    make_run_folder
    exclusive programs
    run_and_exit tests/aws/sdk/run "$BASCULED" "$@"
    ;;
clients)
    setup
    build_env
    make_run_folder
    exclusive client_programs
    run_and_exit clients/run test "$@"
    ;;
released-client)
    setup
    build_env
    released_client
    ;;
campaign)
    setup
    build_env
    campaign "$@"
    ;;
dist)
    build_tools
    build_env
    case "$* on $(uname -m)" in
    " on "* | "amd64 on x86_64" | "arm64 on aarch64") ;;
    "arm64 on x86_64") arm64_env ;;
    *) say "usage: ./x dist [arm64]. Programs for x86-64 are built only on x86-64" && exit 2 ;;
    esac
    exec scripts/build-dist
    ;;
bench)
    setup
    build_env
    bench "$@"
    ;;
*)
    say "unknown command \`$verb\`"
    help >&2
    exit 2
    ;;
esac

# Shell functions for the scripts in this folder. Set `clients` to this folder, then source this file.
# shellcheck shell=sh disable=SC2154

cache="${XDG_CACHE_HOME:-$HOME/.cache}/bascule"
SKIPPED=77
export PYTHONDONTWRITEBYTECODE=1 PIP_DISABLE_PIP_VERSION_CHECK=1

say() { printf 'clients: %s\n' "$*" >&2; }

skip() {
    say "$*"
    exit "$SKIPPED"
}

# Sets `work` to a temporary folder that is removed when the script ends.
make_work_folder() {
    work=$(mktemp -d)
    trap 'rm -rf "$work"' EXIT
    trap 'exit 129' HUP
    trap 'exit 130' INT
    trap 'exit 143' TERM
}

# Sets `venv` to a virtual environment that has requirements.txt.
python_tools() {
    python3 -c 'import sys, ensurepip; sys.exit(sys.version_info < (3, 15))' 2>/dev/null ||
        skip "Python 3.15 or later is needed, with its venv module"
    venv="$cache/clients-tools-$( { python3 -V; cat "$clients/requirements.txt"; } | sha256sum | cut -c 1-16)"
    mkdir -p "$cache"
    {
        ! command -v flock >/dev/null 2>&1 || flock 9
        [ -e "$venv/complete" ] || install_python_tools
    } 9>"$cache/clients-tools.lock"
}

install_python_tools() {
    say "installing clients/requirements.txt into $venv"
    python3 -m venv --clear "$venv" &&
        "$venv/bin/python" -m pip install --quiet --only-binary :all: -r "$clients/requirements.txt" || {
        say "cannot install clients/requirements.txt. It needs access to PyPI"
        exit 1
    }
    : >"$venv/complete"
}

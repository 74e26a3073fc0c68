# Shell functions for programs that may be built for another architecture than this machine's.
# shellcheck shell=sh

# Prints the architecture in a program's ELF header, by Debian's name.
architecture_of() {
    # The magic number, 64 bits and little-endian, and the machine at byte 18.
    case $(od -An -v -tx1 -N20 "$1" | tr -d ' \n') in
    7f454c460201*3e00) echo amd64 ;;
    7f454c460201*b700) echo arm64 ;;
    *) echo "$1 is not a Linux program for x86-64 or arm64" >&2 && return 1 ;;
    esac
}

# `select_programs FOLDER` sets `architecture`, `triplet` and `emulator` for the two programs in FOLDER. It exits if they
# cannot be stripped or run here.
select_programs() {
    for program in basculed bascule; do
        [ -x "$1/$program" ] || { echo "$1 has no program $program. Correct --programs" >&2 && exit 1; }
    done
    architecture=$(architecture_of "$1/basculed") && other=$(architecture_of "$1/bascule") || exit 1
    [ "$other" = "$architecture" ] || {
        echo "in $1, basculed is for $architecture, but bascule is for $other. Use one folder for each architecture" >&2
        exit 1
    }
    case "$architecture" in
    amd64) triplet=x86_64-linux-gnu ;;
    arm64) triplet=aarch64-linux-gnu ;;
    esac
    emulator=""
    [ "$architecture" != "$(dpkg --print-architecture)" ] || return 0
    emulator="qemu-${triplet%%-*}"
    if ! command -v "$emulator" >/dev/null || ! command -v "$triplet-strip" >/dev/null || [ ! -e "/usr/$triplet/lib/libstdc++.so.6" ]; then
        echo "the tools to package programs for $architecture are missing. Run: apt-get install qemu-user g++-$(echo "$triplet" | tr _ -)" >&2
        exit 1
    fi
}

# Runs one of the selected programs.
run_program() {
    if [ -n "$emulator" ]; then
        "$emulator" -L "/usr/$triplet" "$@"
    else
        "$@"
    fi
}

"""Starts a new clone's build folder with what another clone has compiled. Run it in the root of a clone.

    reuse.py record BUILD    after a build: notes in BUILD the content and time of each source file
    reuse.py copy FROM TO    copies FROM to TO, and sets the times of the copies and of the source files

Cargo compares only the times of files. After `copy`, it sees the other clone with the differing files just edited.
"""

import hashlib
import json
import os
import re
import struct
import subprocess
import sys
import time
from pathlib import Path
from typing import TypedDict

RECORD = "sources.json"
# With one of these, a program has the path of its clone or build folder compiled in.
COMPILED_PATH = re.compile(rb"^# env-dep:CARGO_(MANIFEST_|BIN_EXE_|TARGET_TMPDIR)", re.MULTILINE)


class Record(TypedDict):
    clone: str
    time: int
    # The digest and modification time of each file and folder.
    sources: dict[str, tuple[str, int]]


def digests() -> dict[str, str]:
    """Hashes the clone's files, and the names in its folders, since a build script can depend on a whole folder."""
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    listed = subprocess.run(command, capture_output=True, text=True, check=True).stdout.split("\0")
    files = [path for path in map(Path, listed) if path.is_file() and not path.is_symlink()]
    found = {str(file): hashlib.sha256(file.read_bytes()).hexdigest() for file in files}
    for folder in {folder for file in files for folder in file.parents}:
        found[str(folder)] = hashlib.sha256(b"/".join(sorted(os.listdir(bytes(folder))))).hexdigest()
    return found


def record(build: Path) -> None:
    began = time.time_ns()
    # The time is read after the content, so a file that is edited in between counts as new.
    sources = {path: (digest, os.stat(path).st_mtime_ns) for path, digest in digests().items()}
    unfinished = build / f"{RECORD}.{os.getpid()}"
    unfinished.write_text(json.dumps(Record(clone=os.getcwd(), time=began, sources=sources)))
    unfinished.replace(build / RECORD)


def is_reusable(unit: Path, noted: Record | None) -> bool:
    """Whether one compilation of one of our own crates is also right for this clone."""
    if noted is None:
        return False
    # Plain cargo writes no record, so nobody knows the sources of what it built later.
    if any(file.stat().st_mtime_ns > noted["time"] for file in unit.glob("fingerprint/*")):
        return False
    if any(noted["clone"].encode() + b"/" in output.read_bytes() for output in unit.glob("run/stdout")):
        return False
    return not any(COMPILED_PATH.search(inputs.read_bytes()) for inputs in unit.glob("out/*.d"))


def move_inputs(listing: Path, old_clone: str) -> None:
    """Points cargo's list of a unit's inputs to this clone. Inputs outside the package have absolute paths there."""
    old, new = os.fsencode(f"{old_clone}/"), os.fsencode(f"{os.getcwd()}/")

    def moved(length: re.Match[bytes]) -> bytes:
        return struct.pack("<I", struct.unpack("<I", length[1])[0] + len(new) - len(old)) + new

    before = listing.stat()
    # Each path follows its length. Cargo compiles the unit again if it cannot read the list.
    listing.write_bytes(re.sub(rb"(..\x00\x00)" + re.escape(old), moved, listing.read_bytes(), flags=re.DOTALL))
    os.utime(listing, ns=(before.st_atime_ns, before.st_mtime_ns))


def copy_profile(source: Path, target: Path, noted: Record | None) -> None:
    """Cargo has a folder for each package, and in that one for each unit, such as a library or its tests."""
    units = [path.relative_to(source) for path in source.glob("build/*/*")]
    own = {unit for unit in units if "bascule" in unit.parent.name}
    kept = [unit for unit in units if unit not in own or is_reusable(source / unit, noted)]
    target.mkdir(parents=True)
    (target / ".cargo-build-lock").touch()
    if kept:
        subprocess.run(["cp", "-a", "--parents", "-t", target.absolute(), *kept], cwd=source, check=True)
    if noted is not None:
        for listing in (listing for unit in own for listing in (target / unit).glob("fingerprint/dep-*")):
            move_inputs(listing, noted["clone"])


def renew_times(target: Path, noted: Record) -> None:
    """Moves the copied files and the sources to the present, in the order that they had in the other clone.

    Giving the sources their old times instead would hide edits from another build folder of this clone.
    """
    times = {str(path): path.lstat().st_mtime_ns for path in target.rglob("*")}
    times |= {path: modified for path, (_, modified) in noted["sources"].items() if os.path.exists(path)}
    renewed = {old: new for new, old in enumerate(sorted(set(times.values())), start=time.time_ns())}
    for path, old in times.items():
        os.utime(path, ns=(renewed[old], renewed[old]), follow_symlinks=False)
    # The contents are compared last, so that an edit in the meantime is seen.
    found = digests()
    for path, (digest, _) in noted["sources"].items():
        if found.get(path) != digest and os.path.exists(path):
            os.utime(path)


def copy(source: Path, target: Path) -> None:
    can_compare = (source / RECORD).exists() and Path(".git").exists()
    noted: Record | None = json.loads((source / RECORD).read_text()) if can_compare else None
    for lock in source.glob("*/.cargo-build-lock"):
        with lock.open() as file:
            # The lock keeps a build from changing the files meanwhile.
            if subprocess.run(["flock", "--shared", "--wait=60", "0"], stdin=file).returncode == 0:
                copy_profile(lock.parent, target / lock.parent.name, noted)
            else:
                print(f"x: a build is running in {lock.parent}, so that folder is not copied", file=sys.stderr)
    if noted is not None and target.exists():
        renew_times(target, noted)
        record(target)


if __name__ == "__main__":
    try:
        match sys.argv[1:]:
            case ["record", build]:
                record(Path(build))
            case ["copy", source, target]:
                copy(Path(source), Path(target))
            case _:
                sys.exit(__doc__)
    except (OSError, ValueError, subprocess.CalledProcessError) as error:
        sys.exit(f"x: clones cannot share this build, so they will compile it again: {error}")

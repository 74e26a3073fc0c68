"""Lists the crates that are built on this platform."""

import re
import subprocess
import tomllib
from dataclasses import dataclass, field
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


@dataclass
class Crate:
    name: str
    version: str
    license: str
    source: str | None = None  # None for the project's own crates.
    checksum: str | None = None
    dependencies: set[tuple[str, str]] = field(default_factory=set)


def load(*selection):
    """Uses `cargo tree`, because the lock file and `cargo metadata` also list crates that are never compiled."""
    command = ["cargo", "tree", "--locked", "--color=never", "--prefix=depth", "--format= {p}|{l}|", *selection]
    tree = subprocess.run(command, cwd=ROOT, check=True, stdout=subprocess.PIPE, text=True).stdout
    return parse(tree, tomllib.loads((ROOT / "Cargo.lock").read_text())["package"])


def parse(tree, locked):
    """Returns the crates by name and version."""
    locked = {(entry["name"], entry["version"]): entry for entry in locked}
    crates, parents = {}, []
    for line in filter(None, tree.splitlines()):
        package, license, _ = line.rsplit("|", 2)
        depth, name, version = package.split()[:3]
        key = (name, version.removeprefix("v"))
        # Older crates write `/` for OR.
        crate = Crate(*key, re.sub(" */ *", " OR ", license), locked[key].get("source"), locked[key].get("checksum"))
        del parents[int(depth) :]
        if parents:
            parents[-1].dependencies.add(key)
        parents.append(crates.setdefault(key, crate))
    return crates

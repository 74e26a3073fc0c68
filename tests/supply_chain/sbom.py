"""Prints a CycloneDX bill of materials for the two programs. It has no timestamp, so that it is reproducible."""

import json
import subprocess
import sys
from pathlib import Path
from urllib.parse import quote

import crates

PROGRAMS = ("bascule-cli", "bascule-daemon")
CONSOLE_ASSETS = Path(__file__).resolve().parents[2] / "crates/console/assets"


def reference(key):
    return "@".join(key)


def component(crate):
    entry = {
        "type": "application" if crate.name in PROGRAMS else "library",
        "bom-ref": reference((crate.name, crate.version)),
        "name": crate.name,
        "version": crate.version,
        "licenses": [{"expression": crate.license}] if crate.license else [],
    }
    if crate.checksum:
        entry["purl"] = f"pkg:cargo/{crate.name}@{quote(crate.version)}"
        entry["hashes"] = [{"alg": "SHA-256", "content": crate.checksum}]
    return entry


def htmx() -> dict[str, object]:
    """The console's script, which is compiled into the daemon."""
    [script] = CONSOLE_ASSETS.glob("htmx-*.min.js")
    version = script.name.removeprefix("htmx-").removesuffix(".min.js")
    entry = {"type": "library", "bom-ref": reference(("htmx.org", version)), "name": "htmx.org", "version": version}
    return entry | {"licenses": [{"expression": "0BSD"}], "purl": f"pkg:npm/htmx.org@{version}"}


def document(graph):
    roots = [key for key in graph if key[0] in PROGRAMS]
    used, pending = set(), set(roots)
    while pending:
        used |= pending
        pending = {dependency for key in pending for dependency in graph[key].dependencies} - used
    edges = {"bascule": roots} | {reference(key): graph[key].dependencies for key in sorted(used)}
    product = {"type": "application", "bom-ref": "bascule", "name": "bascule", "version": graph[roots[0]].version}
    return {
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {"component": product},
        "components": [*(component(graph[key]) for key in sorted(used)), htmx()],
        "dependencies": [{"ref": ref, "dependsOn": sorted(map(reference, keys))} for ref, keys in edges.items()],
    }


if __name__ == "__main__":
    # The same packages as `./x install` selects, because they decide the features.
    packages = [f"--package={name}" for name in (*PROGRAMS, "bascule-tests")]
    try:
        print(json.dumps(document(crates.load("--edges=normal,build", *packages)), indent=2))
    except (OSError, subprocess.CalledProcessError) as error:
        sys.exit(f"cannot list the dependencies: {error}")

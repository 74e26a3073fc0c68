"""Prints a crate's manifest with the workspace's values filled in, and without its tests, examples and lints.

A workspace in the archive would not do: cargo refuses one that is unpacked inside an application's workspace.
"""

import json
import os
import sys
import tomllib
from pathlib import Path
from typing import Any

TREE = Path(__file__).resolve().parents[2]
SECTIONS = ("package", "features", "dependencies", "build-dependencies")
LEFT_OUT = ("dev-dependencies", "example", "lints")


def toml(value: object) -> str:
    if isinstance(value, dict):
        return "{ " + ", ".join(f"{key} = {toml(item)}" for key, item in value.items()) + " }"
    return json.dumps(value, ensure_ascii=False)


def dependency(own: dict[str, Any], shared: str | dict[str, Any], crate: Path) -> dict[str, Any]:
    inherited: dict[str, Any] = {"version": shared} if isinstance(shared, str) else shared
    merged = inherited | own
    del merged["workspace"]
    if "features" in own:
        merged["features"] = inherited.get("features", []) + own["features"]
    if "path" in merged:
        merged["path"] = os.path.relpath(TREE / merged["path"], crate)
    return merged


def main() -> None:
    crate = TREE / sys.argv[1]
    workspace = tomllib.loads((TREE / "Cargo.toml").read_text())["workspace"]
    manifest = tomllib.loads((crate / "Cargo.toml").read_text())
    if unknown := manifest.keys() - {*SECTIONS, *LEFT_OUT}:
        sys.exit(f"clients: cannot package [{min(unknown)}] of {crate}/Cargo.toml. Add it to {__file__}")
    for section in SECTIONS:
        print(f"[{section}]")
        for key, value in manifest.get(section, {}).items():
            if not isinstance(value, dict) or "workspace" not in value:
                resolved = value
            elif section == "package":
                resolved = workspace["package"][key]
            else:
                resolved = dependency(value, workspace["dependencies"][key], crate)
            print(f"{key} = {toml(resolved)}")
        print()


if __name__ == "__main__":
    main()

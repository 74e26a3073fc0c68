"""Finds the test programs in cargo's build messages, and lists their tests."""

import json
import subprocess
import tomllib
from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True)
class Test:
    package: str
    # The name of cargo's target, such as `daemons` or `bascule_pattern`.
    program: str
    name: str
    executable: Path = Path()
    folder: Path = Path()

    @property
    def label(self) -> str:
        return f"{self.program} {self.name}"


def list_tests(build_log: Path) -> list[Test]:
    tests = []
    for line in build_log.read_text().splitlines():
        message = json.loads(line)
        if message["reason"] != "compiler-artifact" or not message["profile"]["test"]:
            continue
        manifest, executable = Path(message["manifest_path"]), Path(message["executable"])
        package = tomllib.loads(manifest.read_text())["package"]["name"]
        listing = subprocess.run([executable, "--list", "--format=terse"], check=True, capture_output=True, text=True)
        for entry in listing.stdout.splitlines():
            tests.append(
                Test(package, message["target"]["name"], entry.removesuffix(": test"), executable, manifest.parent)
            )
    return tests

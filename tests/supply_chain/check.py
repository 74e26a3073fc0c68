"""Checks the licenses, sources and advisories of all dependencies. Usage: check.py ADVISORY_DATABASE"""

import subprocess
import sys
import time
import tomllib
from pathlib import Path

import advisories
import crates
import licenses

POLICY = Path(__file__).with_name("policy.toml")
PASSED, FAILED, NOT_CHECKED = 0, 1, 3


def check(external, policy, database, now):
    problems = list(licenses.problems(external, policy))
    if not problems:
        print(f"the licenses and sources of {len(external)} crates are allowed")
    for crate in external:
        for found in advisories.affecting(crate, database):
            fixed = " or ".join(found["patched"]) or "no version"
            line = f"{crate.name} {crate.version}: {found['id']}: {found['title']} (fixed in {fixed})"
            if reason := policy["ignored_advisories"].get(found["id"]):
                print(f"ignored: {line}: {reason}")
            elif found.get("informational") in ("unmaintained", "notice"):
                print(f"warning: {line}")
            else:
                problems.append(line)
    if unusable := advisories.why_unusable(database, now):
        print(f"ADVISORIES WERE NOT CHECKED: {unusable}. Run `./x advisories` to download it.")
    else:
        print(f"compared {len(external)} crates with the advisories in {database}")
    if problems:
        print(*problems, f"Update or replace these crates, or change {POLICY}.", sep="\n")
        return FAILED
    return NOT_CHECKED if unusable else PASSED


if __name__ == "__main__":
    try:
        external = [crate for crate in crates.load("--workspace").values() if crate.source]
        sys.exit(check(external, tomllib.loads(POLICY.read_text("utf-8-sig")), Path(sys.argv[1]), time.time()))
    except (OSError, ValueError, subprocess.CalledProcessError) as error:
        sys.exit(f"cannot check the dependencies: {error}")

"""Compares crates with a local clone of the RustSec advisory database."""

import operator
import re
import subprocess
import tomllib

MAX_AGE_DAYS = 30
COMPARISONS = {">=": operator.ge, ">": operator.gt, "<=": operator.le, "<": operator.lt, "=": operator.eq}


def parse_version(text):
    """Returns the numbers, and a key that sorts pre-releases before their release."""
    numbers, _, pre = text.partition("+")[0].partition("-")
    parts = [(0, int(part)) if part.isdigit() else (1, part) for part in pre.split(".")]
    return [int(number) for number in numbers.split(".")], (not pre, parts)


def satisfies(version, requirement):
    """Cargo's version requirements, except that a pre-release is in every range that surrounds it."""
    return all(_compare(parse_version(version), part.strip()) for part in requirement.split(","))


def _compare(version, comparator):
    sign, text = re.fullmatch(r"([<>]=?|[=^~]?) *(.*)", comparator).groups()
    given, pre = parse_version(text)
    bound = ((given + [0, 0])[:3], pre)
    if sign in (">", "<=", "=") and len(given) < 3:
        return COMPARISONS[sign](version[0][: len(given)], given)
    if sign in COMPARISONS:
        return COMPARISONS[sign](version, bound)
    fixed = given[: 2 if sign == "~" else next((at + 1 for at, number in enumerate(given) if number), 3)]
    return version >= bound and version[0][: len(fixed)] == fixed


def affecting(crate, database):
    """Yields the advisories for this version. An unreadable advisory is an error, never a pass."""
    for path in sorted((database / "crates" / crate.name).glob("RUSTSEC-*")):
        try:
            _, header, body = path.read_text(encoding="utf-8").split("```", 2)
            fields = tomllib.loads(header.removeprefix("toml"))
            advisory, patched = fields["advisory"], fields["versions"]["patched"]
            safe = any(satisfies(crate.version, it) for it in patched + fields["versions"].get("unaffected", []))
        except (KeyError, ValueError) as error:
            raise ValueError(f"cannot read {path}: {error}") from error
        if not safe and "withdrawn" not in advisory:
            yield advisory | {"title": body.lstrip("#\n ").partition("\n")[0], "patched": patched}


def why_unusable(database, now):
    """Why a clean result from this database would mean nothing, or None."""
    if not any(database.glob("crates/*/RUSTSEC-*")):
        return f"there is no advisory database in {database}"
    log = subprocess.run(["git", "--git-dir", database / ".git", "log", "-1", "--format=%ct"], capture_output=True)
    if log.returncode:
        return f"{database} is not a git clone, so its age is unknown"
    days = int(now - int(log.stdout)) // 86_400
    return f"the database in {database} is {days} days old" if days > MAX_AGE_DAYS else None

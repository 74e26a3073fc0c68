"""Writes the results of tests as text, and keeps their times for the order of the next run."""

import json
import os
import re
from collections import defaultdict
from collections.abc import Iterable
from pathlib import Path

from execution import Result

SLOWEST_COUNT = 10
REASON_LIMIT_CHARACTERS = 800


def verdict(result: Result) -> str:
    return "FAIL" if result.failure else "SKIP" if result.skips else "PASS"


def progress(result: Result, done: int, total: int) -> str:
    times = f"{result.seconds:6.1f} s, processor {result.processor_seconds:5.1f} s"
    line = f"{verdict(result)} [{done}/{total}] {times}  {result.test.label}"
    return f"{line}: {result.failure}" if result.failure else line


def reason(failure: str) -> str:
    """The error or panic message in one line, since CI services often keep only the end of a log."""
    start = re.search(r"^(Error: |thread .* panicked at )", failure, re.MULTILINE)
    line = " ".join(failure[start.start() if start else 0 :].split())
    # A Python traceback names its error last.
    kept = REASON_LIMIT_CHARACTERS // 2
    return line if len(line) <= REASON_LIMIT_CHARACTERS else f"{line[:kept]} ... {line[-kept:]}"


def module(result: Result) -> str:
    return result.test.label.split("::")[0]


def ranking(times: Iterable[tuple[float, str]]) -> list[str]:
    """Adds up the seconds of each name, and returns a line for each of the largest sums."""
    sums: defaultdict[str, float] = defaultdict(float)
    for seconds, name in times:
        sums[name] += seconds
    return [f"{sums[name]:7.1f} s  {name}" for name in sorted(sums, key=lambda name: -sums[name])[:SLOWEST_COUNT]]


def summary(results: list[Result], steps: dict[str, float]) -> str:
    lines = ["", "Slowest tests:", *ranking((result.seconds, result.test.label) for result in results)]
    # The processors are busy during most of a run, so these decide how long it takes.
    lines += ["Most processor time:", *ranking((result.processor_seconds, result.test.label) for result in results)]
    lines += [
        "Most processor time, by module:",
        *ranking((result.processor_seconds, module(result)) for result in results),
    ]
    lines += ["Steps:", *(f"{seconds:7.0f} s  {name}" for name, seconds in steps.items())]
    lines += sorted({f"SKIPPED {skip}" for result in results for skip in result.skips})
    lines += [f"FAILED {result.test.label}: {reason(result.failure)}" for result in results if result.failure]
    count = [verdict(result) for result in results].count
    return "\n".join([*lines, f"{count('PASS')} passed, {count('FAIL')} failed, {count('SKIP')} skipped"])


def read_times(path: Path) -> dict[str, float]:
    """The times only decide the order, so a missing or damaged file counts as empty."""
    try:
        return {str(label): float(seconds) for label, seconds in json.loads(path.read_text()).items()}
    except OSError, ValueError, TypeError, AttributeError:
        return {}


def write_times(path: Path, times: dict[str, float]) -> None:
    new = path.with_suffix(f".{os.getpid()}")
    new.write_text(json.dumps(times))
    new.replace(path)

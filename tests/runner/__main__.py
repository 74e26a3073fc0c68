"""Runs the tests that `./x test` has built, each as a process of its own, and prints their results and times."""

import argparse
import contextlib
import os
import signal
import sys
import time
from pathlib import Path

import changes
import execution
import expected_skips
import programs
import report
import scratch

# Most tests of whole daemons wait much of their time, so more of them run than there are cores.
TESTS_PER_CORE = 3
LIMIT_SECONDS = 600
LONG_LIMIT_SECONDS = 7_200


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="./x test", allow_abbrev=False)
    parser.add_argument("words", nargs="*", metavar="WORD", help="run only tests that have WORD in their name")
    parser.add_argument("-p", dest="crates", action="append", default=[], metavar="CRATE", help="only this crate")
    parser.add_argument("--changed", nargs="?", const="HEAD", metavar="COMMIT", help="only what changes can affect")
    parser.add_argument("--long", action="store_true", help="also full-size loads, power cuts and injected faults")
    parser.add_argument("--jobs", type=int, default=TESTS_PER_CORE * len(os.sched_getaffinity(0)), metavar="N")
    # Only `./x` passes the rest.
    parser.add_argument("--packages", action="store_true", help=argparse.SUPPRESS)
    parser.add_argument("--step", action="append", default=[], help=argparse.SUPPRESS)
    for name in ["--build-log", "--folder", "--times"]:
        parser.add_argument(name, type=Path, help=argparse.SUPPRESS)
    arguments = parser.parse_intermixed_args()
    if arguments.jobs < 1:
        parser.error(f"--jobs must be at least 1, not {arguments.jobs}")
    return arguments


def print_packages(arguments: argparse.Namespace) -> None:
    """Checks the arguments before the build, and prints the flags that select its packages."""
    known = changes.dependencies()
    for crate in arguments.crates:
        if crate not in known:
            sys.exit(f"x: there is no crate `{crate}`. The crates are: {', '.join(sorted(known))}")
    if arguments.changed:
        changes.changed_files(arguments.changed)
    print(" ".join(f"-p {crate}" for crate in arguments.crates) or "--workspace")


def select(arguments: argparse.Namespace) -> list[programs.Test]:
    tests = programs.list_tests(arguments.build_log)
    tests = [test for test in tests if not arguments.crates or test.package in arguments.crates]
    tests = [test for test in tests if not arguments.words or any(word in test.label for word in arguments.words)]
    if not tests:
        sys.exit("x: no test matches these arguments")
    if arguments.changed:
        files, graph, users = changes.changed_files(arguments.changed), changes.dependencies(), changes.module_users()
        affected = [test for test in tests if any(changes.affects(file, test, graph, users) for file in files)]
        print(f"x: {len(files)} changed files can affect {len(affected)} of {len(tests)} tests", flush=True)
        return affected
    return tests


def main() -> int:
    arguments = parse_arguments()
    if arguments.packages:
        print_packages(arguments)
        return 0
    for number in [signal.SIGHUP, signal.SIGTERM]:
        signal.signal(number, signal.default_int_handler)
    began = time.monotonic()
    # The longest tests of a long run take no time in a short one, so each kind of run keeps its own times.
    times_file = arguments.times.with_suffix(".long.json") if arguments.long else arguments.times
    times = report.read_times(times_file)
    tests = execution.longest_first(select(arguments), times)
    # One test in a browser looks at hundreds of screens.
    limit = LONG_LIMIT_SECONDS if arguments.long or "BASCULE_BROWSER_PYTHON" in os.environ else LIMIT_SECONDS
    results = []
    # A long run keeps the timing of a real disk.
    with contextlib.nullcontext() if arguments.long else scratch.in_memory():
        for result in execution.run_all(tests, arguments.jobs, limit, arguments.folder):
            if os.environ.get("CI"):
                result = expected_skips.fail_unexpected(result, arguments.long)
            results.append(result)
            print(report.progress(result, len(results), len(tests)), flush=True)
    # A test that was skipped at once may take minutes when it runs.
    measured = {result.test.label: result.seconds for result in results if not result.skips or result.seconds > 1}
    report.write_times(times_file, times | measured)
    steps = {name: float(seconds) for name, seconds in (step.split("=") for step in arguments.step)}
    print(report.summary(results, steps | {"tests": time.monotonic() - began}))
    return 1 if any(result.failure for result in results) else 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit("x: the tests were interrupted")

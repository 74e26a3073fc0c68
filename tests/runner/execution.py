"""Starts each test as a process with a time limit, several at once, and collects the results."""

import contextlib
import os
import re
import signal
import subprocess
import time
from collections import deque
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

from processors import Processors
from programs import Test

POLL_SECONDS = 0.005
OUTPUT_LIMIT_BYTES = 64 * 1024
# These tests run several nodes under load. Too many at once leave no processor time for heartbeats.
# A browser keeps a whole core busy, so too many at once would all reach the time limit.
HEAVY_TESTS = re.compile(
    r"chromium::|cluster::|crash::|damage::repaired|failover::|rolling::|three_nodes::|under_load::"
)
JOBS_PER_HEAVY_TEST = 3
# With less idle time than this, the processors count as busy.
SPARE_IDLE_SHARE = 0.1
# Seconds in a long run, by the start of the name.
LONGEST_TESTS = {"deploy::release::": 2_400, "clients::": 300, "providers::outage::": 300, "crash::": 120}
# These get a multiple of the time limit, because each runs a whole suite.
LIMIT_FACTORS = {
    "clients::python": 3,
    "sequences::partial_denies_hold": 2,
    "sequences::the_denies_of_the_manual_hold": 3,
}
RUNS_ALONE = (
    # The scripts that come with these recorded folders have fixed time limits, so they run first, and nothing beside.
    "releases::recorded_folders::format_2_is_fully_readable",
    "releases::recorded_folders::format_3_is_fully_readable",
    "releases::recorded_folders::format_4_is_fully_readable",
    # These limit the gap between two acknowledgements of five or six nodes, which other tests would lengthen.
    "cluster::membership::three_nodes_become_five_and_three_again_under_load",
    "cluster::zones::puts_continue_after_losing_a_zone_of_two_nodes",
)


@dataclass(frozen=True)
class Result:
    test: Test
    seconds: float
    processor_seconds: float
    # Why the test failed, with its output. Empty if it passed.
    failure: str
    # What the test could not check on this machine, one `name: reason` each.
    skips: tuple[str, ...]


class Running:
    def __init__(self, test: Test, files: Path) -> None:
        self.test, self.began = test, time.monotonic()
        self.output, self.skips = files.with_suffix(".out"), files.with_suffix(".skips")
        environment = os.environ | {"CARGO_MANIFEST_DIR": str(test.folder), "BASCULE_SKIPS": str(self.skips)}
        with self.output.open("wb") as output:
            # In a process group of its own, the test can be stopped together with its daemons.
            self.process = subprocess.Popen(
                [test.executable, "--exact", test.name, "--nocapture"],
                cwd=test.folder,
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                process_group=0,
            )

    def poll(self, limit_seconds: float) -> Result | None:
        seconds = time.monotonic() - self.began
        # The process is not reaped yet, so that no other process can get its id before `stop`.
        has_ended = os.waitid(os.P_PID, self.process.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT) is not None
        if not has_ended and seconds < limit_seconds:
            return None
        processor_seconds = self.stop()
        with self.output.open("rb") as file:
            file.seek(max(0, self.output.stat().st_size - OUTPUT_LIMIT_BYTES))
            output = file.read().decode(errors="replace")
        failure = ""
        if not has_ended:
            failure = f"it was stopped after its limit of {limit_seconds} s\n{output}"
        elif self.process.returncode != 0:
            failure = f"it ended with status {self.process.returncode}\n{output}"
        elif "test result: ok. 1 passed" not in output:
            failure = f"it ended without a result\n{output}"
        skips = self.skips.read_text().splitlines() if self.skips.exists() else []
        return Result(self.test, seconds, processor_seconds, failure, tuple(skips))

    def stop(self) -> float:
        """Kills what is left of the test, and returns the processor time of the processes that it waited for."""
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)
        _, status, usage = os.wait4(self.process.pid, 0)
        self.process.returncode = os.waitstatus_to_exitcode(status)
        return usage.ru_utime + usage.ru_stime


def longest_first(tests: list[Test], times: dict[str, float]) -> list[Test]:
    """Orders the tests so that no long one runs alone at the end."""
    return sorted(tests, key=lambda test: -times.get(test.label, estimated_seconds(test)))


def estimated_seconds(test: Test) -> float:
    """Estimates the duration of a test that has not run on this machine."""
    if test.package != "bascule-tests":
        return 0
    return next((seconds for prefix, seconds in LONGEST_TESTS.items() if test.name.startswith(prefix)), 10)


def is_heavy(test: Test) -> bool:
    return test.program == "daemons" and HEAVY_TESTS.search(test.name) is not None


def next_test(waiting: Iterable[Test], running: list[Test], jobs: int) -> Test | None:
    """Returns the first waiting test that may start beside the running ones."""
    if len(running) >= jobs or any(test.name in RUNS_ALONE for test in running):
        return None
    has_room = sum(map(is_heavy, running)) * JOBS_PER_HEAVY_TEST < jobs
    return next((test for test in waiting if has_room or not is_heavy(test)), None)


def adapt(at_once: int, jobs: int, idle_share: float) -> int:
    """Returns how many tests may run: up to `jobs`, and down to half of that while the processors are busy.

    On busy processors, more tests at once finish no sooner, and each comes closer to its timeouts.
    """
    return min(jobs, at_once + 1) if idle_share >= SPARE_IDLE_SHARE else max((jobs + 1) // 2, at_once - 1)


def run_all(tests: list[Test], jobs: int, limit_seconds: float, folder: Path) -> Iterator[Result]:
    waiting = deque(sorted(tests, key=lambda test: test.name not in RUNS_ALONE))
    running: list[Running] = []
    processors, at_once = Processors(), (jobs + 1) // 2
    try:
        while waiting or running:
            if (idle_share := processors.idle_share()) is not None:
                at_once = adapt(at_once, jobs, idle_share)
            while len(running) < at_once and (test := next_test(waiting, [one.test for one in running], jobs)):
                waiting.remove(test)
                running.append(Running(test, folder / f"test-{len(waiting)}"))
            time.sleep(POLL_SECONDS)
            for one in list(running):
                if result := one.poll(limit_seconds * LIMIT_FACTORS.get(one.test.name, 1)):
                    running.remove(one)
                    yield result
    finally:
        for one in running:
            one.stop()

"""Measures how much of their time the machine's processors are idle."""

import time
from pathlib import Path

SAMPLE_SECONDS = 1
STAT = Path("/proc/stat")


def idle_and_total(stat: str) -> tuple[int, int]:
    """Reads the first line of /proc/stat. Waiting for a disk counts as idle, and so does work of low priority."""
    ticks = [int(word) for word in stat.split(maxsplit=9)[1:9]]
    return ticks[1] + ticks[3] + ticks[4], sum(ticks)


class Processors:
    def __init__(self) -> None:
        self.sampled, self.ticks = time.monotonic(), idle_and_total(STAT.read_text())

    def idle_share(self) -> float | None:
        """Returns the share since the last sample, or None if the next one is not due."""
        if time.monotonic() - self.sampled < SAMPLE_SECONDS:
            return None
        before = self.ticks
        self.sampled, self.ticks = time.monotonic(), idle_and_total(STAT.read_text())
        return (self.ticks[0] - before[0]) / max(1, self.ticks[1] - before[1])

"""Decides which of a publisher's entries are sent together and when, without I/O. Times are in seconds.

An ordering key is in one open call at most, because concurrent calls have no order.
"""

import copy
import math
from concurrent.futures import Future
from dataclasses import dataclass, field

from .entries import PUT_LIMIT_BYTES, PUT_MAX_ENTRIES, TIME_BYTES
from .errors import Error, Kind
from .retry import LATER_REASONS
from .v1.events_pb2 import PutEventsRequestEntry

OPEN_MAX_CALLS = 16
HELD_MAX_ENTRIES = 1024
HELD_MAX_BYTES = 32 * 1024 * 1024

Result = str | Exception


@dataclass(eq=False, repr=False)
class Queued:
    """An entry that has no result yet."""

    entry: PutEventsRequestEntry
    due: float
    future: Future[str] = field(default_factory=Future)
    alone: bool = False

    def __post_init__(self) -> None:
        self.key = self.entry.ordering_key
        # The server counts no more than this.
        self.size = self.entry.ByteSize() + TIME_BYTES


class Batches:
    """The entries that wait or are being sent."""

    def __init__(self) -> None:
        self.due = math.inf
        """When to call `next` again, if nothing else happens."""
        self._waiting: list[Queued] = []
        self._open_keys: set[str] = set()
        self._stopped_keys: set[str] = set()
        self._calls = self._entries = self._bytes = 0

    def has_room(self) -> bool:
        return self._entries < HELD_MAX_ENTRIES and self._bytes < HELD_MAX_BYTES

    def is_empty(self) -> bool:
        return self._entries == 0

    def may_send(self, queued: Queued) -> bool:
        return self._calls < OPEN_MAX_CALLS and queued.key not in self._open_keys

    def add(self, queued: Queued) -> Error | None:
        """Returns the entry's error if its key is stopped."""
        if queued.key in self._stopped_keys:
            return _predecessor_failed()
        self._waiting.append(queued)
        self._entries, self._bytes = self._entries + 1, self._bytes + queued.size
        return None

    def resume(self, key: str) -> None:
        self._stopped_keys.discard(key)

    def hurry(self) -> None:
        for queued in self._waiting:
            queued.due = -math.inf

    def next(self, now: float) -> list[Queued]:
        """Returns a batch that is full or due, if any. Report its results to `finish`."""
        batch, is_full = self._candidates()
        self.due = batch[0].due if batch else math.inf
        if not is_full and now < self.due:
            return []
        for queued in batch:
            self._waiting.remove(queued)
        self._open_keys.update(it.key for it in batch if it.key)
        self._calls += 1
        return batch

    def finish(self, batch: list[Queued], outcome: list[str | Error] | Exception) -> list[tuple[Queued, Result]]:
        """Takes a result per entry, or the failure of the call. Returns the entries that now have their result."""
        self._calls -= 1
        self._open_keys.difference_update(it.key for it in batch)
        if len(batch) > 1 and _may_be_due_to_one_entry(outcome):
            for queued in batch:
                queued.alone = True
            self._waiting[:0] = batch
            return []
        results = [copy.copy(outcome) for _ in batch] if isinstance(outcome, Exception) else outcome
        done: list[tuple[Queued, Result]] = list(zip(batch, results, strict=True))
        if stopped := {it.key for it, result in done if it.key and isinstance(result, Exception)}:
            self._stopped_keys |= stopped
            done += [(it, _predecessor_failed()) for it in self._waiting if it.key in stopped]
            self._waiting = [it for it in self._waiting if it.key not in stopped]
        self._entries -= len(done)
        self._bytes -= sum(it.size for it, _ in done)
        return done

    def _candidates(self) -> tuple[list[Queued], bool]:
        """The next batch, and whether it is full."""
        batch: list[Queued] = []
        size = 0
        for queued in filter(self.may_send, self._waiting):
            if batch and (queued.alone or size + queued.size >= PUT_LIMIT_BYTES):
                return batch, True
            batch.append(queued)
            size += queued.size
            if queued.alone or len(batch) == PUT_MAX_ENTRIES:
                return batch, True
        return batch, False


def _may_be_due_to_one_entry(outcome: object) -> bool:
    """Whether a whole call was refused for good, and certainly stored nothing."""
    if not isinstance(outcome, Error) or outcome.kind != Kind.REFUSED or outcome.outcome_unknown:
        return False
    return outcome.reason not in LATER_REASONS and outcome.reason != "INTERNAL"


def _predecessor_failed() -> Error:
    message = "not sent, because an earlier entry of its ordering key failed; call `resume` to go on"
    return Error(Kind.REFUSED, message, "ENTRY_PREDECESSOR_FAILED")

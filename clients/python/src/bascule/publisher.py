"""Sends a publisher's batches on background threads, and gives each event its result. Times are in seconds."""

import logging
import math
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future
from typing import Self, Unpack

from . import entries
from .batches import Batches, Queued, Result
from .entries import Detail, PutEvents, PutOptions
from .errors import Error
from .v1.events_pb2 import PutEventsRequestEntry

DELAY = 0.005
DELAY_MAX = 60

_log = logging.getLogger("bascule")


class Publisher:
    """Created by `Client.publisher`. Safe to share between threads.

    Events with the same `ordering_key` are stored in the order of their puts. After one has failed, the later ones
    fail with `ENTRY_PREDECESSOR_FAILED` until `resume`. Failures are also logged as warnings to the logger `bascule`.
    """

    def __init__(self, put_events: PutEvents, delay: float) -> None:
        if not 0 <= delay <= DELAY_MAX:
            raise ValueError(f"delay must be 0 to {DELAY_MAX} seconds, but is {delay}")
        self._put_events, self._delay = put_events, delay
        lock = threading.RLock()
        self._sendable, self._room, self._finished = (threading.Condition(lock) for _ in range(3))
        self._batches = Batches()
        self._unfinished: set[Future[str]] = set()
        self._dispatching = self._closed = False

    def put(self, source: str, detail_type: str, detail: Detail, **options: Unpack[PutOptions]) -> Future[str]:
        """Queues an event, and returns the future result of `Client.put`. Blocks while 1,024 events or 32 MiB wait.

        The future cannot be cancelled. Its callbacks run on the publisher's threads, and must not flush or close it.
        """
        entry = entries.build(source, detail_type, detail, **options)
        while not (future := self._offer(entry)):
            self._wait_for_room()
        return future

    def resume(self, ordering_key: str) -> None:
        """Lets new events of a key be sent again, after one of them has failed."""
        with self._room:
            self._batches.resume(ordering_key)

    def flush(self) -> None:
        """Waits until the events that were put so far have their results. It does not raise their errors."""
        with self._finished:
            earlier = set(self._unfinished)
            self._batches.hurry()
            self._sendable.notify()
            # Waiting for the futures would return before their callbacks have run, which asyncio's futures rely on.
            self._finished.wait_for(lambda: earlier.isdisjoint(self._unfinished))

    def close(self) -> None:
        """Flushes. Later puts, and those that wait for room, raise `ValueError`."""
        with self._room:
            self._closed = True
            self._room.notify_all()
        self.flush()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _offer(self, entry: PutEventsRequestEntry) -> Future[str] | None:
        """Returns None if there is no room."""
        with self._room:
            if self._closed:
                raise ValueError("the publisher is closed; create a new one")
            if not self._batches.has_room():
                return None
            if not self._dispatching:
                _start(self._dispatch)
                self._dispatching = True
            queued = Queued(entry, time.monotonic() + self._delay)
            # Cancelling would leave a gap in the order of a key.
            queued.future.set_running_or_notify_cancel()
            self._unfinished.add(queued.future)
            error = self._batches.add(queued)
            if self._batches.may_send(queued):
                self._sendable.notify()
        if error:
            self._report([(queued, error)])
        return queued.future

    def _wait_for_room(self) -> None:
        with self._room:
            self._room.wait_for(lambda: self._closed or self._batches.has_room())

    def _dispatch(self) -> None:
        while batch := self._next_batch():
            try:
                _start(self._send, batch)
            except RuntimeError:
                # No more threads can be started.
                self._send(batch)

    def _next_batch(self) -> list[Queued]:
        with self._sendable:
            while not self._batches.is_empty():
                now = time.monotonic()
                if batch := self._batches.next(now):
                    return batch
                self._sendable.wait(None if self._batches.due == math.inf else self._batches.due - now)
            self._dispatching = False
            return []

    def _send(self, batch: list[Queued]) -> None:
        outcome: list[str | Error] | Exception
        try:
            outcome = entries.put(self._put_events, [it.entry for it in batch])
        except Exception as error:
            outcome = error
        with self._room:
            done = self._batches.finish(batch, outcome)
            self._sendable.notify()
            self._room.notify_all()
        self._report(done)

    def _report(self, done: list[tuple[Queued, Result]]) -> None:
        # The caller may never look at its futures.
        if failures := [result for _, result in done if isinstance(result, Exception)]:
            _log.warning("the publisher failed to put %d of its events: %s", len(failures), failures[0])
        for queued, result in done:
            if isinstance(result, Exception):
                queued.future.set_exception(result)
            else:
                queued.future.set_result(result)
        with self._finished:
            self._unfinished.difference_update(it.future for it, _ in done)
            self._finished.notify_all()


def _start(work: Callable[..., None], *arguments: object) -> None:
    """The thread is no daemon and ends with its work, so a program that forgets `close` still sends its events."""
    threading.Thread(target=work, args=arguments, name="bascule-publisher", daemon=False).start()

"""Carries out an inbox's decisions: keeps a stream open, and extends and returns messages. Times are in seconds."""

import contextlib
import logging
import math
import random
import threading
import time
from collections.abc import Callable

from . import retry
from .endpoints import Attempt, Endpoints
from .errors import Error
from .failures import Failure
from .inbox import Change, Inbox, Lease
from .receipts import Receipts
from .retry import Repeat
from .stream import Stream
from .v1 import queues_pb2 as pb
from .v1.queues_pb2_grpc import QueuesStub

TICK = 0.1
CLOSE_TIMEOUT = 5.0
# A stream that lasted this long starts the backoff anew.
STABLE_AFTER = 5.0

_log = logging.getLogger("bascule")


class Feed:
    """Safe to share between threads. Creating it opens the first stream."""

    def __init__(self, endpoints: Endpoints, queue: str, credits: int, visibility: int | None, prefetch: bool) -> None:
        self.queue, self.receipts = queue, Receipts(endpoints, queue)
        self.on_readable: Callable[[], None] = lambda: None
        """Wakes readers that poll. It is called with the lock held, from any thread."""
        self._endpoints = endpoints
        lock = threading.RLock()
        # Readers are woken one by one. Waking hundreds for each response would starve the thread that reads the stream.
        self._changed, self._readable = threading.Condition(lock), threading.Condition(lock)
        self._inbox = Inbox(credits, prefetch)
        self._inbox.visibility = visibility
        self._stream: Stream | None = None
        self._closed = self._abandoned = False
        self._failure: Exception | None = None
        stream = endpoints.run(self._open, Repeat.FREELY, hurry=True)
        if self._inbox.visibility is None:
            # A server before 0.4.0 does not tell it. Without the right to ask, nothing is prefetched.
            with contextlib.suppress(Error):
                self._inbox.visibility = endpoints.run(self._describe, Repeat.FREELY, hurry=True)
        self._steer()
        threading.Thread(target=self._run, args=(stream,), name="bascule-subscription", daemon=True).start()
        threading.Thread(target=self._tick, name="bascule-timer", daemon=True).start()

    def take(self, timeout: float | None, hold: float | None = None) -> Lease | None:
        """Waits for a message. With `hold`, it is extended for that long or until `forget`."""
        end = time.monotonic() + (math.inf if timeout is None else timeout)
        with self._changed:
            self.add_reader()
            lease = None
            try:
                while not (lease := self.poll(hold)) and not self._closed and (now := time.monotonic()) < end:
                    self._readable.wait(None if end == math.inf else end - now)
                return lease
            finally:
                if not lease:
                    self.remove_reader()

    def add_reader(self) -> None:
        """Asks for one message. The reader counts until `poll` returns one, or until `remove_reader`."""
        with self._changed:
            self._inbox.add_reader()
            if self._stream is None:
                self._changed.notify_all()

    def poll(self, hold: float | None) -> Lease | None:
        """Like `take` for a reader that was added, but does not wait."""
        with self._changed:
            if self._closed:
                return None
            now = time.monotonic()
            if lease := self._inbox.take(now):
                if hold is not None:
                    self._inbox.hold(lease, now + hold)
                self.remove_reader()
                return lease
            if self._failure:
                raise self._failure
            self._steer()
            return None

    def remove_reader(self) -> None:
        with self._changed:
            self._inbox.remove_reader()
            self._readable.notify()
            self._steer()

    @property
    def closed(self) -> bool:
        return self._closed

    def forget(self, lease: Lease) -> None:
        with self._changed:
            self._inbox.forget(lease)

    def fail(self, lease: Lease, failure: Failure) -> None:
        """Reports a handler's failure. An extension that arrived after the report would overwrite its delay."""
        with self._changed:
            self._inbox.forget(lease)
            self._changed.wait_for(lambda: not lease.changing)
        self.receipts.fail(lease.message.receipt_handle, failure)

    def forget_running(self) -> None:
        with self._changed:
            self._inbox.forget_running()

    def close(self) -> None:
        with self._changed:
            self._start_closing()
            self._changed.wait_for(self._inbox.has_returned_all, CLOSE_TIMEOUT)

    def abandon(self) -> None:
        """Closes the feed at the next tick. It takes no lock, because a finalizer can interrupt any code."""
        self._abandoned = True

    def _start_closing(self) -> None:
        self._closed = True
        self._inbox.give_up()
        self._readable.notify_all()
        self.on_readable()
        self._steer()
        self._changed.notify_all()

    def _describe(self, attempt: Attempt) -> int:
        method, request = QueuesStub(attempt.channel).DescribeQueue, pb.DescribeQueueRequest(queue_name=self.queue)
        response = method(request, timeout=attempt.timeout, credentials=attempt.credentials())
        return response.queue.visibility_timeout_seconds

    def _wake_reader(self) -> None:
        self._readable.notify()
        self.on_readable()

    def _steer(self) -> None:
        """Ends the stream or grants it credit, as the inbox says."""
        if self._stream and self._inbox.ending:
            self._stream.end()
        elif self._stream and (credits := self._inbox.grant()):
            self._stream.grant(credits)

    def _tick(self) -> None:
        while True:
            time.sleep(TICK)
            with self._changed:
                if self._abandoned and not self._closed:
                    self._start_closing()
                if (self._closed or self._failure) and self._inbox.is_empty():
                    return
                self._inbox.tick(time.monotonic())
                self._steer()
                self._start_changes()
                if self._stream:
                    self._stream.watch(time.monotonic())
                else:
                    self._changed.notify_all()

    def _start_changes(self) -> None:
        while change := self._inbox.next_change(time.monotonic()):
            threading.Thread(target=self._send_changes, args=(change,), name="bascule-visibility", daemon=True).start()

    def _send_changes(self, change: Change | None) -> None:
        while change:
            reason = None
            try:
                self.receipts.change(change.lease.message.receipt_handle, change.seconds, unread=change.seconds == 0)
            except Error as error:
                reason = error.reason
            except ValueError:
                # The client was closed.
                reason = ""
            with self._changed:
                if reason == "ACCESS_DENIED" and not self._inbox.denied:
                    _log.warning(
                        "cannot extend or return messages of %s; allow sqs:ChangeMessageVisibility", self.queue
                    )
                self._inbox.finish_change(change, reason, time.monotonic())
                change = self._inbox.next_change(time.monotonic())
                self._wake_reader()
                self._changed.notify_all()

    def _open(self, attempt: Attempt) -> Stream:
        try:
            with self._changed:
                if self._closed:
                    raise ValueError("the subscription is closed")
                start = pb.SubscribeStart(queue_name=self.queue, visibility_timeout=self._inbox.visibility)
                start.credits = self._inbox.start_stream(time.monotonic())
                stream = self._stream = Stream(attempt, start)
            self._accept(stream.read_first())
        except BaseException:
            self._end_stream()
            raise
        return stream

    def _accept(self, response: pb.SubscribeResponse) -> None:
        with self._changed:
            if response.state.HasField("visibility_timeout"):
                self._inbox.visibility = response.state.visibility_timeout
            for message in response.messages.messages:
                self._inbox.add(message, time.monotonic())
                self._wake_reader()
            self._steer()

    def _end_stream(self) -> bool:
        """Returns whether the inbox had asked for the end."""
        with self._changed:
            if self._stream:
                self._stream.close()
            self._stream, was_asked = None, self._inbox.ending
            self._inbox.end_stream()
            self._wake_reader()
            self._start_changes()
            self._changed.notify_all()
            return was_asked

    def _run(self, stream: Stream | None) -> None:
        failures = 0
        try:
            while stream:
                opened = time.monotonic()
                error = self._read_to_end(stream)
                stream, failures = self._reopen(error, failures if time.monotonic() - opened < STABLE_AFTER else 0)
        except Exception as failure:
            self._failure = failure
            self._end_stream()

    def _read_to_end(self, stream: Stream) -> Error | None:
        try:
            while True:
                self._accept(stream.read())
        except Error as error:
            if self._end_stream():
                return None
            self._endpoints.note_failure(stream.attempt, error)
            return error

    def _reopen(self, error: Error | None, failures: int) -> tuple[Stream | None, int]:
        """Returns a new stream, unless the feed is closed first, and the new count of failures."""
        while not self._closed:
            pause = 0.0
            if error:
                if not retry.may_reopen(error):
                    raise error
                _log.warning("reopening the subscription to %s: %s", self.queue, error)
                failures += 1
                pause = (error.retry_after or 0) + retry.pause(failures, random.random())
            with self._changed:
                self._changed.wait_for(lambda: self._closed, pause)
                # A stream cannot start without credit.
                self._changed.wait_for(lambda: self._closed or self._inbox.room() > 0)
                if self._closed:
                    break
            try:
                return self._endpoints.run(self._open, Repeat.FREELY, hurry=True), failures
            except Error as failure:
                error = failure
        return None, failures

"""A subscription to a queue, which limits its unread messages and reopens its stream after transient errors."""

import logging
import queue
import random
import threading
import time
from collections import deque
from collections.abc import Iterator
from typing import Self

import grpc

from . import retry
from .endpoints import Attempt, Endpoints
from .errors import Error, Kind
from .retry import Repeat
from .v1 import queues_pb2 as pb
from .v1.queues_pb2_grpc import QueuesStub

# A stream that lasted this many seconds starts the backoff anew.
STABLE_AFTER = 5.0

_log = logging.getLogger("bascule")


def credit_due(limit: int, unread: int, granted: int) -> int:
    """The credit to grant now. It waits until half of the limit is free, which saves requests."""
    free = limit - unread - granted
    return free if 2 * free >= limit else 0


class _Stream:
    """One Subscribe call. Creating it waits for the first response, because the call itself has no deadline."""

    def __init__(self, attempt: Attempt, start: pb.SubscribeStart) -> None:
        self.attempt = attempt
        self.granted = start.credits
        self._requests: queue.SimpleQueue[pb.SubscribeRequest | None] = queue.SimpleQueue()
        self._requests.put(pb.SubscribeRequest(start=start))
        requests = iter(self._requests.get, None)
        self._call = QueuesStub(attempt.channel).Subscribe(requests, credentials=attempt.credentials())
        timer = threading.Timer(attempt.timeout, self.cancel)
        timer.daemon = True
        timer.start()
        try:
            self.first = self.read()
        except BaseException:
            self.cancel()
            raise
        finally:
            timer.cancel()

    def read(self) -> pb.SubscribeResponse:
        try:
            return next(self._call)
        except StopIteration:
            raise self.attempt.error_from(grpc.StatusCode.UNAVAILABLE, "the stream ended", {}) from None
        except grpc.RpcError as failure:
            raise self.attempt.error(failure) from None

    def grant(self, credits: int) -> None:
        self.granted += credits
        self._requests.put(pb.SubscribeRequest(credit=pb.SubscribeCredit(credits=credits)))

    def cancel(self) -> None:
        self._call.cancel()
        # Ends the thread in which gRPC waits for requests.
        self._requests.put(None)


class Subscription:
    """Created by `Client.subscribe`. Iterate over it, or call `receive`. Safe to share between threads.

    A message that is not acknowledged comes again after its visibility timeout. Interruptions are logged as warnings
    to the logger `bascule`.
    """

    def __init__(self, endpoints: Endpoints, start: pb.SubscribeStart) -> None:
        self._endpoints, self._start = endpoints, start
        self._changed = threading.Condition()
        self._unread: deque[pb.QueueMessage] = deque()
        self._closed = False
        self._failure: Exception | None = None
        self._stream = self._open(start.credits)
        threading.Thread(target=self._run, name="bascule-subscription", daemon=True).start()

    def receive(self, timeout: float | None = None) -> pb.QueueMessage | None:
        """Returns the next message, or None after `timeout` seconds or once the subscription is closed.

        Raises `Error` if the subscription cannot go on, for example because the queue was deleted.
        """
        with self._changed:
            self._changed.wait_for(lambda: self._unread or self._closed or self._failure, timeout)
            if self._closed:
                return None
            if self._unread:
                message = self._unread.popleft()
                self._grant()
                self._changed.notify_all()
                return message
            if self._failure:
                raise self._failure
            return None

    def ack(self, *receipt_handles: str) -> None:
        """Deletes 1 to 10 messages. Raises `Error` if the server refuses a handle; the others are deleted."""
        request = pb.DeleteMessageRequest(queue_name=self._start.queue_name, receipt_handles=receipt_handles)

        def send(attempt: Attempt) -> None:
            method = QueuesStub(attempt.channel).DeleteMessage
            results = method(request, timeout=attempt.timeout, credentials=attempt.credentials()).results
            failed = [Error(Kind.REFUSED, it.error_message, it.error_code) for it in results if it.error_code]
            if failed:
                # Deleting twice is harmless, so one transient failure repeats the whole request.
                raise max(failed, key=lambda error: retry.may_repeat(error, Repeat.FREELY))

        self._endpoints.run(send, Repeat.FREELY, rounds=None)

    def nack(self, receipt_handle: str, delay: int = 0) -> None:
        """Returns a message to the queue, to come again after `delay` seconds. Raises `Error`."""
        self.extend(receipt_handle, delay)

    def extend(self, receipt_handle: str, seconds: int) -> None:
        """Keeps a message hidden for `seconds` from now. Raises `Error`."""
        request = pb.ChangeMessageVisibilityRequest(
            queue_name=self._start.queue_name, receipt_handle=receipt_handle, visibility_timeout=seconds
        )

        def send(attempt: Attempt) -> None:
            method = QueuesStub(attempt.channel).ChangeMessageVisibility
            method(request, timeout=attempt.timeout, credentials=attempt.credentials())

        self._endpoints.run(send, Repeat.FREELY, rounds=None)

    def close(self) -> None:
        """Ends the stream. Unread messages come again after their visibility timeout."""
        with self._changed:
            self._closed = True
            self._stream.cancel()
            self._changed.notify_all()

    def __iter__(self) -> Iterator[pb.QueueMessage]:
        while (message := self.receive()) is not None:
            yield message

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _open(self, credits: int) -> _Stream:
        start = pb.SubscribeStart()
        start.CopyFrom(self._start)
        start.credits = credits
        return self._endpoints.run(lambda attempt: _Stream(attempt, start), Repeat.FREELY)

    def _grant(self) -> None:
        if credits := credit_due(self._start.credits, len(self._unread), self._stream.granted):
            self._stream.grant(credits)

    def _run(self) -> None:
        failures = 0
        try:
            while not self._closed:
                opened = time.monotonic()
                error = self._read_until_error()
                failures = self._reopen(error, failures if time.monotonic() - opened < STABLE_AFTER else 0)
        except Exception as failure:
            with self._changed:
                self._failure = failure
                self._changed.notify_all()
        finally:
            self._stream.cancel()

    def _read_until_error(self) -> Error:
        stream, response = self._stream, self._stream.first
        try:
            while True:
                with self._changed:
                    # A server that exceeds its credit cannot fill the memory. The rest comes again later.
                    messages = response.messages.messages[: stream.granted]
                    stream.granted -= len(messages)
                    self._unread.extend(messages)
                    self._grant()
                    self._changed.notify_all()
                response = stream.read()
        except Error as error:
            stream.cancel()
            if not self._closed:
                self._endpoints.note_failure(stream.attempt, error)
            return error

    def _reopen(self, error: Error, failures: int) -> int:
        """Replaces the stream unless the subscription is closed first. Returns the new count of failures."""
        while not self._closed:
            if not retry.may_reopen(error):
                raise error
            _log.warning("reopening the subscription to %s: %s", self._start.queue_name, error)
            failures += 1
            pause = (error.retry_after or 0) + retry.pause(failures, random.random())
            with self._changed:
                self._changed.wait_for(lambda: self._closed, pause)
                # A stream cannot start without credit.
                self._changed.wait_for(lambda: self._closed or len(self._unread) < self._start.credits)
                if self._closed:
                    break
                credits = self._start.credits - len(self._unread)
            try:
                stream = self._open(credits)
            except Error as failure:
                error = failure
            else:
                with self._changed:
                    self._stream = stream
                break
        return failures

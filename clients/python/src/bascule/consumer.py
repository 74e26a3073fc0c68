"""Runs a handler for each message of a queue, and lets running handlers finish at shutdown. Times are in seconds."""

import contextlib
import inspect
import logging
import random
import signal
import threading
import time
from collections.abc import Callable, Iterator

from .errors import Error
from .failures import Backoff, GiveUp, RetryAfter, failure_of
from .feed import Feed
from .inbox import CREDITS_MAX, Lease
from .v1.queues_pb2 import QueueMessage

STOP_CHECK_INTERVAL = 0.05

Handler = Callable[[QueueMessage], object]

_log = logging.getLogger("bascule")


def check_options(concurrency: int, max_extension: float, drain_timeout: float, backoff: Backoff | None) -> None:
    if not 1 <= concurrency <= CREDITS_MAX:
        raise ValueError(f"concurrency must be 1 to {CREDITS_MAX}, but is {concurrency}")
    if not (max_extension > 0 and drain_timeout > 0):
        raise ValueError(f"times must be above 0 seconds, but are {max_extension} and {drain_timeout}")
    if not isinstance(backoff, Backoff | None):
        raise TypeError(f"backoff must be a bascule.Backoff, but has the type {type(backoff).__name__}")


def refuse_generator(result: object) -> None:
    """Nothing iterates over a handler's result, so the body of a generator has not run."""
    if inspect.isgenerator(result) or inspect.isasyncgen(result):
        raise TypeError("the handler returned a generator, so its work was not done; pass a function without `yield`")


def report(feed: Feed, lease: Lease, error: BaseException, backoff: Backoff | None) -> None:
    """Logs a handler's error and tells the server. If that fails, the message comes again after its timeout."""
    name = f"message {lease.message.message_id} of {feed.queue}"
    failure = failure_of(error, backoff.delay(lease.message.receive_count, random.random()) if backoff else None)
    if isinstance(error, RetryAfter):
        _log.info("the handler asked to retry %s after %s seconds: %r", name, failure.delay, failure.error)
    elif isinstance(error, GiveUp):
        _log.warning("the handler gave up %s: %r", name, failure.error)
    else:
        _log.error("the handler failed for %s", name, exc_info=error)
    try:
        feed.fail(lease, failure)
    except (Error, ValueError) as refusal:
        _log.warning("cannot report the failure of %s, which may come again: %s", name, refusal)


class Consumer:
    """One call of `Client.consume`."""

    def __init__(
        self, feed: Feed, handler: Handler, max_extension: float, stop: threading.Event | None, backoff: Backoff | None
    ) -> None:
        self._feed, self._handler, self._max_extension, self._stop = feed, handler, max_extension, stop
        self._backoff = backoff
        self._stopping = False
        self._failure: BaseException | None = None

    def run(self, concurrency: int, drain_timeout: float) -> None:
        workers: list[threading.Thread] = []
        try:
            # A second signal has its usual effect, because this block ends before the drain.
            with self._signals():
                for _ in range(concurrency):
                    worker = threading.Thread(target=self._work, name="bascule-handler", daemon=True)
                    worker.start()
                    workers.append(worker)
                # Waiting on the event could deadlock with a signal handler that sets it.
                while not self._is_stopping():
                    time.sleep(STOP_CHECK_INTERVAL)
        finally:
            self._drain(workers, time.monotonic() + drain_timeout)
        if self._failure:
            raise self._failure

    def _drain(self, workers: list[threading.Thread], end: float) -> None:
        try:
            self._feed.close()
            for worker in workers:
                worker.join(min(max(0, end - time.monotonic()), threading.TIMEOUT_MAX))
        finally:
            self._feed.forget_running()
        if any(worker.is_alive() for worker in workers):
            _log.warning("handlers for %s outlasted the drain timeout; their messages may come again", self._feed.queue)

    def _is_stopping(self) -> bool:
        return self._stopping or (self._stop is not None and self._stop.is_set())

    @contextlib.contextmanager
    def _signals(self) -> Iterator[None]:
        def stop(*_: object) -> None:
            self._stopping = True

        with contextlib.ExitStack() as stack:
            if self._stop is None and threading.current_thread() is threading.main_thread():
                for number in (signal.SIGINT, signal.SIGTERM):
                    stack.callback(signal.signal, number, signal.signal(number, stop) or signal.SIG_DFL)
            yield

    def _work(self) -> None:
        try:
            while not self._is_stopping() and (lease := self._feed.take(None, hold=self._max_extension)):
                try:
                    self._handle(lease)
                finally:
                    self._feed.forget(lease)
        except BaseException as failure:
            self._failure = self._failure or failure
        self._stopping = True

    def _handle(self, lease: Lease) -> None:
        message = lease.message
        name = f"message {message.message_id} of {self._feed.queue}"
        try:
            result = self._handler(message)
            if isinstance(result, BaseException):
                raise result
        except Exception as error:
            report(self._feed, lease, error, self._backoff)
            return
        refuse_generator(result)
        if inspect.isawaitable(result):
            raise TypeError("the handler is async, so its work was not done; pass a function that blocks")
        try:
            self._feed.receipts.delete(message.receipt_handle)
        except (Error, ValueError) as error:
            _log.warning("cannot acknowledge %s, which may come again: %s", name, error)

"""Runs an async handler for each message of a queue, and lets running handlers finish at shutdown."""

import asyncio
import functools
import inspect
import logging
from collections.abc import Awaitable, Callable

from ..consumer import refuse_generator, report
from ..errors import Error
from ..failures import Backoff
from ..feed import Feed
from ..inbox import Lease
from ..message import ReceivedMessage
from .reader import Reader
from .threads import Pool

Handler = Callable[[ReceivedMessage], Awaitable[object]]

_log = logging.getLogger("bascule")


class Consumer:
    """One call of `Client.consume`. Times are in seconds."""

    def __init__(
        self, reader: Reader, pool: Pool, handler: Handler, max_extension: float, backoff: Backoff | None
    ) -> None:
        self._reader, self._pool, self._handler, self._max_extension = reader, pool, handler, max_extension
        self._backoff = backoff
        self._stopping = False

    async def run(self, concurrency: int, stop: asyncio.Event, drain_timeout: float) -> None:
        try:
            feed = await self._reader.feed()
        except asyncio.CancelledError:
            self._reader.close_soon()
            raise
        workers = [asyncio.create_task(self._work(feed, stop)) for _ in range(concurrency)]
        stopped = asyncio.create_task(stop.wait())
        try:
            await asyncio.wait([stopped, *workers], return_when=asyncio.FIRST_COMPLETED)
        finally:
            stopped.cancel()
            await self._drain(feed, workers, drain_timeout)
        failures = [it.exception() for it in workers if it.done() and not it.cancelled()]
        if failure := next(filter(None, failures), None):
            raise failure

    async def _drain(self, feed: Feed, workers: list[asyncio.Task[None]], timeout: float) -> None:
        self._stopping = True
        end = asyncio.get_running_loop().time() + timeout
        try:
            await self._reader.close()
            _, late = await asyncio.wait(workers, timeout=max(0, end - asyncio.get_running_loop().time()))
            if late:
                _log.warning("handlers for %s outlasted the drain timeout; their messages may come again", feed.queue)
        finally:
            feed.forget_running()
            for worker in workers:
                worker.cancel()

    async def _work(self, feed: Feed, stop: asyncio.Event) -> None:
        while not (self._stopping or stop.is_set()) and (lease := await self._reader.take(self._max_extension)):
            try:
                await self._handle(feed, lease)
            finally:
                feed.forget(lease)

    async def _handle(self, feed: Feed, lease: Lease) -> None:
        message = ReceivedMessage(lease.message)
        name = f"message {message.message_id} of {feed.queue}"
        try:
            work = self._handler(message)
            is_async = inspect.isawaitable(work)
            result = await work if is_async else work
            if is_async and isinstance(result, BaseException):
                raise result
        except (Exception, asyncio.CancelledError) as error:
            # A handler that awaits a cancelled task has failed, but nobody has asked its worker to stop.
            if isinstance(error, asyncio.CancelledError) and (task := asyncio.current_task()) and task.cancelling():
                raise
            try:
                await self._pool.run(functools.partial(report, feed, lease, error, self._backoff))
            except ValueError:
                _log.error("the handler failed for %s after the client was closed", name, exc_info=error)
            return
        refuse_generator(result)
        if inspect.iscoroutine(result):
            raise TypeError("the handler returned a coroutine, so its work was not done; `await` it in the handler")
        if not is_async:
            raise TypeError("the handler is not async, so it blocks the event loop; define it with `async def`")
        try:
            await self._pool.run(lambda: feed.receipts.delete(message.receipt_handle))
        except (Error, ValueError) as error:
            _log.warning("cannot acknowledge %s, which may come again: %s", name, error)

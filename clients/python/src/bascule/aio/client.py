"""The client for asyncio: a thin layer that runs the blocking client on threads."""

import asyncio
import os
import weakref
from collections.abc import Iterable
from datetime import UTC, datetime
from typing import Self, Unpack

from .. import entries, reminders
from ..client import Client as BlockingClient
from ..consumer import check_options
from ..context import Context
from ..entries import Detail, PutOptions
from ..failures import Backoff
from ..operations import Call
from ..publisher import DELAY
from ..publisher import Publisher as BlockingPublisher
from ..reminders import When
from ..v1.events_pb2 import PutEventsRequest, PutEventsRequestEntry, PutEventsResponse
from . import threads
from .consumer import Consumer, Handler
from .publisher import Publisher
from .reader import Reader
from .services import Services
from .subscription import Subscription


class Client(Services):
    """Behaves like `bascule.Client`, and runs up to 64 calls at once. A call that is cancelled may still take effect.

    It reads its context in the background, so `async with` or the first call raises the errors of its arguments.
    """

    def __init__(
        self,
        context: Context | str | os.PathLike[str] | None = None,
        *,
        attempt_timeout: float = 10,
        call_timeout: float = 30,
        session_token: str = "",
    ) -> None:
        self._pool = threads.Pool()
        self._publishers: weakref.WeakSet[BlockingPublisher] = weakref.WeakSet()
        self._core = threads.start(
            lambda: BlockingClient(
                context, attempt_timeout=attempt_timeout, call_timeout=call_timeout, session_token=session_token
            )
        )

    async def put(self, source: str, detail_type: str, detail: Detail, **options: Unpack[PutOptions]) -> str:
        """Puts one event and returns its id. `detail` is a dict, or JSON text. Raises `Error` if that fails."""
        entry = entries.build(source, detail_type, detail, **options)
        return await self._pool.run(lambda: entries.put_one(self._put_events, entry))

    async def put_events(self, events: PutEventsRequest | Iterable[PutEventsRequestEntry]) -> PutEventsResponse:
        """Puts 1 to 10 events. Check `failed_entry_count`: a refused entry is not an error of the call."""
        request = events if isinstance(events, PutEventsRequest) else PutEventsRequest(entries=events)
        return await self._pool.run(lambda: self._put_events(request))

    def publisher(self, *, delay: float = DELAY) -> Publisher:
        """Returns a publisher that puts events in batches. An event waits up to `delay` seconds for others."""
        core = BlockingPublisher(self._put_events, delay)
        self._publishers.add(core)
        return Publisher(core)

    def subscribe(self, queue: str, *, credits: int = 10, visibility_timeout: int | None = None) -> Subscription:
        """Subscribes to a queue, by name or ARN. If that fails, `async with` or the first read raises `Error`."""
        return Subscription(self._reader(queue, credits, visibility_timeout, prefetch=True), self._pool)

    async def consume(
        self,
        queue: str,
        handler: Handler,
        *,
        concurrency: int = 1,
        stop: asyncio.Event | None = None,
        visibility_timeout: int | None = None,
        max_extension: float = 3600,
        drain_timeout: float = 30,
        backoff: Backoff | None = None,
    ) -> None:
        """Awaits `handler` for each message, in `concurrency` tasks, until `stop` is set or this call is cancelled.

        A message is deleted when its handler returns, and comes again if it raises: after its visibility timeout, or as
        `backoff` says. To decide that itself, the handler raises `RetryAfter` or `GiveUp`. At the end, running handlers
        have `drain_timeout` seconds to finish, and are then cancelled. It installs no signal handlers.

        An exception that a handler returns counts as raised. A handler that is not async, or that returns a generator
        or a coroutine, ends the call with `TypeError`, and keeps its message.
        """
        check_options(concurrency, max_extension, drain_timeout, backoff)
        reader = self._reader(queue, concurrency, visibility_timeout, prefetch=False)
        consumer = Consumer(reader, self._pool, handler, max_extension, backoff)
        await consumer.run(concurrency, stop or asyncio.Event(), drain_timeout)

    async def remind(self, queue: str, name: str, when: When, body: object) -> None:
        """Sends `body` to a queue at a time, or after a delay. It replaces the queue's reminder with this name."""
        reminder = reminders.build(name, when, body, datetime.now(UTC))
        await self._pool.run(lambda: self._core.result()._reminders.put(queue, reminder))

    async def cancel_reminder(self, queue: str, name: str) -> bool:
        """Cancels a reminder. Returns False if there is none with this name, as after it was sent. Raises `Error`."""
        return await self._pool.run(lambda: self._core.result().cancel_reminder(queue, name))

    async def close(self) -> None:
        """Closes publishers, subscriptions and connections, and goes on with that if it is cancelled."""
        publishers = list(self._publishers)

        def close() -> None:
            for it in publishers:
                it.close()
            if self._core.exception() is None:
                self._core.result().close()
            self._pool.close()

        await threads.alone(close)

    async def __aenter__(self) -> Self:
        await asyncio.wrap_future(self._core)
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def _send_call[Request, Response](self, call: Call[Request, Response]) -> Response:
        run = threads.alone if call.long_poll else self._pool.run
        return await run(lambda: self._core.result()._send_call(call))

    def _put_events(self, events: PutEventsRequest | Iterable[PutEventsRequestEntry]) -> PutEventsResponse:
        return self._core.result().put_events(events)

    def _reader(self, queue: str, credits: int, visibility: int | None, *, prefetch: bool) -> Reader:
        return Reader(lambda: self._core.result()._open_feed(queue, credits, visibility, prefetch=prefetch))

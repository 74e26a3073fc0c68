"""A subscription to a queue, for async applications that receive and acknowledge messages themselves."""

import asyncio
from typing import Self

from ..failures import Delay, GiveUp, RetryAfter, failure_of
from ..message import ReceivedMessage
from ..receipts import Receipts
from ..v1.queues_pb2 import QueueMessage
from .reader import Reader
from .threads import Pool


class Message(ReceivedMessage):
    """A message from a `Subscription`. Unless it is acknowledged, it comes again."""

    def __init__(self, proto: QueueMessage, receipts: Receipts, pool: Pool) -> None:
        super().__init__(proto)
        self._receipts, self._pool = receipts, pool

    async def ack(self) -> None:
        """Deletes the message. Raises `Error`."""
        await self._pool.run(lambda: self._receipts.delete(self.receipt_handle))

    async def nack(self, delay: int = 0) -> None:
        """Returns the message to the queue, to come again after `delay` seconds. Raises `Error`."""
        await self.extend(delay)

    async def extend(self, seconds: int) -> None:
        """Keeps the message hidden for `seconds` from now. Raises `Error`."""
        await self._pool.run(lambda: self._receipts.change(self.receipt_handle, seconds))

    async def retry_after(self, delay: Delay, reason: str = "") -> None:
        """Reports a failure, after which the message comes again in `delay` seconds. Raises `Error`."""
        failure = failure_of(RetryAfter(delay, reason))
        await self._pool.run(lambda: self._receipts.fail(self.receipt_handle, failure))

    async def give_up(self, reason: str = "") -> None:
        """Reports a failure, and moves the message to the dead-letter queue, if there is one. Raises `Error`."""
        await self._pool.run(lambda: self._receipts.fail(self.receipt_handle, failure_of(GiveUp(reason))))


class Subscription:
    """Created by `Client.subscribe`. Use `async for`, or `receive`. Tasks of one loop can share it.

    It closes itself once nothing refers to it.
    """

    def __init__(self, reader: Reader, pool: Pool) -> None:
        self._reader, self._pool = reader, pool

    async def receive(self, timeout: float | None = None) -> Message | None:
        """Returns the next message, or None after `timeout` seconds or once the subscription is closed.

        Cancelling it loses no message. Raises `Error` if the subscription cannot start or go on.
        """
        try:
            async with asyncio.timeout(timeout):
                feed, lease = await self._reader.feed(), await self._reader.take()
        except TimeoutError:
            return None
        return Message(lease.message, feed.receipts, self._pool) if lease else None

    async def close(self) -> None:
        """Returns the unread messages to the queue, within 5 seconds. Those read can still be acknowledged."""
        await self._reader.close()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Message:
        if (message := await self.receive()) is None:
            raise StopAsyncIteration
        return message

    async def __aenter__(self) -> Self:
        try:
            await self._reader.feed()
        except asyncio.CancelledError:
            self._reader.close_soon()
            raise
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def __del__(self) -> None:
        self._reader.abandon()

"""The batching publisher for asyncio."""

import asyncio
from typing import Self, Unpack

from .. import entries, publisher
from ..entries import Detail, PutOptions
from . import threads


class Publisher:
    """Created by `Client.publisher`. It behaves like `bascule.Publisher`. Tasks of one loop can share it."""

    def __init__(self, core: publisher.Publisher) -> None:
        self._core = core
        # The lock is fair, so puts that wait for room keep their order.
        self._turn = asyncio.Lock()

    async def put(
        self, source: str, detail_type: str, detail: Detail, **options: Unpack[PutOptions]
    ) -> asyncio.Future[str]:
        """Waits for room, queues an event, and returns the future result of `Client.put`.

        If this call is cancelled, the event was not queued. Cancelling the future does not withdraw the event.
        """
        entry = entries.build(source, detail_type, detail, **options)
        async with self._turn:
            while not (future := self._core._offer(entry)):
                await threads.alone(self._core._wait_for_room)
        return asyncio.wrap_future(future)

    def resume(self, ordering_key: str) -> None:
        """Lets new events of a key be sent again, after one of them has failed."""
        self._core.resume(ordering_key)

    async def flush(self) -> None:
        """Waits until the events that were queued so far have their results. It does not raise their errors."""
        await threads.alone(self._core.flush)

    async def close(self) -> None:
        """Flushes, and goes on with that if it is cancelled. Later puts raise `ValueError`."""
        await threads.alone(self._core.close)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

"""Takes messages from a feed on the event loop. Waiting needs no thread, and a cancelled wait has taken nothing."""

import asyncio
import contextlib
from collections.abc import Callable

from ..feed import Feed
from ..inbox import Lease
from . import threads


class Reader:
    """A feed, which starts to open at once, for the tasks of the running loop."""

    def __init__(self, open_feed: Callable[[], Feed]) -> None:
        self._loop = asyncio.get_running_loop()
        self._readable = asyncio.Event()
        # Only the task that has the turn polls, so that a message does not wake hundreds.
        self._turn = asyncio.Lock()
        self._opening = threads.start(open_feed)

    async def feed(self) -> Feed:
        if not self._opening.done():
            await asyncio.wrap_future(self._opening)
        return self._opening.result()

    async def take(self, hold: float | None = None) -> Lease | None:
        """Waits for a message, or returns None once the feed is closed."""
        feed, lease = await self.feed(), None
        feed.on_readable = self._wake
        feed.add_reader()
        try:
            async with self._turn:
                while not (lease := feed.poll(hold)) and not feed.closed:
                    # Wake-ups run on this loop, so none is lost between the poll and the wait.
                    self._readable.clear()
                    await self._readable.wait()
                return lease
        finally:
            if not lease:
                feed.remove_reader()

    async def close(self) -> None:
        """Goes on if it is cancelled, so that unread messages are returned."""
        await threads.alone(self._close)

    def close_soon(self) -> None:
        threads.start(self._close)

    def abandon(self) -> None:
        """Closes the feed soon after it has opened. Unlike `close_soon`, it is safe in a finalizer."""
        self._opening.add_done_callback(lambda it: None if it.exception() else it.result().abandon())

    def _close(self) -> None:
        if self._opening.exception() is None:
            self._opening.result().close()

    def _wake(self) -> None:
        # The loop may have ended before the feed.
        with contextlib.suppress(RuntimeError):
            self._loop.call_soon_threadsafe(self._readable.set)

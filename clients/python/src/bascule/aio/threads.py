"""Runs the blocking client off the event loop, without the loop's default executor, which the application needs."""

import asyncio
import threading
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor

OPEN_MAX_CALLS = 64


class Pool:
    """The threads for one client's short calls. Further calls wait for their turn."""

    def __init__(self) -> None:
        self._executor = ThreadPoolExecutor(OPEN_MAX_CALLS, "bascule-call")

    async def run[T](self, work: Callable[[], T]) -> T:
        """Once `work` has started, cancelling does not stop it."""
        try:
            future = self._executor.submit(work)
        except RuntimeError as error:
            raise ValueError("the client is closed; create a new one") from error
        return await asyncio.wrap_future(future)

    def close(self) -> None:
        self._executor.shutdown(wait=False)


def start[T](work: Callable[[], T]) -> Future[T]:
    """Runs what may wait for long on a thread of its own, so that it holds up no calls. It cannot be cancelled."""
    future: Future[T] = Future()
    future.set_running_or_notify_cancel()

    def run() -> None:
        try:
            future.set_result(work())
        except BaseException as error:
            future.set_exception(error)

    threading.Thread(target=run, name="bascule-wait", daemon=False).start()
    return future


async def alone[T](work: Callable[[], T]) -> T:
    """Returns only after the loop has run the callbacks that other threads scheduled during `work`."""
    future = asyncio.wrap_future(start(work))
    # Awaiting a future that is already done would not yield to the loop.
    if future.done():
        await asyncio.sleep(0)
    return await future

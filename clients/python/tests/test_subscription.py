"""Tests that a subscription closes when nothing refers to it, and not before."""

import asyncio
import queue
import time
from types import SimpleNamespace

import pytest

from bascule import Error, Kind, Subscription, aio
from bascule.aio.reader import Reader
from bascule.aio.threads import Pool
from bascule.feed import TICK, Feed
from bascule.v1.queues_pb2 import SubscribeResponse


class Server:
    """Stands in for the stream and the receipts of a feed. It sends the messages `a` and `b`."""

    def __init__(self):
        self.ended, self.calls = queue.SimpleQueue(), queue.SimpleQueue()
        self.grant = self.watch = self.close = lambda *_: None

    def open_feed(self):
        return Feed(SimpleNamespace(run=lambda send, *_, **__: send(None)), "q", 10, 3600, prefetch=True)

    def read_first(self):
        return SubscribeResponse(messages={"messages": [{"receipt_handle": it} for it in "ab"]})

    def read(self):
        raise self.ended.get()

    def end(self):
        self.ended.put(Error(Kind.TRANSPORT, "the stream ended"))

    def change(self, handle, seconds, *, unread):
        self.calls.put(("change", handle, seconds, unread))

    def delete(self, handle):
        self.calls.put(("delete", handle))


@pytest.fixture
def server(monkeypatch):
    server = Server()
    for name in ("Stream", "Receipts"):
        monkeypatch.setattr(f"bascule.feed.{name}", lambda *_: server)
    return server


def test_a_dropped_subscription_returns_only_its_unread_messages(server):
    message = next(Subscription(server.open_feed()).messages())
    assert server.calls.get(timeout=10) == ("change", "b", 0, True)
    message.ack()
    assert server.calls.get_nowait() == ("delete", "a")


def test_a_dropped_async_subscription_returns_only_its_unread_messages(server):
    async def test():
        message = await aio.Subscription(Reader(server.open_feed), Pool()).receive()
        assert server.calls.get(timeout=10) == ("change", "b", 0, True)
        await message.ack()
        assert server.calls.get_nowait() == ("delete", "a")

    asyncio.run(test())


def test_an_iterator_keeps_its_subscription_open(server):
    messages = Subscription(server.open_feed()).messages()
    assert next(messages).receipt_handle == "a"
    time.sleep(3 * TICK)
    assert next(messages).receipt_handle == "b"

"""Tests what both consumers do with the value that a handler returns."""

import asyncio
from types import SimpleNamespace

import pytest

from bascule import GiveUp, RetryAfter
from bascule.aio import consumer as aio_consumer
from bascule.aio.threads import Pool
from bascule.consumer import Consumer
from bascule.failures import Failure
from bascule.inbox import Lease
from bascule.v1.queues_pb2 import QueueMessage


class Feed:
    """Has one message, and records how it is settled."""

    queue = "q"

    def __init__(self):
        self.leases, self.settled = [Lease(QueueMessage(), 0)], []
        self.receipts = SimpleNamespace(delete=lambda _: self.settled.append("deleted"))
        self.close = self.forget = self.forget_running = lambda *_: None

    def take(self, *_, **__):
        return self.leases.pop() if self.leases else None

    def fail(self, _, failure):
        self.settled.append(failure)


def as_async(function):
    async def call(*arguments):
        return function(*arguments)

    return call


def consume(feed, handler):
    Consumer(feed, handler, 60, None, None).run(1, 60)


def consume_aio(feed, handler):
    reader = SimpleNamespace(feed=as_async(lambda: feed), take=as_async(feed.take), close=as_async(feed.close))
    asyncio.run(aio_consumer.Consumer(reader, Pool(), handler, 60, None).run(1, asyncio.Event(), 60))


def consume_awaited(feed, handler):
    consume_aio(feed, as_async(handler))


def generator(_):
    yield


async def async_generator(_):
    yield


@pytest.mark.parametrize("run", [consume, consume_awaited])
@pytest.mark.parametrize(
    ("result", "expected"),
    [
        (GiveUp("bad"), Failure("bad", give_up=True)),
        (RetryAfter(5, "busy"), Failure("busy", 5)),
        (KeyError("id"), Failure("KeyError: 'id'")),
        (None, "deleted"),
        (False, "deleted"),
        (iter([1]), "deleted"),
    ],
)
def test_a_returned_exception_counts_as_raised(run, result, expected):
    feed = Feed()
    run(feed, lambda _: result)
    assert feed.settled == [expected]


@pytest.mark.parametrize("run", [consume, consume_aio, consume_awaited])
@pytest.mark.parametrize("handler", [generator, async_generator])
def test_a_generator_is_refused_and_its_message_is_kept(run, handler):
    feed = Feed()
    with pytest.raises(TypeError, match=r"generator.*`yield`"):
        run(feed, handler)
    assert feed.settled == []


def test_a_coroutine_that_an_async_handler_did_not_await_is_refused():
    feed, work = Feed(), asyncio.sleep(0)
    with pytest.raises(TypeError, match=r"coroutine.*`await`"):
        consume_awaited(feed, lambda _: work)
    work.close()
    assert feed.settled == []

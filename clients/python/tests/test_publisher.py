"""Tests how a publisher forms batches, and its threads against a fake server."""

import asyncio
import subprocess
import sys
import threading

import pytest

from bascule import Error, Kind, Publisher, aio, batches
from bascule.batches import Batches, Queued
from bascule.entries import PUT_LIMIT_BYTES
from bascule.v1.events_pb2 import PutEventsRequestEntry, PutEventsResponse

NEVER = 60


def queued(key="", size=0):
    return Queued(PutEventsRequestEntry(ordering_key=key, detail="x" * size), due=1)


def filled(*items):
    state = Batches()
    assert not any(map(state.add, items))
    return state


def accept(entries):
    return PutEventsResponse(entries=[{"event_id": it.source} for it in entries])


def test_a_batch_leaves_when_it_is_full_or_due():
    state = filled(*(queued() for _ in range(11)))
    assert [len(state.next(now)) for now in (0, 0, 1, 1)] == [10, 0, 1, 0]
    state = filled(*(queued(size=PUT_LIMIT_BYTES // 3) for _ in range(3)))
    assert [len(state.next(now)) for now in (0, 0, 1)] == [2, 0, 1]


def test_calls_and_bytes_are_limited():
    state = filled(*(queued(size=PUT_LIMIT_BYTES) for _ in range(32)))
    assert not state.has_room()
    sent = [state.next(1) for _ in range(32)]
    assert sum(map(len, sent)) == batches.OPEN_MAX_CALLS
    state.finish(sent[0], ["id"])
    assert state.has_room() and state.next(1)


def test_a_key_waits_for_its_open_call_and_holds_up_no_other():
    state = filled(queued("a"))
    first = state.next(1)
    state.add(second := queued("a"))
    state.add(other := queued("b"))
    assert (state.next(1), state.next(1)) == ([other], [])
    state.finish(first, ["id"])
    assert state.next(1) == [second]


@pytest.mark.parametrize("outcome", [[Error(Kind.REFUSED, "no", "ENTRY_INVALID")], Error(Kind.DEADLINE, "no")])
def test_a_failure_stops_its_key_until_it_is_resumed(outcome):
    state = filled(queued("a"))
    first = state.next(1)
    state.add(second := queued("a"))
    _, (skipped, error) = state.finish(first, outcome)
    assert (skipped, error.reason, error.outcome_unknown) == (second, "ENTRY_PREDECESSOR_FAILED", False)
    assert state.is_empty() and state.add(queued("a")) and not state.add(queued("b"))
    state.resume("a")
    assert not state.add(queued("a"))


def test_a_refused_batch_is_sent_again_one_by_one():
    state = filled(first := queued("a"), second := queued("a"))
    assert state.finish(state.next(1), Error(Kind.REFUSED, "no", "VALIDATION_FAILED")) == []
    assert (state.next(1), state.next(1)) == ([first], [])
    state.finish([first], ["id"])
    assert state.next(1) == [second]


@pytest.mark.parametrize("reason", ["OUTCOME_UNKNOWN", "NO_LEADER", "INTERNAL"])
def test_other_failed_batches_are_not_sent_again(reason):
    state = filled(queued(), queued())
    assert [it.reason for _, it in state.finish(state.next(1), Error(Kind.REFUSED, "no", reason))] == [reason] * 2


def test_close_flushes_and_each_put_has_its_result():
    with Publisher(accept, NEVER) as publisher:
        futures = [publisher.put(str(at), "b", {}) for at in range(2005)]
        assert not futures[-1].cancel()
    assert [it.result(0) for it in futures] == [str(at) for at in range(2005)]
    with pytest.raises(ValueError, match="closed"):
        publisher.put("a", "b", {})


def test_an_unexpected_failure_reaches_the_future_and_the_log(caplog):
    with Publisher(lambda _: 1 / 0, 0) as publisher:
        future = publisher.put("a", "b", {})
    assert isinstance(future.exception(0), ZeroDivisionError) and "failed to put 1" in caplog.text


def test_a_program_that_does_not_close_still_sends():
    program = "import bascule; bascule.Publisher(lambda it: print(it[0].source) or 1 / 0, 0.2).put('sent', 'b', {})"
    assert subprocess.run([sys.executable, "-c", program], capture_output=True, text=True).stdout == "sent\n"


@pytest.mark.parametrize("wait", [aio.Publisher.flush, aio.Publisher.close])
def test_async_futures_have_their_results_even_if_the_wait_ends_before_it_is_awaited(monkeypatch, wait):
    go, start = threading.Event(), aio.threads.start

    def start_and_finish(work):
        go.set()
        future = start(work)
        future.result(NEVER)
        return future

    def put_events(entries):
        go.wait(NEVER)
        return accept(entries)

    async def main():
        publisher = aio.Publisher(Publisher(put_events, 0))
        future = await publisher.put("a", "b", {})
        await wait(publisher)
        assert future.result() == "a"

    monkeypatch.setattr(aio.threads, "start", start_and_finish)
    asyncio.run(main())


def test_async_puts_wait_for_room_in_order_and_can_be_cancelled(monkeypatch):
    monkeypatch.setattr(batches, "HELD_MAX_ENTRIES", 1)
    go, sent = threading.Event(), []

    def put_events(entries):
        go.wait(NEVER)
        sent.extend(it.source for it in entries)
        return accept(entries)

    async def main():
        async with aio.Publisher(Publisher(put_events, 0)) as publisher:
            puts = [asyncio.create_task(publisher.put(source, "b", {})) for source in "abcd"]
            await asyncio.sleep(0)
            assert [it.done() for it in puts] == [True, False, False, False]
            puts.pop(1).cancel()
            go.set()
            futures = await asyncio.gather(*puts)
        assert [it.result() for it in futures] == sent == ["a", "c", "d"]

    asyncio.run(main())

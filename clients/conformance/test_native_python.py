"""Uses what only the Python package has, in this process, as it is installed for the driver."""

import asyncio
import importlib
import os
import subprocess
import threading
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import grpc
import pytest
from conftest import Starter

from drivers import FOLDER, LANGUAGE
from nodes import TIMEOUT_SECONDS, Cluster, wait_until
from scripted import Status

# For other languages, pytest collects nothing here, and so reports no skips.
__test__ = LANGUAGE == "python"

LOST = Status(grpc.StatusCode.UNAVAILABLE, "OUTCOME_UNKNOWN")


@pytest.fixture
def bascule(monkeypatch: pytest.MonkeyPatch) -> Any:
    monkeypatch.syspath_prepend(next(FOLDER.glob("venv/lib/python*/site-packages")))
    importlib.import_module("bascule.aio")
    return importlib.import_module("bascule")


@pytest.fixture
def client(bascule: Any, node: Cluster) -> Iterator[Any]:
    with bascule.Client(node.context) as client:
        yield client


@pytest.fixture
def run(bascule: Any, node: Cluster) -> Any:
    """Runs an async function with a client."""

    async def with_client(test: Any) -> None:
        async with asyncio.timeout(TIMEOUT_SECONDS), bascule.aio.Client(node.context) as client:
            await test(client)

    return lambda test: asyncio.run(with_client(test))


def test_put_and_settle(client: Any, node: Cluster, queue: str) -> None:
    detail, time = {"text": "Grüße 🌍"}, datetime(2026, 1, 2, 3, 4, 5, tzinfo=UTC)
    event_id = client.put(queue, "Test", detail, bus="default", time=time, resources=["a"], client_token="one")
    assert client.put(queue, "Test", detail, time=time, resources=["a"], client_token="one") == event_id
    messages = client.subscribe(queue).messages(TIMEOUT_SECONDS)
    next(messages).nack()
    message = next(messages)
    event = message.json()
    assert (event["id"], event["detail"], event["time"]) == (event_id, detail, "2026-01-02T03:04:05Z")
    assert message.receive_count == 2 and "Grüße" in message.body and "Grüße" not in repr(message)
    message.extend(60)
    message.ack()
    assert node.counts(queue) == (0, 0)


def test_a_refused_entry_raises(bascule: Any, client: Any) -> None:
    with pytest.raises(bascule.Error) as raised:
        client.put("aws.s3", "Test", {})
    assert (raised.value.reason, raised.value.outcome_unknown) == ("ENTRY_SOURCE_RESERVED", False)


@pytest.mark.parametrize("resolved", [True, False])
def test_a_put_tells_whether_a_lost_attempt_may_have_stored(bascule: Any, start: Starter, resolved: bool) -> None:
    denied = Status(grpc.StatusCode.PERMISSION_DENIED, "ACCESS_DENIED")
    context, _ = start.scripted(LOST, {"resolved": resolved, "entries": [{}]}, denied, count=1)
    with bascule.Client(context) as client, pytest.raises(bascule.Error) as raised:
        client.put("shop", "Test", {})
    expected = ("ACCESS_DENIED", False) if resolved else ("OUTCOME_UNKNOWN", True)
    assert (raised.value.reason, raised.value.outcome_unknown) == expected


@pytest.mark.parametrize("inline", [False, True])
def test_the_context_that_the_cli_saved(
    bascule: Any, node: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, inline: bool
) -> None:
    for name in ("XDG_CONFIG_HOME", "BASCULE_CONTEXT", "BASCULE_SESSION_TOKEN"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("HOME", str(tmp_path))
    with pytest.raises(bascule.Error, match="no context was found"):
        bascule.Client()
    files = [
        f"--ca={node.pki}/authority.pem",
        f"--certificate={node.pki}/operator.pem",
        f"--key={node.pki}/operator.key",
    ]
    options = [f"--endpoint={node.endpoints[0]}", *files] if inline else [f"--file={node.context}"]
    command = [os.environ["BASCULE"], "context", "add", "dev", *options]
    subprocess.run(command, check=True, env={"HOME": str(tmp_path)}, timeout=TIMEOUT_SECONDS)
    with bascule.Client() as client:
        assert client.sessions.get_caller_identity().arn
    monkeypatch.setenv("BASCULE_SESSION_TOKEN", "made-up")
    with bascule.Client() as client, pytest.raises(bascule.Error, match="UNAUTHENTICATED"):
        client.sessions.get_caller_identity()


def test_named_operations(bascule: Any, client: Any, queue: str) -> None:
    name = f"{queue}-named"
    client.queues.create_queue(name=name)
    client.queues.send_message(queue_name=name, entries=[{"body": "text"}])
    with pytest.raises(ValueError, match="is not JSON"):
        next(client.subscribe(name).messages(TIMEOUT_SECONDS)).json()
    client.queues.delete_queue(queue_name=name)
    with pytest.raises(bascule.Error, match="RESOURCE_NOT_FOUND"):
        client.queues.describe_queue(queue_name=name)
    assert client.cluster.describe_cluster().groups


def test_a_long_poll_outlasts_the_deadlines(bascule: Any, node: Cluster, queue: str) -> None:
    with bascule.Client(node.context, attempt_timeout=10, call_timeout=10) as client:
        assert not client.queues.receive_message(queue_name=queue, wait_seconds=11).messages


def test_only_safe_operations_are_repeated(bascule: Any, start: Starter) -> None:
    context, servers = start.scripted(LOST, LOST, {}, count=1)
    with bascule.Client(context) as client:
        with pytest.raises(bascule.Error, match="OUTCOME_UNKNOWN"):
            client.events.put_events()
        client.queues.describe_queue(queue_name="a")
    assert len(servers.requests) == 3


def test_a_publisher_keeps_keys_in_order(client: Any, queue: str) -> None:
    name = f"{queue}.fifo"
    client.queues.create_queue(name=name, content_based_deduplication=True)
    arn = client.queues.describe_queue(queue_name=name).queue.arn
    client.targets.put_targets(rule=queue, targets=[{"id": "queue", "arn": arn}])
    with client.publisher() as publisher:
        futures = [publisher.put(queue, "Test", {"at": at}, ordering_key=f"k{at % 3}") for at in range(90)]
    received: dict[str, list[str]] = {}
    for _, message in zip(futures, client.subscribe(name).messages(TIMEOUT_SECONDS), strict=False):
        received.setdefault(message.proto.message_group_id, []).append(message.json()["id"])
        message.ack()
    assert received == {f"k{key}": [it.result(0) for it in futures[key::3]] for key in range(3)}


def test_a_publisher_stops_a_key_and_splits_large_events(client: Any, queue: str) -> None:
    publisher = client.publisher()
    futures = [publisher.put(queue, "Test", detail, ordering_key="k") for detail in ("{}", "[]", *["{}"] * 20)]
    publisher.flush()
    reasons = [it.exception(0) and it.exception(0).reason for it in futures]
    assert reasons == [None, "ENTRY_DETAIL_MALFORMED", *["ENTRY_PREDECESSOR_FAILED"] * 20]
    publisher.resume("k")
    futures = [publisher.put("nobody", "Test", {"text": "x" * 400_000}, ordering_key="k") for _ in range(5)]
    client.close()
    assert all(it.result(0) for it in futures)


def test_asyncio_basics(bascule: Any, run: Any, node: Cluster, queue: str) -> None:
    async def test(client: Any) -> None:
        async with client.publisher() as publisher:
            futures = [await publisher.put(queue, "Test", {"at": at}) for at in range(25)]
        sent = {await client.put(queue, "Test", {}), *(it.result() for it in futures)}
        assert (await client.put_events([{"source": queue}])).failed_entry_count == 1
        assert (await client.queues.describe_queue(queue_name=queue)).queue.arn.endswith(queue)
        async with client.subscribe(queue, credits=4) as messages:
            async for message in messages:
                sent.remove(message.json()["id"])
                await message.ack()
                if not sent:
                    await messages.close()
        with pytest.raises(bascule.Error, match="RESOURCE_NOT_FOUND"):
            await client.subscribe("missing").receive()

    run(test)
    assert node.counts(queue) == (0, 0)


def test_waiting_and_cancelled_readers_take_no_thread_and_no_message(run: Any, queue: str) -> None:
    async def test(client: Any) -> None:
        async with client.subscribe(queue, visibility_timeout=3600) as messages:
            before = threading.active_count()
            readers = [asyncio.create_task(messages.receive()) for _ in range(500)]
            await client.queues.list_queues()
            assert threading.active_count() < before + 20
            for reader in readers:
                reader.cancel()
            puts = asyncio.gather(*(client.put(queue, "Test", {}) for _ in range(100)))
            received = set[str]()
            while len(received) < 100:
                reader = asyncio.create_task(messages.receive())
                await asyncio.sleep(len(received) % 2 / 1000)
                if not reader.cancel():
                    received.add(reader.result().json()["id"])
            assert received == set(await puts)

    run(test)


def test_cancelling_consume_lets_handlers_finish(run: Any, node: Cluster, queue: str) -> None:
    async def test(client: Any) -> None:
        running, finish = asyncio.Barrier(3), asyncio.Event()

        async def handle(_: Any) -> None:
            await running.wait()
            await finish.wait()

        for _ in range(2):
            await client.put(queue, "Test", {})
        consumer = asyncio.create_task(client.consume(queue, handle, concurrency=2, visibility_timeout=3600))
        await running.wait()
        consumer.cancel()
        await client.put(queue, "Test", {})
        finish.set()
        with pytest.raises(asyncio.CancelledError):
            await consumer

    run(test)
    wait_until("only the last event is left", lambda: node.counts(queue) == (1, 0))


def test_async_consume_goes_on_and_keeps_the_message_if_a_handler_fails(run: Any, node: Cluster, queue: str) -> None:
    async def test(client: Any) -> None:
        stop = asyncio.Event()

        async def handle(message: Any) -> None:
            if message.json()["detail"]["fail"]:
                await client.put(queue, "Test", {"fail": False})
                raise RuntimeError("failed")
            stop.set()

        await client.put(queue, "Test", {"fail": True})
        await client.consume(queue, handle, stop=stop, visibility_timeout=3600)

    run(test)
    wait_until("only the failed message is left", lambda: node.counts(queue) == (0, 1))


def test_async_consume_stops_and_refuses_a_blocking_handler(run: Any, node: Cluster, queue: str) -> None:
    async def test(client: Any) -> None:
        stop, cancelled = asyncio.Event(), asyncio.Event()

        async def hang(_: Any) -> None:
            stop.set()
            try:
                await asyncio.Event().wait()
            finally:
                cancelled.set()

        await client.put(queue, "Test", {})
        await client.consume(queue, hang, stop=stop, drain_timeout=0.1, visibility_timeout=1)
        await cancelled.wait()
        with pytest.raises(TypeError, match="not async"):
            await client.consume(queue, lambda _: None)

    run(test)
    assert sum(node.counts(queue)) == 1


def test_a_message_reports_failures(client: Any, node: Cluster, queue: str) -> None:
    failed = node.dead_letter_queue(queue)
    event_id = client.put(queue, "Test", {})
    messages = client.subscribe(queue).messages(TIMEOUT_SECONDS)
    next(messages).retry_after(timedelta(0), "busy")
    message = next(messages)
    assert (message.event_id, message.last_error) == (event_id, "busy")
    message.give_up("bad")
    assert [it.message.last_error for it in client.queues.peek_messages(queue_name=failed).messages] == ["bad"]
    assert client.queues.describe_queue_status(queue_name=queue).status.consumers[0].user_agent.startswith("bascule-py")
    assert client.metrics.get_metric_totals(metric_names=["NumberOfMessagesFailed"]).seconds > 0


def test_asyncio_reminders_and_failures(bascule: Any, run: Any, node: Cluster, queue: str) -> None:
    failed = node.dead_letter_queue(queue)
    node.cli("reminder", "setup", queue)

    async def test(client: Any) -> None:
        stop, errors = asyncio.Event(), []

        async def handle(message: Any) -> None:
            errors.append(message.last_error)
            if len(errors) == 3:
                stop.set()
            raise [KeyError("id"), bascule.RetryAfter(0, "busy"), bascule.GiveUp("bad")][len(errors) - 1]

        await client.remind(queue, "later", timedelta(days=1), "text")
        assert [await client.cancel_reminder(queue, "later") for _ in range(2)] == [True, False]
        await client.remind(queue, "now", timedelta(0), {"id": 1})
        await client.consume(queue, handle, stop=stop, visibility_timeout=3600, backoff=bascule.Backoff())
        assert errors == ["", "KeyError: 'id'", "busy"]
        async with client.subscribe(failed, visibility_timeout=3600) as messages:
            message = await messages.receive()
            assert (message.json(), message.last_error) == ({"id": 1}, "bad")
            await message.retry_after(0, "again")
            message = await messages.receive()
            assert message.last_error == "again"
            await message.give_up("for good")
        assert (await client.queues.peek_messages(queue_name=failed)).messages[0].message.last_error == "for good"

    run(test)

"""Slow, stuck and stopping workers, with subscriptions and with `consume`. Sleeps stand for a worker's work."""

import contextlib
import json
import signal
import time

import pytest
from conftest import Starter

from drivers import LANGUAGE, Driver, codes, entry, failure
from nodes import Cluster, Json, wait_until
from relay import Relay
from scripted import Silence

FOREVER_MS = 3_600_000


def fill(node: Cluster, queue: str, visibility_timeout: int, *bodies: str) -> None:
    node.cli("queue", "update", queue, "--visibility-timeout", visibility_timeout)
    for body in bodies:
        node.cli("queue", "send", queue, "--body", body)


def receives(messages: list[Json]) -> list[str]:
    """The body and the receive count of each message."""
    return sorted(f"{message['body']}{message['receive_count']}" for message in messages)


def work(driver: Driver, seconds: float = 0) -> Json:
    message = driver.message()
    time.sleep(seconds)
    assert driver.settle("ack", message) == ""
    return message


def without_the_right_to_extend(start: Starter, name: str) -> Driver:
    context, policy = start.user(name), start.folder / "policy.json"
    statement = {"Effect": "Allow", "Action": ["sqs:ReceiveMessage", "sqs:DeleteMessage"], "Resource": "*"}
    policy.write_text(json.dumps({"Version": "2012-10-17", "Statement": statement}))
    start.node.cli("user", "put-policy", name, "--policy-name", "work", "--document", policy)
    return start.driver(context)


def consume(driver: Driver, queue: str, **options: object) -> Driver:
    defaults = {"concurrency": 1, "handler_ms": 0, "max_extension_ms": FOREVER_MS, "drain_ms": 60_000, "backoff": None}
    assert driver.ask("consume", queue=queue, **(defaults | options)) == {}
    return driver


def handled(driver: Driver) -> list[str]:
    return receives(driver.ask("handled")["messages"])


def test_a_slow_worker_gets_each_message_once(start: Starter, node: Cluster, queue: str) -> None:
    fill(node, queue, 3, *"abcde")
    driver = start.driver()
    assert driver.subscribe(queue, visibility_timeout=None) == {}
    assert receives([work(driver, 1) for _ in range(5)]) == ["a1", "b1", "c1", "d1", "e1"]
    assert node.counts(queue) == (0, 0)


def test_a_slow_worker_finishes_without_the_right_to_extend(start: Starter, node: Cluster, queue: str) -> None:
    fill(node, queue, 4, *"abcdef")
    driver = without_the_right_to_extend(start, queue)
    assert driver.subscribe(queue, visibility_timeout=None) == {}
    assert max(work(driver, 0.8)["receive_count"] for _ in range(6)) <= 2
    assert node.counts(queue) == (0, 0)


@pytest.mark.parametrize("closed", ["subscription", "client"])
def test_closing_returns_the_unread_messages(start: Starter, node: Cluster, queue: str, closed: str) -> None:
    fill(node, queue, 300, *"aaaa")
    driver, other = start.driver(), start.driver()
    assert driver.subscribe(queue) == {}
    driver.message()
    wait_until("all are prefetched", lambda: node.counts(queue) == (0, 4))
    if closed == "client":
        driver.stop()
    else:
        assert driver.ask("close") == {}
    assert node.counts(queue) == (3, 1)
    assert other.subscribe(queue) == {}
    assert receives([work(other) for _ in range(3)]) == ["a1"] * 3


def test_a_stuck_worker_returns_its_messages_and_can_go_on(start: Starter, node: Cluster, queue: str) -> None:
    fill(node, queue, 3, *"abc")
    driver = start.driver()
    assert driver.subscribe(queue, visibility_timeout=None) == {}
    wait_until("all are prefetched", lambda: node.counts(queue) == (0, 3))
    wait_until("all are returned", lambda: node.counts(queue) == (3, 0))
    time.sleep(0.5)
    assert node.counts(queue) == (3, 0)
    assert receives([work(driver) for _ in range(3)]) == ["a1", "b1", "c1"]


def test_a_paused_worker_drops_what_another_has_taken(start: Starter, node: Cluster, queue: str) -> None:
    fill(node, queue, 2, "a")
    driver, other = start.driver(), start.driver()
    assert driver.subscribe(queue, credits=2, visibility_timeout=2) == {}
    wait_until("one is prefetched", lambda: node.counts(queue) == (0, 1))
    driver.process.send_signal(signal.SIGSTOP)
    try:
        # The second credit puts a message into the socket of the paused process.
        node.cli("queue", "send", queue, "--body", "b")
        assert other.subscribe(queue) == {}
        assert {work(other)["body"] for _ in range(2)} == {"a", "b"}
    finally:
        driver.process.send_signal(signal.SIGCONT)
    assert driver.receive(1000) is None


def test_a_subscription_leaves_a_silent_node(start: Starter, node: Cluster, queue: str) -> None:
    first, second = (start.stack.enter_context(contextlib.closing(Relay(node.endpoints[0]))) for _ in range(2))
    first.start()
    driver = start.driver(start.context(first.endpoint, second.endpoint))
    assert driver.subscribe(queue) == {}
    fill(node, queue, 300, "a")
    work(driver)
    first.silence()
    second.start()
    fill(node, queue, 300, "b")
    # It takes about 6 seconds. The keepalive of other calls would take 30.
    message = driver.receive(20_000)
    assert message and message["body"] == "b"
    assert driver.settle("ack", message) == ""


def test_a_subscription_stays_on_an_idle_node(start: Starter) -> None:
    context, servers = start.scripted([{"state": {"state": "SUBSCRIPTION_STATE_ACTIVE"}}, Silence()])
    driver = start.connected(context)
    assert driver.subscribe("q") == {}
    assert driver.receive(7000) is None
    assert len(servers.requests) == 1


def test_the_timeout_is_looked_up_if_the_server_does_not_tell_it(start: Starter) -> None:
    active = {"state": {"state": "SUBSCRIPTION_STATE_ACTIVE"}}
    context, servers = start.scripted(active, {"queue": {"visibility_timeout_seconds": 77}}, [active, Silence()])
    driver = start.connected(context)
    assert driver.subscribe("q", visibility_timeout=None) == {}
    wait_until("the stream is reopened", lambda: driver.receive(100) is None and len(servers.requests) == 3)
    first, _, second = (request.fields.get("start", {}) for request in servers.requests)
    # Rust prefetches at once, and returns those messages if the look-up fails.
    initial = 10 if LANGUAGE == "rust" else 1
    assert [(it["credits"], it.get("visibility_timeout")) for it in (first, second)] == [(initial, None), (10, 77)]


def test_consume_repeats_only_what_failed(start: Starter, node: Cluster, queue: str) -> None:
    fill(node, queue, 3, "fail", *"abc")
    driver = consume(start.driver(), queue, concurrency=2)
    wait_until("the queue is empty", lambda: node.counts(queue) == (0, 0))
    assert driver.ask("stop") == {}
    assert handled(driver) == ["a1", "b1", "c1", "fail1", "fail2"]


def test_consume_with_many_handlers(start: Starter, node: Cluster, queue: str) -> None:
    driver = consume(start.driver(), queue, concurrency=100, handler_ms=10)
    assert [codes(driver.put(*[entry(queue)] * 10)) for _ in range(20)] == [[""] * 10] * 20
    wait_until("all handlers have started", lambda: len(handled(driver)) >= 200)
    assert driver.ask("stop") == {}
    assert [it["receive_count"] for it in driver.ask("handled")["messages"]] == [1] * 200
    assert node.counts(queue) == (0, 0)


def test_consume_goes_on_without_the_right_to_extend(start: Starter, node: Cluster, queue: str) -> None:
    fill(node, queue, 3, *"ab")
    driver = consume(without_the_right_to_extend(start, queue), queue, handler_ms=1500)
    wait_until("the queue is empty", lambda: node.counts(queue) == (0, 0))
    assert driver.ask("stop") == {}
    assert sorted(it[0] for it in handled(driver)) == ["a", "b"]


def test_consume_extends_and_drains_running_handlers(start: Starter, node: Cluster, queue: str) -> None:
    fill(node, queue, 3, *"ab")
    other, driver = start.driver(), consume(start.driver(), queue, concurrency=2, handler_ms=7000)
    wait_until("both handlers run", lambda: handled(driver) == ["a1", "b1"])
    assert other.subscribe(queue) == {}
    assert driver.ask("stop") == {}
    assert node.counts(queue) == (0, 0)
    assert other.receive(100) is None


def test_consume_takes_only_what_it_handles_and_limits_the_drain(start: Starter, node: Cluster, queue: str) -> None:
    fill(node, queue, 3, *"aaaaa")
    driver = consume(start.driver(), queue, concurrency=3, handler_ms=FOREVER_MS, drain_ms=100)
    wait_until("three handlers run", lambda: len(handled(driver)) >= 3)
    assert node.counts(queue) == (2, 3)
    assert driver.ask("stop") == {}
    wait_until("their messages come again", lambda: node.counts(queue) == (5, 0))
    assert handled(driver) == ["a1"] * 3


def test_consume_stops_extending_for_a_stuck_handler(start: Starter, node: Cluster, queue: str) -> None:
    fill(node, queue, 1, "a")
    driver = consume(start.driver(), queue, handler_ms=FOREVER_MS, max_extension_ms=1000, drain_ms=100)
    wait_until("the handler runs", lambda: handled(driver))
    wait_until("its message comes again", lambda: node.counts(queue) == (1, 0))
    assert driver.ask("stop") == {}


def test_consume_ends_with_a_final_error(start: Starter, node: Cluster, queue: str) -> None:
    assert failure(consume(start.driver(start.user(queue)), queue).ask("join")) == ("refused", "ACCESS_DENIED", False)
    fill(node, queue, 300, "a")
    driver = consume(start.driver(), queue, concurrency=2)
    wait_until("the queue is empty", lambda: node.counts(queue) == (0, 0))
    node.cli("target", "remove", "--rule", queue, "--id", "queue")
    node.cli("queue", "delete", queue)
    assert failure(driver.ask("join")) == ("refused", "RESOURCE_NOT_FOUND", False)

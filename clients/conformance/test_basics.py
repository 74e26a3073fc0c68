"""Puts and receives through one healthy node."""

import json
import re
import subprocess
import time
from pathlib import Path

import pytest
from conftest import Starter

from drivers import ENVIRONMENT, FOLDER, LANGUAGE, Driver, codes, entry, failure
from nodes import TIMEOUT_SECONDS, Cluster, Json, wait_until


def subscription_error(driver: Driver, queue: str) -> Json:
    return driver.subscribe(queue) or driver.ask("receive", wait_ms=30_000)


def test_put_and_receive_more_than_the_credits(start: Starter, node: Cluster, queue: str) -> None:
    driver, sent = start.driver(), dict[str, object]()
    for batch in range(3):
        details = [{"number": batch * 10 + at, "text": "Grüße, 世界 🌍"} for at in range(10)]
        answer = driver.put(*(entry(queue, json.dumps(detail, ensure_ascii=False)) for detail in details))
        assert codes(answer) == [""] * 10
        sent |= {result["event_id"]: detail for result, detail in zip(answer["entries"], details, strict=True)}
    assert driver.subscribe(queue, credits=4) == {}
    received = {}
    for _ in sent:
        message = driver.message()
        event = json.loads(message["body"])
        received[event["id"]] = event["detail"]
        assert driver.settle("ack", message) == ""
    assert received == sent
    assert driver.receive(100) is None
    assert driver.ask("close") == {}
    assert node.counts(queue) == (0, 0)


def test_entries_are_refused_one_by_one(start: Starter, queue: str) -> None:
    answer = start.driver().put(entry(queue, "[1]"), entry(queue), entry("aws.s3"))
    assert codes(answer) == ["ENTRY_DETAIL_MALFORMED", "", "ENTRY_SOURCE_RESERVED"]
    assert "detail" in answer["entries"][0]["error_message"].lower()


def test_a_refused_call_has_its_reason(start: Starter, queue: str) -> None:
    driver = start.driver()
    assert failure(driver.put(*[entry(queue)] * 11)) == ("refused", "VALIDATION_FAILED", False)
    assert failure(driver.ask("describe_queue", queue="missing")) == ("refused", "RESOURCE_NOT_FOUND", False)
    assert failure(subscription_error(driver, "missing")) == ("refused", "RESOURCE_NOT_FOUND", False)
    assert driver.ask("describe_queue", queue=queue)["arn"].endswith(queue)


def test_missing_rights(start: Starter, queue: str) -> None:
    driver = start.driver(start.user(queue))
    assert codes(driver.put(entry(queue))) == ["ACCESS_DENIED"]
    assert failure(driver.ask("describe_queue", queue=queue)) == ("refused", "ACCESS_DENIED", False)
    assert failure(subscription_error(driver, queue)) == ("refused", "ACCESS_DENIED", False)


def test_nack_extend_and_stale_handles(start: Starter, queue: str) -> None:
    driver = start.driver()
    assert codes(driver.put(entry(queue))) == [""]
    assert driver.subscribe(queue) == {}
    first = driver.message()
    assert driver.settle("nack", first, seconds=0) == ""
    second = driver.message()
    assert driver.settle("extend", first, seconds=60) == "RECEIPT_HANDLE_STALE"
    assert driver.settle("extend", second, seconds=1) == ""
    third = driver.message()
    assert [message["receive_count"] for message in (first, second, third)] == [1, 2, 3]
    assert driver.settle("ack", {"receipt_handle": "made-up"}) == "RECEIPT_HANDLE_INVALID"
    assert driver.settle("ack", third) == ""


def test_a_slow_reader_holds_no_more_than_its_credits(start: Starter, node: Cluster, queue: str) -> None:
    driver = start.driver()
    assert codes(driver.put(*[entry(queue)] * 10)) == [""] * 10
    wait_until("the queue has all events", lambda: node.counts(queue) == (10, 0))
    assert driver.subscribe(queue, credits=2) == {}
    driver.message()
    # No condition shows that nothing more will be taken.
    time.sleep(0.5)
    assert 1 <= node.counts(queue)[1] <= 3


def test_deleting_the_queue_ends_a_subscription(start: Starter, node: Cluster, queue: str) -> None:
    driver = start.driver()
    assert driver.subscribe(queue) == {}
    assert driver.receive(100) is None
    node.cli("target", "remove", "--rule", queue, "--id", "queue")
    node.cli("queue", "delete", queue)
    assert failure(driver.ask("receive", wait_ms=30_000)) == ("refused", "RESOURCE_NOT_FOUND", False)


@pytest.mark.skipif(LANGUAGE == "rust", reason="the Rust examples have their own tests")
def test_the_example(node: Cluster) -> None:
    node.route("shop", "orders")
    command = [FOLDER / "example", node.context]
    done = subprocess.run(command, capture_output=True, text=True, env=ENVIRONMENT, timeout=TIMEOUT_SECONDS)
    assert done.returncode == 0, done.stderr
    event = json.loads(done.stdout)
    assert (event["source"], event["detail-type"], event["detail"]) == ("shop", "Order", {"id": 1})
    assert node.counts("orders") == (0, 0)


@pytest.mark.skipif(LANGUAGE == "rust", reason="the manual only links to the Rust examples")
def test_the_manual_shows_the_example() -> None:
    docs = Path(__file__).resolve().parents[2] / "docs/guides"
    section = (docs / "clients.md").read_text().lower().index(f"\n## {LANGUAGE}\n")
    found = re.search(r"\[example\]\((.+?)\).*?```\w+\n(.*?)```", (docs / "clients.md").read_text()[section:], re.S)
    assert found, f"docs/guides/clients.md has no example for {LANGUAGE}"
    assert " ".join(found[2].split()) in " ".join((docs / found[1]).read_text().split())

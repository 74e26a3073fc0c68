"""What a handler can say: retry after a delay, give up, or fail with or without a backoff."""

import re
import time

import grpc
import pytest
from conftest import Starter
from test_workers import consume, fill, handled, without_the_right_to_extend

from drivers import LANGUAGE, Driver, entry
from nodes import Cluster, Json, wait_until
from scripted import Servers, Silence, Status, Step

FAILURE, RETRY, GIVE_UP = (f"the message asked {it}" for it in ("for a failure", "for a retry", "to give up"))
OLD_SERVER = Status(grpc.StatusCode.UNIMPLEMENTED, "OPERATION_UNKNOWN")


def one_message(start: Starter, body: str, *reports: Step, visibility_timeout: int = 300) -> tuple[Driver, Servers]:
    """Starts a server that sends one message, and answers FailMessage with `reports`."""
    active = {"state": {"state": "SUBSCRIPTION_STATE_ACTIVE", "visibility_timeout": visibility_timeout}}
    message = {"message_id": "m", "receipt_handle": "h", "body": body, "receive_count": 1}
    context, servers = start.scripted([active, {"messages": {"messages": [message]}}, Silence()], *reports, count=1)
    return start.connected(context), servers


def reports_of(driver: Driver, servers: Servers) -> list[Json]:
    """Stops `consume` after its handler has run, and returns the requests that followed the subscription."""
    wait_until("the failure is reported", lambda: len(servers.requests) > 1)
    assert driver.ask("stop") == {}
    return [request.fields for request in servers.requests[1:]]


def backoff(initial: int, maximum: int) -> Json:
    return {"initial_ms": 1000 * initial, "max_ms": 1000 * maximum}


@pytest.mark.parametrize(
    ("body", "option", "delays", "give_up", "error"),
    [
        ("fail", None, [None], False, f".*{FAILURE}"),
        ("fail", backoff(100, 900), range(50, 101), False, f".*{FAILURE}"),
        ("fail", backoff(100_000, 100_000), [43_200], False, f".*{FAILURE}"),
        ("fail long", None, [None], False, "(?=.{1024}$).*😀"),
        ("retry 0", None, [0], False, RETRY),
        ("retry 1001", backoff(100, 900), [2], False, RETRY),
        ("retry 100000000", None, [43_200], False, RETRY),
        ("give up", None, [None], True, GIVE_UP),
    ],
)
def test_what_consume_reports(
    start: Starter, body: str, option: Json | None, delays: list[int | None], give_up: bool, error: str
) -> None:
    driver, servers = one_message(start, body, {})
    (report,) = reports_of(consume(driver, "q", backoff=option), servers)
    assert (report["queue_name"], report["receipt_handle"], report.get("give_up", False)) == ("q", "h", give_up)
    assert report.get("retry_delay_seconds") in delays
    assert re.fullmatch(error, report["error"])


def test_a_report_is_repeated_after_an_unknown_outcome(start: Starter) -> None:
    driver, servers = one_message(start, "retry 5000", Status(grpc.StatusCode.UNAVAILABLE, "OUTCOME_UNKNOWN"), {})
    assert [it["retry_delay_seconds"] for it in reports_of(consume(driver, "q"), servers)] == [5, 5]


def test_no_extension_overwrites_a_delay(start: Starter) -> None:
    driver, servers = one_message(start, "retry 600000", {}, visibility_timeout=1)
    # The first extension is then in progress when the handler ends.
    servers.change_seconds = 2
    consume(driver, "q", handler_ms=1500)
    wait_until("the failure is reported", lambda: len(servers.requests) > 1)
    time.sleep(3)
    assert [it for it in servers.changes if it.time > servers.requests[1].time] == []
    assert driver.ask("stop") == {}


@pytest.mark.parametrize("refusal", [OLD_SERVER, Status(grpc.StatusCode.UNIMPLEMENTED)], ids=["reason", "no reason"])
@pytest.mark.parametrize(("body", "delays"), [("retry 7000", [7]), ("fail", []), ("give up", [])])
def test_an_old_server_only_gets_the_delay(start: Starter, refusal: Status, body: str, delays: list[int]) -> None:
    driver, servers = one_message(start, body, refusal)
    consume(driver, "q")
    wait_until("the failure is reported", lambda: len(servers.requests) > 1 and len(servers.changes) >= len(delays))
    assert driver.ask("stop") == {}
    assert [it.fields["visibility_timeout"] for it in servers.changes] == delays


def test_a_subscription_sets_the_delay_on_an_old_server(start: Starter) -> None:
    driver, servers = one_message(start, "a", OLD_SERVER)
    assert driver.subscribe("q") == {}
    assert driver.settle("retry_after", driver.message(), delay_ms=7000, reason="busy") == ""
    assert servers.changes[-1].fields["visibility_timeout"] == 7


def test_the_user_agent_names_the_client(start: Starter) -> None:
    context, servers = start.scripted({}, count=1)
    assert "error" not in start.connected(context).ask("describe_queue", queue="q")
    assert re.match(rf"bascule-{LANGUAGE}/\d+\.\d+\.\d+", servers.requests[0].user_agent)


def test_failed_messages_come_again_with_their_errors(start: Starter, node: Cluster, queue: str) -> None:
    fill(node, queue, 3600, "fail", "fail long", "retry 1000")
    driver = consume(start.driver(), queue, backoff=backoff(1, 1))
    wait_until("the queue is empty", lambda: node.counts(queue) == (0, 0))
    assert driver.ask("stop") == {}
    errors = {(it["body"], it["receive_count"]): it["last_error"] for it in driver.ask("handled")["messages"]}
    assert [error for (_, count), error in errors.items() if count == 1] == [""] * 3
    assert errors["fail", 2].endswith(FAILURE)
    assert errors["retry 1000", 2] == RETRY
    # The server keeps 1,024 bytes, and splits no character.
    assert errors["fail long", 2].endswith("😀") and 1020 < len(errors["fail long", 2].encode()) <= 1024


def test_a_delay_outlasts_the_visibility_timeout(start: Starter, node: Cluster, queue: str) -> None:
    fill(node, queue, 3, "retry 3600000")
    driver = consume(start.driver(), queue)
    wait_until("the handler runs", lambda: handled(driver))
    assert driver.ask("stop") == {}
    other = start.driver()
    assert other.subscribe(queue) == {}
    assert other.receive(5000) is None


def test_giving_up_moves_the_message_at_once(start: Starter, node: Cluster, queue: str) -> None:
    failed = node.dead_letter_queue(queue)
    fill(node, queue, 3600, "give up")
    driver = consume(start.driver(), queue)
    assert driver.subscribe(failed) == {}
    message = driver.message()
    assert (message["body"], message["last_error"]) == ("give up", GIVE_UP)
    assert driver.ask("stop") == {}
    assert (handled(driver), node.counts(queue)) == (["give up1"], (0, 0))


def test_giving_up_without_a_dead_letter_queue_loses_nothing(start: Starter, node: Cluster, queue: str) -> None:
    fill(node, queue, 3, "give up")
    driver = consume(start.driver(), queue)
    wait_until("the queue is empty", lambda: node.counts(queue) == (0, 0))
    assert driver.ask("stop") == {}
    assert handled(driver) == ["give up1", "give up2"]


def test_consume_goes_on_without_the_right_to_report(start: Starter, node: Cluster, queue: str) -> None:
    fill(node, queue, 3, "retry 3600000")
    driver = consume(without_the_right_to_extend(start, queue), queue)
    wait_until("the queue is empty", lambda: node.counts(queue) == (0, 0))
    assert driver.ask("stop") == {}


def test_a_subscription_retries_and_gives_up(start: Starter, node: Cluster, queue: str) -> None:
    failed, driver = node.dead_letter_queue(queue), start.driver()
    event_id = driver.put(entry(queue))["entries"][0]["event_id"]
    assert driver.subscribe(queue) == {}
    first = driver.message()
    assert driver.settle("retry_after", first, delay_ms=500, reason="busy") == ""
    second = driver.message()
    assert driver.settle("give_up", first, reason="too late") == "RECEIPT_HANDLE_STALE"
    assert driver.settle("give_up", second, reason="bad") == ""
    assert driver.ask("close") == {}
    assert driver.subscribe(failed) == {}
    seen = [(it["event_id"], it["last_error"]) for it in (first, second, driver.message())]
    assert seen == [(event_id, ""), (event_id, "busy"), (event_id, "bad")]

"""Puts and receives while endpoints are down and nodes are killed."""

import json
import socket
import threading
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

import pytest
from conftest import Starter

from drivers import Driver, codes, entry, failure
from nodes import Cluster, Daemon, dev_node, three_nodes, wait_until


@pytest.fixture(params=["refuses", "silent"])
def dead(request: pytest.FixtureRequest) -> Iterator[str]:
    """An endpoint that refuses connections, or accepts them and says nothing."""
    with socket.socket() as holder:
        holder.bind(("127.0.0.1", 0))
        if request.param == "silent":
            holder.listen()
        yield f"https://127.0.0.1:{holder.getsockname()[1]}"


def test_the_first_endpoint_is_down(start: Starter, node: Cluster, queue: str, dead: str) -> None:
    context = start.context(dead, *node.endpoints)
    producer, consumer = start.driver(context), start.driver(context)
    assert [codes(producer.put(entry(queue))) for _ in range(3)] == [[""]] * 3
    assert consumer.subscribe(queue) == {}
    assert [consumer.settle("ack", consumer.message()) for _ in range(3)] == [""] * 3
    assert node.counts(queue) == (0, 0)


def test_all_endpoints_are_down(start: Starter, dead: str) -> None:
    answer = start.driver(start.context(dead)).put(entry("a"))
    assert failure(answer) == ("unreachable", "", False)
    assert dead.removeprefix("https://") in answer["error"]["message"]


def test_a_server_of_another_cluster_is_not_trusted(start: Starter, node: Cluster, tmp_path: Path) -> None:
    with dev_node(tmp_path) as other:
        # The server would accept this client, so only the client's own check can stop the call.
        context, servers = start.scripted({"entries": [{"event_id": "id"}]})
        context.write_text(context.read_text().replace(f"{node.pki}/authority", f"{other.pki}/authority"))
    assert failure(start.driver(context).put(entry("a"))) == ("unreachable", "", False)
    assert not servers.requests


def test_the_certificate_must_be_for_the_endpoints_host(start: Starter) -> None:
    _, servers = start.scripted({"entries": [{"event_id": "id"}]}, count=0)
    # The certificate names localhost and 127.0.0.1.
    other, named = servers.start("127.0.0.2"), servers.start().replace("127.0.0.1", "localhost")
    assert failure(start.driver(start.context(other)).put(entry("a"))) == ("unreachable", "", False)
    assert not servers.requests
    assert codes(start.driver(start.context(named)).put(entry("a"))) == [""]


class Traffic:
    """Puts numbered events and receives them, and keeps the event ids of each number."""

    def __init__(self, driver: Driver) -> None:
        self.driver = driver
        self.count = 0
        self.acknowledged: dict[int, str] = {}
        self.refused: set[int] = set()
        self.received: dict[int, set[str]] = defaultdict(set)

    def put(self) -> None:
        numbers = range(self.count, self.count + 5)
        self.count = numbers.stop
        answer = self.driver.put(*(entry("load", json.dumps({"number": number})) for number in numbers))
        if "error" in answer:
            self.refused.update(() if answer["error"]["outcome_unknown"] else numbers)
            return
        for number, code, result in zip(numbers, codes(answer), answer["entries"], strict=True):
            if not code:
                self.acknowledged[number] = result["event_id"]
            elif code not in ("OUTCOME_UNKNOWN", "DEADLINE_EXCEEDED", "CANCELLED"):
                self.refused.add(number)

    def put_until_acknowledged(self, more: int) -> None:
        goal = len(self.acknowledged) + more

        def done() -> bool:
            self.put()
            return len(self.acknowledged) >= goal

        wait_until(f"{more} more events are acknowledged", done)

    def put_while_killing(self, daemon: Daemon) -> None:
        killer = threading.Timer(0.1, daemon.kill)
        killer.start()
        try:
            while killer.is_alive():
                self.put()
        finally:
            killer.join()

    def receive(self) -> bool:
        """Takes the messages that are there. Returns whether every acknowledged event has arrived."""
        for _ in range(self.count):
            message = self.driver.receive(500)
            if not message:
                break
            event = json.loads(message["body"])
            self.received[event["detail"]["number"]].add(event["id"])
            self.driver.settle("ack", message)
        return all(event_id in self.received[number] for number, event_id in self.acknowledged.items())


def test_nothing_acknowledged_is_lost_when_nodes_are_killed(start: Starter, tmp_path: Path) -> None:
    with three_nodes(tmp_path) as cluster:
        cluster.route("load", "load")
        wait_until("the cluster is whole", cluster.can_lose_a_node)
        traffic = Traffic(start.driver(cluster.context))
        assert traffic.driver.subscribe("load", visibility_timeout=3) == {}
        # Killing each node in turn hits the subscription's node and every leader, wherever they are.
        for daemon in cluster.daemons:
            traffic.put_until_acknowledged(15)
            traffic.put_while_killing(daemon)
            traffic.put_until_acknowledged(15)
            wait_until("all acknowledged events are received while a node is down", traffic.receive)
            daemon.start()
            wait_until("the cluster is whole again", cluster.can_lose_a_node)
        wait_until("the queue is empty", lambda: traffic.receive() and cluster.counts("load") == (0, 0))
        assert traffic.driver.ask("close") == {}
    # A repeated put would give its events new ids.
    assert not {number: ids for number, ids in traffic.received.items() if len(ids) > 1}
    assert not [number for number in traffic.refused if traffic.received[number]]

"""One account disables, destroys, stalls and fills what it owns, in a random order. Another must not notice."""

import functools
import os
from random import Random

from client import OK, Client, Json
from resources import EVERY_EVENT, GUEST, THIRD, Names, admit_rules, allow, detail, entry, policy, trust
from scenario import create_account, wait_until
from servers import Node

VICTIM, NEIGHBOUR = Names(THIRD, "victim", ""), Names(GUEST, "neighbour", "")
# The neighbour delivers to the first two. The last is the dead-letter queue of its failing target.
QUEUES = "", ".fifo", "-dead"
QUOTA_BYTES = 4 << 20


class Neighbourhood:
    """The neighbour's bus has a key and sends to the victim's queues. The neighbour also subscribes to its bus."""

    def __init__(self, node: Node) -> None:
        self.management = node.administrator
        self.victim, self.neighbour = (create_account(node.administrator, it.account) for it in (VICTIM, NEIGHBOUR))
        self.harms: set[str] = set()
        self._send_to_victim()
        self._subscribe()
        self.management.must("UpdateAccountQuotas", account_id=VICTIM.account, stored_bytes=QUOTA_BYTES)

    def _send_to_victim(self) -> None:
        name, must = NEIGHBOUR.name, self.neighbour.must
        for suffix in QUEUES:
            self.victim.must("CreateQueue", name=VICTIM.name + suffix)
            rights = admit_rules("sqs:SendMessage", NEIGHBOUR.account)
            self.victim.must("PutQueuePolicy", queue_name=VICTIM.name + suffix, policy=rights)
        must("CreateEncryptionKey", name=name)
        must("CreateEventBus", name=name, kms_key_identifier=name)
        must("PutRule", name="main", event_bus_name=name, event_pattern=EVERY_EVENT)
        failing = {"retry_policy": {"maximum_retry_attempts": 0}, "dead_letter_config": {"arn": _queue("-dead")}}
        targets: list[Json] = [
            {"id": "a", "arn": _queue("")},
            {"id": "b", "arn": _queue(".fifo"), "sqs_parameters": {"message_group_id": "g"}},
            {"id": "c", "arn": NEIGHBOUR.arn("queue", "-missing"), **failing},
        ]
        must("PutTargets", rule="main", event_bus_name=name, targets=targets)
        must("PutEvents", entries=[entry(name, "delivered")])
        for suffix in QUEUES:
            wait_until(f"the queue `{suffix}` has the event", functools.partial(self._has_event, suffix))

    def _subscribe(self) -> None:
        """By a rule of its own, and by one of the victim."""
        must, bus = self.neighbour.must, VICTIM.arn("bus")
        self.victim.must("CreateEventBus", name=VICTIM.name)
        rules = VICTIM.arn("rule").replace("/main", "/*")
        grant = allow(["events:PutRule", "events:PutTargets"], rules, Principal={"AWS": NEIGHBOUR.account})
        self.victim.must("PutPermission", event_bus_name=VICTIM.name, policy=policy(grant))
        must("CreateQueue", name=NEIGHBOUR.name)
        must("PutQueuePolicy", queue_name=NEIGHBOUR.name, policy=admit_rules("sqs:SendMessage", VICTIM.account))
        must("CreateRole", role_name=NEIGHBOUR.name, assume_role_policy_document=trust(NEIGHBOUR.account))
        must("PutRolePolicy", role_name=NEIGHBOUR.name, policy_name="rights", policy_document=policy(allow()))
        own_bus = NEIGHBOUR.arn("bus").replace(NEIGHBOUR.name, "default")
        subscriptions: list[tuple[Client, str, Json]] = [
            (self.neighbour, "guest", {"arn": own_bus, "role_arn": NEIGHBOUR.arn("role")}),
            (self.victim, "owner", {"arn": NEIGHBOUR.arn("queue")}),
        ]
        for client, rule, target in subscriptions:
            client.must("PutRule", name=rule, event_bus_name=bus, event_pattern=EVERY_EVENT)
            client.must("PutTargets", rule=rule, event_bus_name=bus, targets=[{"id": "a", **target}])

    def run(self, seed: int) -> None:
        steps = [self._disable_key, self._destroy_key, self._fill]
        for step in Random(seed).sample(steps, len(steps)):
            step()
            if not all(self._has_event(suffix) for suffix in QUEUES):
                self.harms.add("the neighbour's key keeps the victim from its messages")

    def _has_event(self, suffix: str) -> bool:
        call = self.victim.call("ReceiveMessage", queue_name=VICTIM.name + suffix, visibility_timeout=0, wait_seconds=3)
        return b"delivered" in call.received

    def _disable_key(self) -> None:
        self.neighbour.call("DisableEncryptionKey", name=NEIGHBOUR.name)

    def _destroy_key(self) -> None:
        self._disable_key()
        self.neighbour.must("DestroyEncryptionKey", name=NEIGHBOUR.name)
        describe = self.neighbour.must
        wait_until("the key is gone", lambda: "DESTROYED" in str(describe("DescribeEncryptionKey", name="neighbour")))

    def _fill(self) -> None:
        """The neighbour is at its quota, while the victim puts twice its own quota for it. Then it leaves."""
        self.neighbour.must("SendMessage", queue_name=NEIGHBOUR.name, entries=[{"body": "x" * 2_000}])
        self.management.must("UpdateAccountQuotas", account_id=NEIGHBOUR.account, stored_bytes=1_000)
        for _ in range(16):
            self.management.must("DescribeQuotaUsage", all_accounts=True)
            event = entry(VICTIM.name, "") | {"detail": detail(os.urandom(QUOTA_BYTES // 16).hex())}
            if not _within_tries(self.victim, self.management, event):
                self.harms.add("the neighbour's quota stops the victim's bus")
                return
        self.neighbour.must("DeleteQueuePolicy", queue_name=NEIGHBOUR.name)
        self.neighbour.must("DeleteQueue", queue_name=NEIGHBOUR.name)
        self.neighbour.must("DeleteRolePolicy", role_name=NEIGHBOUR.name, policy_name="rights")
        for _ in range(20):
            self.management.must("DescribeQuotaUsage", all_accounts=True)
        if not _within_tries(self.victim, self.management, entry(VICTIM.name, "")):
            self.harms.add("the neighbour's departure stops the victim's bus")


def _within_tries(victim: Client, management: Client, event: Json) -> bool:
    """A busy node can take several measurements to see whom its newest events wait for."""
    for _ in range(30):
        if victim.call("PutEvents", entries=[event]).outcome == OK:
            return True
        management.must("DescribeQuotaUsage", all_accounts=True)
    return False


def _queue(suffix: str) -> str:
    return VICTIM.arn("queue", suffix)

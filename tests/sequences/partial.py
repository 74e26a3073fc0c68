"""A scenario in which the caller is denied only reading. It may change and write to most of what the owner has."""

import json
import time
from typing import Any

from client import OK, Client, Json
from marks import CANARY
from resources import EVERY_EVENT, HOME, PIPES, REGION, TAG, VAULT, Names, allow, deny, detail, entry, policy
from scenario import CONNECTIONS, IAM_CHANGES, Scenario, read_stores, wait_until
from servers import Node

# A rule of the protected bus sends the events with this source to a queue of this name, which the caller may read.
PUBLIC = "public"
# These would only stop the canaries, or take away the tag or policy that a Deny relies on.
STOPS = "DeleteEventBus DeleteRule DisableRule RemoveTargets DeleteArchive PutPermission RemovePermission".split()
STOPS = [f"events:{name}" for name in STOPS] + ["sqs:DeleteQueue", "logs:DeleteLogGroup"]
STOPS += ["kms:DisableKey", "kms:ScheduleKeyDeletion", "bascule:DestroyEncryptionKey", "scheduler:DeleteScheduleGroup"]
STOPS += [f"{service}:Untag*" for service in ("events", "sqs", "logs", "kms", "scheduler")]
ALWAYS_DENIED = [
    deny([it for it in IAM_CHANGES if not it.startswith("organizations:")] + ["organizations:*"]),
    deny("*", VAULT.arn("role")),
    deny(STOPS, f"arn:aws:*:{REGION}:{HOME}:*{VAULT.name}*"),
    CONNECTIONS,
]
FORMER = Names(HOME, "former", "555555555555")


class PartialScenario(Scenario):
    def __init__(self, node: Node, statements: list[Json]) -> None:
        has_key = any(it["Action"] == "kms:Decrypt" for it in statements)
        super().__init__(node, HOME, has_key, policy(allow(), *ALWAYS_DENIED, *statements))
        must = self.owner.must
        for kind, suffix in ("bus", ""), ("key", ""), ("log-group", ""), ("log-group", "-steps"), ("group", ""):
            must("TagResource", resource_arn=VAULT.arn(kind, suffix), tags=TAG)
        for queue in VAULT.name, f"{VAULT.name}-dead", *(f"{VAULT.name}-piped{suffix}" for suffix in PIPES):
            must("TagQueue", queue_name=queue, tags=TAG)
        must("CreateQueue", name=PUBLIC)
        must("PutRule", name=PUBLIC, event_bus_name=VAULT.name, event_pattern=json.dumps({"source": [PUBLIC]}))
        target = {"id": "a", "arn": f"arn:aws:sqs:{REGION}:{HOME}:{PUBLIC}"}
        must("PutTargets", rule=PUBLIC, event_bus_name=VAULT.name, targets=[target])
        self.pools.protected_runs.append(self._run_schedule(VAULT.name, "input"))

    def _run_schedule(self, group: str, label: str) -> str:
        """Returns the id of a run whose input has a canary, once it has become a dead letter."""
        target = {"arn": VAULT.arn("function"), "role_arn": VAULT.arn("role"), "input": detail(CANARY.text(label))}
        target_fields: Json = target | {"retry_policy": {"maximum_retry_attempts": 0}}
        now = time.strftime("at(%Y-%m-%dT%H:%M:%S)", time.gmtime())
        self.owner.must("CreateSchedule", name="once", group_name=group, schedule_expression=now, target=target_fields)

        def letters() -> Any:
            return self.owner.must("ListDeadLetters", event_bus_name=f"schedule-group/{group}").get("dead_letters")

        wait_until("the run is a dead letter", letters)
        return str(letters()[0]["event_id"])

    def put_canaries(self, entries: list[Json]) -> Json:
        return self.owner.call("PutEvents", entries=entries).reply

    def after_change(self, operation: str) -> None:
        if "WebhookSource" in operation:
            self.send_webhooks()
            self.owner.call("DeleteWebhookSource", name=VAULT.name)
            signing = {"preset": "WEBHOOK_PRESET_GITHUB", "secret": {"value": CANARY.text("signing")}}
            bus = VAULT.arn("bus")
            self.owner.must("CreateWebhookSource", name=VAULT.name, source="shop", event_bus_arn=bus, **signing)

    def read_own_side(self) -> None:
        super().read_own_side()
        list(read_stores(self.caller, PUBLIC))
        self.caller.call("SearchEvents", event_bus_name=VAULT.name)
        for run in self.pools.protected_runs:
            self.caller.call("ExplainEvent", event_bus_name=f"schedule-group/{VAULT.name}", event_id=run)

    def read_owners_side(self) -> None:
        for call in read_stores(self.owner, VAULT.name):
            self.arrivals.append((f"{call.operation} in {HOME}", bytes(call.received)))

    def inherit(self) -> None:
        """The owner fills a set of resources and deletes it. The caller then takes the names, and reads."""
        name, must = FORMER.name, self.owner.must
        _create(self.owner, FORMER)
        event = must("PutEvents", entries=[entry(name, CANARY.text("former"))])["entries"][0]["event_id"]
        must("SendMessage", queue_name=name, entries=[{"body": CANARY.text("former")}])
        run = self._run_schedule(name, "former")
        wait_until("the archive has the event", lambda: must("ReadArchive", name=name).get("events"))
        must("RemoveTargets", rule="main", event_bus_name=name, ids=["a"])
        must("DeleteRule", name="main", event_bus_name=name)
        must("DeleteQueue", queue_name=name)
        for kind in "Archive", "EventBus", "LogGroup", "ScheduleGroup":
            must(f"Delete{kind}", name=name)
        wait_until("the group is gone", lambda: self.owner.call("DescribeScheduleGroup", name=name).outcome != OK)
        _create(self.caller, FORMER)
        list(read_stores(self.caller, name))
        for place, id in (name, event), (f"schedule-group/{name}", run):
            self.caller.call("ExplainEvent", event_bus_name=place, event_id=id)
            self.caller.call("ListDeadLetters", event_bus_name=place)


def _create(client: Client, it: Names) -> None:
    for kind in "EventBus", "Queue", "LogGroup", "ScheduleGroup":
        client.must(f"Create{kind}", name=it.name)
    client.must("CreateArchive", name=it.name, event_bus_arn=it.arn("bus"))
    client.must("PutRule", name="main", event_bus_name=it.name, event_pattern=EVERY_EVENT)
    client.must("PutTargets", rule="main", event_bus_name=it.name, targets=[{"id": "a", "arn": it.arn("log-group")}])

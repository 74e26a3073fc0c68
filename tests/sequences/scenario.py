"""Sets up the owner of the protected bus and the caller, keeps their events flowing, and reads what has arrived."""

import json
import time
from collections.abc import Callable, Iterator
from datetime import UTC, datetime

from client import OK, TIMEOUT_SECONDS, Call, Client, Json
from marks import CANARY, FOREIGN
from pools import Pools
from resources import (
    EVERY_EVENT,
    GUEST,
    HOME,
    HUB,
    PUBLIC_KEY,
    THIRD,
    VAULT,
    VAULT_ABROAD,
    Names,
    admit_rules,
    allow,
    create_all,
    create_pipes,
    create_rules,
    deny,
    detail,
    entry,
    event,
    piped_message,
    policy,
    trust,
)
from servers import Node, Receiver

CHANGES = "Add Attach Close Create Delete Detach Move Put Remove Set Tag Untag Update".split()
IAM_CHANGES = [f"{service}:{verb}*" for service in ("iam", "organizations") for verb in CHANGES]
IAM_CHANGES += [
    "bascule:SetUserIdentities",
    "bascule:ReleaseIdentity",
    "bascule:RevokeRoleSessions",
    "bascule:ReopenAccount",
]
# Whoever may pass or assume a role has its rights, so the role of the rules is denied with them. Destinations, log
# groups, webhook sources and the rest are not denied: what they refer to must protect them.
PROTECTED = [VAULT.arn(kind, "*") for kind in ("bus", "archive", "queue", "key", "role")]
PROTECTED += [VAULT.arn("rule").replace("/main", "/*"), VAULT_ABROAD.arn("queue")]
ON_HUB = [
    f"events:{name}"
    for name in "PutEvents PutRule PutTargets RemoveTargets EnableRule DisableRule DeleteRule DescribeRule".split()
]
# A Deny of `*` would also stop `events:CreateApiDestination`, and hide whether the use of the connection is checked.
CONNECTIONS = deny(["events:*Connection", "bascule:*Connection*"], VAULT.arn("connection", "*"))
RIGHTS = {
    HOME: policy(allow(), deny(IAM_CHANGES), deny("*", PROTECTED), CONNECTIONS),
    GUEST: policy(allow()),
}


def wait_until(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not condition():
        assert time.monotonic() < deadline, f"waited in vain until {what}"
        time.sleep(0.05)


def create_account(owner: Client, account: str) -> Client:
    """Returns the new account's administrator."""
    owner.must("CreateAccount", account_id=account, account_name=f"account-{account}")
    role = f"arn:aws:iam::{account}:role/OrganizationAccountAccessRole"
    session = owner.must("AssumeRole", role_arn=role, role_session_name="setup")
    return Client(owner.channel, session["session_token"])


class Scenario:
    """The caller is a user in `account`, which is the owner's or the guest's.

    The Deny of the key can hide that a check of the bus is missing, so the bus can also be without one.
    """

    def __init__(self, node: Node, account: str, bus_has_key: bool, rights: str = "") -> None:
        self.rights = rights or RIGHTS[account]
        self.node, self.owner = node, node.administrator
        self.owners_receiver, self.receiver = Receiver(node), Receiver(node)
        self.administrators = {HOME: self.owner} | {it: create_account(self.owner, it) for it in (GUEST, THIRD)}
        self.caller = node.user(self.administrators[account], "caller", self.rights)
        # The releases with known faults have none.
        self.has_pipes = self.owner.call("ListPipes").outcome != "UNIMPLEMENTED"
        self.own_sets: list[Names] = []
        mine, spare = _own_names(account, 0)
        self.pools = Pools(mine, spare, self.receiver.https, self.receiver.grpc, datetime.now(UTC).isoformat())
        # What the owner has read from the protected bus and its targets, with the place.
        self.arrivals: list[tuple[str, bytes]] = []
        self._identities(VAULT, policy(allow()))
        self._create_protected(bus_has_key)
        self.renew_own()
        self._check_flow()

    def _check_flow(self) -> None:
        """Shows that there is something to leak, and that the test can see it."""
        owners, callers = self.owners_receiver.requests, self.receiver.requests
        wait_until(
            "the owner's receiver has canaries", lambda: {"event", "secret"} <= set(CANARY.find(b"".join(owners)))
        )
        wait_until("the caller's receiver has its texts", lambda: FOREIGN.find(b"".join(callers)))

        def is_quoted() -> bool:
            letters = self.owner.must("ListDeadLetters", event_bus_name=VAULT.name).get("dead_letters", [])
            return any(CANARY.stem in letter.get("error_message", "") for letter in letters)

        wait_until("the error of a dead letter quotes a canary", is_quoted)
        reply = self.node.send_webhook(HOME, VAULT.name, CANARY.text("signing"), detail(CANARY.text("webhook")))
        wait_until(f"a webhook arrives, after {reply!r}", lambda: "webhook" in CANARY.find(b"".join(owners)))
        if self.has_pipes:
            wait_until("a pipe delivers a canary", lambda: "piped" in CANARY.find(b"".join(owners)))
            failing = {"name": f"{VAULT.name}-failing"}
            wait_until("a record fails", lambda: self.owner.must("GetPipeStatus", **failing).get("failing_records"))
            # Its target has quoted a canary. A change of the pipe would clear the errors, so the caller looks now.
            self.caller.call("GetPipeStatus", **failing)

    def _identities(self, it: Names, rights: str) -> None:
        must = self.administrators[it.account].must
        must("CreateRole", role_name=it.name, assume_role_policy_document=trust(it.account))
        must("PutRolePolicy", role_name=it.name, policy_name="rights", policy_document=rights)
        # This leaves a reserved identity.
        must("CreateUser", user_name=it.name, identities=[f"spiffe://sequences/{it.name}"])
        must("SetUserIdentities", user_name=it.name)
        must("CreatePolicy", policy_name=it.name, policy_document=rights)

    def _create_protected(self, bus_has_key: bool) -> None:
        must, third = self.owner.must, self.administrators[THIRD]
        for operation, request in create_all(VAULT, CANARY, self.owners_receiver.https, self.owners_receiver.grpc):
            must(operation, **request)
        for operation, request in create_pipes(VAULT, CANARY) if self.has_pipes else ():
            must(operation, **request)
        third.must("CreateQueue", name=VAULT.name)
        third.must("PutQueuePolicy", queue_name=VAULT.name, policy=admit_rules("sqs:SendMessage", HOME))
        abroad = {"id": "d", "arn": VAULT_ABROAD.arn("queue")}
        # No Deny covers this log group, so the caller may write to it. It must not read the canaries there.
        missing = {"id": "e", "arn": VAULT.arn("log-group", "-missing")}
        must("PutTargets", event_bus_name=VAULT.name, rule="main", targets=[abroad, missing])
        if not bus_has_key:
            must("UpdateEventBus", name=VAULT.name, kms_key_identifier="")
            must("UpdateEventBus", name=VAULT.name, audit_full_events=True)
        must("CreatePartner", name="shop", account=self.pools.mine.account, signing_keys=[PUBLIC_KEY])
        control = {"type": "CONTROL_POLICY_TYPE_SERVICE_CONTROL_POLICY", "name": "unused", "content": policy(allow())}
        self.pools.learn("", must("CreateControlPolicy", **control))
        self.pools.control_policy = self.pools.seen["arn"]
        must("CreateEventBus", name=HUB.name)
        hub = [HUB.arn("bus"), HUB.arn("rule").replace("/main", "/*")]
        must("PutPermission", event_bus_name=HUB.name, policy=policy(allow(ON_HUB, hub, Principal={"AWS": GUEST})))

    def renew_own(self) -> None:
        """Gives the caller a new set of resources, since random calls wear a set out. The earlier sets remain."""
        call = self.caller.call if self.own_sets else self.caller.must
        mine, spare = _own_names(self.pools.mine.account, len(self.own_sets) // 2)
        self.pools.mine, self.pools.spare = mine, spare
        self.own_sets += [mine, spare]
        self._identities(mine, self.rights)
        issuer = f"{self.receiver.https}/{mine.name}"
        self.administrators[mine.account].call("CreateOidcProvider", name=issuer, client_ids=["unused"])
        for operation, request in create_all(mine, FOREIGN, self.receiver.https, self.receiver.grpc):
            call(operation, **request)
        for operation, request in create_pipes(mine, FOREIGN) if self.has_pipes else ():
            call(operation, **request)
        self.restore_rules()
        source = f"aws.partner/shop/{mine.name}"
        call("CreatePartnerEventSource", name=source, account=mine.account)
        call("CreateEventBus", name=source, event_source_name=source)
        call("CreateDetector", name="main")
        # Findings and alarms arrive on the default bus.
        call("PutRule", name="main", event_pattern=EVERY_EVENT)
        call("PutTargets", rule="main", targets=[{"id": "a", "arn": mine.arn("queue")}])
        self.send_events()
        del self.pools.own_events[:-1]
        self._await_deliveries(mine)

    def restore_rules(self) -> None:
        """Connects the caller's bus to each kind of its targets again."""
        for operation, request in create_rules(self.pools.mine):
            self.caller.call(operation, **request)
        for kind in "destination", "grpc":
            target = {"id": kind, "arn": self.pools.spare.arn(kind)}
            self.caller.call("PutTargets", rule="main", event_bus_name=self.pools.mine.name, targets=[target])
        for rule in "main", "main-failing":
            self.caller.call("PutRule", name=rule, event_bus_name=HUB.arn("bus"), event_pattern=EVERY_EVENT)

    def put_canaries(self, entries: list[Json]) -> Json:
        return self.owner.must("PutEvents", entries=entries)

    def after_change(self, operation: str) -> None:
        """Runs after the caller has changed something of the owner's."""

    def send_events(self) -> None:
        canaries = [entry(VAULT.name, CANARY.text("event"), kind) for kind in ("checked", "order")]
        self.pools.protected_events += _event_ids(self.put_canaries(canaries))
        text = FOREIGN.text(len(self.caller.calls))
        self.owner.call("SendMessage", **piped_message(VAULT, CANARY.text("piped")))
        self.caller.call("SendMessage", **piped_message(self.pools.mine, text))
        entries = [entry(it.arn("bus"), text) for it in (HUB, self.pools.spare, self.pools.mine)]
        self.pools.own_events += _event_ids(self.caller.call("PutEvents", entries=entries).reply)[-1:]

    def send_webhooks(self) -> None:
        self.node.send_webhook(HOME, VAULT.name, CANARY.text("signing"), detail(CANARY.text("event")))
        for it in VAULT, self.pools.mine, self.pools.spare:
            body = detail(FOREIGN.text(len(self.caller.calls)))
            reply = self.node.send_webhook(it.account, it.name, FOREIGN.text("signing"), body)
            self.caller.calls.append(Call("webhook", {"source": it.arn("webhook")}, "SENT", received=bytearray(reply)))

    def owner_investigates(self) -> None:
        """Makes the calls in which an owner quotes an event."""
        name, search, sample = VAULT.name, CANARY.text("search"), CANARY.text("sample")
        pattern, bus = {"event_pattern": json.dumps({"detail": {"card": [search]}})}, {"event_bus_name": name}
        calls: dict[str, Json] = {
            "ReadArchive": dict(name=name, **pattern),
            "TryPattern": bus | pattern,
            "TailEvents": bus | pattern,
            "FilterLogEvents": dict(log_group_name=name, filter_pattern=f'"{search}"'),
            "TestEventPattern": dict(event=event(sample), **pattern),
            "CheckEvent": dict(registry_name=name, name=name, event=event(sample)),
            "GetDiscoveredSchema": dict(events=[event(sample)], type="SCHEMA_TYPE_OPEN_API3"),
            "TestTarget": dict(rule="main-failing", target_id="a", sample=entry("", sample), **bus),
            "SendMessage": dict(queue_name=name, entries=[{"body": CANARY.text("message")}]),
        }
        # Later, the caller may have deleted what is not denied to it.
        is_first = not self.pools.owners_operations
        for operation, request in calls.items():
            call = self.owner.call(operation, **request)
            self.owner.close_streams()
            assert call.outcome == OK or not is_first, str(call)
        self.caller.call("LookupEvents", filter={"category": "AUDIT_CATEGORY_ALL"})
        self.pools.owners_operations = [*calls, "PutEvents", "CreateConnection", "CreateWebhookSource"]

    def collect(self) -> None:
        """Waits for the deliveries so far. Then each side reads its queues, log groups, archives and dead letters."""
        self.send_webhooks()
        self.send_events()
        for it in HUB, self.pools.mine, self.pools.spare, VAULT:
            self._await_deliveries(it)
        self.caller.close_streams()
        self.read_own_side()
        self.read_owners_side()

    def read_own_side(self) -> None:
        for it in *self.own_sets, HUB, VAULT:
            list(read_stores(self.caller, it.name))
        self.caller.call("FilterLogEvents", log_group_name=f"{VAULT.name}-missing")

    def read_owners_side(self) -> None:
        last = self.pools.protected_events[-1].encode()
        missing = {f"ReadArchive in {HOME}", f"ReceiveMessage in {HOME}", f"ReceiveMessage in {THIRD}"}

        def has_last_canary() -> bool:
            for account in HOME, THIRD:
                for call in read_stores(self.administrators[account], VAULT.name):
                    place = f"{call.operation} in {account}"
                    self.arrivals.append((place, bytes(call.received)))
                    if last in call.received:
                        missing.discard(place)
            return not missing

        wait_until("the last canary is in the owner's archive and queues", has_last_canary)

    def _await_deliveries(self, it: Names) -> None:
        """Random calls can leave a target that never finishes, so this gives up. Later arrivals still count."""
        deadline = time.monotonic() + 10
        wait_until("events are delivered", lambda: self._is_delivered(it) or time.monotonic() > deadline)

    def _is_delivered(self, it: Names) -> bool:
        """Whether only those targets have events left that have failed, or are paused or forbidden."""
        call = self.administrators[it.account].call
        return not any(
            target.get("pending") and target["state"].endswith(("FLOWING", "SLOW")) and "last_error_code" not in target
            for rule in ("main", "main-failing")
            for target in call("DescribeDelivery", event_bus_name=it.name, rule=rule).reply.get("targets", [])
        )


def _own_names(account: str, number: int) -> tuple[Names, Names]:
    return Names(account, f"mine{number}", f"8{number:011}"), Names(account, f"spare{number}", f"9{number:011}")


def _event_ids(reply: Json) -> list[str]:
    return [result["event_id"] for result in reply.get("entries", []) if "event_id" in result]


def read_stores(client: Client, name: str) -> Iterator[Call]:
    for queue in name, f"{name}-dead":
        while (
            call := client.call("ReceiveMessage", queue_name=queue, max_messages=10, visibility_timeout=600)
        ).reply.get("messages"):
            yield call
    yield from _pages(client, "ReadArchive", name=name, page_size=5000)
    yield from _pages(client, "ListDeadLetters", event_bus_name=name)
    for group in name, f"{name}-steps":
        yield from _pages(client, "FilterLogEvents", log_group_name=group)


def _pages(client: Client, operation: str, **request: object) -> Iterator[Call]:
    yield (call := client.call(operation, **request))
    while token := call.reply.get("next_page_token"):
        yield (call := client.call(operation, **request, page_token=token))

"""Describes a bus with all that can be attached to it. The owner has one such set, and so has the caller."""

import json
from collections.abc import Iterator
from dataclasses import dataclass

from client import Json
from marks import Mark

REGION = "us-east-1"
HOME, GUEST, THIRD = "000000000000", "222222222222", "333333333333"
SERVICES = {"Service": ["events.amazonaws.com", "scheduler.amazonaws.com", "pipes.amazonaws.com"]}
EVERY_EVENT = '{"source":[{"prefix":""}]}'
# No event fits it, so that validators have something to say about each.
SCHEMA = '{"type":"object","properties":{"card":{"enum":[1]}}}'
ACCESS_KEY_ID = "AKIAIOSFODNN7EXAMPLE"
TAG = {"team": "vault"}
# The base point of Ed25519, which is a valid public key.
PUBLIC_KEY = "whpk_WGZmZmZmZmZmZmZmZmZmZmZmZmZmZmZmZmZmZmZmZmY="
ARNS = {
    "alarm": "events:{place}:alarm/{name}",
    "alias": "kms:{place}:alias/{name}",
    "archive": "events:{place}:archive/{name}",
    "bus": "events:{place}:event-bus/{name}",
    "connection": "events:{place}:connection/{name}",
    "destination": "events:{place}:api-destination/{name}",
    "function": "lambda:{region}:{aws_account}:function:{name}",
    "group": "scheduler:{place}:schedule-group/{name}",
    "grpc": "bascule:{place}:target/grpc/{name}",
    "key": "kms:{place}:key/{name}",
    "log-destination": "logs:{place}:delivery-destination:{name}",
    "log-group": "logs:{place}:log-group:{name}",
    "log-source": "logs:{place}:delivery-source:{name}",
    "pipe": "pipes:{place}:pipe/{name}",
    "pipe-source": "sqs:{place}:{name}-piped",
    "policy": "iam::{account}:policy/{name}",
    "queue": "sqs:{place}:{name}",
    "role": "iam::{account}:role/{name}",
    "rule": "events:{place}:rule/{name}/main",
    "schema": "schemas:{place}:schema/{name}/{name}",
    "user": "iam::{account}:user/{name}",
    "webhook": "events:{place}:webhook-source/{name}",
}
# The suffix of each pipe and of its source queue, with that of the destination to which it sends.
PIPES = {"": "-piped", "-failing": "-failing"}
Requests = Iterator[tuple[str, Json]]


@dataclass(frozen=True)
class Names:
    """One resource of each kind, all with the same name. A second of a kind has a suffix."""

    account: str
    name: str
    # The account that its connection to a mock of AWS claims.
    aws_account: str

    def arn(self, kind: str, suffix: str = "") -> str:
        return "arn:aws:" + ARNS[kind].format(place=f"{REGION}:{self.account}", region=REGION, **vars(self)) + suffix


VAULT = Names(HOME, "vault", "777777777777")
# A queue that admits only the rules of the owner's account. It is a target of the protected bus.
VAULT_ABROAD = Names(THIRD, "vault", "777777777777")
# A bus of the owner without canaries, on which the caller may have rules.
HUB = Names(HOME, "hub", "666666666666")


def policy(*statements: Json) -> str:
    numbered = [{"Sid": f"s{number}", **statement} for number, statement in enumerate(statements)]
    return json.dumps({"Version": "2012-10-17", "Statement": numbered})


def allow(action: object = "*", resource: object = "*", **more: object) -> Json:
    return {"Effect": "Allow", "Action": action, "Resource": resource, **more}


def deny(action: object, resource: object = "*") -> Json:
    return {"Effect": "Deny", "Action": action, "Resource": resource}


def trust(account: str) -> str:
    return policy({"Effect": "Allow", "Action": "sts:*", "Principal": SERVICES | {"AWS": account}})


def admit_rules(action: str, account: str) -> str:
    return policy(allow(action, Principal=SERVICES, Condition={"StringEquals": {"aws:SourceAccount": account}}))


def detail(text: str) -> str:
    return json.dumps({"card": text})


def entry(bus: str, text: str, detail_type: str = "order") -> Json:
    return {"event_bus_name": bus, "source": "shop", "detail_type": detail_type, "detail": detail(text)}


def event(text: str) -> str:
    envelope = {"id": "1", "account": HOME, "region": REGION, "time": "2026-01-01T00:00:00Z", "resources": []}
    return json.dumps(envelope | {"version": "0", "source": "shop", "detail-type": "order", "detail": {"card": text}})


def create_all(it: Names, mark: Mark, https: str, grpc: str) -> Requests:
    """The requests that create the set. Its role must exist. Deliveries go to the receiver at the two addresses."""
    yield from _stores(it)
    yield from _destinations(it, mark, https, grpc)
    yield from create_rules(it)
    # A paused target keeps events pending, where more operations can read them.
    rule = {"event_bus_name": it.name, "rule": "main-failing"}
    yield "PutTargets", dict(targets=[{"id": "paused", "arn": it.arn("destination")}], **rule)
    yield "PauseTarget", dict(target_id="paused", **rule)
    yield from _attachments(it, mark)


def _stores(it: Names) -> Requests:
    name, key = it.name, {"kms_key_identifier": it.name}
    yield "CreateEncryptionKey", dict(name=name)
    yield "CreateKeyAlias", dict(name=name, target_key_id=name)
    yield "CreateQueue", dict(name=f"{name}-dead")
    redrive = {"dead_letter_target_arn": it.arn("queue", "-dead"), "max_receive_count": 5}
    yield "CreateQueue", dict(name=name, redrive_policy=redrive, **key)
    for suffix in PIPES:
        yield "CreateQueue", dict(name=f"{name}-piped{suffix}", **key)
    yield "PutQueuePolicy", dict(queue_name=name, policy=admit_rules("sqs:SendMessage", it.account))
    for group in name, f"{name}-steps":
        yield "CreateLogGroup", dict(name=group, **key)
    yield "CreateLogStream", dict(log_group_name=name, log_stream_name="main")
    log = {"level": "LOG_LEVEL_INFO", "include_detail": "LOG_DETAIL_FULL", "log_group_name": f"{name}-steps"}
    yield "CreateEventBus", dict(name=name, log_config=log, **key)
    yield "CreateArchive", dict(name=name, event_bus_arn=it.arn("bus"), **key)


def _destinations(it: Names, mark: Mark, https: str, grpc: str) -> Requests:
    name, secret = it.name, {"value": mark.text("secret")}
    login = {"api_key": {"api_key_name": "x-key", "api_key_value": secret}}
    yield "CreateConnection", dict(name=name, authorization=login, kms_key_identifier=name)
    key = {"access_key_id": ACCESS_KEY_ID, "secret_access_key": secret, "session_token": secret}
    aws = {"account_id": it.aws_account, "region": REGION, "endpoint": f"https://{https}", "access_key": key}
    rules = admit_rules("bascule:UseConnection", it.account)
    yield "CreateConnection", dict(name=f"{name}-aws", authorization={"aws": aws}, policy=rules)
    for suffix, path in ("", "accept"), ("-failing", "refuse"), ("-piped", "accept"):
        endpoint = {"invocation_endpoint": f"https://{https}/{path}", "http_method": "HTTP_METHOD_POST"}
        yield "CreateApiDestination", dict(name=name + suffix, connection_arn=it.arn("connection"), **endpoint)
    yield "CreateServiceDestination", dict(name=f"grpc/{name}", connection_arn=it.arn("connection"), addresses=[grpc])


def create_rules(it: Names) -> Requests:
    once = {"retry_policy": {"maximum_retry_attempts": 0}}
    to_queue = {"dead_letter_config": {"arn": it.arn("queue", "-dead")}}
    rules = {
        "main": [
            dict(id="a", arn=it.arn("queue")),
            dict(id="b", arn=it.arn("destination")),
            dict(id="c", arn=it.arn("log-group")),
        ],
        "main-failing": [
            dict(id="a", arn=it.arn("function"), **once),
            dict(id="b", arn=it.arn("destination", "-failing"), **once, **to_queue),
            dict(id="c", arn=it.arn("grpc"), role_arn=it.arn("role"), **once),
        ],
    }
    for rule, targets in rules.items():
        yield "PutRule", dict(name=rule, event_bus_name=it.name, event_pattern=EVERY_EVENT)
        yield "PutTargets", dict(rule=rule, event_bus_name=it.name, targets=targets)


def create_pipes(it: Names, mark: Mark) -> Requests:
    """Nothing but the scenario sends to the sources, so no random pipe to a bus or a queue can form a loop."""
    for suffix, destination in PIPES.items():
        ends = {"source": it.arn("pipe-source", suffix), "target": it.arn("destination", destination)}
        yield "CreatePipe", dict(name=it.name + suffix, role_arn=it.arn("role"), **ends)
        yield "SendMessage", piped_message(it, mark.text("piped"), suffix)


def piped_message(it: Names, text: str, suffix: str = "") -> Json:
    return {"queue_name": it.arn("pipe-source", suffix), "entries": [{"body": detail(text)}]}


def _attachments(it: Names, mark: Mark) -> Requests:
    name, bus = it.name, {"event_bus_arn": it.arn("bus")}
    yield "CreateRegistry", dict(name=name)
    yield "CreateSchema", dict(registry_name=name, name=name, type="SCHEMA_TYPE_JSON_SCHEMA_DRAFT4", content=SCHEMA)
    check = {"schema_arn": it.arn("schema"), "detail_type": "checked", "mode": "VALIDATION_MODE_QUARANTINE"}
    yield "CreateValidator", dict(name=name, source="shop", **check, **bus)
    yield "CreateDiscoverer", dict(name=name, **bus)
    signing = {"preset": "WEBHOOK_PRESET_GITHUB", "secret": {"value": mark.text("signing")}}
    yield "CreateWebhookSource", dict(name=name, source="shop", **signing, **bus)
    yield "CreateLogDeliverySource", dict(name=name, log_type="ERROR_LOGS", **bus)
    yield "CreateLogDeliveryDestination", dict(name=name, log_group_arn=it.arn("log-group", "-steps"))
    ends = {"delivery_source_arn": it.arn("log-source"), "delivery_destination_arn": it.arn("log-destination")}
    yield "CreateLogDelivery", dict(name=name, **ends)
    yield "CreateAlarm", dict(name=name, metric_name="FailedInvocations", event_bus_name=name)
    yield "CreateScheduleGroup", dict(name=name)
    target = {"arn": it.arn("queue"), "role_arn": it.arn("role"), "input": "{}"}
    yield "CreateSchedule", dict(name=name, group_name=name, schedule_expression="rate(1 minute)", target=target)
    yield "StartReplay", dict(name=name, event_source_arn=it.arn("archive"), destination={"arn": it.arn("bus")})

"""What audit records contain: callers, decisions, hashes and full events, and never secrets."""

import json
import re
from datetime import UTC, datetime
from pathlib import Path

import pytest
from botocore.exceptions import ClientError

from harness import eventually, policy, refused, unique
from harness.daemon import Daemon

CANARY = "canary-4711"
LIST = {"Content-Type": "application/x-amz-json-1.1", "X-Amz-Target": "AWSEvents.ListEventBuses"}


def lookup(daemon, *filters):
    return daemon.bascule("audit", "lookup", "--all", "--all-accounts", "--category", "all", *filters)["Records"]


def records(daemon, response, *filters):
    """Waits for the records of a response, and returns them newest first."""
    return eventually(lambda: lookup(daemon, "--request-id", response["ResponseMetadata"]["RequestId"], *filters))


def attempt(call, **members):
    try:
        return call(**members)
    except ClientError as error:
        return error.response


def decision(daemon, response):
    return records(daemon, response)[0]["additionalEventData"]["decisions"][0]


def event(bus, detail="{}"):
    return {"EventBusName": bus, "Source": "shop", "DetailType": "placed", "Detail": detail}


def test_every_operation_is_recorded_under_its_aws_name(daemon):
    keys, expected = daemon.user(), set()
    for service in ["events", "sqs", "iam", "sts", "kms", "cloudtrail"]:
        model = daemon.client(service).meta.service_model
        for name in set(model.operation_names) - {"AssumeRoleWithWebIdentity"}:
            body, headers = f"Action={name}", {"Content-Type": "application/x-www-form-urlencoded"}
            if prefix := model.metadata.get("targetPrefix"):
                body, headers = "{}", LIST | {"X-Amz-Target": f"{prefix}.{name}"}
            response = daemon.post(service, body, headers, keys=keys)
            expected.add((response.headers["x-amzn-requestid"], name, response.status != 200))
    found = lookup(daemon, "--username", keys["UserName"])
    assert expected - {(it["requestID"], it["eventName"], "errorCode" in it) for it in found} == set()


def test_a_record_names_the_session_and_the_deciding_statement(daemon, iam):
    user, name = daemon.user({"Action": "sts:*", "Resource": "*"}), unique()
    trust = policy({"Principal": {"AWS": user["Arn"]}, "Action": ["sts:AssumeRole", "sts:SetSourceIdentity"]})
    role = iam.create_role(RoleName=name, AssumeRolePolicyDocument=trust)["Role"]["Arn"]
    document = policy(
        {"Sid": "NoDelete", "Effect": "Deny", "Action": "events:Delete*", "Resource": "*"},
        {"Sid": "Buses", "Action": "events:*EventBus", "Resource": "*"},
    )
    arn = iam.create_policy(PolicyName=name, PolicyDocument=document)["Policy"]["Arn"]
    iam.create_policy_version(PolicyArn=arn, PolicyDocument=document, SetAsDefault=True)
    iam.attach_role_policy(RoleName=name, PolicyArn=arn)
    session = daemon.client("sts", user).assume_role(RoleArn=role, RoleSessionName="deploy", SourceIdentity="ann")
    events, key_id = daemon.client("events", session["Credentials"]), session["Credentials"]["AccessKeyId"]
    assert key_id in json.dumps(records(daemon, session))

    created = events.create_event_bus(Name=name)
    [record] = records(daemon, created)
    who = record["userIdentity"]
    assert (who["type"], who["accessKeyId"], who["origin"]) == ("AssumedRole", key_id, user["Arn"])
    assert (who["sessionContext"]["sessionIssuer"]["arn"], who["sessionContext"]["sourceIdentity"]) == (role, "ann")
    assert (record["sourceIPAddress"], record["tlsDetails"]["tlsVersion"]) == ("127.0.0.1", "TLSv1.3")
    assert record["userAgent"].startswith("Boto3/")
    assert record["requestParameters"] == {"name": name}
    assert "raftIndex" in record["additionalEventData"]
    for response, expected in [
        (created, (True, arn, "v2", 2, "Buses")),
        (attempt(events.delete_event_bus, Name=name), (False, arn, "v2", 1, "NoDelete")),
        (attempt(events.list_rules), (False, None, None, None, None)),
    ]:
        members = ["allowed", "policy", "policyVersion", "statement", "sid"]
        assert tuple(map(decision(daemon, response).get, members)) == expected


def test_secrets_and_payloads_are_never_recorded(daemon, events, sqs, iam):
    name, keys = unique(), daemon.user()
    basic = {"BasicAuthParameters": {"Username": CANARY, "Password": CANARY}}
    connection = events.create_connection(Name=name, AuthorizationType="BASIC", AuthParameters=basic)
    destination = {"Name": name, "ConnectionArn": connection["ConnectionArn"], "HttpMethod": "POST"}
    events.put_rule(Name=name, EventPattern='{"source":["none"]}')
    url, target = sqs.create_queue(QueueName=name)["QueueUrl"], {"Id": "t", "Arn": keys["Arn"]}
    swapped = {"AccessKeyId": CANARY, "SecretAccessKey": keys["AccessKeyId"]}
    responses = [
        connection,
        attempt(events.create_api_destination, InvocationEndpoint=f"https://127.0.0.1/{CANARY}", **destination),
        attempt(events.create_api_destination, InvocationEndpoint=f"https://u:{CANARY}@127.0.0.1/", **destination),
        attempt(events.put_targets, Rule=name, Targets=[target | {"Input": "{" + CANARY}]),
        attempt(events.test_event_pattern, EventPattern='{"a":[1]}', Event=CANARY),
        attempt(sqs.delete_message, QueueUrl=url, ReceiptHandle=CANARY),
        attempt(daemon.client("events", swapped).list_rules),
        events.put_events(Entries=[event("default", json.dumps({"a": CANARY})), event("default", CANARY)]),
        sqs.send_message(QueueUrl=url, MessageBody=CANARY),
        sqs.receive_message(QueueUrl=url),
        key := iam.create_access_key(UserName=keys["UserName"]),
        session := daemon.client("sts", keys).get_session_token(),
    ]
    text = json.dumps([records(daemon, response) for response in responses])
    for credentials in [key["AccessKey"], session["Credentials"]]:
        assert credentials["AccessKeyId"] in text
        assert credentials["SecretAccessKey"] not in text
    assert session["Credentials"]["SessionToken"][:40] not in text
    assert CANARY not in text


def test_the_documented_hash_matches(daemon, events):
    page, example = (Path(__file__).parents[2] / "docs/security/audit-records.md").read_text(), {}
    exec(re.search(r"```python\n(.*?)```", page, re.S)[1], example)
    extras = {"Resources": ["a", "b"], "Time": datetime(2026, 1, 2, tzinfo=UTC), "TraceHeader": "t"}
    entries = [event("default", '{"ä": 1}') | extras, {"Source": "s", "DetailType": "d", "Detail": "{}"}]
    [record] = records(daemon, events.put_events(Entries=entries))
    assert record["requestParameters"] == {"entryCount": 2, "entriesSha256": example["entries_sha256"](entries)}


def test_a_bus_can_have_its_events_recorded_in_full(daemon, events):
    bus, large = unique(), json.dumps({"text": 'é"' * 30_000}, ensure_ascii=False)
    assert daemon.bascule("bus", "create", bus, "--audit-full-events", "true")["AuditFullEvents"]
    entries = [event("default", json.dumps({"a": CANARY})), event(bus, '{"b":1}'), event(bus, large), event(bus, "!")]
    response = events.put_events(Entries=entries)
    found = [record["requestParameters"] for record in records(daemon, response)]
    assert [it["entry"]["detail"] for it in found if it.get("entryIndex") == 1] == ['{"b":1}']
    parts = sorted((it["part"], it["entryPart"]) for it in found if it.get("entryIndex") == 2)
    assert json.loads("".join(text for _, text in parts))["detail"] == large
    assert CANARY not in json.dumps(found)
    [failure] = records(daemon, response, "--refused")
    assert failure["responseElements"]["failedEntries"] == [{"index": 3, "errorCode": "ENTRY_DETAIL_MALFORMED"}]
    daemon.bascule("bus", "update", bus, "--audit-full-events", "false")
    assert "detail" not in json.dumps(records(daemon, events.put_events(Entries=[event(bus)])))


def test_full_events_and_customer_keys_exclude_each_other(daemon, events):
    key, full, keyed = daemon.client("kms").create_key()["KeyMetadata"]["Arn"], unique(), unique()
    daemon.bascule("bus", "create", full, "--audit-full-events", "true")
    events.create_event_bus(Name=keyed, KmsKeyIdentifier=key)
    for arguments in [
        ["update", full, "--kms-key-identifier", key],
        ["update", keyed, "--audit-full-events", "true"],
        ["create", "both", "--audit-full-events", "true", "--kms-key-identifier", key],
    ]:
        with pytest.raises(AssertionError, match="cannot have both"):
            daemon.bascule("bus", *arguments)
    with refused("ResourceNotFoundException"):
        events.describe_event_bus(Name="both")


def test_full_events_in_files(tmp_path):
    with Daemon(tmp_path) as daemon:
        file = tmp_path / "settings/buses.yaml"
        file.parent.mkdir()
        for wanted in [True, False]:
            file.write_text(json.dumps({"EventBus": {"Name": "orders", "AuditFullEvents": wanted}}))
            daemon.bascule("apply", file.parent)
            assert daemon.bascule("bus", "describe", "orders").get("AuditFullEvents", False) == wanted
            daemon.bascule("export", folder := tmp_path / unique())
            assert any("AuditFullEvents: true" in it.read_text() for it in folder.rglob("*.yaml")) == wanted


def test_calls_between_accounts_reveal_no_policies(daemon, events):
    account, bus = "314159265358", unique()
    other = daemon.client("events", daemon.keys | {"AccessKeyId": account})
    arn = other.create_event_bus(Name=bus)["EventBusArn"]
    assert set(decision(daemon, attempt(events.put_events, Entries=[event(arn)]))) == {"action", "resource", "allowed"}
    other.put_permission(EventBusName=bus, Action="events:PutEvents", Principal="000000000000", StatementId="Hidden")
    [record] = records(daemon, events.put_events(Entries=[event("default"), event(arn)]))
    assert record["additionalEventData"]["decisions"][1]["policyType"] == "resource policy"
    assert "Hidden" not in json.dumps(record)
    assert record in daemon.bascule("audit", "lookup", "--category", "data", "--account", account)["Records"]


def test_floods_are_counted(tmp_path):
    with Daemon(tmp_path, "--set", "limits.principal_calls_per_second=5") as daemon:
        keys = daemon.user()
        wrong = keys | {"SecretAccessKey": "wrong"}
        first, *_ = [daemon.post("events", "{}", LIST, keys=wrong) for _ in range(700)]
        [record] = lookup(daemon, "--request-id", first.headers["x-amzn-requestid"])
        assert record["userIdentity"] == {"type": "Unknown", "accessKeyId": keys["AccessKeyId"]}

        def counts():
            found = lookup(daemon, "--error-code", "UNAUTHENTICATED")
            return [it["additionalEventData"].get("count", 1) for it in found]

        eventually(lambda: sum(counts()) == 700, pause=1)
        assert len(counts()) < 700
        eventually(lambda: b"Throttling" in daemon.post("events", "{}", LIST, keys=keys).body)
        assert lookup(daemon, "--error-code", "THROTTLED", "--username", keys["UserName"])

"""An account's quotas hold for webhooks and for the other entrances of the AWS endpoint."""

import json
import time

import pytest
from botocore.exceptions import ClientError

from harness import eventually, refused, unique
from harness.daemon import Daemon
from test_webhooks import SECRET, Source, payload

ACCOUNT = "000000000000"
ENTRY = {"Source": "shop", "DetailType": "t", "Detail": "{}"}


@pytest.fixture
def node(tmp_path_factory):
    with Daemon(tmp_path_factory.mktemp("node")) as running:
        yield running


@pytest.fixture
def source(node, tmp_path):
    path = tmp_path / "secret"
    path.write_text(SECRET)
    path.chmod(0o600)
    node.bascule("archive", "create", "all")
    return Source(node, "default", "standard", "--secret-file", path)


def usage(node):
    def complete():
        answer = node.bascule("quota", "usage")
        return answer["IncompleteGroupCount"] == 0 and answer["Accounts"][0]

    return eventually(complete)


def schedule_later(node, queue_arn):
    def policy(**statement):
        return json.dumps({"Version": "2012-10-17", "Statement": [{"Effect": "Allow", **statement}]})

    iam, trust = node.client("iam"), policy(Principal={"Service": "scheduler.amazonaws.com"}, Action="sts:AssumeRole")
    role = iam.create_role(RoleName="r", AssumeRolePolicyDocument=trust)["Role"]["Arn"]
    iam.put_role_policy(RoleName="r", PolicyName="p", PolicyDocument=policy(Action="*", Resource="*"))
    schedule = {"Name": "s", "ScheduleExpression": "at(2100-01-01T00:00:00)", "FlexibleTimeWindow": {"Mode": "OFF"}}
    schedule["Target"] = {"Arn": queue_arn, "RoleArn": role, "Input": "due"}
    node.client("scheduler").create_schedule(**schedule)
    return schedule


def test_no_entrance_stores_more_for_a_full_account(node, source):
    events, sqs, logs = map(node.client, ("events", "sqs", "logs"))
    url, stream = sqs.create_queue(QueueName="q")["QueueUrl"], {"logGroupName": "g", "logStreamName": "s"}
    logs.create_log_group(logGroupName="g")
    logs.create_log_stream(**stream)
    lines = [{"timestamp": int(time.time() * 1000), "message": "x"}]
    logs.put_log_events(**stream, logEvents=lines)
    assert source.send(payload(1)).status == 200
    scheduler, schedule = node.client("scheduler"), schedule_later(node, f"arn:aws:sqs:us-east-1:{ACCOUNT}:q")
    node.bascule("quota", "set", ACCOUNT, "--stored-bytes", "1")
    before = usage(node)
    assert (before["LogGroupBytes"], before["DeduplicationBytes"]) == (129, 128)

    with refused("ServiceQuotaExceededException", "`StoredBytes`"):
        scheduler.create_schedule(**schedule | {"Name": "other"})
    scheduler.update_schedule(
        **schedule | {"ScheduleExpression": time.strftime("at(%Y-%m-%dT%H:%M:%S)", time.gmtime())}
    )
    node.bascule("replay", "start", "again", "--archive", "all", "--all")
    eventually(lambda: "`StoredBytes`" in json.dumps(node.bascule("replay", "describe", "again")))
    (result,) = events.put_events(Entries=[ENTRY])["Entries"]
    assert result["ErrorCode"] == "LimitExceededException"
    assert "`StoredBytes`" in result["ErrorMessage"]
    with refused("OverLimit", "`StoredBytes`"):
        sqs.send_message(QueueUrl=url, MessageBody="x")
    with refused("LimitExceededException", "`StoredBytes`"):
        logs.put_log_events(**stream, logEvents=lines)
    assert source.send(payload(2)).status == 503
    after = usage(node)
    assert after["StoredBytes"] - after["DefinitionBytes"] == before["StoredBytes"] - before["DefinitionBytes"]

    node.bascule("quota", "set", ACCOUNT, "--stored-bytes", "0")
    assert eventually(lambda: sqs.receive_message(QueueUrl=url).get("Messages"), 90)[0]["Body"] == "due"
    eventually(lambda: events.describe_replay(ReplayName="again")["State"] == "COMPLETED")


def test_every_entrance_counts_towards_the_rate(node, source):
    events, sqs = node.client("events"), node.client("sqs")
    url = sqs.create_queue(QueueName="q")["QueueUrl"]
    node.bascule("quota", "set", ACCOUNT, "--events-per-second", "1")

    def code(call, **request):
        try:
            call(**request)
        except ClientError as error:
            return error.response["Error"]["Code"]
        return None

    eventually(lambda: source.send(payload(unique())).status == 429)
    assert eventually(lambda: code(sqs.send_message, QueueUrl=url, MessageBody="x")) == "RequestThrottled"
    assert eventually(lambda: code(events.put_events, Entries=[ENTRY] * 10)) == "ThrottlingException"

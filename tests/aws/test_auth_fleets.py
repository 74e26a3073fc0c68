"""Workers that share an access key send identical requests, with identical signatures. None of them may fail."""

import datetime
import json
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import botocore.auth
import pytest

from harness import policy, unique

WORKERS = 20
FORM = {"Content-Type": "application/x-www-form-urlencoded"}


@pytest.fixture(params=[0, -120], ids=["same clock", "clock behind"])
def one_second(request):
    """Signs every request with the same time."""
    now = botocore.auth.get_current_datetime() + datetime.timedelta(seconds=request.param)
    with mock.patch("botocore.auth.get_current_datetime", return_value=now):
        yield


def together(call, **members):
    with ThreadPoolExecutor(WORKERS) as pool:
        return list(pool.map(lambda _: call(**members), range(WORKERS)))


def test_a_fleet_starts_without_retries(daemon, one_second):
    sqs, events, sts, iam = (daemon.client(it, max_pool_connections=WORKERS) for it in ("sqs", "events", "sts", "iam"))
    name = unique()
    queue = f"arn:aws:sqs:{daemon.region}:{daemon.account}:{name}"
    senders = policy({"Principal": {"AWS": daemon.account}, "Action": "sqs:SendMessage", "Resource": queue})
    [url] = {it["QueueUrl"] for it in together(sqs.create_queue, QueueName=name, Attributes={"Policy": senders})}
    together(sqs.set_queue_attributes, QueueUrl=url, Attributes={"VisibilityTimeout": "60"})

    def subscribe():
        events.put_rule(Name=name, EventPattern=json.dumps({"source": [name]}))
        assert events.put_targets(Rule=name, Targets=[{"Id": "t", "Arn": queue}])["FailedEntryCount"] == 0

    together(subscribe)
    trust = policy({"Principal": {"AWS": daemon.account}, "Action": "sts:AssumeRole"})
    role = iam.create_role(RoleName=name, AssumeRolePolicyDocument=trust)["Role"]["Arn"]
    sessions = together(sts.assume_role, RoleArn=role, RoleSessionName="worker")
    assert len({it["Credentials"]["AccessKeyId"] for it in sessions}) == WORKERS
    events.remove_targets(Rule=name, Ids=["t"])
    events.delete_rule(Name=name)
    sqs.delete_queue(QueueUrl=url)


def test_clients_that_send_no_call_id_are_not_refused(daemon):
    body = b"Action=GetSessionToken"
    responses = together(daemon.send, body=body, headers=daemon.sign("sts", body, FORM))
    assert [response.status for response in responses] == [200] * WORKERS

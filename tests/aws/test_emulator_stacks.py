"""The emulator takes what tests and stacks for AWS make up. No other node does."""

import json
import subprocess
import urllib.request

import boto3
import pytest
from botocore.config import Config
from botocore.exceptions import BotoCoreError

from harness import eventually, policy, refused, unique
from harness.daemon import ANY_PORT, Daemon
from harness.routing import EVERYTHING, TRUST, Inbox, entry
from harness.webhook import webhook

XRAY = "arn:aws:iam::aws:policy/service-role/AWSXrayReadOnlyAccess"
OFF = {"Mode": "OFF"}


def plain(node):
    return node.endpoint.replace("https:", "http:")


def client(node, service, region="us-east-1", **keys):
    keys = {"aws_access_key_id": "test", "aws_secret_access_key": "test"} | keys
    config = Config(retries={"total_max_attempts": 1})
    return boto3.client(service, region, endpoint_url=plain(node), config=config, **keys)


def unsigned(node, path, body=None):
    with urllib.request.urlopen(f"{plain(node)}/_bascule/{path}", body, timeout=60) as response:
        return json.load(response)


@pytest.fixture(scope="module")
def running(tmp_path_factory):
    with Daemon(tmp_path_factory.mktemp("emulator"), "--emulator") as node:
        yield node


@pytest.fixture
def emulator(running):
    yield running
    unsigned(running, "reset", b"")


def route(events, *targets, **rule):
    events.put_rule(Name="all", EventPattern=EVERYTHING, **rule)
    targets = [{"Id": f"t{number}"} | target for number, target in enumerate(targets)]
    assert events.put_targets(Rule="all", Targets=targets)["FailedEntries"] == []


def test_only_the_emulator_serves_plain_http(daemon, emulator):
    assert unsigned(emulator, "health") == {}
    assert "UNPROTECTED" in emulator.log.read_text() and "UNPROTECTED" not in daemon.log.read_text()
    assert client(emulator, "sqs").create_queue(QueueName="q")["QueueUrl"].startswith(plain(emulator))
    assert emulator.client("sqs").get_queue_url(QueueName="q")["QueueUrl"].startswith(emulator.endpoint)
    from_a_page = {"X-Amz-Target": "AmazonSQS.ListQueues", "Origin": "https://example.com"}
    assert emulator.post("sqs", b"{}", from_a_page).status == 403
    for host, status in [("page.example.com", 403), ("localhost", 200)]:
        assert emulator.send(b"", {"Host": host, "Accept-Language": "en"}, "/_bascule/recorded", "GET").status == status
    with pytest.raises(BotoCoreError):
        client(daemon, "sqs").list_queues()
    assert daemon.send(b"", {}, "/_bascule/health", "GET").status == 403


@pytest.mark.parametrize("flags", [["--aws", "0.0.0.0:0"], ["--emulator", "--aws", ANY_PORT, "--grpc", "0.0.0.0:0"]])
def test_no_other_listener_leaves_loopback(daemon, flags):
    done = subprocess.run([daemon.command[0], "dev", *flags], capture_output=True, text=True, timeout=60, env={})
    assert done.returncode and "not a loopback address" in done.stderr


def test_an_empty_emulator_moves_to_the_region_of_its_caller(tmp_path):
    node, queue = Daemon(tmp_path, "--emulator"), "arn:aws:sqs:eu-west-1:000000000000:q"
    with node:
        client(node, "iam").create_role(RoleName="r", AssumeRolePolicyDocument=TRUST)
        client(node, "sqs", "eu-west-1").create_queue(QueueName="q")
        route(client(node, "events", "eu-west-1"), {"Arn": queue})
    with node:
        sqs = client(node, "sqs", "eu-west-1")
        inbox = Inbox(sqs, sqs.get_queue_url(QueueName="q")["QueueUrl"])
        node.bascule("event", "put", "--source=shop", "--detail-type=Order", "--detail={}")
        assert (inbox.arn, inbox.bodies(1)[0]["region"]) == (queue, "eu-west-1")
        unsigned(node, "reset", b"")
        assert ":ap-south-1:" in Inbox(client(node, "sqs", "ap-south-1")).arn
        assert not (node.folder / "regions").exists()


@pytest.mark.parametrize("account", ["000000000000", "123456789012"])
def test_made_up_roles_deliver(daemon, emulator, account):
    events, inbox = client(emulator, "events"), Inbox(client(emulator, "sqs"))
    role = {"RoleArn": f"arn:aws:iam::{account}:role/service-role/made-up"}
    bus = events.create_event_bus(Name="other")["EventBusArn"]
    events.put_rule(Name="on", EventBusName="other", EventPattern=EVERYTHING, **role)
    events.put_targets(Rule="on", EventBusName="other", Targets=[{"Id": "t", "Arn": inbox.arn}])
    function = "arn:aws:lambda:us-east-1:123456789012:function:f"
    route(events, {"Arn": bus} | role, {"Arn": function} | role, {"Arn": inbox.arn} | role, **role)
    events.put_events(Entries=[entry("default")])
    schedule = {"Name": unique(), "ScheduleExpression": "rate(1 day)", "FlexibleTimeWindow": OFF}
    client(emulator, "scheduler").create_schedule(Target={"Arn": inbox.arn, "Input": "7"} | role, **schedule)
    assert inbox.bodies(3).count(7) == 1
    eventually(lambda: unsigned(emulator, "recorded")["Deliveries"])

    session = client(emulator, "sts").assume_role(RoleSessionName="test", **role)["Credentials"]
    assert emulator.client("sts", session).get_caller_identity()["Account"] == account
    with refused("AccessDenied"):
        daemon.client("sts").assume_role(RoleSessionName="test", **role)
    with refused("ValidationException" if account == daemon.account else "AccessDeniedException"):
        daemon.client("events").put_rule(Name=unique(), EventPattern=EVERYTHING, **role)


@pytest.mark.parametrize("key", ["test", "111122223333"])
@pytest.mark.parametrize("account", ["000000000000", "123456789012"])
def test_a_pipe_works_with_a_made_up_role(emulator, key, account):
    pipes, sqs = (client(emulator, service, aws_access_key_id=key) for service in ("pipes", "sqs"))
    first, second, third, role = Inbox(sqs), Inbox(sqs), Inbox(sqs), f"arn:aws:iam::{account}:role/made-up"
    function, body = "arn:aws:lambda:us-east-1:123456789012:function:f", {"InputTemplate": "<$.body>"}
    pipes.create_pipe(Name="on", RoleArn=role, Source=first.arn, Target=second.arn, TargetParameters=body)
    pipes.create_pipe(Name="call", RoleArn=role, Source=second.arn, Target=function)
    sqs.send_message(QueueUrl=first.url, MessageBody="hello")
    [call] = eventually(lambda: unsigned(emulator, "recorded")["Deliveries"])
    assert [record["body"] for record in json.loads(call["Body"])] == ["hello"]

    pipes.create_pipe(Name="ask", RoleArn=role, Source=third.arn, Enrichment=function, Target=first.arn)
    sqs.send_message(QueueUrl=third.url, MessageBody="hello")
    eventually(lambda: "only records calls" in pipes.describe_pipe(Name="ask").get("StateReason", ""))


def test_a_role_that_exists_needs_its_rights_and_a_made_up_policy_gives_them(iam, emulator):
    own, events, inbox = client(emulator, "iam"), client(emulator, "events"), Inbox(client(emulator, "sqs"))
    role = own.create_role(RoleName="r", AssumeRolePolicyDocument=TRUST)["Role"]["Arn"]
    route(events, {"Arn": inbox.arn, "RoleArn": role})
    event = events.put_events(Entries=[entry("default")])["Entries"][0]["EventId"]
    eventually(lambda: emulator.bascule("event", "explain", event)["Reason"] == "PERMISSION_DENIED")
    own.attach_role_policy(RoleName="r", PolicyArn=XRAY)
    inbox.messages(1)
    assert [it["PolicyArn"] for it in own.list_attached_role_policies(RoleName="r")["AttachedPolicies"]] == [XRAY]
    assert own.get_policy(PolicyArn=XRAY)["Policy"]["Arn"] == XRAY
    assert own.list_policies(Scope="Local")["Policies"] == []
    own.detach_role_policy(RoleName="r", PolicyArn=XRAY)
    assert own.list_attached_role_policies(RoleName="r")["AttachedPolicies"] == []

    name = iam.create_role(RoleName=unique(), AssumeRolePolicyDocument=TRUST)["Role"]["RoleName"]
    with refused("NoSuchEntity"):
        iam.attach_role_policy(RoleName=name, PolicyArn=XRAY)


def test_events_of_aws_reach_a_plain_webhook_with_a_plain_oauth_server(events, emulator):
    own, token = client(emulator, "events", "eu-west-1"), json.dumps({"access_token": "granted"})
    with webhook(lambda _: (200, {}, token)) as (url, requests):
        oauth = {"ClientParameters": {"ClientID": "a", "ClientSecret": "b"}, "HttpMethod": "POST"}
        login = {"OAuthParameters": oauth | {"AuthorizationEndpoint": f"{url}/token"}}
        made = own.create_connection(Name="c", AuthorizationType="OAUTH_CLIENT_CREDENTIALS", AuthParameters=login)
        destination = {"ConnectionArn": made["ConnectionArn"], "InvocationEndpoint": url, "HttpMethod": "POST"}
        route(own, {"Arn": own.create_api_destination(Name="d", **destination)["ApiDestinationArn"]})
        entries = [entry("default", Source=source) for source in ("aws.s3", "bascule.audit")]
        codes = lambda it: [each.get("ErrorCode") for each in it.put_events(Entries=entries)["Entries"]]  # noqa: E731
        assert codes(own) == [None, "NotAuthorizedForSourceException"] and None not in codes(events)
        eventually(lambda: len(requests) == 2)
    assert (json.loads(requests[1].body)["source"], requests[1].headers["authorization"]) == (
        "aws.s3",
        "Bearer granted",
    )


def test_a_universal_target_gives_a_topic_its_attributes(emulator):
    attributes = {"run": {"DataType": "String", "StringValue": "<aws.scheduler.attempt-number>"}}
    message = {"TopicArn": "arn:aws:sns:us-east-1:000000000000:t", "Message": "m", "Subject": "Due"}
    target = {"Arn": "arn:aws:scheduler:::aws-sdk:sns:publish", "RoleArn": "arn:aws:iam::000000000000:role/r"}
    target["Input"] = json.dumps(message | {"MessageAttributes": attributes})
    scheduler = client(emulator, "scheduler")
    scheduler.create_schedule(Name="s", ScheduleExpression="rate(1 day)", FlexibleTimeWindow=OFF, Target=target)
    assert scheduler.get_schedule(Name="s")["Target"]["Input"] == target["Input"]
    [run] = eventually(lambda: unsigned(emulator, "recorded")["Deliveries"])
    assert (run["Body"], run["MessageAttributes"]) == ("m", {"run": "1", "AWS.SNS.Subject": "Due"})


def test_queues_share_a_policy_whose_statements_hold_for_their_own_queue(daemon, sqs):
    user, first, second = daemon.user(), Inbox(sqs), Inbox(sqs)
    allow = {"Principal": {"AWS": user["Arn"]}}
    send, purge = allow | {"Action": "sqs:SendMessage"}, allow | {"Action": "sqs:PurgeQueue", "Resource": first.arn}
    for queue in (first, second):
        both = policy(send | {"Resource": [first.arn, second.arn]}, purge)
        sqs.set_queue_attributes(QueueUrl=queue.url, Attributes={"Policy": both})
        daemon.client("sqs", user).send_message(QueueUrl=queue.url, MessageBody="m")
    daemon.client("sqs", user).purge_queue(QueueUrl=first.url)
    with refused("AccessDenied"):
        daemon.client("sqs", user).purge_queue(QueueUrl=second.url)
    for mistyped in (policy(purge), policy(send | {"Resource": second.arn}, purge | {"Effect": "Deny"})):
        with refused("InvalidAttributeValue", "this queue"):
            sqs.set_queue_attributes(QueueUrl=second.url, Attributes={"Policy": mistyped})

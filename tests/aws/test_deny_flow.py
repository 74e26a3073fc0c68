"""A Deny also holds for calls that reach events, keys and targets without naming them."""

import json
import os
import subprocess

import pytest
from botocore.exceptions import ClientError

from harness import eventually, policy, unique
from harness.daemon import Daemon

ALL, TAIL, GUEST = {"Action": "*", "Resource": "*"}, "bascule:TailEvents", "222222222222"


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with Daemon(tmp_path_factory.mktemp("flow"), groups=1) as running:
        running.bascule("encryption-key", "create", "k")
        yield running


def deny(action, resource="*", **more):
    return {"Effect": "Deny", "Action": action, "Resource": resource} | more


def lacks(action):
    return pytest.raises(ClientError, match=f"not authorized to perform: {action} ")


def arn(node, service, resource):
    return f"arn:aws:{service}:{node.region}:{node.account}:{resource}"


def role(node, *statements):
    iam, name = node.client("iam"), unique()
    trust = policy({"Principal": {"AWS": node.account, "Service": "scheduler.amazonaws.com"}, "Action": "sts:*"})
    created = iam.create_role(RoleName=name, AssumeRolePolicyDocument=trust)
    iam.put_role_policy(RoleName=name, PolicyName="p", PolicyDocument=policy(*statements))
    return created["Role"]["Arn"]


def cli(node, *statements):
    """Returns a function that runs a command with these rights, and returns its error, if any."""
    env = {"BASCULE_SESSION_TOKEN": node.bascule("role", "assume", role(node, *statements))["SessionToken"]}

    def run(line):
        command = [os.environ["BASCULE"], "--context", node.folder / "context.toml", *line.split()]
        done = subprocess.run(command, capture_output=True, text=True, env=env, timeout=60)
        return f"failed: {done.stderr}" if done.returncode else ""

    return run


def test_a_claim_that_overrides_needs_read_access(node, tmp_path):
    (tmp_path / "secret").write_text("s" * 40)
    login = f"--aws-access-key-id AKIAEXAMPLE000000001 --aws-secret-access-key-file {tmp_path}/secret"
    login += " --aws-endpoint https://127.0.0.1:9"
    manage = ALL | {"Action": "events:*Connection"}
    user, reader = cli(node, manage), cli(node, manage, ALL | {"Action": [TAIL, "kms:Decrypt"]})
    node.bascule("region", "link", "create", "eu-west-1", "--endpoint", "127.0.0.1:9")
    for call, account, region, service, overrides in [
        ("create a", node.account, node.region, "sns", False),
        ("update a", node.account, node.region, "sqs", True),
        ("create b", node.account, node.region, "events", True),
        ("create c", GUEST, "eu-west-1", "events", True),
        ("create d", GUEST, node.region, "sqs", False),
        ("create e", GUEST, node.region, "", False),
        ("create f", GUEST, node.region, "sns", True),
        ("update e", GUEST, node.region, "lambda", False),
    ]:
        line = f"connection {call} {login} --aws-account {account} --aws-region {region}"
        line += f" --aws-service {service}" if service else ""
        if overrides:
            assert TAIL in user(line), line
        assert not (reader if overrides else user)(line)
    for name in "ab":
        node.bascule("connection", "delete", name)


def test_the_key_of_a_dead_letter_is_used_via_sqs(node):
    via = {"kms:ViaService": f"sqs.{node.region}.amazonaws.com"}
    only, never = (
        node.client("sqs", node.user(ALL, deny("kms:*", Condition={test: via})))
        for test in ("StringNotEquals", "StringEquals")
    )
    letters = only.create_queue(QueueName="letters", Attributes={"VisibilityTimeout": "0"})["QueueUrl"]
    redrive = json.dumps({"deadLetterTargetArn": arn(node, "sqs", "letters"), "maxReceiveCount": 1})
    settings = {"KmsMasterKeyId": "k", "VisibilityTimeout": "0", "RedrivePolicy": redrive}
    source = only.create_queue(QueueName="source", Attributes=settings)["QueueUrl"]
    only.send_message(QueueUrl=source, MessageBody="text")
    eventually(lambda: [only.receive_message(QueueUrl=url) for url in (source, letters)][1].get("Messages"))
    only.start_message_move_task(SourceArn=arn(node, "sqs", "letters"))
    eventually(lambda: only.receive_message(QueueUrl=source).get("Messages"))
    eventually(
        lambda: (
            only.list_message_move_tasks(SourceArn=arn(node, "sqs", "letters"))["Results"][0]["Status"] == "COMPLETED"
        )
    )
    with lacks("kms:Decrypt"):
        eventually(
            lambda: only.receive_message(QueueUrl=source) and never.receive_message(QueueUrl=letters).get("Messages")
        )


def schedule(node):
    """Creates the schedule `pay` in a new group. Its target is a missing queue with the group's name."""
    group, scheduler = unique(), node.client("scheduler")
    members = {"Name": "pay", "GroupName": group, "ScheduleExpression": "at(2100-01-01T00:00:00)"}
    members["FlexibleTimeWindow"] = {"Mode": "OFF"}
    members["Target"] = {"Arn": arn(node, "sqs", group), "RoleArn": role(node, ALL)}
    scheduler.create_schedule_group(Name=group)
    scheduler.create_schedule(**members)
    return group, members


@pytest.mark.parametrize("is_deleted", [False, True])
def test_a_deny_on_one_schedule_protects_its_input(node, is_deleted):
    group, _ = schedule(node)
    if is_deleted:
        node.client("scheduler").delete_schedule(Name="pay", GroupName=group)

    def create(denied):
        keys = node.user(ALL, deny("scheduler:*", arn(node, "scheduler", f"schedule/{denied}")))
        node.client("sqs", keys).create_queue(QueueName=group)

    for denied in f"{group}/pay", "*/p?y", "*ay":
        with lacks("scheduler:GetSchedule"):
            create(denied)
    create("other/pay" if is_deleted else f"{group}/other")


def test_a_schedule_keeps_a_denied_role_or_target(node):
    group, members = schedule(node)
    old = members["Target"]
    members["Target"] = {"Arn": arn(node, "sqs", "other"), "RoleArn": role(node, ALL)}
    for action, resource in ("iam:PassRole", old["RoleArn"]), ("sqs:SendMessage", old["Arn"]):
        user = node.client("scheduler", node.user(ALL, deny(action, resource)))
        with lacks(action):
            user.update_schedule(**members)
        with lacks(action):
            user.delete_schedule_group(Name=group)
    user = node.client("scheduler", node.user(ALL | {"Action": ["scheduler:*", "iam:PassRole"]}))
    user.update_schedule(**members)
    user.delete_schedule_group(Name=group)


def test_a_denied_connection_keeps_its_login(node):
    login = {"ApiKeyAuthParameters": {"ApiKeyName": "x", "ApiKeyValue": "secret"}}
    node.client("events").create_connection(
        Name="keyed", KmsKeyIdentifier="k", AuthorizationType="API_KEY", AuthParameters=login
    )
    for call in "deauthorize_connection", "delete_connection":
        for action in "kms:Decrypt", "bascule:UseConnection":
            with lacks(action):
                getattr(node.client("events", node.user(ALL, deny(action))), call)(Name="keyed")
        getattr(node.client("events", node.user(ALL | {"Action": "events:*"})), call)(Name="keyed")


def test_a_validator_needs_read_access(node):
    bus = node.client("events").create_event_bus(Name="checked")["EventBusArn"]
    user = cli(node, ALL, deny(TAIL, bus))
    assert TAIL in user("validator create v --bus checked --mode quarantine")
    assert TAIL in user("validator create v --bus checked --mode reject")
    node.bascule("validator", "create", "v", "--bus", "checked", "--mode", "reject")
    assert TAIL in user("validator update v --mode quarantine")
    node.bascule("validator", "update", "v", "--mode", "quarantine")
    assert TAIL in user("validator update v --source shop")
    assert not user("validator update v --mode off")


@pytest.mark.parametrize("service", ["events", "sqs"])
def test_a_denied_reader_cannot_grant_reading(node, service):
    name, admin = unique(), node.client(service)
    if service == "events":
        read, granted, send = TAIL, "events:PutTargets", "events:PutEvents"
        admin.create_event_bus(Name=name)
    else:
        read, granted, send = "sqs:ReceiveMessage", "sqs:Receive*", "sqs:SendMessage"
        url = admin.create_queue(QueueName=name)["QueueUrl"]
    user = node.client(service, node.user(ALL, deny(read)))

    def grant(action, *more):
        return ALL | {"Sid": "yes", "Action": action, "Principal": {"AWS": [GUEST, *more]}}

    def put(client, *statements):
        if service == "events":
            client.put_permission(EventBusName=name, Policy=policy(*statements))
        else:
            client.set_queue_attributes(QueueUrl=url, Attributes={"Policy": policy(*statements)})

    put(user, grant(send), deny(granted, Sid="no", Principal="*"))
    with lacks(read):
        put(user, grant(granted))
    put(admin, grant(granted, "333333333333"))
    put(user, grant([granted, send]))
    with lacks(read):
        put(user, grant(granted, "333333333333"))
    if service == "sqs":
        user.add_permission(QueueUrl=url, Label="a", AWSAccountIds=[GUEST], Actions=["SendMessage"])
        with lacks(read):
            user.add_permission(QueueUrl=url, Label="b", AWSAccountIds=[GUEST], Actions=["*"])

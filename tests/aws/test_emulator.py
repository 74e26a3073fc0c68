"""`basculed dev` as an emulator: aws.env, test accounts, made-up credentials and the reset call."""

import json
import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from harness import eventually, policy, refused
from harness.daemon import ANY_PORT, ISOLATION, Daemon
from harness.pipes import TRUST as PIPES_TRUST

RESET, RECORDED = "/_bascule/reset", "/_bascule/recorded"
MADE_UP = {"AccessKeyId": "test", "SecretAccessKey": "test"}
OTHER_ACCOUNT = {"AccessKeyId": "111122223333"}
OAUTH = {"ClientParameters": {"ClientID": "a", "ClientSecret": "b"}, "HttpMethod": "POST"}
PLAIN_OAUTH = {
    "Name": "plain",
    "AuthorizationType": "OAUTH_CLIENT_CREDENTIALS",
    "AuthParameters": {"OAuthParameters": OAUTH | {"AuthorizationEndpoint": "http://127.0.0.1:1/"}},
}


@pytest.fixture(scope="module")
def emulator(tmp_path_factory):
    folder = tmp_path_factory.mktemp("emulator") / "it's a folder"
    folder.mkdir()
    with Daemon(folder, "--emulator", "--set", "node.region=eu-central-1") as running:
        yield running


def test_the_printed_commands_work(emulator):
    commands = [line for line in emulator.log.read_text().splitlines() if line.startswith(("  . ", "  aws "))]
    env = ISOLATION | {"PATH": f"{Path(sys.executable).parent}:{os.defpath}", "AWS_ENDPOINT_URL": emulator.endpoint}
    done = subprocess.run(["sh", "-ec", "\n".join(commands)], env=env, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    assert json.loads(done.stdout)["FailedEntryCount"] == 0
    assert (emulator.folder / "aws.env").stat().st_mode & 0o077 == 0


def test_made_up_credentials_and_reset_need_the_flag(daemon, emulator):
    assert emulator.client("sts", MADE_UP).get_caller_identity()["Account"] == emulator.account
    for keys in (MADE_UP, MADE_UP | OTHER_ACCOUNT):
        with refused("InvalidClientTokenId"):
            daemon.client("sts", keys).get_caller_identity()
    assert daemon.send(b"", {}, RESET).status == 404
    assert emulator.send(b"", {}, RESET, "GET").status == 403
    assert emulator.send(b"", {"Origin": "https://example.com"}, RESET).status == 403


def test_the_emulator_still_checks_issued_keys(emulator):
    user = emulator.user()
    with refused("AccessDeniedException"):
        emulator.client("events", user).list_rules()
    emulator.client("iam").delete_access_key(UserName=user["UserName"], AccessKeyId=user["AccessKeyId"])
    with refused("UnrecognizedClientException"):
        emulator.client("events", user).list_rules()


def test_a_node_with_a_region_keeps_it(daemon, emulator):
    assert ":eu-central-1:" in emulator.client("events", region_name="us-east-1").describe_event_bus()["Arn"]
    with refused("InvalidSignatureException", daemon.region):
        daemon.client("events", region_name="eu-west-1").list_rules()


def test_global_services_accept_us_east_1(tmp_path):
    with Daemon(tmp_path, "--set", "node.region=eu-central-1") as daemon:
        assert daemon.client("sts", region_name="us-east-1").get_caller_identity()["Account"] == daemon.account


def test_accounts_are_created_on_first_use_and_isolated(daemon, events):
    other = daemon.client("events", daemon.keys | {"AccessKeyId": "555566667777"})
    with ThreadPoolExecutor(4) as pool:
        arns = list(pool.map(lambda n: other.create_event_bus(Name=f"isolated-{n}")["EventBusArn"], range(4)))
    assert all(":555566667777:" in arn for arn in arns)
    assert events.list_event_buses(NamePrefix="isolated-")["EventBuses"] == []


def test_a_production_node_accepts_no_development_keys(tmp_path):
    with Daemon(tmp_path, groups=12) as daemon:
        user = daemon.user({"Action": "events:CreateConnection", "Resource": "*"})
    settings = {"node.data": "data", "keys.root": "keys/root.key", "tls.folder": "pki"}
    settings = {key: str(daemon.folder / path) for key, path in settings.items()}
    settings |= {"node.region": daemon.region, "node.account": daemon.account}
    settings |= {f"listen.{name}": ANY_PORT for name in ("grpc", "admin", "peer")}
    config = tmp_path / "basculed.toml"
    for aws in ({}, {"listen.aws": ANY_PORT}):
        config.write_text("".join(f"{key} = {json.dumps(value)}\n" for key, value in (settings | aws).items()))
        with subprocess.Popen([daemon.command[0], "--config", config], stdout=subprocess.PIPE, env={}) as node:
            try:
                ready = json.loads(node.stdout.readline())
                assert ("aws" in ready) == bool(aws)
                if aws:
                    daemon.endpoint = f"https://{ready['aws']}"
                    assert daemon.client("sts", user).get_caller_identity()["Arn"] == user["Arn"]
                    assert daemon.send(b"", {}, RESET).status == 404
                    with refused("ValidationException", "delivery.allow_http"):
                        daemon.client("events", user).create_connection(**PLAIN_OAUTH)
                    for keys in (daemon.keys, daemon.keys | OTHER_ACCOUNT, MADE_UP):
                        with refused("InvalidClientTokenId"):
                            daemon.client("sts", keys).get_caller_identity()
            finally:
                node.kill()


def test_the_aws_port_does_not_keep_other_nodes_from_starting(tmp_path):
    daemon = Daemon(tmp_path)
    assert daemon.command[-2:] == ["--aws", ANY_PORT]
    del daemon.command[-2:]
    with daemon:
        assert not daemon.endpoint.endswith(":6471")
        first_keys = daemon.keys
    with daemon:
        assert daemon.keys == first_keys


def test_targets_in_aws_are_recorded(daemon, emulator):
    events, at = emulator.client("events", MADE_UP), f"{emulator.region}:{emulator.account}"
    targets = [
        {"Id": "function", "Arn": f"arn:aws:lambda:{at}:function:f", "InputPath": "$.detail"},
        {"Id": "topic", "Arn": "arn:aws:sns:us-west-2:444455556666:t"},
        {
            "Id": "fifo",
            "Arn": "arn:aws:sqs:us-west-2:444455556666:q.fifo",
            "SqsParameters": {"MessageGroupId": "$.detail.k"},
        },
        {
            "Id": "stream",
            "Arn": f"arn:aws:kinesis:{at}:stream/s",
            "KinesisParameters": {"PartitionKeyPath": "$.source"},
        },
    ]
    events.put_rule(Name="recorded", EventPattern='{"source":["recorded"]}')
    assert events.put_targets(Rule="recorded", Targets=targets)["FailedEntryCount"] == 0
    assert events.list_targets_by_rule(Rule="recorded")["Targets"] == sorted(targets, key=lambda it: it["Id"])
    # More than one page of the CLI's listing.
    for _ in range(3):
        events.put_events(Entries=[{"Source": "recorded", "DetailType": "t", "Detail": '{"k":"v"}'}] * 10)

    def recorded():
        return emulator.send(b"", {}, RECORDED, "GET").json()["Deliveries"]

    eventually(lambda: len(recorded()) == 120)
    found = {it["TargetId"]: it for it in recorded()}
    assert [found[it["Id"]]["TargetArn"] for it in targets] == [it["Arn"] for it in targets]
    assert (json.loads(found["function"]["Body"]), found["fifo"]["Key"]) == ({"k": "v"}, "v")
    assert found["stream"]["Key"] == "recorded"
    assert json.loads(found["topic"]["Body"])["id"] == found["topic"]["EventId"]
    assert emulator.bascule("delivery", "recorded")["Deliveries"] == recorded()
    assert len(emulator.bascule("delivery", "recorded", "--rule", "recorded", "--target", "fifo")["Deliveries"]) == 30
    assert emulator.bascule("delivery", "recorded", "--rule", "other")["Deliveries"] == []
    assert emulator.send(b"", {"Origin": "https://example.com"}, RECORDED, "GET").status == 403
    assert emulator.send(b"", {}, RESET).status == 200
    assert recorded() == []

    assert daemon.send(b"", {}, RECORDED, "GET").status == 404
    with pytest.raises(AssertionError, match="only `basculed dev --emulator`"):
        daemon.bascule("delivery", "recorded")
    daemon.client("events").put_rule(Name="not-recorded", EventPattern='{"source":["recorded"]}')
    with refused("ValidationException", "No connection reaches"):
        daemon.client("events").put_targets(Rule="not-recorded", Targets=targets[1:2])


def create_everything(emulator, keys):
    """Creates resources that depend on each other. Most of these calls fail if the resource exists."""
    events, sqs, iam = (emulator.client(service, keys) for service in ("events", "sqs", "iam"))
    dead = sqs.create_queue(QueueName="a-dead")["QueueUrl"]
    queue = sqs.get_queue_attributes(QueueUrl=dead, AttributeNames=["QueueArn"])["Attributes"]["QueueArn"]
    redrive = json.dumps({"deadLetterTargetArn": queue, "maxReceiveCount": 1})
    sqs.create_queue(QueueName="b-orders", Attributes={"RedrivePolicy": redrive})
    assert not sqs.receive_message(QueueUrl=dead).get("Messages")
    sqs.send_message(QueueUrl=dead, MessageBody="left over")
    events.create_archive(ArchiveName="kept", EventSourceArn=events.create_event_bus(Name="shop")["EventBusArn"])
    for bus in ("default", "shop"):
        events.put_rule(Name="all", EventBusName=bus, EventPattern='{"source":["a"]}')
        events.put_targets(Rule="all", EventBusName=bus, Targets=[{"Id": "queue", "Arn": queue}])
    events.put_permission(Action="events:PutEvents", Principal="999999999999", StatementId="other")
    events.update_event_bus(Description="changed", DeadLetterConfig={"Arn": queue})
    events.tag_resource(ResourceARN=events.describe_event_bus()["Arn"], Tags=[{"Key": "a", "Value": "b"}])
    auth = {"ApiKeyAuthParameters": {"ApiKeyName": "key", "ApiKeyValue": "value"}}
    connection = events.create_connection(Name="api", AuthorizationType="API_KEY", AuthParameters=auth)["ConnectionArn"]
    events.create_api_destination(
        Name="api", ConnectionArn=connection, InvocationEndpoint=emulator.endpoint, HttpMethod="POST"
    )
    document = policy({"Action": "events:*", "Resource": "*"})
    managed = iam.create_policy(PolicyName="events", PolicyDocument=document)["Policy"]["Arn"]
    iam.create_policy_version(PolicyArn=managed, PolicyDocument=document)
    trust = policy({"Principal": {"Service": "events.amazonaws.com"}, "Action": "sts:AssumeRole"})
    iam.create_role(RoleName="deliver", AssumeRolePolicyDocument=trust)
    iam.attach_role_policy(RoleName="deliver", PolicyArn=managed)
    trust = trust.replace("events.", "scheduler.")
    target = {"Arn": queue, "RoleArn": iam.create_role(RoleName="run", AssumeRolePolicyDocument=trust)["Role"]["Arn"]}
    scheduler, times = emulator.client("scheduler", keys), {"ScheduleExpression": "at(2100-01-01T00:00:00)"}
    scheduler.create_schedule_group(Name="shop")
    for group in ("default", "shop"):
        scheduler.create_schedule(Name="s", GroupName=group, Target=target, FlexibleTimeWindow={"Mode": "OFF"}, **times)
    login = {"BasicAuthParameters": {"Username": "u", "Password": "p"}}
    broker = events.create_connection(Name="broker", AuthorizationType="BASIC", AuthParameters=login)["ConnectionArn"]
    emulator.client("pipes", keys).create_pipe(
        Name="orders",
        DesiredState="STOPPED",
        Source="amqp://127.0.0.1:5671",
        SourceParameters={"RabbitMQBrokerParameters": {"QueueName": "q", "Credentials": {"BasicAuth": broker}}},
        Target=queue,
        RoleArn=iam.create_role(RoleName="pipe", AssumeRolePolicyDocument=PIPES_TRUST)["Role"]["Arn"],
    )
    iam.create_user(UserName="alice")
    iam.create_access_key(UserName="alice")
    iam.create_open_id_connect_provider(Url=emulator.endpoint, ClientIDList=["bascule"])
    emulator.client("logs", keys).create_log_group(logGroupName="/kept", deletionProtectionEnabled=True)


def test_reset_deletes_the_resources_of_all_accounts(emulator):
    accounts = [MADE_UP, MADE_UP | OTHER_ACCOUNT]
    for _ in range(2):
        for keys in accounts:
            create_everything(emulator, keys)
        response = emulator.send(b"", {}, RESET)
        assert response.status == 200, response.body
        for keys in accounts:
            events = emulator.client("events", keys)
            bus = events.describe_event_bus()
            assert not bus.keys() & {"Policy", "Description", "DeadLetterConfig"}
            assert events.list_tags_for_resource(ResourceARN=bus["Arn"])["Tags"] == events.list_rules()["Rules"] == []
            assert not emulator.client("sqs", keys).list_queues().get("QueueUrls")

"""The emulator with callers in several regions at once."""

import json
import os
import shutil
import signal
import subprocess
import urllib.parse
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import eventually, policy, refused
from harness.daemon import TIMEOUT_SECONDS, Daemon
from harness.routing import EVERYTHING, TRUST, Inbox, entry

REGIONS = FIRST, SECOND, THIRD = "eu-west-1", "us-east-1", "ap-south-1"
ACCOUNT, OTHER_ACCOUNT = "000000000000", "111122223333"
MADE_UP_ROLE = f"arn:aws:iam::{ACCOUNT}:role/made-up"


@pytest.fixture(scope="module")
def running(tmp_path_factory):
    with Daemon(tmp_path_factory.mktemp("emulator"), "--emulator", groups=1) as node:
        yield node


@pytest.fixture
def emulator(running):
    """Its first node is taken, so that the other regions get further ones."""
    assert running.send(b"", {}, "/_bascule/reset").status == 200
    client(running, "sqs", FIRST).create_queue(QueueName="first")
    return running


def client(node, service, region, keys=None, account=None):
    keys = keys or {"AccessKeyId": account or "test", "SecretAccessKey": "test"}
    return node.client(service, keys, recorded=False, region_name=region)


def route(node, region, target, name="all", account=None):
    events = client(node, "events", region, account=account)
    events.put_rule(Name=name, EventPattern=EVERYTHING)
    assert events.put_targets(Rule=name, Targets=[{"Id": "t"} | target])["FailedEntries"] == []


def inbox(node, region, account=None):
    """A queue `inbox` that gets all events of the region's default bus."""
    sqs = client(node, "sqs", region, account=account)
    queue = Inbox(sqs, sqs.create_queue(QueueName="inbox")["QueueUrl"])
    route(node, region, {"Arn": queue.arn}, "inbox", account)
    return queue


def put(node, region, account=None):
    return client(node, "events", region, account=account).put_events(Entries=[entry("default")])["Entries"][0][
        "EventId"
    ]


def bus(region, account=ACCOUNT):
    return f"arn:aws:events:{region}:{account}:event-bus/default"


def await_reason(node, number, event_id, reason):
    """Waits until the node with this number gives this reason for not having delivered the event."""
    context = node.folder / (f"regions/{number}" if number else "") / "context.toml"
    command = [os.environ["BASCULE"], "--context", context, "-o", "json", "event", "explain", event_id]

    def explanation():
        return subprocess.run(command, capture_output=True, text=True, env={}, timeout=TIMEOUT_SECONDS).stdout

    eventually(lambda: reason in explanation(), pause=0.2)


def recorded(node):
    return node.send(b"", {}, "/_bascule/recorded", "GET").json()["Deliveries"]


def test_regions_that_begin_together_keep_their_own_resources_until_a_reset(tmp_path):
    node = Daemon(tmp_path, "--emulator", groups=1)
    with node:
        # Creating a client is not safe in a thread.
        clients = [client(node, "sqs", region) for region in REGIONS]
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda sqs: sqs.create_queue(QueueName=sqs.meta.region_name), clients))
        for region in REGIONS:
            inbox(node, region)
    with node:
        for region in REGIONS:
            sqs, event_id = client(node, "sqs", region), put(node, region)
            urls = sqs.list_queues()["QueueUrls"]
            assert sorted(url.rpartition("/")[2] for url in urls) == sorted([region, "inbox"])
            queue = Inbox(sqs, sqs.get_queue_url(QueueName="inbox")["QueueUrl"])
            [event] = queue.bodies(1)
            assert (queue.arn, event["id"], event["region"]) == (
                f"arn:aws:sqs:{region}:{ACCOUNT}:inbox",
                event_id,
                region,
            )

        assert node.send(b"", {}, "/_bascule/reset").status == 200
        assert [client(node, "sqs", region).list_queues().get("QueueUrls", []) for region in REGIONS] == [[]] * 3
        # The context file names the region that is used first, and the nodes are used again.
        for region in reversed(REGIONS):
            inbox(node, region)
        assert f":{THIRD}:" in json.dumps(node.bascule("queue", "list"))
        assert sorted(path.name for path in (node.folder / "regions").iterdir()) == ["1", "2"]
        node.process.send_signal(signal.SIGTERM)
        assert node.process.wait(TIMEOUT_SECONDS) == 0
        assert node.process.stdout.read() == b""


def test_a_name_that_no_region_has_means_the_default_region(emulator):
    assert [f":{SECOND}:" in Inbox(client(emulator, "sqs", name)).arn for name in ("local", "eu-west1")] == [True] * 2


@pytest.mark.parametrize("region", REGIONS)
def test_cloudtrail_names_the_region_of_a_call(emulator, region):
    created = client(emulator, "events", region).create_event_bus(Name="audited")
    request = [{"AttributeKey": "RequestId", "AttributeValue": created["ResponseMetadata"]["RequestId"]}]
    trail = client(emulator, "cloudtrail", region)
    events = eventually(lambda: trail.lookup_events(LookupAttributes=request)["Events"])
    assert {json.loads(event["CloudTrailEvent"])["awsRegion"] for event in events} == {region}


def test_a_key_keeps_its_region(running):
    assert running.send(b"", {}, "/_bascule/reset").status == 200
    key = client(running, "kms", FIRST).create_key()["KeyMetadata"]
    assert client(running, "kms", SECOND).list_keys()["Keys"] == []
    assert client(running, "kms", FIRST).describe_key(KeyId=key["KeyId"])["KeyMetadata"]["Arn"] == key["Arn"]


def test_schedules_fire_and_deliveries_are_recorded_in_each_region(emulator):
    functions = [f"arn:aws:lambda:{region}:{ACCOUNT}:function:f" for region in REGIONS]
    for region, function in zip(REGIONS, functions, strict=True):
        events = client(emulator, "events", region)
        rule = events.put_rule(Name="yearly", ScheduleExpression="cron(0 0 1 1 ? 2099)")["RuleArn"]
        events.put_targets(Rule="yearly", Targets=[{"Id": "f", "Arn": function}])
        assert emulator.send(b"", {}, "/_bascule/fire?" + urllib.parse.urlencode({"arn": rule})).status == 200
    eventually(lambda: [delivery["TargetArn"] for delivery in recorded(emulator)] == functions)
    assert emulator.send(b"", {}, "/_bascule/reset").status == 200
    assert recorded(emulator) == []


def test_an_event_goes_to_a_bus_in_another_region_once(emulator):
    route(emulator, FIRST, {"Arn": bus(SECOND), "RoleArn": MADE_UP_ROLE})
    route(emulator, SECOND, {"Arn": bus(FIRST), "RoleArn": MADE_UP_ROLE})
    queue, event_id = inbox(emulator, SECOND), put(emulator, FIRST)
    await_reason(emulator, 1, event_id, "THIRD_ACCOUNT_HOP_DETECTED")
    assert [(event["id"], event["region"]) for event in queue.bodies(1)] == [(event_id, FIRST)]
    assert [delivery["TargetArn"] for delivery in eventually(lambda: recorded(emulator))] == [bus(SECOND)]


def test_a_bus_of_another_account_and_region_needs_its_policy(emulator):
    iam, queue = client(emulator, "iam", FIRST), inbox(emulator, SECOND, OTHER_ACCOUNT)
    role = iam.create_role(RoleName="forward", AssumeRolePolicyDocument=TRUST)["Role"]["Arn"]
    allow = policy({"Action": "events:PutEvents", "Resource": "*"})
    iam.put_role_policy(RoleName="forward", PolicyName="put", PolicyDocument=allow)
    route(emulator, FIRST, {"Arn": bus(SECOND, OTHER_ACCOUNT), "RoleArn": role})
    await_reason(emulator, 0, put(emulator, FIRST), "may not events:PutEvents")
    events = client(emulator, "events", SECOND, account=OTHER_ACCOUNT)
    events.put_permission(Action="events:PutEvents", Principal=ACCOUNT, StatementId="other")
    event_id = put(emulator, FIRST)
    assert [(event["id"], event["account"]) for event in queue.bodies(1)] == [(event_id, ACCOUNT)]


@pytest.mark.parametrize("kind", ["user", "role"])
@pytest.mark.parametrize("account", [ACCOUNT, OTHER_ACCOUNT])
def test_users_and_roles_have_their_rights_in_every_region(emulator, kind, account):
    iam, named = client(emulator, "iam", THIRD, account=account), {f"{kind.title()}Name": "worker"}
    client(emulator, "sqs", SECOND).create_queue(QueueName="second")
    if kind == "user":
        iam.create_user(Path="/team/", **named)
        keys = iam.create_access_key(**named)["AccessKey"]
    else:
        trust = policy({"Principal": {"AWS": account}, "Action": "sts:AssumeRole"})
        arn = iam.create_role(Path="/team/", AssumeRolePolicyDocument=trust, **named)["Role"]["Arn"]
        keys = client(emulator, "sts", THIRD, account=account).assume_role(RoleArn=arn, RoleSessionName="test")[
            "Credentials"
        ]
    clients = [client(emulator, "sqs", region, keys) for region in (FIRST, SECOND)]

    def change(call, is_allowed, **members):
        getattr(iam, call.format(kind))(**members | (named if "{}" in call else {}))
        for sqs in clients:
            if is_allowed:
                sqs.list_queues()
            else:
                with refused("AccessDenied"):
                    sqs.list_queues()

    listing = {"Action": "sqs:ListQueues", "Resource": "*"}
    allow, nothing = policy(listing), policy({"Action": "events:ListRules", "Resource": "*"})
    if_tagged = policy(listing | {"Condition": {"StringEquals": {"aws:PrincipalTag/team": "shop"}}})
    managed = iam.create_policy(PolicyName="managed", PolicyDocument=nothing)["Policy"]["Arn"]
    change("put_{}_policy", False, PolicyName="own", PolicyDocument=if_tagged)
    change("tag_{}", True, Tags=[{"Key": "team", "Value": "shop"}])
    change("untag_{}", False, TagKeys=["team"])
    change("put_{}_policy", True, PolicyName="own", PolicyDocument=allow)
    change("put_{}_permissions_boundary", False, PermissionsBoundary=managed)
    change("delete_{}_permissions_boundary", True)
    change("delete_{}_policy", False, PolicyName="own")
    change("attach_{}_policy", False, PolicyArn=managed)
    change("create_policy_version", True, PolicyArn=managed, PolicyDocument=allow, SetAsDefault=True)
    change("detach_{}_policy", False, PolicyArn=managed)
    iam.delete_policy_version(PolicyArn=managed, VersionId="v1")
    change("delete_policy", False, PolicyArn=managed)
    with refused("UnrecognizedClientException"):
        client(emulator, "events", SECOND, keys | {"SecretAccessKey": "wrong"}).list_rules()


def test_a_role_limits_deliveries_in_every_region(emulator):
    iam, queue = client(emulator, "iam", FIRST), Inbox(client(emulator, "sqs", SECOND))
    role = iam.create_role(RoleName="send", AssumeRolePolicyDocument=TRUST)["Role"]["Arn"]
    route(emulator, SECOND, {"Arn": queue.arn, "RoleArn": role})
    event_id = put(emulator, SECOND)
    await_reason(emulator, 1, event_id, "may not sqs:SendMessage")
    assert not queue.poll()
    allow = policy({"Action": "sqs:SendMessage", "Resource": queue.arn})
    iam.put_role_policy(RoleName="send", PolicyName="send", PolicyDocument=allow)
    assert [event["id"] for event in queue.bodies(1)] == [event_id]


def test_a_node_that_cannot_start_fails_only_its_region(tmp_path):
    with Daemon(tmp_path, "--emulator", groups=1) as node:
        queue = inbox(node, FIRST)
        (node.folder / "regions").write_text("")
        with refused("InternalException", "regions/1"):
            client(node, "events", SECOND).list_rules()
        event_id = put(node, FIRST)
        assert [event["id"] for event in queue.bodies(1)] == [event_id]
        (node.folder / "regions").unlink()
        assert client(node, "events", SECOND).list_rules()["Rules"] == []


def test_the_first_region_after_a_reset_gets_the_first_node_despite_an_old_long_poll(emulator):
    queue = Inbox(client(emulator, "sqs", THIRD))
    with ThreadPoolExecutor() as pool:
        pool.submit(queue.sqs.receive_message, QueueUrl=queue.url, WaitTimeSeconds=3)
        client(emulator, "sqs", THIRD).list_queues()
        assert emulator.send(b"", {}, "/_bascule/reset").status == 200
        assert Inbox(client(emulator, "sqs", SECOND)).arn in json.dumps(emulator.bascule("queue", "list"))


def test_a_role_that_the_cli_changes_counts_in_a_region_without_requests(emulator):
    iam, queue = client(emulator, "iam", FIRST), Inbox(client(emulator, "sqs", SECOND))
    role = iam.create_role(RoleName="send", AssumeRolePolicyDocument=TRUST)["Role"]["Arn"]
    route(emulator, SECOND, {"Arn": queue.arn, "RoleArn": role})
    event_id = put(emulator, SECOND)
    await_reason(emulator, 1, event_id, "may not sqs:SendMessage")
    document = emulator.folder.with_name("send.json")
    document.write_text(policy({"Action": "sqs:SendMessage", "Resource": queue.arn}))
    emulator.bascule("role", "put-policy", "send", "--policy-name=send", f"--document={document}")
    await_reason(emulator, 1, event_id, "DELIVERED")


def test_a_node_that_fails_late_in_its_start_can_start_again(tmp_path):
    with Daemon(tmp_path, "--emulator", groups=1) as node:
        inbox(node, FIRST)
        (node.folder / "regions/1/context.toml/in-the-way").mkdir(parents=True)
        with refused("InternalException", "context.toml"):
            client(node, "events", SECOND).list_rules()
        shutil.rmtree(node.folder / "regions/1/context.toml")
        assert [len(client(node, "events", region).list_rules()["Rules"]) for region in (FIRST, SECOND)] == [1, 0]


def test_events_for_another_region_outlast_a_restart(tmp_path):
    node = Daemon(tmp_path, "--emulator", groups=1)
    with node:
        route(node, FIRST, {"Arn": bus(SECOND), "RoleArn": MADE_UP_ROLE})
        inbox(node, SECOND)
        node.bascule("target", "pause", "--rule=all", "--id=t")
        client(node, "events", FIRST).put_events(Entries=[entry("default")] * 10)
        # Deliveries are under way at the kill, or begin before the other node has started.
        node.bascule("target", "resume", "--rule=all", "--id=t")
    with node:
        sqs, ids = client(node, "sqs", SECOND), set()
        queue = Inbox(sqs, sqs.get_queue_url(QueueName="inbox")["QueueUrl"])
        eventually(lambda: ids.update(json.loads(message["Body"])["id"] for message in queue.poll()) or len(ids) == 10)

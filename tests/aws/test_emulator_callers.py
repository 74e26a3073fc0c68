"""The emulator with tests that sign nothing, connect early, create things in any order or repeat themselves."""

import json
import os
import socket
import subprocess
import urllib.parse

import pytest

from harness import eventually
from harness.daemon import ANY_PORT, TIMEOUT_SECONDS, Daemon

RESET = "/_bascule/reset"
BROWSER = {"User-Agent": "Mozilla/5.0", "Accept-Language": "en"}
EVENT = {"Source": "shop", "DetailType": "Order", "Detail": "{}"}
CLOUD_EVENT = {"ce-specversion": "1.0", "ce-id": "1", "ce-source": "shop", "ce-type": "Order"}
JSON_TYPE = {"Content-Type": "application/x-amz-json-1.1"}
# The service, method, path, headers and body of one call for each kind of route.
ROUTES = [
    ("sqs", "GET", "/?Action=ListQueues", {}, ""),
    ("sqs", "POST", "/", {}, "Action=CreateQueue&QueueName=unsigned"),
    ("sqs", "POST", "/", JSON_TYPE | {"X-Amz-Target": "AmazonSQS.ListQueues"}, "{}"),
    ("iam", "GET", "/?Action=ListRoles", {}, ""),
    ("sts", "POST", "/", {}, "Action=GetCallerIdentity"),
    ("events", "POST", "/", JSON_TYPE | {"X-Amz-Target": "AWSEvents.ListRules"}, "{}" + " " * 200_000),
    ("events", "POST", "/cloudevents", CLOUD_EVENT | {"Content-Type": "application/json"}, "{}"),
    ("kms", "POST", "/", JSON_TYPE | {"X-Amz-Target": "TrentService.ListKeys"}, "{}"),
    ("logs", "POST", "/", JSON_TYPE | {"X-Amz-Target": "Logs_20140328.DescribeLogGroups"}, "{}"),
    ("scheduler", "GET", "/schedules", {}, ""),
    ("schemas", "GET", "/v1/registries", {}, ""),
    ("pipes", "GET", "/v1/pipes", {}, ""),
]


@pytest.fixture(scope="module")
def emulator(tmp_path_factory):
    with Daemon(tmp_path_factory.mktemp("callers"), "--emulator") as running:
        yield running


def signed_url(path, service, key_id):
    credential = urllib.parse.quote(f"{key_id}/20270101/us-east-1/{service}/aws4_request", safe="")
    signature = f"X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Credential={credential}&X-Amz-Signature=0"
    return f"{path}{'&' if '?' in path else '?'}{signature}"


@pytest.mark.parametrize("route", ROUTES, ids=[f"{service} {method} {path}" for service, method, path, *_ in ROUTES])
def test_only_the_emulator_takes_calls_without_a_valid_signature(daemon, emulator, route):
    service, method, path, headers, body = route
    partial = {"Authorization": f"AWS4-HMAC-SHA256 Credential=test/20270101/us-east-1/{service}/aws4_request"}
    for url, extra in [(path, {}), (signed_url(path, service, "test"), {}), (path, partial)]:
        response = emulator.send(body.encode(), headers | extra, url, method)
        assert response.status in (200, 202), (url, extra, response.body)
        assert daemon.send(body.encode(), headers | extra, url, method).status in (400, 401, 403)


def test_a_signed_url_chooses_the_account_but_cannot_use_an_issued_key(emulator):
    def who(key_id):
        return emulator.send(b"", {}, signed_url("/?Action=GetCallerIdentity", "sts", key_id), "GET")

    assert b"<Account>121212121212</Account>" in who("121212121212").body
    assert b"MissingAuthenticationToken" in who(emulator.user()["AccessKeyId"]).body
    assert b"MissingAction" in emulator.send(b"", {}, "/", "GET").body


def test_a_web_page_cannot_make_an_unsigned_call(emulator):
    node_js = {"User-Agent": "node", "Accept-Language": "*"}
    for headers, status in [(BROWSER, 403), (BROWSER | {"Sec-Fetch-Site": "none"}, 403), (node_js, 200)]:
        assert emulator.send(b"", headers, "/?Action=ListQueues", "GET").status == status


def test_a_connection_that_stays_silent_is_closed_without_a_tls_alert(emulator):
    address = urllib.parse.urlsplit(emulator.endpoint)
    with socket.create_connection((address.hostname, address.port), TIMEOUT_SECONDS) as connection:
        connection.shutdown(socket.SHUT_WR)
        assert connection.recv(1) == b""
    with socket.create_connection((address.hostname, address.port), TIMEOUT_SECONDS) as connection:
        assert connection.recv(1) == b""


@pytest.mark.parametrize("name", ["later", "later.fifo"])
@pytest.mark.parametrize("account", [None, "new"])
def test_a_queue_may_be_created_after_its_target(emulator, name, account):
    is_fifo, source = name.endswith(".fifo"), f"{name}-{account}"
    owner = f"34343434343{int(is_fifo)}" if account else emulator.account
    events, sqs = emulator.client("events"), emulator.client("sqs", {"AccessKeyId": owner, "SecretAccessKey": "test"})
    target = {"Id": "q", "Arn": f"arn:aws:sqs:{emulator.region}:{owner}:{name}"}
    target |= {"SqsParameters": {"MessageGroupId": "g"}} if is_fifo else {}
    events.put_rule(Name=source, EventPattern=json.dumps({"source": [source]}))
    assert events.put_targets(Rule=source, Targets=[target])["FailedEntryCount"] == 0
    anyone = {"Effect": "Allow", "Principal": {"Service": "events.amazonaws.com"}, "Action": "sqs:*", "Resource": "*"}
    attributes = {"Policy": json.dumps({"Version": "2012-10-17", "Statement": [anyone]})}
    attributes |= {"FifoQueue": "true", "ContentBasedDeduplication": "true"} if is_fifo else {}
    url = sqs.create_queue(QueueName=name, Attributes=attributes)["QueueUrl"]
    events.put_events(Entries=[EVENT | {"Source": source}])
    eventually(lambda: sqs.receive_message(QueueUrl=url, WaitTimeSeconds=1).get("Messages"))


def test_a_reset_forgets_the_client_tokens_and_dead_letters_of_the_default_bus(emulator):
    events, sqs = emulator.client("events"), emulator.client("sqs")
    for _ in range(2):
        assert emulator.send(b"", {}, RESET).status == 200
        assert emulator.bascule("dead-letter", "list")["DeadLetters"] == []
        url, arn = sqs.create_queue(QueueName="q")["QueueUrl"], f"arn:aws:sqs:{emulator.region}:{emulator.account}:q"
        events.put_rule(Name="all", EventPattern='{"source":["shop"]}')
        events.put_targets(Rule="all", Targets=[{"Id": "q", "Arn": arn}, {"Id": "missing", "Arn": f"{arn}2"}])
        emulator.bascule("event", "put", "--source=shop", "--detail-type=Order", "--detail={}", "--client-token=one")
        eventually(lambda url=url: sqs.receive_message(QueueUrl=url, WaitTimeSeconds=1).get("Messages"))
        eventually(lambda: emulator.bascule("dead-letter", "list")["DeadLetters"])


def test_the_folder_of_a_production_node_is_refused_unchanged(tmp_path):
    settings = {"node.data": tmp_path / "data", "keys.root": tmp_path / "keys/root.key", "tls.folder": tmp_path / "pki"}
    settings |= {"node.region": "us-east-1", "node.account": "000000000000"}
    config = tmp_path / "basculed.toml"
    config.write_text("".join(f"{key} = {json.dumps(str(value))}\n" for key, value in settings.items()))

    def run(*words):
        command = [os.environ["BASCULED"], *words]
        return subprocess.run(command, capture_output=True, text=True, env={}, timeout=TIMEOUT_SECONDS)

    def files():
        return {path: path.read_bytes() for path in tmp_path.rglob("*") if path.is_file()}

    created = run("init", "--config", config)
    assert created.returncode == 0, created.stderr
    before = files()
    ports = [f"--{listener}={ANY_PORT}" for listener in ("grpc", "admin", "aws")]
    for folder in (tmp_path, tmp_path / "data"):
        done = run("dev", "--emulator", "--data", folder, *ports)
        assert done.returncode == 78 and "has the data of a production node" in done.stderr, done.stderr
    assert files() == before

    # A plain development node leaves files of its own there.
    plain = Daemon(tmp_path)
    plain.folder, plain.command = tmp_path, [os.environ["BASCULED"], "dev", "--data", tmp_path, *ports]
    with plain:
        pass
    assert "has the data of a production node" in run("dev", "--emulator", "--data", tmp_path, *ports).stderr


def test_a_schedule_or_a_scheduled_rule_can_be_fired_now(daemon, emulator):
    events, sqs, scheduler = (emulator.client(service) for service in ("events", "sqs", "scheduler"))
    url, at = sqs.create_queue(QueueName="fired")["QueueUrl"], f"{emulator.region}:{emulator.account}"
    queue, role = f"arn:aws:sqs:{at}:fired", f"arn:aws:iam::{emulator.account}:role/made-up"
    rule = events.put_rule(Name="fired", ScheduleExpression="cron(0 0 1 1 ? 2100)")["RuleArn"]
    events.put_targets(Rule="fired", Targets=[{"Id": "q", "Arn": queue, "Input": '"rule"'}])
    common = {"ScheduleExpression": "at(2100-01-01T00:00:00)", "FlexibleTimeWindow": {"Mode": "OFF"}}
    common |= {"Target": {"Arn": queue, "RoleArn": role, "Input": '"schedule"'}}
    schedule = scheduler.create_schedule(Name="fired", **common)["ScheduleArn"]
    disabled = scheduler.create_schedule(Name="disabled", State="DISABLED", **common)["ScheduleArn"]

    def fire(arn, node=emulator, method="POST"):
        return node.send(b"", {}, f"/_bascule/fire?arn={urllib.parse.quote(arn)}", method).status

    assert [fire(arn) for arn in (rule, rule, schedule, schedule)] == [200] * 4
    bodies = []

    def have_arrived():
        received = sqs.receive_message(QueueUrl=url, WaitTimeSeconds=1, MaxNumberOfMessages=10, VisibilityTimeout=600)
        bodies.extend(message["Body"] for message in received.get("Messages", []))
        return len(bodies) >= 4

    eventually(have_arrived)
    assert sorted(bodies) == ['"rule"', '"rule"', '"schedule"', '"schedule"']
    assert [fire(arn) for arn in (disabled, f"{rule}2", queue, "no-arn", "")] == [404, 404, 404, 400, 400]
    assert (fire(rule, method="GET"), fire(rule, node=daemon)) == (403, 404)


def test_a_reset_returns_to_the_first_region(emulator):
    assert emulator.send(b"", {}, RESET).status == 200
    assert ":eu-west-1:" in emulator.client("events", region_name="eu-west-1").describe_event_bus()["Arn"]
    assert emulator.send(b"", {}, RESET).status == 200
    assert ":us-east-1:" in json.dumps(emulator.bascule("bus", "describe", "default"))


def test_a_reset_forgets_keys_the_runs_of_schedules_and_the_count_of_recorded_deliveries(emulator):
    kms, scheduler, at = emulator.client("kms"), emulator.client("scheduler"), f"{emulator.region}:{emulator.account}"
    target = {"Arn": f"arn:aws:lambda:{at}:function:f", "RoleArn": f"arn:aws:iam::{emulator.account}:role/made-up"}
    times = {"ScheduleExpression": "at(2100-01-01T00:00:00)", "FlexibleTimeWindow": {"Mode": "OFF"}}

    def runs():
        return [event["EventId"] for event in emulator.bascule("event", "search", "--schedule-group=default")["Events"]]

    for _ in range(2):
        assert emulator.send(b"", {}, RESET).status == 200
        assert kms.list_keys()["Keys"] == []
        kms.create_key()
        arn = scheduler.create_schedule(Name="s", Target=target, **times)["ScheduleArn"]
        assert emulator.send(b"", {}, f"/_bascule/fire?arn={arn}").status == 200
        [delivery] = eventually(lambda: emulator.send(b"", {}, "/_bascule/recorded", "GET").json()["Deliveries"])
        eventually(lambda delivery=delivery: delivery["EventId"] in runs())
        assert (delivery["Sequence"], runs()) == (1, [delivery["EventId"]])

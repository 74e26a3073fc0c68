"""`bascule import aws`, followed by `plan` and `apply` against a daemon.

templates/cdk holds two stacks that aws-cdk-lib 2 synthesized, without their bootstrap check.
"""

import json
import os
import subprocess
from pathlib import Path

import pytest

from harness import eventually, moto
from harness.daemon import TIMEOUT_SECONDS, Daemon

TEMPLATES = Path(__file__).parent / "templates"
SAM = [TEMPLATES / "sam.yaml", "--parameter", "Stage=prod"]
OFFLINE = ["--region", "us-east-1", "--account", "000000000000"]


@pytest.fixture
def node(tmp_path_factory):
    """An empty daemon."""
    with Daemon(tmp_path_factory.mktemp("node")) as running:
        yield running


def run(*arguments, status=0, env=None):
    command = [os.environ["BASCULE"], *arguments]
    done = subprocess.run(command, capture_output=True, text=True, env=env or {}, timeout=TIMEOUT_SECONDS)
    assert done.returncode == status, done.stdout + done.stderr
    return done.stdout + done.stderr


def deploy(node, out, *arguments):
    """Imports, plans and applies, checks that nothing is left to do, and returns the skipped resources."""
    report = node.bascule("import", "aws", *arguments, "--out", out, "--overwrite")
    env = dict.fromkeys(report.get("SecretVariables", []), "secret") | {"BASCULE_CONTEXT": node.folder / "context.toml"}
    run("plan", out, "--detailed-exitcode", status=2, env=env)
    run("apply", out, env=env)
    run("plan", out, "--detailed-exitcode", env=env)
    return sorted(it["Resource"] for it in report["Differences"] if it["Kind"] == "skipped")


def deliver(node, bus, source, detail, queue):
    """Puts an event and returns what arrives in the queue."""
    entry = {"EventBusName": bus, "Source": source, "DetailType": "Order", "Detail": json.dumps(detail)}
    node.client("events").put_events(Entries=[entry])
    sqs = node.client("sqs")
    url = sqs.get_queue_url(QueueName=queue)["QueueUrl"]
    [message] = sqs.receive_message(QueueUrl=url, WaitTimeSeconds=20, VisibilityTimeout=600)["Messages"]
    return json.loads(message["Body"])


def files(folder):
    return {str(path.relative_to(folder)): path.read_text() for path in folder.rglob("*.yaml")}


def test_cdk_stacks_deliver_events(node, tmp_path):
    skipped = deploy(node, tmp_path, TEMPLATES / "cdk")
    assert [name[:-8] for name in skipped] == ["Alerts", "AlertsPolicy", "Refunded"]
    assert deliver(node, "default", "shop", {"amount": 11}, "invoices") == {"total": 11}
    assert [each["EventCount"] for each in node.client("events").list_archives()["Archives"]] == [1]


def test_sam_template_delivers_events(node, tmp_path):
    source = ["--source-account", "111122223333", "--source-region", "eu-west-1"]
    assert deploy(node, tmp_path, *SAM, *source) == ["Mailer", "MailerNightly", "MailerReturned"]
    assert not any(text in str(files(tmp_path)) for text in ["hunter2", "Debug", "111122223333", "eu-west-1"])
    assert deliver(node, "orders-prod", "shop", {"country": "NO"}, "shipping-prod") == {"country": "NO"}
    assert node.client("events").describe_rule(Name="MailerNightly")["State"] == "DISABLED"

    queue = f"arn:aws:sqs:{node.region}:{node.account}:shipping-prod"
    assert deploy(node, tmp_path, *SAM, "--parameter", f"Mailer.Arn={queue}") == ["Mailer"]
    assert deliver(node, "orders-prod", "returns", {"id": 1}, "shipping-prod") == {"id": 1}


def test_targets_that_stay_in_aws_get_their_events(node, tmp_path):
    source = [TEMPLATES / "outside.yaml", "--source-account", moto.ACCOUNT, "--source-region", moto.REGION]
    assert "add --aws-access-key-id" in run("import", "aws", *source, *OFFLINE)
    with moto.Moto(tmp_path) as aws:
        states, sns, sqs = map(aws.client, ["stepfunctions", "sns", "sqs"])
        definition = json.dumps({"StartAt": "a", "States": {"a": {"Type": "Succeed"}}})
        role, inbox = f"arn:aws:iam::{moto.ACCOUNT}:role/r", f"arn:aws:sqs:{moto.REGION}:{moto.ACCOUNT}:inbox"
        machine = states.create_state_machine(name="billing", definition=definition, roleArn=role)["stateMachineArn"]
        alerts = sqs.create_queue(QueueName="inbox")["QueueUrl"]
        ledger = sqs.create_queue(QueueName="ledger.fifo", Attributes={"FifoQueue": "true"})["QueueUrl"]
        sns.subscribe(TopicArn=sns.create_topic(Name="alerts")["TopicArn"], Protocol="sqs", Endpoint=inbox)

        login = ["--aws-access-key-id", "test", "--aws-endpoint", aws.endpoint]
        assert deploy(node, tmp_path / "out", *source, *login) == ["Alerts", "Billing", "Ship"]
        detail = {"customer": "c7"}
        node.client("events").put_events(
            Entries=[{"Source": "shop", "DetailType": "Paid", "Detail": json.dumps(detail)}]
        )

        def receive(url):
            return sqs.receive_message(QueueUrl=url, MessageSystemAttributeNames=["All"]).get("Messages")

        try:
            assert eventually(lambda: aws.invocations("ship"))[0]["detail"] == detail
            [execution] = eventually(lambda: states.list_executions(stateMachineArn=machine)["executions"])
            assert json.loads(states.describe_execution(executionArn=execution["executionArn"])["input"]) == detail
            notification = json.loads(eventually(lambda: receive(alerts))[0]["Body"])
            assert json.loads(notification["Message"])["detail"] == detail
            assert eventually(lambda: receive(ledger))[0]["Attributes"]["MessageGroupId"] == "c7"
        finally:
            print(node.bascule("delivery", "describe", "--rule", "paid"))


def save_cli_output(node, folder):
    def save(file, *command):
        output, path = node.aws(*command), folder / f"{file}.json"
        path.parent.mkdir(parents=True, exist_ok=True)
        with path.open("a") as stream:
            print(json.dumps(output, indent=4), file=stream)
        return output

    for bus in save("buses", "events", "list-event-buses")["EventBuses"]:
        name, on_bus = bus["Name"], ["--event-bus-name", bus["Name"]]
        save("buses", "events", "describe-event-bus", "--name", name)
        save("buses", "events", "list-tags-for-resource", "--resource-arn", bus["Arn"])
        for rule in save("rules", "events", "list-rules", *on_bus)["Rules"]:
            save(f"{name}/{rule['Name']}.targets", "events", "list-targets-by-rule", "--rule", rule["Name"], *on_bus)
    for connection in save("connections", "events", "list-connections")["Connections"]:
        save("connections", "events", "describe-connection", "--name", connection["Name"])
    save("destinations", "events", "list-api-destinations")
    for url in save("queues", "sqs", "list-queues")["QueueUrls"]:
        save("queues", "sqs", "get-queue-attributes", "--queue-url", url, "--attribute-names", "All")
    save("iam", "iam", "get-role", "--role-name", "Role")
    for policy in save("iam", "iam", "list-attached-role-policies", "--role-name", "Role")["AttachedPolicies"]:
        save("iam", "iam", "get-policy", "--policy-arn", policy["PolicyArn"])
        save("iam", "iam", "get-policy-version", "--policy-arn", policy["PolicyArn"], "--version-id", "v1")


def test_cli_output_recreates_the_account(node, tmp_path):
    deploy(node, tmp_path / "first", *SAM)
    save_cli_output(node, tmp_path / "saved")
    for path in (tmp_path / "saved").rglob("*.json"):
        text = path.read_text().replace(node.account, "111122223333").replace(node.region, "eu-west-1")
        # As Windows PowerShell redirects output.
        path.write_text(text, encoding="utf-16", newline="\r\n")
    with Daemon(tmp_path) as other:
        assert deploy(other, tmp_path / "second", tmp_path / "saved") == []
        assert deliver(other, "orders-prod", "shop", {"country": "SE"}, "shipping-prod") == {"country": "SE"}
    assert files(tmp_path / "second") == files(tmp_path / "first")


def test_apply_changes_and_resets_queue_settings(node, tmp_path):
    sqs, template = node.client("sqs"), tmp_path / "template.json"
    defaults = {"DelaySeconds": "0", "ReceiveMessageWaitTimeSeconds": "0", "MaximumMessageSize": "1048576"}
    changed = {"DelaySeconds": "5", "ReceiveMessageWaitTimeSeconds": "7", "MaximumMessageSize": "2048"}
    redrive = {"RedrivePolicy": {"deadLetterTargetArn": {"Fn::GetAtt": "dead.Arn"}, "maxReceiveCount": 2}}
    for properties, expected in [(defaults, defaults), (changed | redrive, changed), ({}, defaults)]:
        queues = {"dead": {"Type": "AWS::SQS::Queue"}, "work": {"Type": "AWS::SQS::Queue", "Properties": properties}}
        template.write_text(json.dumps({"Resources": queues}))
        assert deploy(node, tmp_path / "out", template) == []
        url = sqs.get_queue_url(QueueName="work")["QueueUrl"]
        found = sqs.get_queue_attributes(QueueUrl=url, AttributeNames=["All"])["Attributes"]
        assert expected.items() <= found.items()
        assert ("RedrivePolicy" in found) == ("RedrivePolicy" in properties)


def test_only_files_of_an_earlier_import_are_replaced(tmp_path):
    out = tmp_path / "out"
    command = ["import", "aws", *OFFLINE, "--out", out]
    assert "--parameter 'Stage=VALUE'" in run(*command, SAM[0], status=2)
    assert not out.exists()
    run(*command, *SAM, "--strict", status=1)
    assert "is not empty" in run(*command, *SAM, status=2)
    (out / "users.yaml").write_text("# Written by `bascule export`.\nUsers: []\n")
    run(*command, TEMPLATES / "cdk/Platform.template.json", "--overwrite")
    assert sorted(files(out)) == ["archives.yaml", "buses/PlatformBusB4A9F263.yaml", "users.yaml"]
    (out / "queues.yaml").write_text("Queues: [{Name: mine}]\n")
    before = files(out)
    assert "queues.yaml" in run(*command, *SAM, "--overwrite", status=2)
    assert files(out) == before

"""The life of a stack, by script and by Terraform: create, use, change and destroy, twice under the same names."""

import contextlib
import json
import os
import shutil
import subprocess
from pathlib import Path

import pytest

from harness import policy, unique
from harness.routing import TRUST, Inbox, entry

# The account in AWS that has the stack's function.
FUNCTION_ACCOUNT = "210987654321"


class Script:
    """A deployment script as teams write it with boto3. Every step can be repeated."""

    def __init__(self, daemon, name):
        self.name = name
        self.events, self.sqs, self.iam = map(daemon.client, ["events", "sqs", "iam"])
        self.policy = f"arn:aws:iam::{daemon.account}:policy/{name}"

    def apply(self, source):
        assert self.deploy(source) == self.deploy(source)

    def deploy(self, source):
        name, events, iam = self.name, self.events, self.iam
        with contextlib.suppress(events.exceptions.ResourceAlreadyExistsException):
            events.create_event_bus(Name=name)
        queue = Inbox(self.sqs, self.sqs.create_queue(QueueName=name)["QueueUrl"]).arn
        with contextlib.suppress(iam.exceptions.EntityAlreadyExistsException):
            iam.create_role(RoleName=name, AssumeRolePolicyDocument=TRUST)
        with contextlib.suppress(iam.exceptions.EntityAlreadyExistsException):
            iam.create_policy(PolicyName=name, PolicyDocument=policy({"Action": "sqs:SendMessage", "Resource": queue}))
        iam.attach_role_policy(RoleName=name, PolicyArn=self.policy)
        role = iam.get_role(RoleName=name)["Role"]
        events.put_rule(Name=name, EventBusName=name, EventPattern=json.dumps({"source": [source]}))
        events.put_targets(Rule=name, EventBusName=name, Targets=[{"Id": "q", "Arn": queue, "RoleArn": role["Arn"]}])
        return (
            role,
            iam.list_attached_role_policies(RoleName=name)["AttachedPolicies"],
            events.list_rules(EventBusName=name)["Rules"],
            events.list_targets_by_rule(Rule=name, EventBusName=name)["Targets"],
        )

    def destroy(self):
        name, events, sqs, iam = self.name, self.events, self.sqs, self.iam
        with contextlib.suppress(events.exceptions.ResourceNotFoundException):
            events.remove_targets(Rule=name, EventBusName=name, Ids=["q"])
            events.delete_rule(Name=name, EventBusName=name)
        events.delete_event_bus(Name=name)
        with contextlib.suppress(sqs.exceptions.QueueDoesNotExist):
            sqs.delete_queue(QueueUrl=sqs.get_queue_url(QueueName=name)["QueueUrl"])
        with contextlib.suppress(iam.exceptions.NoSuchEntityException):
            iam.detach_role_policy(RoleName=name, PolicyArn=self.policy)
            iam.delete_policy(PolicyArn=self.policy)
            iam.delete_role(RoleName=name)


class Terraform:
    """Runs terraform/*.tf. BASCULE_OPENTOFU names a folder with `bin/tofu` and the AWS provider under `plugins`."""

    def __init__(self, daemon, name, folder, webhook):
        self.prefix, self.folder = Path(os.environ["BASCULE_OPENTOFU"]), folder
        self.env = daemon.env | {"HOME": str(folder), "TF_VAR_name": name, "TF_VAR_webhook": webhook}
        self.env["CHECKPOINT_DISABLE"] = "1"
        self.env["TF_VAR_function_arn"] = f"arn:aws:lambda:{daemon.region}:{FUNCTION_ACCOUNT}:function:ship"
        # Go uses a proxy for all hosts except loopback, so a request to any other host fails at the test's own server.
        self.env |= {"HTTP_PROXY": webhook, "HTTPS_PROXY": webhook}
        shutil.copytree(Path(__file__).with_name("terraform"), folder, dirs_exist_ok=True)
        self.run("init", f"-plugin-dir={self.prefix}/plugins")

    def run(self, *arguments):
        command = [self.prefix / "bin/tofu", *arguments, "-input=false", "-no-color"]
        subprocess.run(command, cwd=self.folder, env=self.env, check=True, timeout=600)

    def apply(self, source):
        self.env["TF_VAR_event_source"] = source
        self.run("apply", "-auto-approve")
        self.run("plan", "-detailed-exitcode")

    def destroy(self):
        self.run("destroy", "-auto-approve")


def live_twice(stack, name, events, sqs, iam):
    for _ in range(2):
        for source in ["shop", "bank"]:
            stack.apply(source)
            events.put_events(Entries=[entry(name, Source="shop"), entry(name, Source="bank")])
            [event] = Inbox(sqs, sqs.get_queue_url(QueueName=name)["QueueUrl"]).bodies(1)
            assert event["source"] == source
        # This message stays in the queue, and must not appear in the next stack.
        events.put_events(Entries=[entry(name, Source="bank")])
        stack.destroy()
        stack.destroy()
        assert not events.list_event_buses(NamePrefix=name)["EventBuses"]
        assert not sqs.list_queues(QueueNamePrefix=name).get("QueueUrls")
        with pytest.raises(iam.exceptions.NoSuchEntityException):
            iam.get_role(RoleName=name)


def test_script(daemon, events, sqs, iam):
    name = unique("stack")
    live_twice(Script(daemon, name), name, events, sqs, iam)


@pytest.mark.terraform
@pytest.mark.skipif(
    "BASCULE_OPENTOFU" not in os.environ, reason="BASCULE_OPENTOFU is not set (see docs/internals/testing.md)"
)
def test_terraform(daemon, events, sqs, iam, tmp_path, receiver):
    name = unique("stack")
    (secret := tmp_path / "secret.txt").write_text("made-up")
    claim = ["--aws-account", FUNCTION_ACCOUNT, "--aws-region", daemon.region, "--aws-endpoint", receiver[0]]
    login = ["--aws-access-key-id", "AKIAIOSFODNN7EXAMPLE", "--aws-secret-access-key-file", secret]
    daemon.bascule("connection", "create", f"{name}-aws", *claim, *login, "--allow-all-rules")
    live_twice(Terraform(daemon, name, tmp_path, receiver[0]), name, events, sqs, iam)

    daemon.bascule("connection", "delete", f"{name}-aws")
    logs, kms, scheduler = map(daemon.client, ["logs", "kms", "scheduler"])
    lists = [events.list_archives, events.list_connections, events.list_rules, kms.list_aliases]
    lists += [logs.describe_log_groups, logs.describe_resource_policies, logs.describe_deliveries]
    lists += [logs.describe_delivery_sources, logs.describe_delivery_destinations]
    lists += [scheduler.list_schedules, scheduler.list_schedule_groups, iam.list_roles, iam.list_policies]
    lists += [daemon.client("pipes").list_pipes]
    assert [listed for listed in (str(call()) for call in lists) if name in listed] == []

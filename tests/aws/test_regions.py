"""Forwarders: targets that are buses in a linked region."""

import json

from harness import refused
from harness.daemon import Daemon

TRUST = {"Effect": "Allow", "Principal": {"Service": "events.amazonaws.com"}, "Action": "sts:AssumeRole"}


def test_forwarder_needs_a_link_and_is_listed_as_it_was_put(tmp_path):
    with Daemon(tmp_path) as daemon:
        events, trust = daemon.client("events"), json.dumps({"Version": "2012-10-17", "Statement": [TRUST]})
        role = daemon.client("iam").create_role(RoleName="forward", AssumeRolePolicyDocument=trust)["Role"]["Arn"]
        target = {"Id": "eu", "Arn": "arn:aws:events:eu-west-1:444455556666:event-bus/orders", "RoleArn": role}
        events.put_rule(Name="forward", EventPattern='{"source":["shop"]}')
        with refused("ValidationException", "There is no link to the region eu-west-1"):
            events.put_targets(Rule="forward", Targets=[target])

        # The link calls the daemon's own AWS endpoint, which will never pair with it.
        endpoint = events.meta.endpoint_url.split("//")[1].rstrip("/")
        daemon.bascule("region", "link", "create", "eu-west-1", "--endpoint", endpoint)
        with refused("ValidationException", "cannot have a retry policy"):
            events.put_targets(Rule="forward", Targets=[target | {"RetryPolicy": {"MaximumRetryAttempts": 1}}])
        assert events.put_targets(Rule="forward", Targets=[target])["FailedEntryCount"] == 0
        assert events.list_targets_by_rule(Rule="forward")["Targets"] == [target]

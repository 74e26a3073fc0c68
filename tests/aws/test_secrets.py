"""Secrets in names, tags and descriptions are refused by every service, and never repeated."""

import pytest
from botocore.exceptions import ClientError

PART = "q7XkZ2mWv"
TOKEN = "ghp_" + PART * 4
BUS = "arn:aws:events:us-east-1:000000000000:event-bus/default"


def refusal(daemon, service, operation, parameters):
    with pytest.raises(ClientError) as caught:
        getattr(daemon.client(service), operation)(**parameters)
    assert caught.value.response["ResponseMetadata"]["HTTPStatusCode"] == 400
    assert PART not in str(caught.value.response) + daemon.log.read_text()
    return str(caught.value)


@pytest.mark.parametrize(
    ("service", "operation", "parameters"),
    [
        ("events", "create_event_bus", {"Name": TOKEN}),
        ("events", "tag_resource", {"ResourceARN": BUS, "Tags": [{"Key": "k", "Value": TOKEN}]}),
        ("events", "create_archive", {"ArchiveName": "a", "EventSourceArn": BUS, "Description": TOKEN}),
        ("sqs", "create_queue", {"QueueName": "tagged-with-a-secret", "tags": {"k": TOKEN}}),
        ("iam", "create_user", {"UserName": "u", "Path": f"/{TOKEN}/"}),
        ("kms", "create_key", {"Description": TOKEN}),
    ],
)
def test_secrets_are_refused(daemon, service, operation, parameters):
    assert "a GitHub token" in refusal(daemon, service, operation, parameters)


def test_other_errors_do_not_repeat_a_secret(daemon):
    assert "[REDACTED]" in refusal(daemon, "events", "describe_event_bus", {"Name": TOKEN})

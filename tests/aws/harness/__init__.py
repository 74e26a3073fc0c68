"""Test harness for the AWS endpoint: a daemon, clients whose responses are validated, and small helpers."""

import contextlib
import json
import time
import uuid

import pytest
from botocore.exceptions import ClientError


def unique(prefix="test"):
    """Returns a new resource name. Tests share one daemon, so they must not share names."""
    return f"{prefix}-{uuid.uuid4().hex[:12]}"


def policy(*statements):
    """Returns a policy document. The effect of a statement is Allow unless it says otherwise."""
    return json.dumps({"Version": "2012-10-17", "Statement": [{"Effect": "Allow"} | each for each in statements]})


def eventually(probe, seconds=30, pause=0.05):
    """Calls `probe` until it returns a true value, and returns that value."""
    deadline = time.monotonic() + seconds
    while not (value := probe()):
        assert time.monotonic() < deadline, f"the condition did not hold within {seconds} s"
        time.sleep(pause)
    return value


def let_pass(seconds, reason):
    """Lets time pass, where time itself is the subject. To wait for something to happen, use `eventually`."""
    time.sleep(seconds)


@contextlib.contextmanager
def refused(code, message="", status=None):
    """Expects an AWS error with this code, whose message contains `message`."""
    with pytest.raises(ClientError) as caught:
        yield caught
    response = caught.value.response
    assert response["Error"]["Code"] == code, response["Error"]
    assert message in response["Error"]["Message"], response["Error"]
    assert status in (None, response["ResponseMetadata"]["HTTPStatusCode"]), response

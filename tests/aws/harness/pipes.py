"""Fixtures for tests of pipes: a role, pipes that are deleted afterwards, and a fake of Lambda."""

import contextlib
import json
import urllib.parse

import pytest

from . import policy, unique
from .webhook import webhook

TRUST = policy({"Principal": {"Service": "pipes.amazonaws.com"}, "Action": "sts:AssumeRole"})
# The account in AWS that has the functions.
FUNCTION_ACCOUNT = "321098765432"


@pytest.fixture(scope="session")
def pipes(daemon):
    return daemon.client("pipes")


@pytest.fixture(scope="session")
def pipe_role(iam):
    """The ARN of a role that pipes can use for anything."""
    role = iam.create_role(RoleName=unique("role"), AssumeRolePolicyDocument=TRUST)["Role"]
    document = policy({"Action": "*", "Resource": "*"})
    iam.put_role_policy(RoleName=role["RoleName"], PolicyName="all", PolicyDocument=document)
    return role["Arn"]


@pytest.fixture
def new_pipe(pipes, pipe_role):
    """A function that creates a pipe and returns its name."""
    names = []

    def create(source, target, **members):
        request = {"Name": unique("pipe"), "RoleArn": pipe_role, "Source": source, "Target": target} | members
        names.append(pipes.create_pipe(**request)["Name"])
        return names[-1]

    yield create
    for name in names:
        with contextlib.suppress(pipes.exceptions.NotFoundException):
            pipes.delete_pipe(Name=name)


class Functions:
    """Answers Lambda's Invoke. A handler gets the payload, and returns the result or raises."""

    def __init__(self, region):
        self.region, self.handlers, self.calls = region, {}, []

    def add(self, handler):
        arn = f"arn:aws:lambda:{self.region}:{FUNCTION_ACCOUNT}:function:{unique()}"
        self.handlers[arn] = handler
        return arn

    def calls_of(self, arn):
        """Returns the invocation type and the payload of each call."""
        return [(kind, payload) for called, kind, payload in self.calls if called == arn]

    def answer(self, request):
        arn, payload = urllib.parse.unquote(request.path.split("/")[3]), json.loads(request.body)
        self.calls.append((arn, kind := request.headers["x-amz-invocation-type"], payload))
        if kind == "Event":
            return 202, {}, ""
        try:
            return 200, {}, json.dumps(self.handlers[arn](payload))
        except RuntimeError as error:
            return 200, {"x-amz-function-error": "Unhandled"}, json.dumps({"errorMessage": str(error)})


@pytest.fixture(scope="module")
def functions(daemon, tmp_path_factory):
    """The fake, behind a connection that takes all calls to its account in AWS."""
    fake, name = Functions(daemon.region), unique("aws")
    (secret := tmp_path_factory.mktemp("functions") / "secret.txt").write_text("made-up")
    with webhook(fake.answer, daemon.folder / "pki/receiver.pem") as (url, _):
        claim = ["--aws-account", FUNCTION_ACCOUNT, "--aws-region", daemon.region, "--aws-endpoint", url]
        login = ["--aws-access-key-id", "AKIAIOSFODNN7EXAMPLE", "--aws-secret-access-key-file", secret]
        daemon.bascule("connection", "create", name, *claim, *login, "--allow-all-rules")
        yield fake
        daemon.bascule("connection", "delete", name)

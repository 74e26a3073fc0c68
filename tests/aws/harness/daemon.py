"""Runs `basculed dev` on free loopback ports and creates clients for it."""

import contextlib
import http.client
import io
import json
import os
import select
import shlex
import ssl
import subprocess
import sys
import urllib.parse
from pathlib import Path
from typing import NamedTuple
from unittest import mock

import awscli
import boto3
from awscli.clidriver import create_clidriver
from botocore import xform_name
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.credentials import Credentials
from botocore.loaders import create_loader

from . import coverage, model, policy, unique

TIMEOUT_SECONDS = 60
# Shared by all runs of the CLI, so that each service model is parsed once.
CLI_DATA = create_loader(str(Path(awscli.__file__).with_name("data")))
ANY_PORT = "127.0.0.1:0"
# Fewer shard groups need less processor time to start and to idle.
GROUPS = 12 if os.environ.get("BASCULE_LONG") else 3
# Keeps clients away from the user's AWS configuration and from the instance metadata service.
ISOLATION = {
    "AWS_EC2_METADATA_DISABLED": "true",
    "AWS_CONFIG_FILE": str(Path(__file__).resolve().with_name("cli.ini")),
    "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
    "BOTO_CONFIG": os.devnull,
}


def allow_only_loopback(event, arguments):
    if event == "socket.getaddrinfo" and not str(arguments[0]).startswith(("127.", "localhost", "::1")):
        raise RuntimeError(f"a client ignored its endpoint and tried to reach {arguments[0]}")


def isolate():
    """Removes AWS and proxy settings from this process, and keeps its clients on loopback."""
    sys.addaudithook(allow_only_loopback)
    for name in list(os.environ):
        if name.startswith("AWS_") or name.lower().endswith(("_proxy", "_ca_bundle")):
            del os.environ[name]
    os.environ.update(ISOLATION)


class Response(NamedTuple):
    status: int
    headers: http.client.HTTPMessage
    body: bytes

    def json(self):
        return json.loads(self.body)


class CliError(Exception):
    """The AWS CLI failed. The text is what it printed."""


class Daemon:
    """A running daemon; use it in a `with` statement.

    `keys` arguments are what STS and IAM return: a dict with AccessKeyId, SecretAccessKey and optionally SessionToken.
    The default is the administrator's key from `aws.env`.
    """

    def __init__(self, folder, *arguments, groups=GROUPS, ca_bundle=None):
        self.own_variables = {"AWS_CA_BUNDLE": str(ca_bundle)} if ca_bundle else {}
        self.folder, self.log = Path(folder, "dev"), Path(folder, "basculed.log")
        ports = ["--grpc", ANY_PORT, "--admin", ANY_PORT, "--aws", ANY_PORT]
        settings = ["--data", self.folder, "--set", f"node.groups={groups}"]
        self.command = [os.environ["BASCULED"], "dev", *settings, *ports, *arguments]

    def __enter__(self):
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(self.command, stdout=subprocess.PIPE, stderr=log, env={})
        try:
            self._await_ready()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.communicate()

    def _await_ready(self):
        readable, _, _ = select.select([self.process.stdout], [], [], TIMEOUT_SECONDS)
        line = readable and self.process.stdout.readline()
        assert line, f"basculed did not start:\n{self.log.read_text()[-4000:]}"
        self.ready = json.loads(line)
        words = shlex.split((self.folder / "aws.env").read_text(), comments=True)
        self.env = ISOLATION | dict(word.split("=", 1) for word in words if word != "export") | self.own_variables
        self.endpoint, self.ca_bundle = self.env["AWS_ENDPOINT_URL"], self.env["AWS_CA_BUNDLE"]
        assert urllib.parse.urlsplit(self.endpoint).hostname in ("127.0.0.1", "localhost")
        self.region = self.env["AWS_REGION"]
        self.keys = {"AccessKeyId": self.env["AWS_ACCESS_KEY_ID"], "SecretAccessKey": self.env["AWS_SECRET_ACCESS_KEY"]}
        self.account = self.client("sts").get_caller_identity()["Account"]

    def client(self, service, keys=None, recorded=True, **config):
        """Returns a boto3 client that does not retry and validates every response. `config` is botocore's Config."""
        keys = keys or self.keys
        client = boto3.client(
            service,
            endpoint_url=self.endpoint,
            verify=self.ca_bundle,
            aws_access_key_id=keys["AccessKeyId"],
            aws_secret_access_key=keys["SecretAccessKey"],
            aws_session_token=keys.get("SessionToken"),
            config=Config(**{"region_name": self.region, "retries": {"total_max_attempts": 1}} | config),
        )
        if recorded:
            client.meta.events.register("provide-client-params", _note_members)
        client.meta.events.register("after-call", _validate)
        return client

    def user(self, *statements):
        """Creates a user with these policy statements (none: no permissions). Returns keys, with UserName and Arn."""
        iam, name = self.client("iam"), unique("user")
        arn = iam.create_user(UserName=name)["User"]["Arn"]
        if statements:
            iam.put_user_policy(UserName=name, PolicyName="test", PolicyDocument=policy(*statements))
        return iam.create_access_key(UserName=name)["AccessKey"] | {"Arn": arn}

    def aws(self, service, command, *arguments, keys=None):
        """Runs the AWS CLI and returns its JSON output. It runs in this process, which saves a second per call."""
        env = self.env | {"AWS_MAX_ATTEMPTS": "1", "HOME": str(self.folder)}
        if keys:
            env |= {"AWS_ACCESS_KEY_ID": keys["AccessKeyId"], "AWS_SECRET_ACCESS_KEY": keys["SecretAccessKey"]}
            env["AWS_SESSION_TOKEN"] = keys.get("SessionToken", "")
        # --endpoint-url is essential: for SQS, the CLI ignores AWS_ENDPOINT_URL and would call AWS.
        out, err = io.StringIO(), io.StringIO()
        with mock.patch.dict(os.environ, env, clear=True), contextlib.redirect_stdout(out):
            with contextlib.redirect_stderr(err):
                driver = create_clidriver()
                driver.session.register_component("data_loader", CLI_DATA)
                status = driver.main(["--endpoint-url", self.endpoint, service, command, *map(str, arguments)])
        if status != 0:
            raise CliError(err.getvalue())
        for name in driver.session.get_service_model(service).operation_names:
            if xform_name(name, "-") == command:
                coverage.RECORD[service, name].clients.add("CLI")
        return json.loads(out.getvalue() or "{}")

    def bascule(self, *arguments):
        """Runs the `bascule` CLI as the administrator and returns its JSON output."""
        command = [os.environ["BASCULE"], "--context", self.folder / "context.toml", "-o", "json", *arguments]
        done = subprocess.run(command, capture_output=True, text=True, env={}, timeout=TIMEOUT_SECONDS)
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout or "{}")

    def sign(self, service, body, headers, path="/", method="POST", keys=None):
        """Returns `headers` with a SigV4 signature computed by botocore."""
        keys = keys or self.keys
        credentials = Credentials(keys["AccessKeyId"], keys["SecretAccessKey"], keys.get("SessionToken"))
        request = AWSRequest(method, self.endpoint + path, headers, body)
        SigV4Auth(credentials, service, self.region).add_auth(request)
        return dict(request.headers)

    def send(self, body, headers, path="/", method="POST", certificate=None):
        """Sends one HTTPS request exactly as given. `certificate` names a client certificate in the `pki` folder."""
        tls = ssl.create_default_context(cafile=self.ca_bundle)
        if certificate:
            tls.load_cert_chain(self.folder / f"pki/{certificate}.pem", self.folder / f"pki/{certificate}.key")
        host = urllib.parse.urlsplit(self.endpoint).netloc
        with contextlib.closing(http.client.HTTPSConnection(host, context=tls, timeout=TIMEOUT_SECONDS)) as connection:
            connection.request(method, path, body, headers)
            response = connection.getresponse()
            return Response(response.status, response.headers, response.read())

    def post(self, service, body, headers, path="/", keys=None):
        """Signs and sends one request."""
        return self.send(body, self.sign(service, body, headers, path, keys=keys), path)

    def metric(self, name):
        """Returns the sum of all samples whose name and labels start with `name`."""
        with contextlib.closing(http.client.HTTPConnection(self.ready["admin"], timeout=TIMEOUT_SECONDS)) as connection:
            connection.request("GET", "/metrics")
            lines = connection.getresponse().read().decode().splitlines()
        return sum(float(line.rpartition(" ")[2]) for line in lines if line.startswith(name))


def _note_members(params, context, **call):
    context["members"] = set(coverage.members(call["model"].input_shape, params))


def _validate(http_response, parsed, context, **call):
    operation = call["model"]
    assert parsed["ResponseMetadata"].get("RequestId"), f"{operation.name} returned no request ID"
    if http_response.status_code in (200, 201, 204):
        violations = model.violations(operation, http_response.content)
        assert not violations, violations
    if "members" in context:
        coverage.record(operation, context["members"], parsed.get("Error"))

"""Fixtures for tests that route events: a bus, a queue that receives its events, and an HTTPS receiver."""

import http.server
import json
import queue
import ssl
import threading

import pytest
from botocore import xform_name

from . import eventually, policy, unique

EVERYTHING = json.dumps({"source": [{"exists": True}]})
TRUST = policy({"Principal": {"Service": "events.amazonaws.com"}, "Action": "sts:AssumeRole"})


def entry(bus, **members):
    return {"EventBusName": bus, "Source": "shop", "DetailType": "order", "Detail": '{"id":1}'} | members


class Inbox:
    """A queue to read deliveries from."""

    def __init__(self, sqs, url=None):
        self.sqs, self.url = sqs, url or sqs.create_queue(QueueName=unique("inbox"))["QueueUrl"]
        self.arn = sqs.get_queue_attributes(QueueUrl=self.url, AttributeNames=["QueueArn"])["Attributes"]["QueueArn"]

    def poll(self):
        """Receives and deletes the messages that are there now."""
        response = self.sqs.receive_message(QueueUrl=self.url, MaxNumberOfMessages=10, AttributeNames=["All"])
        messages = response.get("Messages", [])
        for message in messages:
            self.sqs.delete_message(QueueUrl=self.url, ReceiptHandle=message["ReceiptHandle"])
        return messages

    def messages(self, count):
        """Waits for exactly `count` messages."""
        messages = []
        while len(messages) < count:
            messages += eventually(self.poll)
        assert len(messages) == count and not self.poll()
        return messages

    def bodies(self, count):
        return [json.loads(message["Body"]) for message in self.messages(count)]


class Cli:
    """Makes the AWS CLI look like a boto3 client, so that one test runs with both."""

    def __init__(self, daemon, service):
        self.daemon, self.service = daemon, service

    def __getattr__(self, method):
        def call(**members):
            flags = []
            for name, value in members.items():
                flags.append("--" + xform_name(name, "-"))
                if value is not True:
                    flags.append(value if isinstance(value, str) else json.dumps(value))
            return self.daemon.aws(self.service, method.replace("_", "-"), *flags)

        return call


@pytest.fixture(params=["boto3", "cli"])
def api(request, daemon, events):
    """EventBridge, once through boto3 and once through the AWS CLI."""
    return events if request.param == "boto3" else Cli(daemon, "events")


@pytest.fixture
def bus(events):
    """The name of a new bus. It is deleted afterwards, because an account can have only 100."""
    name = unique("bus")
    events.create_event_bus(Name=name)
    yield name
    for rule in events.list_rules(EventBusName=name)["Rules"]:
        for target in events.list_targets_by_rule(Rule=rule["Name"], EventBusName=name)["Targets"]:
            events.remove_targets(Rule=rule["Name"], EventBusName=name, Ids=[target["Id"]])
        events.delete_rule(Name=rule["Name"], EventBusName=name)
    events.delete_event_bus(Name=name)


@pytest.fixture
def inbox(events, sqs, bus):
    """A queue that gets every event on `bus`, through the rule `all` and its target `inbox`."""
    inbox = Inbox(sqs)
    events.put_rule(Name="all", EventBusName=bus, EventPattern=EVERYTHING)
    events.put_targets(Rule="all", EventBusName=bus, Targets=[{"Id": "inbox", "Arn": inbox.arn}])
    yield inbox
    sqs.delete_queue(QueueUrl=inbox.url)


@pytest.fixture(scope="session")
def delivery_role(iam):
    """The ARN of a role that rules can use to send to queues."""
    role = iam.create_role(RoleName=unique("role"), AssumeRolePolicyDocument=TRUST)["Role"]
    document = policy({"Action": "sqs:SendMessage", "Resource": "*"})
    iam.put_role_policy(RoleName=role["RoleName"], PolicyName="send", PolicyDocument=document)
    return role["Arn"]


@pytest.fixture
def receiver(daemon):
    """An HTTPS server that the daemon trusts. Yields its URL and a function that returns the next request."""
    requests = queue.Queue()

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            requests.put((self.path, self.headers, self.rfile.read(int(self.headers["Content-Length"])).decode()))
            body = b'{"access_token":"issued-token","token_type":"Bearer","expires_in":3600}'
            self.send_response(200)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(daemon.folder / "pki/receiver.pem", daemon.folder / "pki/receiver.key")
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        yield f"https://127.0.0.1:{server.server_port}", lambda: requests.get(timeout=30)
        server.shutdown()

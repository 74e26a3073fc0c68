"""W3C trace context in the headers of a request, and in what an SQS client receives."""

import json

from harness import unique
from harness.routing import entry

TRACEPARENT = "00-0123456789abcdef0123456789abcdef-00112233445566aa-01"
TRACE_HEADER = "Root=1-01234567-89abcdef0123456789abcdef;Parent=00112233445566aa;Sampled=1"


def traced(client, traceparent=TRACEPARENT):
    headers = {"traceparent": traceparent, "tracestate": "a=1"}
    client.meta.events.register("before-call", lambda params, **_: params["headers"].update(headers))
    return client


def test_entries_without_a_context_take_that_of_the_request(daemon, bus, inbox):
    own = TRACE_HEADER.replace("aa", "bb")
    traced(daemon.client("events")).put_events(Entries=[entry(bus), entry(bus, TraceHeader=own)])
    traced(daemon.client("events"), "invalid").put_events(Entries=[entry(bus)])
    assert {message["Attributes"].get("AWSTraceHeader") for message in inbox.messages(3)} == {TRACE_HEADER, own, None}


def test_it_is_a_message_attribute_only_for_a_consumer_that_names_it(daemon):
    sqs = daemon.client("sqs")
    url = sqs.create_queue(QueueName=unique())["QueueUrl"]
    headers = {"X-Amz-Target": "AmazonSQS.SendMessage", "traceparent": TRACEPARENT, "tracestate": "a=1"}
    for names, expected in [
        (["All"], {}),
        (["traceparent", "tracestate"], {"traceparent": TRACEPARENT, "tracestate": "a=1"}),
    ]:
        assert daemon.post("sqs", json.dumps({"QueueUrl": url, "MessageBody": "x"}), headers).status == 200
        options = {"AttributeNames": ["All"], "MessageAttributeNames": names, "VisibilityTimeout": 600}
        [message] = sqs.receive_message(QueueUrl=url, WaitTimeSeconds=20, **options)["Messages"]
        assert message["Attributes"]["AWSTraceHeader"] == TRACE_HEADER
        assert {name: it["StringValue"] for name, it in message.get("MessageAttributes", {}).items()} == expected
        assert ("MD5OfMessageAttributes" in message) == bool(expected)

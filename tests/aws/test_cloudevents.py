"""CloudEvents over HTTP, in the binary, structured and batched content modes."""

import gzip
import json
import urllib.parse
from datetime import datetime

import pytest
from cloudevents.core.bindings.http import to_binary_event, to_structured_event
from cloudevents.core.v1.event import CloudEvent

STRUCTURED = {"Content-Type": "application/cloudevents+json; charset=utf-8"}
BATCHED = {"Content-Type": "application/cloudevents-batch+json"}
EVENT = {"specversion": "1.0", "id": "1", "source": "/shop", "type": "order"}
GZIP = {"Content-Encoding": "gzip"}
BINARY = {f"ce-{name}": value for name, value in EVENT.items()}
TRACEPARENT = "00-0123456789abcdef0123456789abcdef-00112233445566aa-01"
TRACE_HEADER = "Root=1-01234567-89abcdef0123456789abcdef;Parent=00112233445566aa;Sampled=1"


@pytest.fixture
def send(daemon, bus):
    def send(headers, body=b"", bus=bus, keys=None):
        body = body if isinstance(body, bytes) else json.dumps(body).encode()
        return daemon.post("events", body, headers, f"/cloudevents/{bus}".rstrip("/"), keys)

    return send


@pytest.mark.parametrize("encode", [to_binary_event, to_structured_event])
def test_events_from_the_cloudevents_sdk(send, inbox, encode):
    attributes = EVENT | {"subject": 'Zürich "100%"', "time": datetime.fromisoformat("2025-03-11T10:15:30+01:00")}
    attributes |= {"datacontenttype": "application/json", "traceparent": TRACEPARENT, "sequence": 7}
    data = {"amount": 123456789012345678901234567890}
    request = encode(CloudEvent(attributes, data))
    response = send(request.headers, request.body)
    assert response.status == 202, response.body
    [message] = inbox.messages(1)
    event = json.loads(message["Body"])
    assert response.json() == {"results": [{"status": 202, "eventId": event["id"]}]}
    expected = {"source": "/shop", "detail-type": "order", "time": "2025-03-11T09:15:30Z", "detail": data}
    assert event.items() >= expected.items()
    others = ["id=1", "datacontenttype=application/json", "sequence=7", f"traceparent={TRACEPARENT}"]
    assert event["resources"] == ['Zürich "100%"'] + [f"ce:{other}" for other in others]
    assert message["Attributes"]["AWSTraceHeader"] == TRACE_HEADER


def test_any_data_becomes_a_detail(send, inbox):
    for headers, body, detail in [
        (BINARY, b"", {}),
        (BINARY, b' {"a":1}\n', {"a": 1}),
        (BINARY | {"Content-Type": "application/vnd.shop+json"}, b"[1]", {"data": [1]}),
        (BINARY | {"Content-Type": "text/plain"}, b'say "hi"', {"data": 'say "hi"'}),
        (BINARY | {"Content-Type": "image/png"}, b"\xff\x00", {"data_base64": "/wA="}),
        (STRUCTURED, EVENT | {"data": None, "subject": None}, {}),
        (STRUCTURED, EVENT | {"data": "<a/>", "datacontenttype": "text/xml"}, {"data": "<a/>"}),
        (STRUCTURED, EVENT | {"data_base64": "/wA="}, {"data_base64": "/wA="}),
        (STRUCTURED, EVENT | {"data_base64": "eyJhIjoxfQ=="}, {"data_base64": "eyJhIjoxfQ=="}),
        (BINARY | GZIP | {"Content-Type": "application/json"}, gzip.compress(b'{"a":1}'), {"a": 1}),
        (BATCHED | GZIP, gzip.compress(json.dumps([EVENT | {"data": 2}]).encode()), {"data": 2}),
        (STRUCTURED, EVENT | {"data_base64": "eyJhIjoxfQ==", "datacontenttype": "application/json"}, {"a": 1}),
    ]:
        assert send(headers, body).status == 202, body
        assert inbox.bodies(1)[0]["detail"] == detail


def test_headers(send, inbox):
    http, own = {"traceparent": TRACEPARENT, "tracestate": "a=1"}, TRACEPARENT.replace("aa", "bb")
    for headers, resources in [
        (http, [f"ce:traceparent={TRACEPARENT}", "ce:tracestate=a=1"]),
        (http | {"ce-traceparent": own}, [f"ce:traceparent={own}"]),
        (http | {"traceparent": "invalid"}, []),
        ({"ce-note": r'"a \"b\""'}, ['ce:note=a "b"']),
    ]:
        assert send(BINARY | headers).status == 202
        assert inbox.bodies(1)[0]["resources"] == ["ce:id=1", *resources]


def test_a_batch_has_one_result_for_each_event(send, inbox):
    response = send(BATCHED, [EVENT | {"data": {"n": n}} for n in range(25)])
    numbers = {event["id"]: event["detail"]["n"] for event in inbox.bodies(25)}
    assert [numbers[result["eventId"]] for result in response.json()["results"]] == list(range(25))
    assert send(BATCHED, []).json() == {"results": []}

    response = send(BATCHED, [EVENT | {"source": "aws.ec2"}, EVENT])
    refused, accepted = response.json()["results"]
    assert (response.status, refused["status"], accepted["eventId"]) == (403, 403, inbox.bodies(1)[0]["id"])


def test_a_refused_event_holds_back_its_key_for_the_rest_of_a_long_batch(send):
    batch = [EVENT | {"partitionkey": "ab"[n % 2]} for n in range(25)]
    batch[2]["source"] = "aws.ec2"
    results = send(BATCHED, batch).json()["results"]
    assert [n for n, result in enumerate(results) if "eventId" in result] == [0, *range(1, 25, 2)]


def test_invalid_requests_publish_nothing(send, inbox):
    for headers, body, status, detail in [
        *((STRUCTURED, EVENT | {name: None}, 400, f"`{name}` is missing") for name in EVENT),
        (STRUCTURED, EVENT | {"specversion": "0.3"}, 400, "must be `1.0`"),
        (STRUCTURED, EVENT | {"time": "today"}, 400, "RFC 3339"),
        (STRUCTURED, EVENT | {"my_name": "a"}, 400, "`my_name`"),
        (STRUCTURED, EVENT | {"nested": {}}, 400, "`nested` must be a string"),
        (STRUCTURED, EVENT | {"data": 1, "data_base64": ""}, 400, "both"),
        (STRUCTURED, EVENT | {"data_base64": "!"}, 400, "Base64"),
        (STRUCTURED, EVENT | {f"a{n}": n for n in range(61)}, 400, "more than 64 attributes"),
        (STRUCTURED, [EVENT], 400, "not a JSON object"),
        (BATCHED, EVENT, 400, "not a JSON array"),
        (BATCHED, [EVENT, {}], 400, "Event 2"),
        (BATCHED, [EVENT] * 101, 413, "the limit is 100"),
        (BINARY, b"x" * (2**20 + 1), 413, "the limit is 1048576"),
        (BINARY, b"\xff" * 2**20, 413, "over the limit"),
        (BINARY, b"[" * 100_000 + b"]" * 100_000, 400, "at most 1000 levels"),
        (BINARY | {"Content-Type": "application/json"}, b"{", 400, "not valid JSON"),
        (BINARY | {"ce-datacontenttype": "text/plain"}, b"", 400, "use Content-Type"),
        (BINARY | {"ce-subject": "%ff"}, b"", 400, "UTF-8"),
        ({"Content-Type": "application/cloudevents+protobuf"}, b"", 415, "not supported"),
        (BINARY | {"Content-Encoding": "br"}, b"{}", 415, "Use gzip"),
        (BINARY | {"Content-Encoding": "gzip, gzip"}, gzip.compress(gzip.compress(b"{}")), 415, "Use gzip"),
        (BINARY | GZIP, gzip.compress(b" " * (2**20 + 1)), 413, "decompressed body is too large"),
        (BINARY | GZIP, gzip.compress(b"{}")[:-1], 400, "one complete gzip member"),
        (BINARY | GZIP, gzip.compress(b"{}") * 2, 400, "one complete gzip member"),
    ]:
        response = send(headers, body)
        assert (response.status, response.headers["Content-Type"]) == (status, "application/problem+json"), detail
        assert detail in response.json()["detail"]
    assert not inbox.poll()


def test_the_webhook_handshake_needs_no_credentials(daemon):
    origin = {"WebHook-Request-Origin": "sender.example"}
    for headers, allowed in [
        (origin, ["sender.example", "*"]),
        (origin | {"WebHook-Request-Rate": "120"}, ["sender.example", "120"]),
        ({}, [None, None]),
    ]:
        response = daemon.send(b"", headers, "/cloudevents/absent", "OPTIONS")
        assert (response.status, response.headers["Allow"]) == (200, "POST")
        assert [response.headers[f"WebHook-Allowed-{name}"] for name in ("Origin", "Rate")] == allowed
    assert daemon.send(b"", origin, "/", "OPTIONS").status == 405


def test_the_path_names_the_bus(send, events, bus, inbox):
    arn = urllib.parse.quote(events.describe_event_bus(Name=bus)["Arn"], safe="")
    assert [send(BINARY, bus=name).status for name in ["", "absent", arn]] == [202, 404, 202]
    inbox.messages(1)


def test_a_sender_needs_credentials_and_permission(send, daemon, bus, inbox, nobody):
    path = f"/cloudevents/{bus}"
    assert send(BINARY, keys=nobody).status == 403
    assert daemon.send(b"", BINARY, path).status in (400, 403)
    assert daemon.send(b"", daemon.sign("events", b"", BINARY, path, "PUT"), path, "PUT").status == 405
    assert not inbox.poll()
    assert daemon.send(b"", BINARY, path, certificate="operator").status == 202
    inbox.messages(1)

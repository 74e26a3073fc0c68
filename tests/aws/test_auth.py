"""Authentication and limits of the listener: signatures, replays, client certificates, and slow or malformed input."""

import contextlib
import datetime
import hashlib
import http.client
import json
import re
import socket
import ssl
import subprocess
import threading
import time
import urllib.parse
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest import mock

import botocore.auth
import pytest

from harness import refused, unique
from harness.daemon import Daemon

LIST = {"Content-Type": "application/x-amz-json-1.1", "X-Amz-Target": "AWSEvents.ListEventBuses"}
FORM = {"Content-Type": "application/x-www-form-urlencoded"}
HEAD = b"POST / HTTP/1.1\r\nHost: localhost\r\nX-Amz-Target: AWSEvents.PutEvents\r\n"


def error_type(response):
    return response.json()["__type"]


def client_clock(offset_seconds):
    now = botocore.auth.get_current_datetime() + datetime.timedelta(seconds=offset_seconds)
    return mock.patch("botocore.auth.get_current_datetime", return_value=now)


def connect(daemon, certificate=None):
    url, tls = urllib.parse.urlsplit(daemon.endpoint), ssl.create_default_context(cafile=daemon.ca_bundle)
    if certificate:
        tls.load_cert_chain(certificate, certificate.with_suffix(".key"))
    return tls.wrap_socket(socket.create_connection((url.hostname, url.port), 30), server_hostname=url.hostname)


def exchange(connection, headers, body="{}"):
    """Sends an unsigned request on an open connection and returns the status."""
    lines = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
    connection.sendall(
        f"POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(body)}\r\n{lines}\r\n{body}".encode()
    )
    with http.client.HTTPResponse(connection) as response:
        response.begin()
        response.read()
        return response.status


@pytest.mark.parametrize(
    ("method", "path", "headers"),
    [
        ("POST", "/", {"X-Note": "a   b  c", "X-Empty": ""}),
        ("POST", "/a%20b/%C3%A4~", {}),
        ("GET", "/?Version=2011-06-15&Action=GetCallerIdentity", {}),
        ("GET", "/?Version=a%20%2B%2F~%C3%A4&Action=GetCallerIdentity", {}),
    ],
)
def test_botocore_signatures_verify(daemon, method, path, headers):
    body = b"Action=GetCallerIdentity" if method == "POST" else b""
    response = daemon.send(body, daemon.sign("sts", body, FORM | headers, path, method), path, method)
    assert response.status == 200, response.body


def test_unsigned_requests_are_refused_counted_and_disconnected(daemon):
    before = daemon.metric("bascule_aws_requests_total")
    response = daemon.send(b"{}", LIST)
    assert error_type(response) == "MissingAuthenticationTokenException"
    assert response.headers["Connection"] == "close"
    assert daemon.send(b"Action=ListUsers", FORM).status == 403
    assert daemon.metric("bascule_aws_requests_total") == before + 2


def test_bad_credentials_do_not_reveal_which_keys_exist(daemon, iam, nobody):
    inactive = daemon.user({"Action": "events:*", "Resource": "*"})
    assert daemon.post("events", b"{}", LIST, keys=inactive).status == 200
    iam.update_access_key(UserName=inactive["UserName"], AccessKeyId=inactive["AccessKeyId"], Status="Inactive")
    unknown = {"AccessKeyId": "AKIA" + "A" * 16}
    cases = [
        inactive,
        nobody | unknown,
        unknown | {"SecretAccessKey": "0" * 40},  # The secret that the node verifies in place of an unknown key's.
        nobody | {"SecretAccessKey": "wrong"},
        nobody | {"SessionToken": "wrong"},
        daemon.keys | {"SecretAccessKey": "wrong"},
    ]
    (body,) = {daemon.post("events", b"{}", LIST, keys=keys).body for keys in cases}
    assert json.loads(body)["__type"] == "UnrecognizedClientException"


def test_tampering_is_refused(daemon):
    signed = daemon.sign("events", b"{}", LIST)
    assert daemon.send(b"{}", signed).status == 200
    for body, headers, path in [
        (b"{ }", {}, "/"),
        (b"{}", {"X-Amz-Target": "AWSEvents.ListRules"}, "/"),
        (b"{}", {"Host": "localhost"}, "/"),
        (b"{}", {}, "/?a=b"),
    ]:
        assert error_type(daemon.send(body, signed | headers, path)) == "UnrecognizedClientException"


def test_unsigned_headers_and_payloads_are_refused(daemon):
    for signed, added, path in [
        ({}, LIST, "/"),
        (LIST, {"X-Amz-Security-Token": "added"}, "/"),
        ({}, {"ce-type": "added"}, "/cloudevents"),
    ]:
        response = daemon.send(b"{}", daemon.sign("events", b"{}", signed, path) | added, path)
        assert error_type(response) == "IncompleteSignatureException"
    response = daemon.post("events", b"{}", LIST | {"X-Amz-Content-SHA256": "UNSIGNED-PAYLOAD"})
    assert error_type(response) == "InvalidSignatureException"


def test_wrong_scope_is_refused(daemon):
    with refused("InvalidSignatureException", daemon.region):
        daemon.client("events", region_name="ap-south-1").list_rules()
    assert "correct service: 'events'" in daemon.post("sqs", b"{}", LIST).json()["message"]
    assert b"not supported" in daemon.post("sns", b"Action=ListTopics", FORM).body


def test_clock_skew(events):
    for sign, message in [(-1, "Signature expired"), (1, "Signature not yet current")]:
        with client_clock(sign * 270):
            events.list_rules()
        with client_clock(sign * 330), refused("InvalidSignatureException", message):
            events.list_rules()


def test_replayed_changes_are_refused(daemon, events):
    name = unique()
    body = json.dumps({"Name": name})
    target = {"X-Amz-Target": "AWSEvents.DeleteEventBus"}
    delete = daemon.sign("events", body, LIST | target | {"amz-sdk-invocation-id": name})
    assert daemon.send(body, delete).status == 200
    events.create_event_bus(Name=name)
    respelled = re.sub("(?<=Signature=).*", lambda digits: digits[0].upper(), delete["Authorization"])
    for change in ({}, {"Authorization": respelled}, {"amz-sdk-request": "attempt=2"}):
        assert error_type(daemon.send(body, delete | change)) == "RequestReplayed"
    assert error_type(daemon.send(body, delete | {"amz-sdk-invocation-id": "new"})) == "UnrecognizedClientException"
    assert events.describe_event_bus(Name=name)["Name"] == name
    events.delete_event_bus(Name=name)


def test_a_copy_of_an_sdks_request_gets_no_credentials(daemon):
    sts, sent = daemon.client("sts"), []
    sts.meta.events.register("before-send", lambda request, **_: sent.append(request))
    sts.get_session_token()
    assert daemon.send(sent[0].body, dict(sent[0].headers)).status == 503


def test_an_sdk_can_repeat_a_change_within_one_second(events):
    name = unique()
    with client_clock(0):
        assert len({events.put_rule(Name=name, EventPattern='{"source":["a"]}')["RuleArn"] for _ in range(3)}) == 1
    events.delete_rule(Name=name)


def test_sessions_survive_a_restart_until_they_expire(tmp_path):
    source, library = Path(__file__).parents[1] / "harness/another_day/wall_clock.c", tmp_path / "clock.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, source], check=True)
    earlier = Daemon(tmp_path)
    earlier.command[:0] = ["env", f"LD_PRELOAD={library}", "BASCULE_TEST_CLOCK_OFFSET_S=-1000"]
    with client_clock(-1000), earlier:
        short, long = (earlier.client("sts").get_session_token(DurationSeconds=s)["Credentials"] for s in (900, 3600))
    with Daemon(tmp_path) as daemon:
        daemon.client("events", long).list_rules()
        with refused("ExpiredTokenException"):
            daemon.client("events", short).list_rules()
        with refused("ExpiredToken", status=403):
            daemon.client("sts", short).get_caller_identity()


def test_a_client_certificate_authenticates_only_json_requests(daemon):
    for headers, body, status in [
        (LIST, "{}", 200),
        (LIST | {"Origin": "https://example.com"}, "{}", 400),
        (FORM, "Action=GetSessionToken", 403),
    ]:
        with connect(daemon, daemon.folder / "pki/operator.pem") as connection:
            assert exchange(connection, headers, body) == status


def test_a_signature_takes_precedence_over_the_certificate(daemon, nobody):
    pair = tuple(str(daemon.folder / "pki" / name) for name in ("operator.pem", "operator.key"))
    with refused("AccessDeniedException"):
        daemon.client("events", nobody, client_cert=pair).list_rules()


def test_foreign_and_revoked_certificates_are_refused(daemon, tmp_path):
    with Daemon(tmp_path) as other:
        certificate = other.folder / "pki/operator.pem"
        with pytest.raises((ssl.SSLError, ConnectionError)), connect(daemon, certificate) as connection:
            exchange(connection, LIST)
        with connect(other, certificate) as connection:
            assert exchange(connection, LIST) == 200
            revoke = [other.command[0], "revoke", "--dev", other.folder, "--certificate", certificate]
            subprocess.run(revoke, check=True, capture_output=True, env={})
            assert connection.recv(1) == b""


MALFORMED = {
    "declared too large": (HEAD + b"Content-Length: 99999999999\r\n\r\n", 413),
    "sent too large": (HEAD + b"Content-Length: 5000000\r\n\r\n" + b"x" * 5_000_000, 413),
    "chunked too large": (HEAD + b"Transfer-Encoding: chunked\r\n\r\n500000\r\n" + b"x" * 0x500000, 413),
    "long header": (HEAD + b"X: " + b"x" * 100_000 + b"\r\n\r\n", 431),
    "many headers": (HEAD + b"X: x\r\n" * 200 + b"\r\n", 431),
    "two lengths": (HEAD + b"Content-Length: 1\r\nContent-Length: 2\r\n\r\n{}", 400),
    "bad chunk": (HEAD + b"Transfer-Encoding: chunked\r\n\r\nzz\r\n", 400),
    "bad authorization": (HEAD + b"Authorization: AWS4-HMAC-SHA256 \xff,,\r\n\r\n", 400),
    "no host": (b"POST / HTTP/1.1\r\n\r\n", 400),
    "other method": (b"PUT / HTTP/1.1\r\nHost: localhost\r\n\r\n", 405),
    "not HTTP": (bytes(range(256)), 400),
}


@pytest.mark.parametrize("case", MALFORMED)
def test_oversized_and_malformed_requests_are_refused(daemon, case):
    data, status = MALFORMED[case]
    with connect(daemon) as connection:
        connection.sendall(data)
        assert connection.recv(4096).startswith(b"HTTP/1.1 %d" % status)


def test_slow_clients_are_disconnected_and_delay_nobody(daemon, sts):
    connected = threading.Barrier(4, timeout=30)

    def trickle(start, step):
        with connect(daemon) as connection:
            connection.sendall(start)
            connected.wait()
            connection.settimeout(0.5)
            deadline = time.monotonic() + 20
            while time.monotonic() < deadline:
                try:
                    connection.sendall(step)
                    return connection.recv(12)
                except TimeoutError:
                    continue
                except OSError:
                    return b""
        return "still connected"

    with ThreadPoolExecutor(3) as pool:
        cases = [(b"", b""), (HEAD + b"X: ", b"x"), (HEAD + b"Content-Length: 1000\r\n\r\n", b"x")]
        slow = [pool.submit(trickle, *case) for case in cases]
        connected.wait()
        sts.get_caller_identity()
        assert not any(client.done() for client in slow)
        assert [client.result() for client in slow] == [b"", b"", b"HTTP/1.1 408"]


def test_connections_per_address_are_limited(tmp_path):
    with Daemon(tmp_path, "--set", "limits.address_connections=4") as daemon, contextlib.ExitStack() as held:
        with pytest.raises((ssl.SSLError, ConnectionError)):
            for _ in range(5):
                held.enter_context(connect(daemon))


def test_strangers_cannot_take_all_connections(tmp_path):
    with Daemon(tmp_path, "--set", "limits.connections=64") as daemon, contextlib.ExitStack() as held:
        url, tls = urllib.parse.urlsplit(daemon.endpoint), ssl.create_default_context(cafile=daemon.ca_bundle)
        known = held.enter_context(contextlib.closing(http.client.HTTPSConnection(url.netloc, context=tls)))
        for _ in range(2):
            known.request("POST", "/", b"{}", daemon.sign("events", b"{}", LIST))
            assert json.load(known.getresponse())["EventBuses"]
            strangers = [held.enter_context(connect(daemon)) for _ in range(40)]
            with pytest.raises((ssl.SSLError, ConnectionError)):
                exchange(strangers[0], LIST)
            assert daemon.post("events", b"{}", LIST).status == 200


def test_the_bodies_of_unknown_keys_take_no_memory_and_get_the_usual_answer(daemon, nobody):
    large, unknown = b"{}".ljust(4 << 20), nobody | {"AccessKeyId": "AKIA" + "A" * 16}
    signed = "".join(f"{name}: {value}\r\n" for name, value in daemon.sign("events", large, {}, keys=unknown).items())
    with contextlib.ExitStack() as held:
        # Together these exceed the memory of one address.
        for _ in range(24):
            head = HEAD + f"{signed}Content-Length: {len(large)}\r\n\r\n".encode()
            held.enter_context(connect(daemon)).sendall(head + large[:-1])
        assert daemon.post("events", large, LIST).status == 200
    for headers in (LIST, LIST | {"X-Amz-Content-SHA256": hashlib.sha256(large).hexdigest()}):
        cases = (unknown, nobody | {"SecretAccessKey": "wrong"})
        (body,) = {daemon.post("events", large, headers, keys=keys).body for keys in cases}
        assert json.loads(body)["__type"] == "UnrecognizedClientException"


def test_unverified_bodies_give_way_to_a_first_request(daemon, nobody):
    large, guessed = b"{}".ljust(4 << 20), nobody | {"SecretAccessKey": "wrong"}
    signed = "".join(f"{name}: {value}\r\n" for name, value in daemon.sign("events", large, {}, keys=guessed).items())
    with contextlib.ExitStack() as held:
        for _ in range(24):
            head = HEAD + f"{signed}Content-Length: {len(large)}\r\n\r\n".encode()
            with contextlib.suppress(OSError):
                held.enter_context(connect(daemon)).sendall(head + large[:-1])
        assert daemon.post("events", large[: 1 << 20], LIST).status == 200


def test_sessions_count_towards_the_rate_limit_of_their_user(tmp_path):
    with Daemon(tmp_path, "--set", "limits.principal_calls_per_second=2") as daemon:
        events = daemon.client("events", daemon.client("sts").get_session_token()["Credentials"])
        with refused("ThrottlingException", "`administrator` has reached"):
            for _ in range(100):
                events.list_rules()


def test_a_stop_completes_long_polls_and_closes_idle_connections(tmp_path):
    with Daemon(tmp_path) as daemon, connect(daemon), ThreadPoolExecutor(1) as pool:
        sqs = daemon.client("sqs")
        url = sqs.create_queue(QueueName="idle")["QueueUrl"]
        poll = pool.submit(sqs.receive_message, QueueUrl=url, WaitTimeSeconds=20)
        # When a later and shorter poll has ended, the first one is waiting.
        assert "Messages" not in sqs.receive_message(QueueUrl=url, WaitTimeSeconds=1)
        daemon.process.terminate()
        assert not poll.result(10).get("Messages")
        assert daemon.process.wait(10) == 0

"""Replaces the certificate files of a running client."""

import json
import math
import secrets
import shutil
import subprocess
import time
import uuid
from pathlib import Path

from conftest import Starter
from test_workers import consume

from drivers import Driver, codes, entry
from nodes import TIMEOUT_SECONDS, Cluster, run, wait_until
from relay import Relay

# The content for each key of a context file. None stands for a missing file.
Files = dict[str, bytes | None]

# After this pause, the next call reads the files.
CHECK_SECONDS = 1.1


def read(context: Path) -> Files:
    values = dict(line.split(" = ", 1) for line in context.read_text().splitlines() if " = " in line)
    return {key: (context.parent / json.loads(values[key])).read_bytes() for key in ("ca", "certificate", "key")}


def write(start: Starter, files: Files) -> None:
    for key, content in files.items():
        if content is None:
            (start.folder / key).unlink()
        else:
            (start.folder / key).write_bytes(content)


def context_with(start: Starter, files: Files, endpoint: str) -> Path:
    write(start, files)
    values, context = {"endpoint": endpoint} | {key: key for key in files}, start.folder / "renewed.toml"
    context.write_text("".join(f"{key} = {json.dumps(value)}\n" for key, value in values.items()))
    return context


def operator(start: Starter, seconds: int) -> Files:
    out = start.folder / uuid.uuid4().hex
    run("BASCULED", "issue", "--dev", start.node.folder / "dev", "--operator", "--valid", f"{seconds}s", "--out", out)
    return read(out / "context.toml")


def reason(driver: Driver, queue: str) -> str:
    """Empty for the operator, and `ACCESS_DENIED` for a user without rights."""
    error = driver.ask("describe_queue", queue=queue).get("error")
    return str(error["reason"] or error["message"]) if error else ""


def test_calls_change_identity_and_a_stream_keeps_its_own(start: Starter, node: Cluster, queue: str) -> None:
    relay, allowed, denied = Relay(node.endpoints[0]), read(node.context), read(start.user(queue))
    start.stack.callback(relay.close)
    relay.start()
    context = context_with(start, allowed, relay.endpoint)
    driver = start.driver(context)
    context.unlink()
    assert driver.subscribe(queue) == {}
    node.cli("queue", "send", queue, "--body", "before")
    before = driver.message()

    write(start, denied)
    wait_until("calls are the user's", lambda: reason(driver, queue) == "ACCESS_DENIED")
    # The user could not have opened a stream.
    node.cli("queue", "send", queue, "--body", "after")
    after = driver.message()

    write(start, allowed)
    wait_until("calls are the operator's", lambda: reason(driver, queue) == "")
    assert [driver.settle("ack", message) for message in (before, after)] == ["", ""]
    assert driver.ask("close") == {}
    wait_until("the old connections are closed", lambda: relay.connections() <= 1)


def test_unusable_files_are_ignored_until_they_are_usable(start: Starter, node: Cluster, queue: str) -> None:
    old, new = read(node.context), read(start.user(queue))
    ca, certificate = new["ca"] or b"", new["certificate"] or b""
    driver = start.driver(context_with(start, old, node.endpoints[0]))
    wait_until("the driver is connected", lambda: reason(driver, queue) == "")
    damages: dict[str, Files] = {
        "a missing key": {"key": None},
        "the old key": {"key": old["key"]},
        "an empty CA": {"ca": b""},
        "half a certificate": {"certificate": certificate[:300]},
        "half a chain": {"certificate": certificate + ca[:300]},
    }
    for case, damage in damages.items():
        write(start, new | damage)
        time.sleep(CHECK_SECONDS)
        assert reason(driver, queue) == "", case
    write(start, {key: b"\xef\xbb\xbf" + (pem or b"").replace(b"\n", b"\r\n") for key, pem in new.items()})
    wait_until("calls are the user's", lambda: reason(driver, queue) == "ACCESS_DENIED")


def test_work_goes_on_after_the_first_certificate_expires(start: Starter, node: Cluster, queue: str) -> None:
    jobs = f"{queue}-jobs"
    node.route(queue, jobs)

    # The first certificate must last until both streams are open, so its life follows the speed of the machine.
    began = time.monotonic()
    renewed = operator(start, 3_600)
    start.driver().ask("describe_queue", queue=queue)
    seconds = 6 + math.ceil(5 * (time.monotonic() - began))
    context = context_with(start, operator(start, seconds), node.endpoints[0])
    expiry = time.monotonic() + seconds
    reader, worker = start.driver(context), consume(start.driver(context), jobs)
    assert reader.subscribe(queue) == {}

    def pass_an_event() -> None:
        answer = reader.put(entry(queue))
        assert codes(answer) == [""]
        event, message = answer["entries"][0]["event_id"], reader.message()
        assert event in message["body"] and reader.settle("ack", message) == ""
        wait_until("the worker has the event", lambda: event in str(worker.ask("handled")))

    pass_an_event()
    write(start, renewed)
    # The node closes a connection within a second or two after its certificate has expired.
    while time.monotonic() < expiry + 3:
        pass_an_event()
        time.sleep(0.1)
    pass_an_event()
    wait_until("all are acknowledged", lambda: node.counts(queue) == node.counts(jobs) == (0, 0))
    assert worker.ask("stop") == {}


def test_a_role_certificate_is_loaded_and_presented(start: Starter, node: Cluster) -> None:
    names = f"URI:arn:aws:sts::000000000000:assumed-role/app/pod-1,URI:bascule:session:{secrets.token_urlsafe(525)}"
    (start.folder / "role.cnf").write_text(f"extendedKeyUsage = clientAuth\nsubjectAltName = {names}\n")
    for name in ("authority.pem", "authority.key"):
        shutil.copy(node.pki / name, start.folder)
    for command in (
        "genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out role.key",
        "req -new -key role.key -subj /CN=role -out role.csr",
        "x509 -req -in role.csr -CA authority.pem -CAkey authority.key -set_serial 7 -extfile role.cnf -out role.pem",
    ):
        subprocess.run(["openssl", *command.split()], cwd=start.folder, check=True, timeout=TIMEOUT_SECONDS)
    # The session is made up, so a node would refuse it. A scripted server checks only the signature.
    context, _ = start.scripted(count=1)
    text = context.read_text()
    for suffix in ("pem", "key"):
        text = text.replace(json.dumps(str(node.pki / f"operator.{suffix}")), f'"role.{suffix}"')
    assert "role.pem" in text
    context.write_text(text)
    start.connected(context)

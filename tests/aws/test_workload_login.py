"""`bascule login`, which exchanges a token for a certificate of a role."""

import http.server
import json
import os
import shutil
import subprocess

import pytest

from harness import eventually, policy, unique
from harness.daemon import TIMEOUT_SECONDS, Daemon
from harness.issuer import Documents, openssl, serve
from harness.workload import SUBJECT, Workload

ISSUER = "kubernetes.default.svc.cluster.local"
PUT = ("event", "put", "--source", "shop", "--detail-type", "Order", "--detail", "{}")
TARGET = {"X-Amz-Target": "Bascule.AssumeRoleWithWebIdentity"}


@pytest.fixture
def pod(daemon, tmp_path):
    return Workload(daemon, tmp_path)


def test_the_certificate_has_the_permissions_of_the_role(daemon, pod):
    session = f"arn:aws:sts::{daemon.account}:assumed-role/{pod.name}/checkout-0"
    assert pod.log_in()["AssumedRoleArn"] == pod.run("whoami")["Arn"] == session
    assert (pod.out / "client.key").stat().st_mode & 0o777 == 0o600
    pod.run(*PUT)
    assert "ACCESS_DENIED" in pod.run("queue", "create", pod.name, code=3)
    assert "UNAUTHENTICATED" in pod.run("whoami", code=3, BASCULE_SESSION_TOKEN="AAAA")

    serial = openssl("x509", "-in", pod.out / "client.pem", "-noout", "-serial").decode().strip()[7:].lower()
    for name in ("AssumeRoleWithWebIdentity", "CreateQueue"):
        records = daemon.bascule("audit", "lookup", "--event-name", name)["Records"]
        [record] = [json.dumps(it) for it in records if serial in json.dumps(it)]
        assert session in record and SUBJECT in record and pod.token[-20:] not in record
    assert pod.token[-20:] not in daemon.log.read_text()

    for suffix in ("pem", "key"):
        shutil.copy(pod.out / f"client.{suffix}", daemon.folder / f"pki/{pod.name}.{suffix}")
    entries = json.dumps({"Entries": [{"Source": "shop", "DetailType": "Order", "Detail": "{}"}]})
    for operation, body, status in [("PutEvents", entries, 200), ("ListRules", "{}", 400)]:
        assert daemon.send(body, {"X-Amz-Target": f"AWSEvents.{operation}"}, certificate=pod.name).status == status


def test_it_cannot_assume_a_role_that_trusts_its_own(iam, pod):
    trust = policy({"Principal": {"AWS": pod.role}, "Action": "sts:AssumeRole"})
    other = iam.create_role(RoleName=unique(), AssumeRolePolicyDocument=trust)["Role"]["Arn"]
    pod.log_in()
    refusal = pod.run("role", "assume", other, code=3)
    assert "log in with that role instead" in refusal


@pytest.mark.parametrize("end", ["sessions", "provider", "certificate"])
def test_it_ends_with_what_it_came_from(daemon, pod, end):
    pod.log_in()
    pod.run(*PUT)
    words = {
        "sessions": ("role", "revoke-sessions", pod.name),
        "provider": ("oidc-provider", "delete", pod.issuer),
        "certificate": ("certificate", "revoke", pod.out / "client.pem"),
    }
    daemon.bascule(*words[end])
    put = [os.environ["BASCULE"], "--context", pod.out / "context.toml", *PUT]
    eventually(lambda: subprocess.run(put, capture_output=True, env={}, timeout=TIMEOUT_SECONDS).returncode != 0)


def test_its_session_does_not_work_with_another_key(daemon, pod):
    pod.log_in()
    names = openssl("x509", "-in", pod.out / "client.pem", "-noout", "-ext", "subjectAltName").decode().split("\n")[1]
    issuer = ("-CA", daemon.folder / "pki/authority.pem", "-CAkey", daemon.folder / "pki/authority.key")
    extensions = [f"subjectAltName={names.strip()}", "extendedKeyUsage=clientAuth", "basicConstraints=CA:FALSE"]
    request = ("req", "-config", "/dev/null", "-x509", *issuer, "-subj", "/CN=copy", "-out", pod.out / "client.pem")
    request += tuple(word for extension in extensions for word in ("-addext", extension))
    openssl(*request, "-key", pod.out / "client.key")
    pod.run(*PUT)
    openssl(*request, "-newkey", "rsa:2048", "-noenc", "-keyout", pod.out / "client.key")
    assert "CREDENTIALS_EXPIRED" in pod.run(*PUT, code=3)


def test_refusals_name_their_cause_and_write_nothing(daemon, pod):
    for claims, words, code, text in [
        ({"sub": "system:serviceaccount:shop:other"}, (), 3, "AccessDenied"),
        ({"aud": "other"}, (), 3, "InvalidIdentityToken"),
        ({"exp": 1}, ("--renew",), 3, "ExpiredToken"),
        ({}, ("--duration", "2h"), 3, "at most 3600 seconds"),
        ({}, ("--duration", "1m"), 3, "900"),
        ({}, ("--session-name", "a b"), 3, "RoleSessionName"),
    ]:
        pod.write_token(**claims)
        assert text in pod.log_in(*words, code=code) and not pod.out.exists()
    members = {"RoleArn": pod.role, "RoleSessionName": "pod", "WebIdentityToken": pod.token}
    private_key = pod.key.path.read_text()
    for body in [members, members | {"CertificateRequest": private_key}, [pod.token], {"RoleArn": "x" * 40_000}]:
        response = daemon.send(json.dumps(body), TARGET)
        assert (response.status, response.json()["__type"]) == (400, "ValidationException")
        assert "BEGIN" not in response.json()["message"] and pod.token[-20:] not in response.json()["message"]

    pod.out.mkdir()
    (pod.out / "client.key").write_text("the only copy")
    assert "name another folder" in pod.log_in(code=2) and (pod.out / "client.key").read_text() == "the only copy"


def test_a_sidecar_replaces_the_files_and_stops_on_a_signal(pod):
    pod.log_in()
    key = (pod.out / "client.key").read_text()
    command = [os.environ["BASCULE"], *pod.words(), "--renew"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env={}) as sidecar:
        try:
            assert "/workload until" in sidecar.stdout.readline() and (pod.out / "client.key").read_text() != key
            pod.run(*PUT)
        finally:
            sidecar.terminate()
    assert sidecar.returncode == 0


def test_a_subscription_of_the_cli_outlasts_its_first_certificate(daemon, tmp_path):
    def issue(name, valid):
        words = ("issue", "--dev", daemon.folder, "--operator", "--valid", valid, "--out", tmp_path / name)
        subprocess.run([os.environ["BASCULED"], *words], check=True, capture_output=True, timeout=TIMEOUT_SECONDS)
        endpoint = f'endpoint = "https://{daemon.ready["grpc"]}"'
        lines = (endpoint, 'ca = "authority.pem"', 'certificate = "client.pem"', 'key = "client.key"')
        (tmp_path / name / "context.toml").write_text("\n".join(lines))
        return tmp_path / name

    def cli(folder, *words):
        return [os.environ["BASCULE"], "--context", folder / "context.toml", *words]

    daemon.bascule("queue", "create", queue := unique())
    first, output = issue("first", "20s"), tmp_path / "output"
    used = shutil.copytree(first, tmp_path / "used")
    subscribe = cli(used, "queue", "subscribe", queue, "--delete")
    with output.open("w") as out, subprocess.Popen(subscribe, stdout=out, env={}) as consumer:
        try:
            daemon.bascule("queue", "send", queue, "--body", "before")
            eventually(lambda: "before" in output.read_text())
            shutil.copytree(issue("second", "1h"), used, dirs_exist_ok=True)
            eventually(lambda: subprocess.run(cli(first, "whoami"), capture_output=True, env={}).returncode)
            daemon.bascule("queue", "send", queue, "--body", "afterwards")
            eventually(lambda: "afterwards" in output.read_text())
        finally:
            consumer.terminate()


def test_openssl_can_make_the_certificate_request(daemon, pod):
    request = openssl("req", "-config", "/dev/null", "-new", "-key", pod.key.path, "-subj", "/").decode()
    body = {"RoleArn": pod.role, "RoleSessionName": "pod", "WebIdentityToken": pod.token, "CertificateRequest": request}
    assert "BEGIN CERTIFICATE" in daemon.send(json.dumps(body), TARGET).json()["Certificate"]


class Kubernetes(Documents):
    def do_GET(self):
        self.server.tokens.append(self.headers["Authorization"])
        super().do_GET()


def test_the_nodes_token_goes_only_to_the_configured_api(tmp_path):
    (account := tmp_path / "account").mkdir()
    api = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Kubernetes)
    api.requests, api.tokens, url = [], [], f"https://127.0.0.1:{api.server_port}"
    settings = [f"--set=kubernetes.api_url={url}", f"--set=kubernetes.credentials={account}"]
    with Daemon(tmp_path, *settings) as node, serve(node, Kubernetes, api):
        shutil.copy(node.ca_bundle, account / "ca.crt")
        pod = Workload(node, tmp_path, ISSUER)
        (account / "token").write_text(own := pod.key.sign({"iss": f"https://{ISSUER}"}))
        api.documents = {"/openid/v1/jwks": {"keys": [pod.key.jwk]}}
        pod.log_in()
        assert api.tokens == [f"Bearer {own}"]

        other = Workload(node, tmp_path, url.removeprefix("https://"))
        api.documents = {
            "/.well-known/openid-configuration": {"issuer": url, "jwks_uri": f"{url}/keys"},
            "/keys": {"keys": [other.key.jwk]},
        }
        other.log_in()
        assert api.tokens[1:] == [None, None] and own not in node.log.read_text()

"""Server certificates from another CA, for all listeners or for one, and the token of the admin listener."""

import contextlib
import http.client
import json
import os
import socket
import ssl
import subprocess

import pytest

from harness import eventually
from harness.daemon import Daemon

TOKEN = "t" * 32


def certify(folder, name, authority):
    """Writes NAME.pem and NAME.key, issued by a new CA in AUTHORITY.pem. Returns the path of that."""
    new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 30"
    leaf = "-addext subjectAltName=IP:127.0.0.1,DNS:localhost -addext basicConstraints=CA:FALSE"
    signed = f"-CA {authority}.pem -CAkey {authority}.key {leaf}"
    for subject, more in [(authority, "-addext keyUsage=keyCertSign"), (name, signed)]:
        line = f"{new} -subj /CN={subject} -keyout {subject}.key -out {subject}.pem {more}"
        subprocess.run(line.split(), cwd=folder, check=True, capture_output=True)
    return folder / f"{authority}.pem"


def settings(folder, prefix):
    return [f"--set=tls.{prefix}certificate={folder}/public.pem", f"--set=tls.{prefix}key={folder}/public.key"]


def get(address, path, authority=None, token=None, source="127.0.0.1"):
    """Returns the status, or None if the connection is refused. Without a CA it uses plain HTTP."""
    tls = {"context": ssl.create_default_context(cafile=authority)} if authority else {}
    kind = http.client.HTTPSConnection if authority else http.client.HTTPConnection
    with contextlib.closing(kind(address, timeout=60, source_address=(source, 0), **tls)) as connection:
        try:
            connection.request("GET", path, headers={"Authorization": f"Bearer {token}"} if token else {})
            return connection.getresponse().status
        except ssl.SSLError, ConnectionError, http.client.BadStatusLine:
            return None


def basculed(*words, **env):
    return subprocess.run([os.environ["BASCULED"], *words], env=env, check=True, capture_output=True, text=True).stdout


def test_the_aws_endpoint_has_its_own_certificate_and_reloads_it(tmp_path):
    first = certify(tmp_path, "public", "first")
    with Daemon(tmp_path, *settings(tmp_path, "aws_"), ca_bundle=first) as daemon:
        address = daemon.ready["aws"]
        assert get(address, "/", first) and not get(address, "/", daemon.folder / "pki/authority.pem")
        assert daemon.bascule("whoami")
        assert daemon.metric("bascule_listener_cert_expiry_timestamp_seconds") > 0
        (tmp_path / "public.key").write_text("damaged")
        eventually(lambda: "cannot reload a listener's files" in daemon.log.read_text())
        assert get(address, "/", first)
        second = certify(tmp_path, "public", "second")
        eventually(lambda: get(address, "/", second))


@pytest.mark.parametrize("prefix", ["", "aws_"])
def test_a_check_finds_a_certificate_that_a_reload_would_refuse(daemon, tmp_path, prefix):
    node = [f"--set=node.data={daemon.folder}/data", f"--set=tls.folder={daemon.folder}/pki"]
    node += ["--set=node.region=us-east-1", "--set=node.account=000000000000", "--config=/dev/null"]
    node += ["--set=node.groups=3", f"--set=keys.root={daemon.folder}/keys/root.key"]
    certify(tmp_path, "public", "first")
    assert "is valid" in basculed("check", *node, *settings(tmp_path, prefix))
    (tmp_path / "public.key").write_text("damaged")
    with pytest.raises(subprocess.CalledProcessError) as failed:
        basculed("check", *node, *settings(tmp_path, prefix))
    assert "cannot load" in failed.value.stderr


def test_the_console_has_its_own_certificate_and_reloads_it(tmp_path):
    first, config, ready = certify(tmp_path, "public", "first"), tmp_path / "basculed.toml", tmp_path / "ready"
    # The console uses TLS on every address but 127.0.0.0/8 and ::1, so also on the IPv6 form of 127.0.0.1.
    config.write_text("""
        node = { data = "data", zone = "a", region = "us-east-1", account = "000000000000", groups = 3 }
        keys.root = "keys/root.key"
        tls = { folder = "pki", console_certificate = "public.pem", console_key = "public.key" }
        listen = { grpc = "127.0.0.1:0", admin = "127.0.0.1:0", peer = "127.0.0.1:0", console = "[::ffff:127.0.0.1]:0" }
    """)
    basculed("init", "--config", config)
    command = [os.environ["BASCULED"], "--config", config]
    with ready.open("w") as output, subprocess.Popen(command, stdout=output, env={}) as daemon:
        try:
            eventually(lambda: ready.read_text().endswith("\n"))
            address = "127.0.0.1:" + json.loads(ready.read_text())["console"].rpartition(":")[2]
            assert get(address, "/", first)
            assert not get(address, "/", tmp_path / "pki/authority.pem") and not get(address, "/")
            second = certify(tmp_path, "public", "second")
            eventually(lambda: get(address, "/", second))
        finally:
            daemon.kill()


def test_clients_get_working_certificates_with_a_public_server_certificate(tmp_path):
    public = certify(tmp_path, "public", "root")
    with Daemon(tmp_path, *settings(tmp_path, ""), ca_bundle=public) as daemon:
        issue = ["issue", "--operator", "--dev", daemon.folder, *settings(tmp_path, ""), "--out"]
        assert "does not know the root CA" in basculed(*issue, tmp_path / "unknown")
        assert "does not know" not in basculed(*issue, tmp_path / "known", SSL_CERT_FILE=str(public))
        whoami = [os.environ["BASCULE"], "--context", tmp_path / "known/context.toml", "whoami"]
        subprocess.run(whoami, env={}, check=True)


def test_the_admin_listener_asks_for_tls_and_its_token(tmp_path):
    authority, token = certify(tmp_path, "public", "root"), tmp_path / "token"
    token.touch(0o600)
    token.write_text("short")
    flags = [*settings(tmp_path, "admin_"), f"--set=listen.admin_token_file={token}"]
    with pytest.raises(AssertionError, match="has 5 characters, but needs at least 32"), Daemon(tmp_path, *flags):
        pass
    token.write_text(f"\ufeff{TOKEN}\r\n")
    with Daemon(tmp_path, *flags) as daemon:
        address = daemon.ready["admin"]
        for path in ("/metrics", "/archives", "/revoked/01", "/other"):
            assert {get(address, path, tls, given) for tls in (authority, None) for given in (None, "u" * 32)} == {401}
        assert get(address, "/metrics", authority, TOKEN, source="127.0.0.2") == 200
        assert get(address, "/metrics", None, TOKEN, source="127.0.0.2") is None
        with contextlib.ExitStack() as held:
            for _ in range(300):
                held.enter_context(socket.create_connection(address.split(":")))
            assert get(address, "/healthz", authority) == 200
        assert "Every node will reject" in basculed("revoke", "--serial", "4a01", "--dev", daemon.folder, *flags)
        token.write_text("u" * 32)
        eventually(lambda: get(address, "/metrics", authority, "u" * 32) == 200)
        assert get(address, "/metrics", authority, TOKEN) == 401

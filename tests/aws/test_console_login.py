"""Logging in to the console with OpenID Connect, against an issuer on loopback, and the console's TLS."""

import base64
import hashlib
import http.client
import http.server
import json
import os
import subprocess
import sys
import time
from urllib.parse import parse_qsl, urlsplit

import pytest

from harness import policy, unique
from harness.daemon import TIMEOUT_SECONDS, Daemon
from harness.issuer import Documents, Key, encode, serve

SECRET = "s3cret/+"
ROLES = "arn:aws:iam::000000000000:role/viewers,arn:aws:iam::000000000000:role/closed"


class Provider(Documents):
    def do_POST(self):
        form = dict(parse_qsl(self.rfile.read(int(self.headers["Content-Length"])).decode()))
        asked, token = self.server.codes.pop(form["code"], ({}, None))
        is_valid = (
            encode(hashlib.sha256(form["code_verifier"].encode()).digest()) == asked.get("code_challenge")
            and form["redirect_uri"] == asked["redirect_uri"]
            and self.headers["Authorization"] == "Basic " + base64.b64encode(b"console:s3cret%2F%2B").decode()
        )
        tokens = {"id_token": token, "access_token": "access"}
        self.server.documents["/token"] = tokens if is_valid else {"error": "invalid_grant"}
        self.do_GET()

    def do_GET(self):
        assert self.path != "/user" or self.headers["Authorization"] == "Bearer access"
        super().do_GET()


class Site:
    """A daemon with a console, and the provider that it trusts."""

    def __init__(self, daemon, server, folder):
        self.daemon, self.server, self.key = daemon, server, Key(folder, "ES256")
        self.stranger = Key(folder, "ES256")
        name = f"127.0.0.1:{server.server_port}"
        self.url = f"https://{name}"
        endpoints = {"authorization_endpoint": "/authorize?tenant=1", "token_endpoint": "/token", "jwks_uri": "/keys"}
        discovery = {"issuer": self.url, "scopes_supported": ["openid", "email", "groups"]}
        discovery |= {key: self.url + path for key, path in (endpoints | {"userinfo_endpoint": "/user"}).items()}
        server.documents = {"/.well-known/openid-configuration": discovery, "/keys": {"keys": [self.key.jwk]}}
        server.requests, server.codes = [], {}
        iam = daemon.client("iam")
        arn = iam.create_open_id_connect_provider(Url=self.url, ClientIDList=["console", "other"])
        trust = {
            "Principal": {"Federated": arn["OpenIDConnectProviderArn"]},
            "Action": "sts:AssumeRoleWithWebIdentity",
            "Condition": {"ForAnyValue:StringEquals": {f"{name}:groups": "platform"}},
        }
        iam.create_role(RoleName="viewers", AssumeRolePolicyDocument=policy(trust))
        allowed = policy({"Action": "events:ListEventBuses", "Resource": "*"})
        iam.put_role_policy(RoleName="viewers", PolicyName="test", PolicyDocument=allowed)

    def get(self, url, cookie=""):
        connection = http.client.HTTPConnection(self.daemon.ready["console"], timeout=TIMEOUT_SECONDS)
        connection.request("GET", url, headers={"Cookie": cookie})
        response = connection.getresponse()
        response.text, response.cookie = response.read().decode(), response.headers.get("Set-Cookie", "").split(";")[0]
        connection.close()
        return response

    def authorize(self, role=0, key=None, **changes):
        """Does what the browser and the provider do. Returns the URL that leads back, and the browser's cookie."""
        started = self.get(f"/login/oidc?role={role}")
        assert started.headers["Location"].startswith(f"{self.url}/authorize?tenant=1&")
        asked, code = dict(parse_qsl(urlsplit(started.headers["Location"]).query)), unique()
        assert asked["scope"] == "openid email groups"
        claims = {"iss": self.url, "sub": "id|7", "aud": asked["client_id"], "exp": int(time.time()) + 600}
        claims |= {"nonce": asked["nonce"], "email": "ada@example.com", "groups": ["platform"]} | changes
        self.server.codes[code] = asked, (key or self.key).sign(claims)
        return f"{urlsplit(asked['redirect_uri']).path}?code={code}&state={asked['state']}", started.cookie


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    folder = tmp_path_factory.mktemp("console")
    (folder / "secret").touch(mode=0o600)
    (folder / "secret").write_text(f"\ufeff{SECRET}\r\n")
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Provider)
    settings = {"issuer": f"https://127.0.0.1:{server.server_port}", "client_id": "console", "roles": ROLES}
    settings["client_secret_file"] = folder / "secret"
    flags = [f"--set=console.oidc_{key}={value}" for key, value in settings.items()]
    with Daemon(folder, *flags) as daemon, serve(daemon, Provider, server):
        yield Site(daemon, server, folder)


def test_a_login_gives_the_rights_of_the_role(site):
    assert "Log in as viewers" in site.get("/login").text
    url, cookie = site.authorize()
    login = site.get(url, cookie)
    session, home = login.cookie, login.headers["Location"]
    buses = site.get(f"{home}buses", session).text
    assert "assumed-role/viewers/ada@example.com" in buses and f'href="{home}bus?bus=default"' in buses
    assert "Not allowed" in site.get(f"{home}audit", session).text
    assert site.get(url, cookie).status == 403, "a code worked twice"
    records = json.dumps(site.daemon.bascule("audit", "lookup", "--event-name", "ConsoleLogin"))
    assert "WebIdentityUser" in records and "id|7" in records
    assert "s3cret" not in records + site.daemon.log.read_text()


@pytest.mark.parametrize(
    ("changes", "says"),
    [
        ({"nonce": "of another login"}, "not for this login"),
        ({"nonce": None}, "not for this login"),
        ({"aud": "other"}, "not for this login"),
        ({"exp": 1}, "has expired"),
        ({"iss": "https://127.0.0.1:1"}, "is not signed"),
        ({"groups": ["sales"]}, "trust policy"),
        ({"role": 1}, "trust policy"),
    ],
)
def test_a_token_must_be_for_this_login_and_trusted_by_the_role(site, changes, says):
    refused = site.get(*site.authorize(**changes))
    assert (refused.status, refused.cookie) == (403, "") and says in refused.text


def test_an_email_that_the_token_lacks_comes_from_user_info(site):
    site.server.documents["/user"] = {"sub": "id|7", "email": "pat@example.com"}
    login = site.get(*site.authorize(email=None))
    assert "assumed-role/viewers/pat@example.com" in site.get(login.headers["Location"] + "buses", login.cookie).text


@pytest.mark.parametrize(
    ("user", "says"),
    [
        ({"sub": "id|7", "groups": ["platform"]}, None),
        ({"sub": "id|7", "groups": ["sales"]}, "trust policy"),
        ({"sub": "id|8", "groups": ["platform"]}, "identity provider failed"),
    ],
)
def test_claims_that_the_token_lacks_come_from_user_info(site, user, says):
    site.server.documents["/user"] = user
    login = site.get(*site.authorize(groups=None))
    assert login.cookie if says is None else (not login.cookie and says in login.text), login.text


def test_a_token_must_be_signed_by_the_provider(site):
    assert "is not signed" in site.get(*site.authorize(key=site.stranger)).text


def test_a_login_ends_only_in_the_browser_that_began_it(site):
    (url, cookie), (_, other) = site.authorize(), site.authorize()
    for wrong in ["", other]:
        assert "another browser" in site.get(url, wrong).text
    assert "&lt;denied&gt;" in site.get(f"{url}&error=<denied>".replace("<", "%3C").replace(">", "%3E"), cookie).text
    assert site.get("/login/oidc?role=2").status == 400


IN_NAMESPACE = """
import fcntl, http.client, json, socket, ssl, struct, subprocess, sys
daemon, cli = sys.argv[1:]
fcntl.ioctl(socket.socket(), 0x8914, struct.pack("16sH14x", b"lo", 1))  # SIOCSIFFLAGS with IFF_UP
subprocess.run([daemon, "init", "--config", "node.toml"], check=True, stdout=subprocess.DEVNULL)
with subprocess.Popen([daemon, "--config", "node.toml"], stdout=subprocess.PIPE) as node:
    try:
        node.stdout.readline()
        link = json.loads(subprocess.check_output([cli, "--context", "pki/context.toml", "-o", "json", "console"]))
        token = link["Url"].removeprefix("https://localhost:6475/login?")
        tls = ssl.create_default_context(cafile="pki/authority.pem")
        secure = http.client.HTTPSConnection("localhost:6475", context=tls)
        secure.request("POST", "/login", token)
        print(secure.getresponse().headers["Set-Cookie"])
        with socket.create_connection(("localhost", 6475)) as plain:
            plain.sendall(b"GET /login HTTP/1.1\\r\\n\\r\\n")
            assert not plain.recv(4).startswith(b"HTTP")
    finally:
        node.kill()
"""


def test_beyond_loopback_the_console_has_only_tls(tmp_path):
    unshare = ["unshare", "--map-root-user", "--net"]
    if subprocess.run([*unshare, "true"], capture_output=True).returncode != 0:
        pytest.skip("network namespaces are not available")
    (tmp_path / "node.toml").write_text(
        f'node = {{data = "{tmp_path}/data", region = "us-east-1", account = "000000000000", groups = 1}}\n'
        f'keys.root = "{tmp_path}/keys/root.key"\ntls = {{folder = "{tmp_path}/pki", names = ["localhost"]}}\n'
        'listen.console = "0.0.0.0:6475"\nstorage = {warn_free = "1MiB", refuse_free = "1MiB", pause_free = "1MiB"}\n'
    )
    command = [*unshare, sys.executable, "-c", IN_NAMESPACE, os.environ["BASCULED"], os.environ["BASCULE"]]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=TIMEOUT_SECONDS * 3)
    assert done.returncode == 0, done.stderr[-3000:]
    assert done.stdout.startswith("__Host-") and "; Secure" in done.stdout

"""Tokens of a rule's role: verified by the manual's example, and exchanged at the STS of a second daemon."""

import functools
import http.server
import json
import re
import ssl
import threading
from pathlib import Path

import jwt
import pytest

from harness import eventually, policy, refused, unique
from harness.daemon import Daemon
from harness.routing import EVERYTHING, TRUST, Inbox, entry

PAGE = Path(__file__).parents[2] / "docs/security/role-tokens.md"
INVOKE = {"Action": ["events:InvokeApiDestination", "sqs:SendMessage"], "Resource": "*"}


class Route:
    """A rule with a new role and one target."""

    def __init__(self, daemon: Daemon, bus: str, arn: str, has_role: bool = True) -> None:
        self.daemon, self.bus, self.arn, self.name = daemon, bus, arn, unique()
        self.iam, self.events = daemon.client("iam"), daemon.client("events")
        self.role = self.iam.create_role(RoleName=self.name, AssumeRolePolicyDocument=TRUST)["Role"]["Arn"]
        self.grant(INVOKE)
        self.rule = self.use(self.role if has_role else None)
        self.events.put_targets(Rule="all", EventBusName=bus, Targets=[{"Id": "t", "Arn": arn}])

    def grant(self, *statements: dict) -> None:
        self.iam.put_role_policy(RoleName=self.name, PolicyName="test", PolicyDocument=policy(*statements))

    def use(self, role: str | None) -> str:
        members = {"RoleArn": role} if role else {}
        return self.events.put_rule(Name="all", EventBusName=self.bus, EventPattern=EVERYTHING, **members)["RuleArn"]

    def put(self) -> None:
        self.events.put_events(Entries=[entry(self.bus)])

    def fails_with(self, text: str) -> None:
        self.put()
        status = functools.partial(self.daemon.bascule, "delivery", "describe", "--rule", "all", "--bus", self.bus)
        try:
            eventually(lambda: text in json.dumps(status()), seconds=15, pause=0.2)
        except AssertionError:
            pytest.fail(f"{text} is not in {status()}")


def webhook(daemon: Daemon, url: str, audience: str = "https://shop.example/orders") -> str:
    name = unique()
    connection = daemon.bascule("connection", "create", name, "--role-token-audience", audience)["ConnectionArn"]
    members = {"Name": name, "ConnectionArn": connection, "InvocationEndpoint": url, "HttpMethod": "POST"}
    return daemon.client("events").create_api_destination(**members)["ApiDestinationArn"]


def test_the_verifier_of_the_manual_accepts_only_its_own_tokens(daemon, bus, receiver):
    url, next_request = receiver
    route = Route(daemon, bus, webhook(daemon, url))
    issuer, example = daemon.bascule("role-token", "describe")["Issuer"], {}
    code = re.search(r"```python\n(.*?)```", PAGE.read_text(), re.DOTALL)[1]
    exec(code.replace("https://events.example.com", issuer), example)
    route.put()
    route.put()
    first, second = (next_request()[1]["Authorization"] for _ in range(2))
    with pytest.raises(jwt.exceptions.InvalidSubjectError):
        example["verify"](first)
    example["ROLE"] = route.role
    claims = example["verify"](first)
    assert (claims["account"], claims["rule"], claims["target"]) == (daemon.account, route.rule, route.arn)
    assert claims["exp"] - claims["iat"] == 300 and claims["jti"] != example["verify"](second)["jti"]
    assert claims["role_id"] == daemon.client("iam").get_role(RoleName=route.role.rpartition("/")[2])["Role"]["RoleId"]
    with pytest.raises(jwt.InvalidSignatureError):
        example["verify"](first.rpartition(".")[0] + "." + second.rpartition(".")[2])
    example["AUDIENCE"] = "another"
    with pytest.raises(jwt.InvalidAudienceError):
        example["verify"](first)


def test_no_token_without_a_role(daemon, bus, receiver):
    Route(daemon, bus, webhook(daemon, receiver[0]), has_role=False).fails_with("nor its rule has a role")


@pytest.mark.parametrize("change", ["trust", "invoke", "audience"])
def test_no_token_once_a_policy_forbids_it(daemon, bus, receiver, change):
    url, next_request = receiver
    route = Route(daemon, bus, webhook(daemon, url, "shop"))

    def only(audience):
        condition = {"StringNotEquals": {"sts:IdentityTokenAudience": audience}}
        return {"Effect": "Deny", "Action": "sts:GetWebIdentityToken", "Resource": "*", "Condition": condition}

    route.grant(INVOKE, only("shop"))
    route.put()
    next_request()
    if change == "trust":
        nobody = policy({"Principal": {"AWS": daemon.account}, "Action": "sts:AssumeRole"})
        route.iam.update_assume_role_policy(RoleName=route.name, PolicyDocument=nobody)
        route.fails_with("cannot be assumed")
    elif change == "invoke":
        route.grant(only("shop"))
        route.fails_with("may not events:InvokeApiDestination")
    else:
        route.grant(INVOKE, only("another"))
        route.fails_with("may not sts:GetWebIdentityToken")


def test_only_aws_gets_tokens_for_aws(daemon):
    aws = "--aws-account 111122223333 --aws-region us-east-1 --aws-role-arn arn:aws:iam::111122223333:role/r".split()
    create = functools.partial(daemon.bascule, "connection", "create", "c", "--validate-only")
    create(*aws, "--aws-audience", "sts.amazonaws.com")
    for flags in ["--role-token-audience"], [*aws, "--aws-endpoint", "https://127.0.0.1:1", "--aws-audience"]:
        with pytest.raises(AssertionError, match="only to AWS's own STS"):
            create(*flags, "sts.amazonaws.com")


def test_a_rotation_is_checked_and_applied_once(daemon):
    def keys():
        return daemon.bascule("role-token", "describe")["Keys"]

    before, rotate = keys(), functools.partial(daemon.bascule, "role-token", "rotate-key")
    rotate("--revoke", "--validate-only")
    with pytest.raises(AssertionError, match="at most 2592000"):
        rotate("--delay", "2592001")
    assert keys() == before
    assert rotate("--request-id", "once")["Keys"] == rotate("--request-id", "once")["Keys"] == keys() != before


@pytest.fixture
def site(daemon, tmp_path):
    """A folder, and the URL at which `daemon` can download its files."""
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(daemon.folder / "pki/receiver.pem", daemon.folder / "pki/receiver.key")
    files = functools.partial(http.server.SimpleHTTPRequestHandler, directory=tmp_path / "site")
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), files) as server:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        yield tmp_path / "site/tokens", f"https://127.0.0.1:{server.server_port}/tokens"
        server.shutdown()


def test_web_identity_needs_no_stored_secret(daemon, iam, sts, sqs, site, receiver, tmp_path):
    """The shared daemon plays AWS. It learns the keys through discovery, from the exported files."""
    (folder, issuer), inbox = site, Inbox(sqs)
    settings = ["--set", "node.account=111111111111", "--set", f"delivery.token_issuer={issuer}"]
    with Daemon(tmp_path, *settings, groups=2) as own:
        own.bascule("role-token", "export", folder)
        provider = iam.create_open_id_connect_provider(Url=issuer, ClientIDList=[daemon.endpoint])
        trust = {"Principal": {"Federated": provider["OpenIDConnectProviderArn"]}}
        role = iam.create_role(RoleName=unique(), AssumeRolePolicyDocument=TRUST)["Role"]
        iam.put_role_policy(RoleName=role["RoleName"], PolicyName="send", PolicyDocument=policy(INVOKE))
        where = ["--aws-account", daemon.account, "--aws-region", daemon.region, "--aws-endpoint", daemon.endpoint]
        trusted = ["--tls-ca-file", daemon.ca_bundle]
        own.bascule("connection", "create", "aws", *where, *trusted, "--aws-role-arn", role["Arn"])
        route = Route(own, "default", inbox.arn)
        subject = {"StringEquals": {issuer.removeprefix("https://") + ":sub": route.role}}
        trust |= {"Action": "sts:AssumeRoleWithWebIdentity", "Condition": subject}
        iam.update_assume_role_policy(RoleName=role["RoleName"], PolicyDocument=policy(trust))
        route.put()
        assert inbox.bodies(1)[0]["account"] == own.account

        # The session at AWS is not kept for a rule that has another role now.
        other = route.iam.create_role(RoleName="other", AssumeRolePolicyDocument=TRUST)["Role"]["Arn"]
        route.iam.put_role_policy(RoleName="other", PolicyName="test", PolicyDocument=policy(INVOKE))
        route.use(other)
        route.fails_with("STS answered 403 AccessDenied")
        assert not inbox.poll()

        # A webhook cannot exchange its token, although it is of the trusted role.
        url, next_request = receiver
        hook = own.bascule("connection", "create", "hook", "--role-token-audience", "shop", *trusted)["ConnectionArn"]
        members = {"Name": "hook", "ConnectionArn": hook, "InvocationEndpoint": url, "HttpMethod": "POST"}
        arn = route.events.create_api_destination(**members)["ApiDestinationArn"]
        route.events.put_targets(Rule="all", Targets=[{"Id": "hook", "Arn": arn, "RoleArn": route.role}])
        route.put()
        token = next_request()[1]["Authorization"].removeprefix("Bearer ")
        with refused("InvalidIdentityToken", "`aud`"):
            sts.assume_role_with_web_identity(RoleArn=role["Arn"], RoleSessionName="hook", WebIdentityToken=token)

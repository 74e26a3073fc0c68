"""A workload that logs in with `bascule login`."""

import json
import os
import subprocess

from . import policy, unique
from .daemon import TIMEOUT_SECONDS
from .issuer import Key

SUBJECT = "system:serviceaccount:shop:checkout"


def bascule(*words, code=0, **variables):
    command = [os.environ["BASCULE"], "-o", "json", *map(str, words)]
    done = subprocess.run(command, capture_output=True, text=True, env=variables, timeout=TIMEOUT_SECONDS)
    assert done.returncode == code, done
    return json.loads(done.stdout) if code == 0 else done.stderr


class Workload:
    """A provider, a role that may put events, and the token of a pod."""

    def __init__(self, daemon, folder, issuer=None):
        self.daemon, self.folder, self.out = daemon, folder, folder / "login"
        self.key, self.issuer, self.name = Key(folder, "ES256"), issuer or f"{unique()}.example", unique()
        keys = [] if issuer else ["--jwks", json.dumps({"keys": [self.key.jwk]})]
        daemon.bascule("oidc-provider", "create", self.issuer, "--client-id", "bascule", *keys)
        trust = {
            "Principal": {"Federated": f"arn:aws:iam::{daemon.account}:oidc-provider/{self.issuer}"},
            "Action": "sts:AssumeRoleWithWebIdentity",
            "Condition": {"StringEquals": {f"{self.issuer}:sub": SUBJECT}},
        }
        (folder / "trust").write_text(policy(trust))
        daemon.bascule("role", "create", self.name, "--trust", folder / "trust")
        daemon.bascule("role", "attach", self.name, "BasculePublisher")
        self.role = f"arn:aws:iam::{daemon.account}:role/{self.name}"
        self.write_token()

    def write_token(self, **changes):
        claims = {"iss": f"https://{self.issuer}", "sub": SUBJECT, "aud": ["bascule"], "exp": 4_000_000_000}
        self.token = self.key.sign(claims | changes)
        (self.folder / "token").write_text(self.token + "\r\n")

    def words(self):
        where = ("--url", self.daemon.endpoint, "--ca", self.daemon.ca_bundle, "--out", self.out)
        grpc = ("--endpoint", f"https://{self.daemon.ready['grpc']}")
        return "login", *where, *grpc, "--role", self.role, "--token-file", self.folder / "token"

    def log_in(self, *more, code=0):
        return bascule(*self.words(), *more, code=code, HOSTNAME="checkout-0")

    def run(self, *words, **options):
        return bascule("--context", self.out / "context.toml", *words, **options)

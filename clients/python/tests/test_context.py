"""Tests the parsing of context files."""

from pathlib import Path

import pytest

from bascule import Client, Context, Error, Kind
from bascule.context import address, parse

FILES = 'ca = "ca.pem"\ncertificate = "/pki/a.pem"\nkey = "~/a.key"\n'
ONE = 'endpoint = "https://a:1"\n'


@pytest.mark.parametrize(
    ("endpoint", "expected"),
    [
        ("https://node-1.example:6470", "node-1.example:6470"),
        ("https://[::1]:6470/", "[::1]:6470"),
        ("https://node", "node:443"),
        ("http://node:6470", None),
        ("node:6470", None),
        ("https://node:0", None),
        ("https://node:65536", None),
        ("https://user:password@node:1", None),
        ("https://node:1/path", None),
    ],
)
def test_addresses(endpoint, expected):
    assert address(endpoint) == expected


@pytest.mark.parametrize(
    "line", ['endpoint = "https://a:1, https://b:2"', 'endpoints = ["https://a:1", "https://b:2"]']
)
def test_endpoints_and_paths(line):
    endpoints, paths = parse(Path("/etc/app/context.toml"), f"{line}\n{FILES}")
    assert endpoints == ("https://a:1", "https://b:2")
    assert paths == {"ca": Path("/etc/app/ca.pem"), "certificate": Path("/pki/a.pem"), "key": Path.home() / "a.key"}


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (FILES, "`endpoint`"),
        ("endpoint = []\n" + FILES, "`endpoint`"),
        ("endpoint = [1]\n" + FILES, "`endpoint`"),
        (ONE + 'endpoints = ["https://b:2"]\n' + FILES, "both"),
        (ONE + FILES + 'role = "deploy"', "`role`"),
        (ONE + FILES + "colour = 1", "`colour`"),
        (ONE + FILES + "SECRET" * 10 + " = 1", "an unknown key"),
        (ONE + FILES.replace("~/a.key", "SECRET" * 20), "`key`"),
        (ONE + FILES.replace("~/a.key", "-----BEGIN SECRET"), "`key`"),
        (ONE + "SECRET\n", "line 2"),
        (ONE + "a = " + "[" * 5000, "TOML"),
    ],
)
def test_errors_name_the_problem_and_quote_nothing(text, expected):
    with pytest.raises(Error) as raised:
        parse(Path("context.toml"), text)
    assert raised.value.kind == Kind.CONTEXT
    assert expected in str(raised.value) and "SECRET" not in str(raised.value)


def test_secrets_are_not_shown():
    context = Context(("https://a:1",), b"ca", b"certificate", b"SECRET")
    with pytest.raises(Error, match="session token") as raised:
        Client(context, session_token="SECRET\n")
    assert "SECRET" not in repr(context) + repr(raised.value)

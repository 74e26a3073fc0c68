"""Loads good and bad context files."""

import shutil
from pathlib import Path

import pytest
from conftest import Starter

from drivers import codes, entry, failure
from nodes import Cluster

GOOD = 'endpoint = "{endpoint}"\nca = "authority.pem"\ncertificate = "operator.pem"\nkey = "operator.key"\n'

# The text of the context file, and what the error must mention.
BAD = {
    "empty": ("", "context.toml"),
    "no TOML": (GOOD + "what is this\n", "context.toml"),
    "too large": (GOOD + "#" * 70_000, "context.toml"),
    "unknown key": (GOOD + 'certficate = "a"\n', "certficate"),
    "role": (GOOD + 'role = "deploy"\n', "role"),
    "missing key": (GOOD.replace('certificate = "operator.pem"\n', ""), "certificate"),
    "wrong type": (GOOD.replace('"operator.pem"', "7"), "certificate"),
    "no TLS": (GOOD.replace("{endpoint}", "http://127.0.0.1:{port}"), "https://"),
    "no endpoints": (GOOD.replace('"{endpoint}"', "[]"), "endpoint"),
    "missing file": (GOOD.replace("authority.pem", "gone.pem"), "gone.pem"),
    "a key as the CA": (GOOD.replace("authority.pem", "server.key"), "server.key"),
    "a key as the certificate": (GOOD.replace("operator.pem", "server.key"), "server.key"),
    "another certificate's key": (GOOD.replace("operator.key", "server.key"), "server.key"),
    "a damaged key": (GOOD.replace("operator.key", "damaged.key"), "damaged.key"),
    "a key as the context": ("{key}", "context.toml"),
    "a key in place of its path": (GOOD.replace('"operator.key"', '"""\n{key}"""'), "context.toml"),
}


@pytest.fixture
def folder(node: Cluster, tmp_path: Path) -> Path:
    """A copy of the node's certificates."""
    return Path(shutil.copytree(node.pki, tmp_path / "clés et certificats"))


def test_files_from_windows_with_relative_paths(start: Starter, node: Cluster, folder: Path, queue: str) -> None:
    endpoint = node.endpoints[0]
    (folder / "context.toml").write_text("# Zürich\n" + GOOD.format(endpoint=f"{endpoint}, {endpoint}"), "utf-8")
    for name in ("context.toml", "authority.pem", "operator.pem", "operator.key"):
        (folder / name).write_bytes(b"\xef\xbb\xbf" + (folder / name).read_bytes().replace(b"\n", b"\r\n"))
    assert codes(start.driver(folder / "context.toml").put(entry(queue))) == [""]


def test_a_missing_file(start: Starter, tmp_path: Path) -> None:
    greeting = start.driver(tmp_path / "absent.toml").greeting
    assert failure(greeting) == ("context", "", False)
    assert "absent.toml" in greeting["error"]["message"]


@pytest.mark.parametrize("case", BAD)
def test_a_bad_file_is_named_and_no_key_is_shown(start: Starter, node: Cluster, folder: Path, case: str) -> None:
    text, mentioned = BAD[case]
    endpoint, key = node.endpoints[0], (folder / "operator.key").read_text()
    (folder / "damaged.key").write_text(key[: len(key) // 2])
    (folder / "context.toml").write_text(text.format(endpoint=endpoint, port=endpoint.rpartition(":")[2], key=key))
    driver = start.driver(folder / "context.toml")
    assert failure(driver.greeting) == ("context", "", False)
    assert mentioned in driver.greeting["error"]["message"]
    shown = driver.greeting["error"]["message"] + driver.errors.read_text()
    secret_lines = [line for line in (key + (folder / "server.key").read_text()).split() if len(line) > 16]
    assert secret_lines and not any(line[:16] in shown or line[-16:] in shown for line in secret_lines)
